//! Reads offsets and timestamps with ListOffsets.
//!
//! Each sample reads the log start offset, high watermark and last stable offset from a partition's leader,
//! and the log end offsets from its replicas. The first and the largest record timestamps are read once, to
//! explain why retention has or has not deleted records.

use std::collections::BTreeMap;

use minikafka_explain::observed::{ObservedPartition, OffsetsSample};
use minikafka_explain::{EvidenceKind, Subject};
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_report::RecordAges;
use minikafka_wire::ApiKey;
use minikafka_wire::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic, PartitionResponse,
};

use super::collector::Collector;
use super::requests::{age_ms, error, partition_batches};

/// The maximum number of partitions in which timestamps are looked up. Each lookup reads a batch from disk.
const MAX_DATED_PARTITIONS: usize = 100;
/// The first version of ListOffsets that can find the record with the largest timestamp.
const MAX_TIMESTAMP_VERSION: i16 = 7;
/// The timeout for a search in tiered storage.
const REMOTE_TIMEOUT_MS: i32 = 2000;

// The special values of ListOffsets, with Kafka's names.
const LATEST_TIMESTAMP: i64 = -1;
pub(crate) const EARLIEST_TIMESTAMP: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
pub(crate) const CONSUMER_REPLICA_ID: i32 = -1;
const DEBUGGING_REPLICA_ID: i32 = -2;
const NO_LEADER_EPOCH: i32 = -1;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// The offsets of one sample, by topic and partition.
pub(super) type Samples = BTreeMap<(String, i32), OffsetsSample>;

/// What a ListOffsets request looks up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lookup {
    LogStart,
    /// The log end offset. It is requested with [`DEBUGGING_REPLICA_ID`], because followers also answer such
    /// a request, and the leader does not mistake its sender for a follower.
    LogEnd,
    HighWatermark,
    LastStable,
    FirstRecord,
    MaxTimestamp,
}

impl Lookup {
    fn timestamp(self) -> i64 {
        match self {
            // The broker returns the first record whose timestamp is at least this.
            Lookup::FirstRecord => 0,
            Lookup::LogEnd | Lookup::HighWatermark | Lookup::LastStable => LATEST_TIMESTAMP,
            Lookup::LogStart => EARLIEST_TIMESTAMP,
            Lookup::MaxTimestamp => MAX_TIMESTAMP,
        }
    }

    fn request(self, topics: Vec<ListOffsetsTopic>) -> ListOffsetsRequest {
        ListOffsetsRequest {
            replica_id: if self == Lookup::LogEnd { DEBUGGING_REPLICA_ID } else { CONSUMER_REPLICA_ID },
            isolation_level: if self == Lookup::LastStable { READ_COMMITTED } else { READ_UNCOMMITTED },
            topics,
            timeout_ms: REMOTE_TIMEOUT_MS,
        }
    }

    fn reads_a_record(self) -> bool {
        matches!(self, Lookup::FirstRecord | Lookup::MaxTimestamp)
    }

    /// Returns the brokers that get the request for this partition.
    fn brokers(self, partition: &ObservedPartition) -> Vec<BrokerId> {
        match self {
            Lookup::LogEnd => partition.replicas_to_sample().collect(),
            Lookup::FirstRecord | Lookup::MaxTimestamp if !partition.has_records() => Vec::new(),
            _ => Vec::from_iter(partition.metadata.leader),
        }
    }
}

/// One replica's response for one partition.
struct LookupResult {
    broker: BrokerId,
    partition: (String, i32),
    result: Result<PartitionResponse, ErrorCode>,
}

impl Collector {
    async fn list_offsets(&mut self, lookup: Lookup) -> Vec<LookupResult> {
        let responding = self.links.responding();
        // One entry for each replica to query: its broker, its topic and the request for its partition.
        let mut replicas = Vec::new();
        for (topic, partition_index, partition) in self.cluster.watched() {
            // With the leader epoch in the request, a former leader returns an error instead of stale
            // offsets. The epoch is left out for log ends, which are needed from replicas in any epoch.
            let current_leader_epoch =
                if lookup == Lookup::LogEnd { NO_LEADER_EPOCH } else { partition.metadata.leader_epoch };
            let request =
                ListOffsetsPartition { partition_index, current_leader_epoch, timestamp: lookup.timestamp() };
            let brokers = lookup.brokers(partition).into_iter().filter(|id| responding.contains(id));
            replicas.extend(brokers.map(|id| (id, (topic, request.clone()))));
        }
        if lookup.reads_a_record() {
            replicas.truncate(MAX_DATED_PARTITIONS);
        }
        let requests = partition_batches(
            replicas,
            |name, partitions| ListOffsetsTopic { name, partitions },
            |topics| lookup.request(topics),
        );

        let mut listed = Vec::new();
        for (broker, response) in self.send_each(EvidenceKind::Logs, requests).await {
            for topic in response.topics {
                listed.extend(topic.partitions.into_iter().map(|found| LookupResult {
                    broker,
                    partition: (topic.name.clone(), found.partition_index),
                    result: match error(found.error_code) {
                        Some(code) => Err(code),
                        None => Ok(found),
                    },
                }));
            }
        }
        listed
    }

    /// Looks up one kind of offset, and stores it in each partition's sample. A negative offset is ignored,
    /// and so is a replica's failure to report its log end.
    async fn add_offsets(&mut self, lookup: Lookup, samples: &mut Samples) {
        for LookupResult { broker, partition, result } in self.list_offsets(lookup).await {
            let sample = samples.entry(partition).or_default();
            match (lookup, result.map(|found| found.offset)) {
                (Lookup::LogStart, Ok(offset @ 0..)) => sample.log_start = Some(offset),
                (Lookup::LogEnd, Ok(offset @ 0..)) => {
                    sample.log_ends.insert(broker, offset);
                }
                (Lookup::HighWatermark, Ok(offset @ 0..)) => sample.high_watermark = Some(offset),
                (Lookup::LastStable, Ok(offset @ 0..)) => sample.last_stable = Some(offset),
                (Lookup::LogEnd, Err(_)) | (_, Ok(_)) => {}
                (_, Err(code)) => sample.error = Some(code),
            }
        }
    }

    pub(super) async fn sample_log_starts(&mut self) -> Samples {
        let mut samples = Samples::new();
        self.add_offsets(Lookup::LogStart, &mut samples).await;
        samples
    }

    /// Adds the log ends, high watermarks and last stable offsets to the samples, and records them.
    pub(super) async fn sample_log_ends(&mut self, mut samples: Samples) {
        let now = self.now();
        for lookup in [Lookup::LogEnd, Lookup::HighWatermark, Lookup::LastStable] {
            self.add_offsets(lookup, &mut samples).await;
        }
        if samples.values().any(|sample| sample.high_watermark.is_some() && sample.log_ends.is_empty()) {
            let reason =
                "a leader does not give its log end, so records above the high watermark are not seen";
            self.cluster.add_gap(EvidenceKind::Logs, reason.to_owned());
        }

        for (name, topic) in &mut self.cluster.topics {
            for (index, partition) in &mut topic.partitions {
                partition.record_offsets(now, samples.remove(&(name.clone(), *index)).unwrap_or_default());
            }
        }
    }

    /// If the query is about a topic, reads the ages of each partition's first and largest timestamps.
    pub(super) async fn read_ages(&mut self) {
        if !matches!(self.cluster.subject, Subject::Topic(_)) {
            return;
        }
        if self.cluster.watched().filter(|(_, _, partition)| partition.has_records()).count()
            > MAX_DATED_PARTITIONS
        {
            let reason = format!(
                "timestamps were read in only {MAX_DATED_PARTITIONS} partitions; name another with -p"
            );
            self.cluster.add_gap(EvidenceKind::Segments, reason);
        }

        self.add_ages(Lookup::FirstRecord, |ages| &mut ages.first_ms).await;
        if self.links.all_offer(ApiKey::ListOffsets, MAX_TIMESTAMP_VERSION) {
            self.add_ages(Lookup::MaxTimestamp, |ages| &mut ages.latest_ms).await;
        } else {
            let reason =
                "a broker lacks version 7 of ListOffsets, which is needed to find timestamps in the future";
            self.cluster.add_gap(EvidenceKind::Segments, reason.to_owned());
        }
    }

    /// Looks up one kind of timestamp, and stores its age in `field` of each partition.
    async fn add_ages(&mut self, lookup: Lookup, field: fn(&mut RecordAges) -> &mut Option<i64>) {
        for LookupResult { partition: (topic, index), result, .. } in self.list_offsets(lookup).await {
            if let Some(partition) = self.cluster.partition_mut(&topic, index) {
                *field(partition.ages.get_or_insert_default()) =
                    result.ok().and_then(|found| age_ms(found.timestamp));
            }
        }
    }
}
