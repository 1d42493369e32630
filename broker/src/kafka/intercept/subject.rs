//! Extracts the client id, groups, transactional ids and partitions that a request names: its [`Subject`].
//! Fault injection matches its rules against the subject, and builds the entry of the request log from it.

use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, ProducerStamp, Records};
use minikafka_model::{TopicPartition, Uuid};
use minikafka_request_rules::{Commit, LoggedRequest, RecordIds, Rule};
use minikafka_wire::{self as wire, ApiKey, Request, RequestFrame, WireError};

use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::fetch_sessions::FetchSessions;
use crate::kafka::item_limit::MAX_DECODED_OVERHEAD;

/// Limits on one entry of the request log: its topics or commits, its record ids, and each name's length.
const MAX_LOGGED_ITEMS: usize = 32;
const MAX_LOGGED_RECORDS: usize = 2048;
const MAX_LOGGED_CHARS: usize = 256;

/// The client, groups, transactions and partitions that one request names.
#[derive(Debug, Default)]
pub(super) struct Subject {
    client_id: String,
    groups: Vec<String>,
    transactional_ids: Vec<String>,
    /// Each topic with its partitions. The list of partitions is empty if the API names only topics.
    topics: Vec<(Arc<str>, Vec<i32>)>,
    /// The batches of a Produce request that have a producer id.
    idempotent_batches: Vec<(TopicPartition, ProducerStamp)>,
    /// The fields of the log entry that are specific to the API.
    details: LoggedRequest,
}

pub(super) fn decode<R: Request>(request: &RequestFrame) -> Result<R, WireError> {
    request.decode_within(MAX_DECODED_OVERHEAD)
}

/// The name of a topic. It is empty for an unknown id.
pub(super) fn name_of<'a>(view: &ClusterView<'a>, key: &'a TopicKey) -> &'a str {
    match key {
        TopicKey::Name(name) => name,
        TopicKey::Id(id) => view.topic_name("", *id),
    }
}

fn truncate(text: &str) -> String {
    text.chars().take(MAX_LOGGED_CHARS).collect()
}

impl Subject {
    /// Decodes a request and collects its subject. If `ids` is set, the log entry also lists the ids that it
    /// finds in the records of a Produce request.
    pub(super) fn read(
        request: &RequestFrame,
        view: &ClusterView<'_>,
        sessions: &FetchSessions,
        ids: Option<RecordIds>,
    ) -> Result<Subject, WireError> {
        let mut subject =
            Subject { client_id: request.client_id.clone().unwrap_or_default(), ..Self::default() };
        subject.details.api = request.key.name().to_owned();
        match request.key {
            ApiKey::Produce => subject.read_produce(decode(request)?, view, ids),
            ApiKey::Fetch => {
                for wanted in sessions.peek(request.version, &decode(request)?) {
                    subject.add(name_of(view, &wanted.topic), [wanted.params.partition]);
                }
            }
            _ => {
                subject.read_topics(request, view)?;
                subject.read_group(request, view)?;
                subject.read_transaction(request)?;
            }
        }
        Ok(subject)
    }

    /// Adds partitions of a topic. Consecutive calls for the same topic share an entry.
    fn add(&mut self, topic: &str, partitions: impl IntoIterator<Item = i32>) {
        match self.topics.last_mut() {
            Some((last, known)) if **last == *topic => known.extend(partitions),
            _ => self.topics.push((topic.into(), partitions.into_iter().collect())),
        }
    }

    /// Adds the partitions of an offset commit, and logs their offsets.
    fn add_commit(&mut self, topic: &str, offsets: impl Iterator<Item = (i32, i64)> + Clone) {
        self.add(topic, offsets.clone().map(|(partition, _)| partition));
        self.log_commit(topic, offsets);
    }

    /// Logs a share group's acknowledgements as commits of the offset after each partition's last batch.
    fn log_acknowledgements<'a>(
        &mut self,
        topic: &str,
        partitions: impl Iterator<Item = (i32, &'a [wire::share_fetch::AcknowledgementBatch])>,
    ) {
        let ends = partitions
            .filter_map(|(index, batches)| Some((index, batches.last()?.last_offset.checked_add(1)?)));
        self.log_commit(topic, ends);
    }

    fn log_commit(&mut self, topic: &str, offsets: impl Iterator<Item = (i32, i64)>) {
        let commits = offsets.map(|(partition, offset)| Commit { topic: truncate(topic), partition, offset });
        self.details.commits.extend(commits.take(MAX_LOGGED_ITEMS - self.details.commits.len()));
    }

    fn read_produce(
        &mut self,
        request: wire::produce::ProduceRequest,
        view: &ClusterView<'_>,
        ids: Option<RecordIds>,
    ) {
        self.transactional_ids.extend(request.transactional_id);
        self.details.acks = Some(request.acks);
        for topic in &request.topic_data {
            let name = view.topic_name(&topic.name, topic.topic_id);
            self.add(name, topic.partition_data.iter().map(|it| it.index));
            let key = TopicKey::Name(name.into());
            for partition in &topic.partition_data {
                if let Some(batch) = &partition.records {
                    self.read_batch(view.partition(&key, partition.index).ok(), batch, ids);
                }
            }
        }
    }

    /// Collects a batch's producer and its record ids. `at` is `None` if its partition does not exist.
    fn read_batch(&mut self, at: Option<TopicPartition>, batch: &Bytes, ids: Option<RecordIds>) {
        let stamp = BatchHeader::parse(batch).ok().and_then(|header| {
            Some(ProducerStamp {
                id: header.producer_id?,
                epoch: header.producer_epoch,
                sequence: header.base_sequence,
            })
        });
        self.details.idempotent |= stamp.is_some();
        self.idempotent_batches.extend(at.zip(stamp));

        let Some(ids) = ids else { return };
        let records = Records::of(batch).into_iter().flatten().flatten();
        let found =
            records.flat_map(|it| ids.find_in_record(it.key.as_deref(), it.value.as_deref(), &it.headers));
        self.details.records.extend(found.take(MAX_LOGGED_RECORDS - self.details.records.len()));
    }

    /// Reads the topics of the APIs that belong to no group or transaction, except Produce and Fetch.
    fn read_topics(&mut self, request: &RequestFrame, view: &ClusterView<'_>) -> Result<(), WireError> {
        let mut add_by_name_or_id = |name: Option<String>, id: Uuid| {
            self.add(view.topic_name(name.as_deref().unwrap_or_default(), id), []);
        };
        match request.key {
            ApiKey::Metadata => match decode::<wire::metadata::MetadataRequest>(request)?.topics {
                Some(topics) => topics.into_iter().for_each(|it| add_by_name_or_id(it.name, it.topic_id)),
                None => view.image.topics_by_name().for_each(|it| add_by_name_or_id(None, it.id.0)),
            },
            ApiKey::DeleteTopics => {
                let request: wire::delete_topics::DeleteTopicsRequest = decode(request)?;
                request.topics.into_iter().for_each(|it| add_by_name_or_id(it.name, it.topic_id));
                request.topic_names.iter().for_each(|name| self.add(name, []));
            }
            ApiKey::CreateTopics => {
                let request: wire::create_topics::CreateTopicsRequest = decode(request)?;
                request.topics.iter().for_each(|it| self.add(&it.name, []));
            }
            ApiKey::ListOffsets => {
                for topic in decode::<wire::list_offsets::ListOffsetsRequest>(request)?.topics {
                    self.add(&topic.name, topic.partitions.iter().map(|it| it.partition_index));
                }
            }
            ApiKey::OffsetForLeaderEpoch => {
                for topic in
                    decode::<wire::offset_for_leader_epoch::OffsetForLeaderEpochRequest>(request)?.topics
                {
                    self.add(&topic.topic, topic.partitions.iter().map(|it| it.partition));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Reads the group id and the details of a group API. Ignores other APIs.
    fn read_group(&mut self, request: &RequestFrame, view: &ClusterView<'_>) -> Result<(), WireError> {
        let group = match request.key {
            ApiKey::JoinGroup => {
                let request: wire::join_group::JoinGroupRequest = decode(request)?;
                self.details.timeout_ms = request.session_timeout_ms.try_into().ok();
                self.details.rebalance_timeout_ms = request.rebalance_timeout_ms.try_into().ok();
                request.group_id
            }
            ApiKey::SyncGroup => decode::<wire::sync_group::SyncGroupRequest>(request)?.group_id,
            ApiKey::Heartbeat => decode::<wire::heartbeat::HeartbeatRequest>(request)?.group_id,
            ApiKey::LeaveGroup => {
                self.details.leaves = true;
                decode::<wire::leave_group::LeaveGroupRequest>(request)?.group_id
            }
            ApiKey::ConsumerGroupHeartbeat => {
                let request: wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest = decode(request)?;
                let is_joining = request.member_epoch == 0;
                if is_joining {
                    self.details.rebalance_timeout_ms = request.rebalance_timeout_ms.try_into().ok();
                }
                self.details.leaves = request.member_epoch < 0;
                request.group_id
            }
            ApiKey::ShareGroupHeartbeat => {
                decode::<wire::share_group_heartbeat::ShareGroupHeartbeatRequest>(request)?.group_id
            }
            ApiKey::ShareFetch => {
                let request: wire::share_fetch::ShareFetchRequest = decode(request)?;
                for topic in &request.topics {
                    let partitions = topic.partitions.iter();
                    let batches = partitions.map(|it| (it.partition_index, &it.acknowledgement_batches[..]));
                    self.log_acknowledgements(view.topic_name("", topic.topic_id), batches);
                }
                request.group_id.unwrap_or_default()
            }
            ApiKey::ShareAcknowledge => {
                let request: wire::share_acknowledge::ShareAcknowledgeRequest = decode(request)?;
                for topic in &request.topics {
                    let partitions = topic.partitions.iter();
                    let batches = partitions.map(|it| (it.partition_index, &it.acknowledgement_batches[..]));
                    self.log_acknowledgements(view.topic_name("", topic.topic_id), batches);
                }
                request.group_id.unwrap_or_default()
            }
            ApiKey::OffsetFetch => {
                let request: wire::offset_fetch::OffsetFetchRequest = decode(request)?;
                self.groups.extend(request.groups.into_iter().map(|it| it.group_id));
                request.group_id
            }
            ApiKey::OffsetCommit => {
                let request: wire::offset_commit::OffsetCommitRequest = decode(request)?;
                for topic in &request.topics {
                    let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
                    self.add_commit(view.topic_name(&topic.name, topic.topic_id), offsets);
                }
                request.group_id
            }
            ApiKey::TxnOffsetCommit => {
                let request: wire::txn_offset_commit::TxnOffsetCommitRequest = decode(request)?;
                for topic in &request.topics {
                    let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
                    self.add_commit(view.topic_name(&topic.name, topic.topic_id), offsets);
                }
                self.transactional_ids.push(request.transactional_id);
                request.group_id
            }
            _ => return Ok(()),
        };
        self.groups.push(group);
        Ok(())
    }

    /// Reads the ids in FindCoordinator and in the requests to a transaction coordinator. Ignores other APIs.
    fn read_transaction(&mut self, request: &RequestFrame) -> Result<(), WireError> {
        match request.key {
            ApiKey::FindCoordinator => {
                let request: wire::find_coordinator::FindCoordinatorRequest = decode(request)?;
                let is_group = request.key_type == 0;
                let keys = if is_group { &mut self.groups } else { &mut self.transactional_ids };
                keys.extend(request.coordinator_keys.into_iter().chain([request.key]));
            }
            ApiKey::InitProducerId => {
                let request: wire::init_producer_id::InitProducerIdRequest = decode(request)?;
                if request.transactional_id.is_some() {
                    self.details.timeout_ms = request.transaction_timeout_ms.try_into().ok();
                }
                self.transactional_ids.extend(request.transactional_id);
            }
            ApiKey::AddPartitionsToTxn => {
                let request: wire::add_partitions_to_txn::AddPartitionsToTxnRequest = decode(request)?;
                self.transactional_ids.push(request.v3_and_below_transactional_id);
                request.v3_and_below_topics.into_iter().for_each(|it| self.add(&it.name, it.partitions));
            }
            ApiKey::AddOffsetsToTxn => {
                let request: wire::add_offsets_to_txn::AddOffsetsToTxnRequest = decode(request)?;
                self.transactional_ids.push(request.transactional_id);
                self.groups.push(request.group_id);
            }
            ApiKey::EndTxn => {
                let request: wire::end_txn::EndTxnRequest = decode(request)?;
                self.transactional_ids.push(request.transactional_id);
                self.details.aborts = !request.committed;
            }
            _ => {}
        }
        Ok(())
    }

    /// Lists each partition as `(topic, Some(index))`. A topic that the request names without any partition
    /// is listed as `(topic, None)`.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, Option<i32>)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            let topic_only = if partitions.is_empty() { Some(None) } else { None };
            let indexes = partitions.iter().copied().map(Some).chain(topic_only);
            indexes.map(|index| (&**topic, index))
        })
    }

    /// The batches with a producer id, in the partitions that `rule` selects.
    pub(super) fn idempotent_batches(
        &self,
        rule: &Rule,
        view: &ClusterView<'_>,
    ) -> impl Iterator<Item = (TopicPartition, ProducerStamp)> {
        let batches = self.idempotent_batches.iter().copied();
        batches.filter(|(at, _)| rule.selects(view.topic_name("", at.topic.0), Some(at.partition.0)))
    }

    /// Whether the request matches the rule's client id, group, transactional id and topic.
    pub(super) fn matches(&self, rule: &Rule) -> bool {
        rule.client_id.as_ref().is_none_or(|id| *id == self.client_id)
            && rule.group.as_ref().is_none_or(|id| self.groups.contains(id))
            && rule.transactional_id.as_ref().is_none_or(|id| self.transactional_ids.contains(id))
            && (rule.topic.is_none() || self.partitions().any(|(topic, index)| rule.selects(topic, index)))
    }

    pub(super) fn log_entry(&self) -> LoggedRequest {
        LoggedRequest {
            client_id: truncate(&self.client_id),
            group: self.groups.first().map(|it| truncate(it)),
            transactional_id: self.transactional_ids.first().map(|it| truncate(it)),
            topics: self.topics.iter().take(MAX_LOGGED_ITEMS).map(|(topic, _)| truncate(topic)).collect(),
            ..self.details.clone()
        }
    }
}
