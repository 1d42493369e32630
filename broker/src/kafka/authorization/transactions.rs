//! The permissions of requests about producer ids and transactions.

use minikafka_model::acl::Operation::{Alter, ClusterAction, Describe, IdempotentWrite, Read, Write};
use minikafka_model::acl::ResourceType;
use minikafka_model::{ErrorCode, PartitionIndex};
use minikafka_wire::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn,
    init_producer_id, list_transactions, txn_offset_commit, write_txn_markers,
};

use super::access::Access;
use super::verdict::{Authorize, Verdict, message};
use crate::kafka::cluster_view::topic_key;

/// The first version of AddPartitionsToTxn that is meant for brokers.
const ADD_FROM_BROKERS: i16 = 4;
/// The first version of TxnOffsetCommit that names topics by id.
const COMMIT_BY_ID: i16 = 6;
/// The epoch in a failed InitProducerId response.
const NO_PRODUCER_EPOCH: i16 = -1;

/// Without a transactional id, `Write` on any topic is enough, as is `IdempotentWrite` on the cluster.
impl Authorize for init_producer_id::InitProducerIdRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let check = match &self.transactional_id {
            Some(id) => access.transaction(Write, id),
            None if access.image.acls().allows_any(&access.requester, Write, ResourceType::Topic) => Ok(()),
            None => access.cluster(IdempotentWrite),
        };
        Verdict::require(check, |response: &mut Self::Response, code| {
            response.error_code = code;
            response.producer_epoch = NO_PRODUCER_EPOCH;
        })
    }
}

/// If one topic is denied, no partition is added.
impl Authorize for add_partitions_to_txn::AddPartitionsToTxnRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use add_partitions_to_txn::{PartitionResult, RequestTopic, TopicResult};
        if access.version >= ADD_FROM_BROKERS {
            return Verdict::require(access.cluster(ClusterAction), |response: &mut Self::Response, code| {
                response.error_code = code;
            });
        }

        let transaction = access.transaction(Write, &self.v3_and_below_transactional_id);
        let check = |topic: &RequestTopic| transaction.and_then(|()| access.topic(Write, &topic.name));
        let all = transaction.and_then(|()| self.v3_and_below_topics.iter().try_for_each(check));
        Verdict::require(all, |response: &mut Self::Response, _| {
            for topic in self.v3_and_below_topics.drain(..) {
                let allowed = check(&topic);
                let known = access.image.topic_by_name(&topic.name);
                let results = topic.partitions.into_iter().map(|partition_index| {
                    let exists =
                        known.is_some_and(|it| it.partitions.contains_key(&PartitionIndex(partition_index)));
                    let code = match allowed {
                        Ok(()) if exists => ErrorCode::OperationNotAttempted,
                        Ok(()) => ErrorCode::UnknownTopicOrPartition,
                        Err(code) => code,
                    };
                    PartitionResult { partition_index, partition_error_code: code.code() }
                });
                let result = TopicResult { name: topic.name, results_by_partition: results.collect() };
                response.results_by_topic_v3_and_below.push(result);
            }
        })
    }
}

impl Authorize for add_offsets_to_txn::AddOffsetsToTxnRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let check = access
            .transaction(Write, &self.transactional_id)
            .and_then(|()| access.group(Read, &self.group_id));
        Verdict::require(check, |response: &mut Self::Response, code| response.error_code = code)
    }
}

impl Authorize for txn_offset_commit::TxnOffsetCommitRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use txn_offset_commit::{CommitTopic, PartitionResult, TopicResult};
        let transaction_and_group = access
            .transaction(Write, &self.transactional_id)
            .and_then(|()| access.group(Read, &self.group_id));
        // Without topics, `Verdict::each` would deny nothing and the handler would run.
        if transaction_and_group.is_err() && self.topics.is_empty() {
            return Verdict::Deny(Default::default());
        }
        let check = |topic: &CommitTopic| {
            transaction_and_group?;
            access.topic_by_key(Read, &topic_key(access.version >= COMMIT_BY_ID, &topic.name, topic.topic_id))
        };
        Verdict::each(&mut self.topics, check, |response: &mut Self::Response, topic, error_code| {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            let partitions =
                indexes.map(|partition_index| PartitionResult { partition_index, error_code }).collect();
            response.topics.push(TopicResult { name: topic.name, topic_id: topic.topic_id, partitions });
        })
    }
}

impl Authorize for end_txn::EndTxnRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let check = access.transaction(Write, &self.transactional_id);
        Verdict::require(check, |response: &mut Self::Response, code| response.error_code = code)
    }
}

impl Authorize for write_txn_markers::WriteTxnMarkersRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use write_txn_markers::{MarkerResult, PartitionResult, TopicResult};
        if access.allows_cluster(ClusterAction) {
            return Verdict::Allow;
        }
        Verdict::require(access.cluster(Alter), |response: &mut Self::Response, error_code| {
            let failed = |partition_index| PartitionResult { partition_index, error_code };
            for marker in self.markers.drain(..) {
                let topics = marker.topics.into_iter().map(|topic| TopicResult {
                    name: topic.name,
                    partitions: topic.partition_indexes.into_iter().map(failed).collect(),
                });
                response
                    .markers
                    .push(MarkerResult { producer_id: marker.producer_id, topics: topics.collect() });
            }
        })
    }
}

impl Authorize for describe_producers::DescribeProducersRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use describe_producers::{PartitionResult, TopicResult};
        Verdict::each(
            &mut self.topics,
            |topic| access.topic(Read, &topic.name),
            |response: &mut Self::Response, topic, error_code| {
                let partitions = topic.partition_indexes.into_iter().map(|partition_index| PartitionResult {
                    partition_index,
                    error_code,
                    error_message: message(error_code),
                    active_producers: Vec::new(),
                });
                response.topics.push(TopicResult { name: topic.name, partitions: partitions.collect() });
            },
        )
    }
}

impl Authorize for describe_transactions::DescribeTransactionsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use describe_transactions::DescribedTransaction;
        Verdict::each(
            &mut self.transactional_ids,
            |id| access.transaction(Describe, id),
            |response: &mut Self::Response, transactional_id, error_code| {
                let failed = DescribedTransaction { transactional_id, error_code, ..Default::default() };
                response.transaction_states.push(failed);
            },
        )
        .filter(access, |response: &mut Self::Response, access| {
            for transaction in &mut response.transaction_states {
                transaction.topics.retain(|it| access.can_see_topic(&it.topic));
            }
        })
    }
}

impl Authorize for list_transactions::ListTransactionsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        Verdict::Allow.filter(access, |response: &mut Self::Response, access| {
            response
                .transaction_states
                .retain(|it| access.allows(Describe, ResourceType::TransactionalId, &it.transactional_id));
        })
    }
}
