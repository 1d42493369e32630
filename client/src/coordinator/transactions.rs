//! The requests of a transactional producer. Each is retried for up to `default.api.timeout.ms`.

use std::time::Duration;

use minikafka_model::{ErrorCode, ProducerEpoch, ProducerId};
use minikafka_wire::add_offsets_to_txn::AddOffsetsToTxnRequest;
use minikafka_wire::add_partitions_to_txn::{AddPartitionsToTxnRequest, RequestTopic};
use minikafka_wire::end_txn::EndTxnRequest;
use minikafka_wire::init_producer_id::InitProducerIdRequest;
use minikafka_wire::txn_offset_commit::{CommitPartition, CommitTopic, TxnOffsetCommitRequest};

use super::link::Coordinator;
use super::offsets::{Commits, Identity, NO_GENERATION, commits_by_topic, has_all_ids, topic_name};
use super::partitions::TopicPartition;
use crate::error::Error;

/// The last AddPartitionsToTxn version that clients send. Later versions are for brokers.
const LAST_FOR_CLIENTS: i16 = 3;
/// The first InitProducerId version that bumps the epoch of a given producer (KIP-360).
const FIRST_WITH_EPOCH: i16 = 3;
/// The first TxnOffsetCommit version that checks the group membership (KIP-447).
const FIRST_WITH_MEMBER: i16 = 3;
/// The TxnOffsetCommit version of KIP-890 that identifies topics by id.
const WITH_TOPIC_IDS: i16 = 6;
/// The producer id and epoch on the wire of a producer that has none yet.
pub(crate) const NO_PRODUCER_ID: i64 = -1;
pub(crate) const NO_PRODUCER_EPOCH: i16 = -1;

/// The transaction protocol, which brokers infer from the request versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransactionProtocol {
    /// The client adds each partition before it writes to it (KIP-98).
    V1,
    /// Leaders add the partitions, and every transaction has a new epoch (KIP-890).
    V2,
}

impl TransactionProtocol {
    /// The lowest and the highest version of EndTxn and TxnOffsetCommit in this protocol. Under V2,
    /// TxnOffsetCommit may also use `WITH_TOPIC_IDS`.
    fn versions(self) -> (i16, i16) {
        match self {
            Self::V1 => (0, 4),
            Self::V2 => (5, 5),
        }
    }

    /// The highest Produce version of this protocol. From version 12 on, a broker assumes V2.
    pub(crate) fn max_produce_version(self) -> i16 {
        match self {
            Self::V1 => 11,
            Self::V2 => i16::MAX,
        }
    }
}

/// The producer id and epoch that own a transactional id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Session {
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) protocol: TransactionProtocol,
}

impl Coordinator {
    /// Gets a new producer epoch, which fences earlier ones. If `current` is given, the call fails if that
    /// session has itself been fenced.
    pub(crate) async fn init_producer(
        &self,
        current: Option<Session>,
        timeout: Duration,
    ) -> Result<Session, Error> {
        let timeout = timeout.as_millis();
        let request = &InitProducerIdRequest {
            transactional_id: Some(self.key.clone()),
            transaction_timeout_ms: i32::try_from(timeout).unwrap_or(i32::MAX),
            producer_id: current.map_or(NO_PRODUCER_ID, |session| session.id.0),
            producer_epoch: current.map_or(NO_PRODUCER_EPOCH, |session| session.epoch.0),
            ..Default::default()
        };

        self.retry("initializing", |connection| async move {
            let min_version = if current.is_some() { FIRST_WITH_EPOCH } else { 0 };
            let version = connection.version_in::<InitProducerIdRequest>(min_version, i16::MAX)?;
            let response = connection.exchange(version, request, self.request_timeout()).await?;

            let hint = if response.error_code == ErrorCode::InvalidTransactionTimeout.code() {
                Some(format!("transaction.timeout.ms={timeout} must be from 1 to transaction.max.timeout.ms"))
            } else {
                None
            };
            self.check(response.error_code, hint)?;

            let protocol = match connection.offered().features.get("transaction.version") {
                Some(2..) if self.shared.config.max_transaction_version >= 2 => TransactionProtocol::V2,
                _ => TransactionProtocol::V1,
            };
            let id = ProducerId(response.producer_id);
            let epoch = ProducerEpoch(response.producer_epoch);
            Ok(Session { id, epoch, protocol })
        })
        .await
    }

    /// Adds a partition to the transaction before the first write to it. Only V1 needs this.
    pub(crate) async fn add_partition(
        &self,
        session: Session,
        (topic, partition): &TopicPartition,
    ) -> Result<(), Error> {
        let request = &AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.key.clone(),
            v3_and_below_producer_id: session.id.0,
            v3_and_below_producer_epoch: session.epoch.0,
            v3_and_below_topics: vec![RequestTopic { name: topic.clone(), partitions: vec![*partition] }],
            ..Default::default()
        };

        self.retry("adding a partition to", |connection| async move {
            let version = connection.version_of::<AddPartitionsToTxnRequest>(LAST_FOR_CLIENTS)?;
            let response = connection.exchange(version, request, self.request_timeout()).await?;
            let results = self.single(response.results_by_topic_v3_and_below)?.results_by_partition;
            self.check_partition(topic, *partition, self.single(results)?.partition_error_code)
        })
        .await
    }

    /// Stores offsets at the group's coordinator, where they are pending until the transaction ends.
    pub(crate) async fn add_offsets(
        &self,
        session: Session,
        group: &str,
        member: Option<&Identity>,
        commits: &Commits,
    ) -> Result<(), Error> {
        let group = &self.for_group(group);
        let (mut min_version, mut max_version) = session.protocol.versions();
        if session.protocol == TransactionProtocol::V2 && has_all_ids(commits) {
            max_version = WITH_TOPIC_IDS;
        }
        if let Some(member) = member {
            // Without a generation, the coordinator would skip the membership check.
            if member.generation.is_none() {
                let message = "this consumer is no longer a member";
                return Err(Error::local(group.subject(), ErrorCode::UnknownMemberId, message));
            }
            min_version = min_version.max(FIRST_WITH_MEMBER);
        }

        // Under V2, the group's coordinator adds itself to the transaction.
        if session.protocol == TransactionProtocol::V1 {
            self.add_group(session, &group.key).await?;
        }

        let request = &self.offsets_request(session, &group.key, member, commits);
        group
            .retry("sending the offsets of", |connection| async move {
                let version = connection.version_in::<TxnOffsetCommitRequest>(min_version, max_version)?;
                for topic in connection.exchange(version, request, self.request_timeout()).await?.topics {
                    let name = topic_name(commits, &topic.name, topic.topic_id);
                    for partition in topic.partitions {
                        // UNKNOWN_TOPIC_ID would be retried until the call times out. It is reported as a
                        // missing topic instead, which is retried only briefly.
                        if partition.error_code == ErrorCode::UnknownTopicId.code() {
                            let message =
                                format!("topic {name} was deleted after the transaction's records were read");
                            return Err(Error::local(
                                group.subject(),
                                ErrorCode::UnknownTopicOrPartition,
                                message,
                            ));
                        }
                        group.check_partition(name, partition.partition_index, partition.error_code)?;
                    }
                }
                Ok(())
            })
            .await
    }

    /// Commits or aborts, and returns the session of the next transaction.
    pub(crate) async fn end_transaction(&self, session: Session, commit: bool) -> Result<Session, Error> {
        let request = &EndTxnRequest {
            transactional_id: self.key.clone(),
            producer_id: session.id.0,
            producer_epoch: session.epoch.0,
            committed: commit,
        };

        let (min_version, max_version) = session.protocol.versions();
        self.retry("ending the transaction of", |connection| async move {
            let version = connection.version_in::<EndTxnRequest>(min_version, max_version)?;
            let response = connection.exchange(version, request, self.request_timeout()).await?;
            self.check(response.error_code, None)?;

            // Only V2 returns the next id and epoch. Under V1 they stay the same.
            let id = ProducerId(response.producer_id);
            let epoch = ProducerEpoch(response.producer_epoch);
            Ok(if id.0 < 0 { session } else { Session { id, epoch, ..session } })
        })
        .await
    }

    /// Adds the group's partition of `__consumer_offsets` to the transaction, so that it gets a marker.
    async fn add_group(&self, session: Session, group: &str) -> Result<(), Error> {
        let request = &AddOffsetsToTxnRequest {
            transactional_id: self.key.clone(),
            producer_id: session.id.0,
            producer_epoch: session.epoch.0,
            group_id: group.to_owned(),
        };
        self.retry("adding a group to", |connection| async move {
            self.check(connection.call(request, self.request_timeout()).await?.error_code, None)
        })
        .await
    }

    fn offsets_request(
        &self,
        session: Session,
        group: &str,
        member: Option<&Identity>,
        commits: &Commits,
    ) -> TxnOffsetCommitRequest {
        let topics = commits_by_topic(commits, |partition| CommitPartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            committed_metadata: partition.committed_metadata,
        });

        let member = member.cloned().unwrap_or_default();
        TxnOffsetCommitRequest {
            transactional_id: self.key.clone(),
            group_id: group.to_owned(),
            producer_id: session.id.0,
            producer_epoch: session.epoch.0,
            generation_id_or_member_epoch: member.generation.unwrap_or(NO_GENERATION),
            member_id: member.member_id,
            group_instance_id: member.instance_id,
            topics: topics
                .map(|((name, topic_id), partitions)| CommitTopic { name, topic_id, partitions })
                .collect(),
        }
    }
}
