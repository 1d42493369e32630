//! DescribeLogDirs: reports the log directory and the size of each replica in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_model::ErrorCode;
use minikafka_node::VolumeSpace;
use minikafka_wire::describe_log_dirs::{
    DescribableTopic, DescribeLogDirsRequest, DescribeLogDirsResponse, LogDirPartition, LogDirResult,
    LogDirTopic,
};

use crate::partition::{Logs, Partition, Partitions};

/// The total and usable bytes of a volume whose size cannot be read.
const UNKNOWN_BYTES: i64 = -1;

/// Describes `directory`, the broker's only log directory. It omits partitions that this broker does not host.
pub(crate) fn handle(
    request: DescribeLogDirsRequest,
    directory: &std::path::Path,
    is_cordoned: bool,
    logs: &Logs,
    partitions: &Partitions,
) -> DescribeLogDirsResponse {
    let wanted: Option<BTreeSet<(String, i32)>> =
        request.topics.map(|topics| topics.into_iter().flat_map(names).collect());
    let space = VolumeSpace::of(directory);
    let bytes = |of: fn(VolumeSpace) -> u64| {
        space.as_ref().map_or(UNKNOWN_BYTES, |space| i64::try_from(of(*space)).unwrap_or(i64::MAX))
    };

    let (code, topics) = if logs.has_failed() {
        (ErrorCode::KafkaStorageError, Vec::new())
    } else {
        (ErrorCode::None, hosted_topics(partitions, wanted.as_ref()))
    };

    DescribeLogDirsResponse {
        results: vec![LogDirResult {
            error_code: code.code(),
            log_dir: directory.display().to_string(),
            topics,
            total_bytes: bytes(|space| space.total),
            usable_bytes: bytes(|space| space.usable),
            is_cordoned,
        }],
        ..DescribeLogDirsResponse::default()
    }
}

/// Lists the online replicas by topic: those in `wanted`, or all if that is `None`.
fn hosted_topics(partitions: &Partitions, wanted: Option<&BTreeSet<(String, i32)>>) -> Vec<LogDirTopic> {
    let mut topics: BTreeMap<Arc<str>, Vec<LogDirPartition>> = BTreeMap::new();
    for hosted in partitions.all().iter() {
        let name = (hosted.topic.to_string(), hosted.at.partition.0);
        if wanted.is_none_or(|wanted| wanted.contains(&name)) {
            topics.entry(Arc::clone(&hosted.topic)).or_default().extend(partition(hosted));
        }
    }

    topics
        .into_iter()
        .filter(|(_, partitions)| !partitions.is_empty())
        .map(|(name, partitions)| LogDirTopic { name: name.to_string(), partitions })
        .collect()
}

/// Lists the requested partitions of a topic as pairs of topic name and partition number.
fn names(topic: DescribableTopic) -> impl Iterator<Item = (String, i32)> {
    topic.partitions.into_iter().map(move |partition| (topic.topic.clone(), partition))
}

/// Describes one replica. Returns `None` if it is offline.
fn partition(hosted: &Partition) -> Option<LogDirPartition> {
    let core = hosted.lock();
    let size = core.replica.log()?.size();
    let bounds = core.replica.status().bounds?;
    Some(LogDirPartition {
        partition_index: hosted.at.partition.0,
        partition_size: i64::try_from(size).unwrap_or(i64::MAX),
        offset_lag: (bounds.high_watermark.0 - bounds.log_end.0).max(0),
        is_future_key: false,
    })
}
