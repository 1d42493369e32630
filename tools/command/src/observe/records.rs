//! Finds out whether a group's lag is real: whether a record follows its committed offset, or only
//! transaction markers and aborted records. The check fetches from that offset, and reads only batch headers.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_explain::EvidenceKind::Logs;
use minikafka_explain::observed::{Denial, positions_to_fetch};
use minikafka_explain::some_names;
use minikafka_model::BrokerId;
use minikafka_model::batch::BatchHeader;
use minikafka_report::LogPosition;
use minikafka_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionResponse};

use super::collector::Collector;
use super::requests::{age_ms, partition_batches};

/// The maximum number of committed offsets that are examined.
const MAX_POSITIONS: usize = 200;
/// The maximum number of fetch rounds. Several may be needed, because a request can name a partition only
/// once, and only the first batch of a response may exceed the size limit.
const MAX_ROUNDS: usize = 8;
const PARTITION_MAX_BYTES: i32 = 20 << 10;
const RESPONSE_MAX_BYTES: i32 = 1 << 20;
const READ_COMMITTED: i8 = 1;

const RECORDS: Denial =
    Denial { acl: "Read on topic", shows: "whether a lag is records or only markers", evidence: &[Logs] };

/// The search for the first record at or after a committed offset.
struct Search {
    /// The committed offset.
    position: LogPosition,
    leader: BrokerId,
    /// The next offset to fetch. There is no readable record between `position` and this offset.
    offset: i64,
    last_stable: i64,
}

impl Collector {
    /// For each committed offset whose lag may consist only of markers and aborted records, finds and records
    /// the offset of the next readable record. A search that fails is recorded as a gap in the evidence.
    pub(super) async fn read_next_records(&mut self) {
        let positions = positions_to_fetch(&self.cluster);
        let mut searches = Vec::from_iter(positions.iter().take(MAX_POSITIONS).filter_map(|position| {
            let partition = self.cluster.partition(&position.topic, position.partition)?;
            Some(Search {
                position: position.clone(),
                leader: partition.metadata.leader?,
                offset: position.offset,
                last_stable: partition.offsets()?.last_stable,
            })
        }));

        for _ in 0..MAX_ROUNDS {
            let is_throttled = self.fetch_round(&mut searches).await;
            searches.retain(|search| self.is_unknown(&search.position));
            if is_throttled {
                break;
            }
        }

        let unknown = positions.iter().filter(|position| self.is_unknown(position));
        let unknown =
            Vec::from_iter(BTreeSet::from_iter(unknown.map(|it| format!("{}-{}", it.topic, it.partition))));
        if !unknown.is_empty() {
            let reason = format!(
                "it is unknown whether the lag in {} is records, or only aborted ones",
                some_names(&unknown)
            );
            self.cluster.add_gap(Logs, reason);
        }
    }

    /// Whether the next record at this position has yet to be found, and ACLs have not denied reading it.
    fn is_unknown(&self, position: &LogPosition) -> bool {
        !self.cluster.next_records.contains_key(position)
            && !self.cluster.is_denied(RECORDS, Some(&position.topic))
    }

    /// Advances one search in each partition. Returns whether a broker throttled the fetch. The caller then
    /// stops, because the user's consumers may share the quota.
    async fn fetch_round(&mut self, searches: &mut [Search]) -> bool {
        let mut round = BTreeMap::new();
        for search in searches {
            round.entry((search.position.topic.clone(), search.position.partition)).or_insert(search);
        }

        let mut partitions = Vec::new();
        for ((topic, partition), search) in &round {
            let fetch = FetchPartition {
                partition: *partition,
                fetch_offset: search.offset,
                partition_max_bytes: PARTITION_MAX_BYTES,
                ..Default::default()
            };
            partitions.push((search.leader, (topic.as_str(), fetch)));
        }
        let requests = partition_batches(
            partitions,
            |topic, partitions| FetchTopic { topic, partitions, ..Default::default() },
            |topics| FetchRequest {
                topics,
                max_bytes: RESPONSE_MAX_BYTES,
                isolation_level: READ_COMMITTED,
                ..Default::default()
            },
        );

        let responses = self.send_each(Logs, requests).await;
        let is_throttled = responses.iter().any(|(_, response)| response.throttle_time_ms > 0);
        for topic in responses.into_iter().flat_map(|(_, response)| response.responses) {
            for fetched in topic.partitions {
                if let Some(search) = round.remove(&(topic.topic.clone(), fetched.partition_index))
                    && self.check_and_record(fetched.error_code, RECORDS, Some(&topic.topic))
                {
                    self.advance(search, fetched);
                }
            }
        }
        is_throttled
    }

    /// Moves a search past the fetched batches that are aborted, empty or markers. Records the result once it
    /// reaches a readable record or the last stable offset.
    fn advance(&mut self, search: &mut Search, fetched: PartitionResponse) {
        let mut aborted = fetched.aborted_transactions.unwrap_or_default();
        let records = fetched.records.into_bytes();
        let mut rest = &records[..];
        while let Ok(header) = BatchHeader::parse(rest) {
            let aborted_index = aborted.iter().position(|transaction| {
                header.is_transactional()
                    && header.producer_id.is_some_and(|id| id.0 == transaction.producer_id)
                    && transaction.first_offset <= header.base_offset.0
            });
            match aborted_index {
                // The marker ends the aborted transaction.
                Some(index) if header.is_control() => drop(aborted.swap_remove(index)),
                None if header.count > 0 && !header.is_control() => {
                    let age = age_ms(header.max_timestamp).and_then(|ms| u64::try_from(ms).ok());
                    self.cluster.record_ages.extend(age.map(|ms| (search.position.clone(), ms)));
                    self.cluster
                        .next_records
                        .insert(search.position.clone(), search.offset.max(header.base_offset.0));
                    return;
                }
                _ => {}
            }
            search.offset = header.next_offset().0;
            rest = &rest[header.size..];
        }

        if search.offset >= search.last_stable {
            self.cluster.next_records.insert(search.position.clone(), search.offset);
        }
    }
}
