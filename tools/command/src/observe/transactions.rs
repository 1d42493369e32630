//! Finds the transactions that hold back last stable offsets, and asks the coordinators about them.
//!
//! A transaction is *hanging* if it is open in a partition's log, but no coordinator knows it (KIP-664). The
//! fix is to abort it by hand, which would break a transaction that is merely still open. So a transaction is
//! reported as unknown to the coordinators only if every coordinator has responded, no ACL can hide it from
//! this user, and it is still open after those checks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use minikafka_explain::EvidenceKind::Transactions;
use minikafka_explain::Stability;
use minikafka_explain::observed::{Denial, TransactionalIds};
use minikafka_model::acl::{Permission, ResourceType, WILDCARD};
use minikafka_model::{BrokerId, ErrorCode, Offset, ProducerId};
use minikafka_report::{CoordinatedTransaction, LoggedTransaction};
use minikafka_wire::describe_acls::DescribeAclsRequest;
use minikafka_wire::describe_producers::{DescribeProducersRequest, RequestTopic};
use minikafka_wire::describe_transactions::{DescribeTransactionsRequest, DescribedTransaction};
use minikafka_wire::list_transactions::ListTransactionsRequest;

use super::collector::Collector;
use super::link::metadata_request;
use super::metadata::TRANSACTION_TOPIC;
use super::requests::{DESCRIBE_CLUSTER, age_ms, batches, error, partition_batches};

/// The maximum number of partitions whose producers are described, and of transactional ids in one request.
const MAX_PARTITIONS: usize = 100;
/// The code that matches any pattern type or operation in an ACL filter.
const ANY: i8 = 1;

const PRODUCERS: Denial =
    Denial { acl: "Read on topic", shows: "whose transaction is open", evidence: &[Transactions] };
const ALL_IDS: Denial = Denial {
    acl: "Describe on all transactional ids",
    shows: "whether a transaction hangs",
    evidence: &[Transactions],
};
const ACLS: Denial = Denial { acl: DESCRIBE_CLUSTER, ..ALL_IDS };
const COORDINATORS: Denial = Denial { acl: "Describe on topic", ..ALL_IDS };

/// What the coordinators know about some producers.
struct CoordinatorListing {
    /// Each transaction with its coordinator.
    transactions: Vec<(BrokerId, DescribedTransaction)>,
    /// Whether every broker has listed its transactions, and each listed transaction was described.
    all_answered: bool,
}

impl CoordinatorListing {
    /// Returns this producer's transaction and its coordinator, if the transaction includes the partition.
    fn find(
        &self,
        producer_id: ProducerId,
        topic: &str,
        index: i32,
    ) -> Option<(BrokerId, CoordinatedTransaction)> {
        let (coordinator, found) = self.transactions.iter().find(|(_, transaction)| {
            let has_partition =
                transaction.topics.iter().any(|it| it.topic == topic && it.partitions.contains(&index));
            transaction.producer_id == producer_id.0 && has_partition
        })?;

        let open_ms = age_ms(found.transaction_start_time_ms).unwrap_or(0).max(0);
        let left_ms = u64::try_from(i64::from(found.transaction_timeout_ms) - open_ms).unwrap_or(0);
        let transaction = CoordinatedTransaction {
            transactional_id: found.transactional_id.clone(),
            producer_id,
            times_out_in_ms: (found.transaction_state == "Ongoing").then_some(left_ms),
        };
        Some((*coordinator, transaction))
    }
}

impl Collector {
    /// Records which transaction holds back each partition, and what its coordinator knows about it.
    pub(super) async fn read_transactions(&mut self) {
        let before = self.blocking_transactions().await;
        if before.is_empty() {
            return;
        }
        let listing = self.query_coordinators(before.values().map(|it| it.producer_id.0).collect()).await;
        let has_unknown =
            before.iter().any(|((topic, index), it)| listing.find(it.producer_id, topic, *index).is_none());
        let is_listing_complete = has_unknown && listing.all_answered && self.sees_all_transactions().await;

        // Look again, because a transaction that has ended in the meantime did not hang.
        for ((topic, index), logged) in self.blocking_transactions().await {
            let is_same_transaction =
                before.get(&(topic.clone(), index)).is_some_and(|it| it.first_offset == logged.first_offset);
            let Some(partition) = self.cluster.partition_mut(&topic, index) else { continue };
            if let Some(offsets) = partition.offsets()
                && is_same_transaction
            {
                let known = listing.find(logged.producer_id, &topic, index);
                partition.stability =
                    Some(Stability::observed(&topic, index, offsets, logged, known, is_listing_complete));
            }
        }
    }

    /// Records the transactional ids that have written to the topic. If there are none, it records all ids,
    /// because the producer in question may have been fenced before its first write.
    pub(super) async fn read_transactional_ids(&mut self) {
        let by_leader = self
            .cluster
            .watched()
            .filter_map(|(topic, index, it)| Some((it.metadata.leader?, (topic, index))));
        let requests = partition_batches(
            by_leader.take(MAX_PARTITIONS),
            |name, partition_indexes| RequestTopic { name, partition_indexes },
            |topics| DescribeProducersRequest { topics },
        );
        let topics = self.send_each(Transactions, requests).await.into_iter().flat_map(|(_, it)| it.topics);
        let producers = topics.flat_map(|topic| topic.partitions).flat_map(|it| it.active_producers);
        let writers = BTreeSet::from_iter(producers.map(|producer| producer.producer_id));

        let requests =
            self.cluster.brokers.keys().map(|id| (*id, ListTransactionsRequest::default())).collect();
        let responses = self.send_each(Transactions, requests).await;
        let mut listed = Vec::from_iter(responses.into_iter().flat_map(|(_, it)| it.transaction_states));
        let have_written = listed.iter().any(|it| writers.contains(&it.producer_id));
        if have_written {
            listed.retain(|it| writers.contains(&it.producer_id));
        }
        let ids = listed.into_iter().map(|it| it.transactional_id).collect();
        self.cluster.transactional_ids = Some(TransactionalIds { ids, have_written });
    }

    /// Returns the oldest open transaction of each partition whose last stable offset is below its high
    /// watermark. Only the [`MAX_PARTITIONS`] partitions that have waited longest are examined.
    async fn blocking_transactions(&mut self) -> BTreeMap<(String, i32), LoggedTransaction> {
        let mut blocked = Vec::from_iter(self.cluster.watched().filter(|(topic, _, partition)| {
            partition.offsets().is_some_and(|it| it.last_stable < it.high_watermark)
                && !self.cluster.is_denied(PRODUCERS, Some(topic))
        }));
        blocked.sort_by_key(|(_, _, partition)| Reverse(partition.unstable_ms()));
        let is_truncated = blocked.len() > MAX_PARTITIONS;
        let requests = partition_batches(
            blocked
                .into_iter()
                .take(MAX_PARTITIONS)
                .filter_map(|(topic, index, it)| Some((it.metadata.leader?, (topic, index)))),
            |name, partition_indexes| RequestTopic { name, partition_indexes },
            |topics| DescribeProducersRequest { topics },
        );
        if is_truncated {
            self.cluster.add_gap(
                Transactions,
                format!("the transactions of only {MAX_PARTITIONS} partitions were looked up"),
            );
        }

        let mut found = BTreeMap::new();
        for topic in self.send_each(Transactions, requests).await.into_iter().flat_map(|(_, it)| it.topics) {
            for result in topic.partitions {
                self.check_and_record(result.error_code, PRODUCERS, Some(&topic.name));
                let offsets =
                    self.cluster.partition(&topic.name, result.partition_index).and_then(|it| it.offsets());
                // The blocking transaction starts at or below the last stable offset. A producer without an
                // open transaction reports -1. The range is empty if the partition's offsets are unknown.
                let blocking = 0..=offsets.map_or(-1, |it| it.last_stable);
                let producers = result
                    .active_producers
                    .iter()
                    .filter(|it| blocking.contains(&it.current_txn_start_offset));
                if let Some(producer) = producers.min_by_key(|it| it.current_txn_start_offset) {
                    let logged = LoggedTransaction {
                        producer_id: ProducerId(producer.producer_id),
                        first_offset: Offset(producer.current_txn_start_offset),
                        marker_offset: None,
                        idle_ms: age_ms(producer.last_timestamp).unwrap_or(0),
                    };
                    found.insert((topic.name.clone(), result.partition_index), logged);
                }
            }
        }
        found
    }

    /// Lists the transactions of these producer ids on every broker, and describes them.
    async fn query_coordinators(&mut self, producer_id_filters: Vec<i64>) -> CoordinatorListing {
        let request = ListTransactionsRequest { producer_id_filters, ..Default::default() };
        let requests = self.cluster.brokers.keys().map(|id| (*id, request.clone())).collect();
        let mut ids = Vec::new();
        let mut answers = 0;
        for (broker, response) in self.send_each(Transactions, requests).await {
            if self.check_and_record(response.error_code, ALL_IDS, None) {
                answers += 1;
            }
            ids.extend(response.transaction_states.into_iter().map(|it| (broker, it.transactional_id)));
        }

        let listed = ids.len();
        let requests = batches(ids, MAX_PARTITIONS, |transactional_ids| DescribeTransactionsRequest {
            transactional_ids,
        });
        let mut transactions = Vec::new();
        for (broker, response) in self.send_each(Transactions, requests).await {
            for described in response.transaction_states {
                if self.check_and_record(described.error_code, ALL_IDS, None) {
                    transactions.push((broker, described));
                }
            }
        }
        CoordinatorListing {
            all_answered: answers == self.cluster.brokers.len() && transactions.len() == listed,
            transactions,
        }
    }

    /// Whether ListTransactions shows this user every transaction. Its response silently leaves out the ids
    /// that the user may not describe, and the ids without a coordinator.
    async fn sees_all_transactions(&mut self) -> bool {
        self.may_describe_all_ids().await && self.has_no_deny_acl().await && self.has_all_coordinators().await
    }

    /// Whether the user may describe all transactional ids. This describes the id `*`, which is denied unless
    /// the user has the wildcard ACL.
    async fn may_describe_all_ids(&mut self) -> bool {
        let request = DescribeTransactionsRequest { transactional_ids: vec![WILDCARD.to_owned()] };
        let Ok(response) = self.links.send_to_any(&request).await else { return false };
        let denied = ErrorCode::TransactionalIdAuthorizationFailed.code();
        let is_denied = response.transaction_states.iter().any(|it| it.error_code == denied);
        if is_denied {
            self.cluster.add_denial(ALL_IDS, None);
        }
        !is_denied
    }

    /// Whether it is certain that no Deny ACL applies to any transactional id.
    async fn has_no_deny_acl(&mut self) -> bool {
        let request = DescribeAclsRequest {
            resource_type_filter: ResourceType::TransactionalId.code(),
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: Permission::Deny.code(),
        };
        let Ok(response) = self.links.send_to_any(&request).await else { return false };
        if !response.resources.is_empty() {
            self.cluster
                .add_gap(Transactions, "a Deny ACL may hide a transactional id from this user".to_owned());
            return false;
        }
        error(response.error_code) == Some(ErrorCode::SecurityDisabled)
            || self.check_and_record(response.error_code, ACLS, None)
    }

    /// Whether a known broker leads each partition of the transaction topic, if that topic exists.
    async fn has_all_coordinators(&mut self) -> bool {
        let request = metadata_request(Some(&[TRANSACTION_TOPIC.to_owned()]));
        let Some(topic) = self.links.send_to_any(&request).await.ok().and_then(|mut it| it.topics.pop())
        else {
            return false;
        };
        if error(topic.error_code) == Some(ErrorCode::UnknownTopicOrPartition) {
            return true;
        }

        let all_have_leaders =
            topic.partitions.iter().all(|it| self.cluster.brokers.contains_key(&BrokerId(it.leader_id)));
        if !all_have_leaders {
            self.cluster.add_gap(Transactions, format!("a partition of {TRANSACTION_TOPIC} has no leader"));
        }
        self.check_and_record(topic.error_code, COORDINATORS, Some(TRANSACTION_TOPIC)) && all_have_leaders
    }
}
