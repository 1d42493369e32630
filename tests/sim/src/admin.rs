//! The topics of a run, and the administrator's commands.

use std::collections::BTreeMap;

use minikafka_control::{
    Assignment, Command, ConfigOp, CreatePartitions, CreateTopics, DeleteTopics, FeatureUpdate,
    IncrementalAlterConfigs, NamedResource, NewPartitions, NewTopic, PartitionName, ReassignPartitions,
    Reassignment, TopicSelector, UpdateFeatures, UpgradeType,
};
use minikafka_metadata::{Image, KRAFT_VERSION, TRANSACTION_TOPIC};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, PartitionIndex, TopicPartition};

use crate::context::Context;

/// Keeps records for ever, although their timestamps are past the default retention.
pub(crate) const ARCHIVE: &str = "archive";
pub(crate) const ARCHIVE_AGE_MS: i64 = 8 * 24 * 3_600_000;
/// May have retention and unclean elections, and may be deleted and created again.
pub(crate) const EVENTS: &str = "events";
/// Transactions write to its two partitions. Keys are unique until the history has been checked, so compaction
/// keeps every committed record.
pub(crate) const PAYMENTS: &str = "payments";
pub(crate) const REPLICATION_FACTOR: usize = 3;

/// The topics of the plain producers and consumers.
pub(crate) fn plain_topics(cx: &Context) -> impl Iterator<Item = &'static str> + use<> {
    [ARCHIVE].into_iter().chain(cx.workload.has_events_topic.then_some(EVENTS))
}

pub(crate) fn partition(image: &Image, topic: &str, index: i32) -> Option<TopicPartition> {
    Some(TopicPartition { topic: image.topic_id(topic)?, partition: PartitionIndex(index) })
}

/// Whether the topic or partition of this name holds the numbered records of the plain producers.
pub(crate) fn has_plain_records(name: &str) -> bool {
    ![OFFSETS_TOPIC, TRANSACTION_TOPIC, PAYMENTS].iter().any(|topic| name.starts_with(topic))
}

pub(crate) fn create_topic(cx: &Context, name: &str) -> Command {
    let events = name == EVENTS;
    let unclean_percent = if cx.workload.has_operator { 50 } else { 20 };
    let configs = [
        ("min.insync.replicas", &*cx.setup.config.min_insync_replicas.to_string()),
        ("cleanup.policy", if cx.workload.compacts { "compact,delete" } else { "delete" }),
        (
            "internal.segment.bytes",
            if [OFFSETS_TOPIC, TRANSACTION_TOPIC].contains(&name) {
                "4096"
            } else {
                cx.pick(&["1024", "4096"])
            },
        ),
        ("retention.ms", if events { cx.pick(&["-1", "1500", "4000"]) } else { "-1" }),
        (
            "unclean.leader.election.enable",
            if events && cx.chance(unclean_percent) { "true" } else { "false" },
        ),
    ]
    .into_iter()
    .chain((name == PAYMENTS).then_some(("delete.retention.ms", "2000")))
    .chain(cx.workload.syncs_every_write.then_some(("flush.messages", "1")))
    .map(|(key, value)| (key.to_owned(), Some(value.to_owned())))
    .collect();
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(if name == PAYMENTS || (events && cx.chance(20)) { 2 } else { 1 }),
        replication_factor: Some(REPLICATION_FACTOR as i32),
        assignments: Vec::new(),
        configs,
    };
    Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false })
}

/// Creates a topic of one partition on the given brokers.
pub(crate) fn create_assigned_topic(
    name: &str,
    brokers: Vec<BrokerId>,
    configs: &BTreeMap<&str, &str>,
) -> Command {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: None,
        replication_factor: None,
        assignments: vec![Assignment { partition: PartitionIndex::ZERO, brokers }],
        configs: configs.iter().map(|(key, value)| (key.to_string(), Some(value.to_string()))).collect(),
    };
    Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false })
}

/// Creates [`EVENTS`] in a run that has started without it.
pub(crate) fn create_second_topic(brokers: Vec<BrokerId>) -> Command {
    let configs = [("min.insync.replicas", "2"), ("retention.ms", "-1"), ("internal.segment.bytes", "1024")];
    create_assigned_topic(EVENTS, brokers, &configs.into())
}

pub(crate) fn add_partition(topic: &str, existing: usize) -> Command {
    let more = NewPartitions { topic: topic.to_owned(), count: existing as i32 + 1, assignments: None };
    Command::CreatePartitions(CreatePartitions { topics: vec![more], validate_only: false })
}

pub(crate) fn delete_topic(name: &str) -> Command {
    Command::DeleteTopics(DeleteTopics {
        topics: vec![TopicSelector { name: Some(name.to_owned()), id: None }],
    })
}

pub(crate) fn set_config(topic: &str, key: &str, value: i64) -> Command {
    let change = (key.to_owned(), ConfigOp::Set(Some(value.to_string())));
    let resources = vec![(NamedResource::Topic(topic.to_owned()), vec![change])];
    Command::IncrementalAlterConfigs(IncrementalAlterConfigs { resources, validate_only: false })
}

/// `None` cancels a reassignment.
pub(crate) fn reassign(topic: &str, replicas: Option<Vec<BrokerId>>) -> Command {
    let at = PartitionName { topic: topic.to_owned(), partition: PartitionIndex(0) };
    let partitions = vec![Reassignment { at, replicas }];
    Command::ReassignPartitions(ReassignPartitions { partitions, allow_replication_factor_change: true })
}

pub(crate) fn enable_voter_changes() -> Command {
    let update = FeatureUpdate { name: KRAFT_VERSION.to_owned(), level: 1, kind: UpgradeType::Upgrade };
    Command::UpdateFeatures(UpdateFeatures { updates: vec![update], validate_only: false })
}
