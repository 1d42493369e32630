//! The state of the idempotent and transactional producers that wrote to a partition (KIP-98).
//!
//! Every replica records each producer's epoch and its last few batches. A leader uses them to recognise a
//! retry as a duplicate, and to refuse a batch that is out of order or from a fenced epoch.

mod snapshot;
mod transactions;
mod window;

pub use snapshot::{SNAPSHOT_VERSION, SnapshotEntry, SnapshotError, snapshot_from_bytes, snapshot_to_bytes};
pub use transactions::UnstableTransaction;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, Marker, ProducerStamp};
use minikafka_model::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, WallMs};

use crate::aborted::AbortedTransaction;
use transactions::Transactions;

/// How many batches of a producer are remembered: as many as a client may have in flight.
pub const WINDOW: usize = 5;

/// The most producers per partition for which a refused first batch is remembered.
const MAX_REFUSED: usize = 1024;

/// Kafka's value for a missing timestamp.
const NO_TIMESTAMP: i64 = -1;

/// What is remembered of an appended batch, in order to recognise its retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerBatch {
    /// Sequence of its last record.
    pub last_sequence: Sequence,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// The last offset minus the base offset.
    pub offset_delta: i32,
    /// Its largest timestamp.
    pub timestamp: i64,
}

impl ProducerBatch {
    /// Sequence of its first record, wrapped as Kafka wraps it.
    pub fn first_sequence(&self) -> Sequence {
        Sequence(self.last_sequence.0.wrapping_sub(self.offset_delta) & i32::MAX)
    }

    /// Offset of its first record.
    pub fn base_offset(&self) -> Offset {
        Offset(self.last_offset.0.saturating_sub(i64::from(self.offset_delta)))
    }
}

/// The state of one producer in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerEntry {
    pub epoch: ProducerEpoch,
    /// Its newest batches of this epoch, oldest first, at most [`WINDOW`].
    pub batches: VecDeque<ProducerBatch>,
    /// The largest timestamp of its latest batch or marker, used for expiry.
    pub last_timestamp: i64,
    /// Epoch of the transaction coordinator that wrote its last marker.
    pub coordinator_epoch: Option<i32>,
    /// First offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

impl ProducerEntry {
    fn new(epoch: ProducerEpoch) -> ProducerEntry {
        ProducerEntry {
            epoch,
            batches: VecDeque::with_capacity(WINDOW),
            last_timestamp: NO_TIMESTAMP,
            coordinator_epoch: None,
            transaction_start: None,
        }
    }

    /// Switches to `epoch`. If it differs, the remembered batches are dropped, because sequences start again.
    fn raise_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }

    /// Whether the producer's epoch is known. Only a snapshot that other software wrote can hold Kafka's "no
    /// epoch", -1.
    fn has_epoch(&self) -> bool {
        self.epoch.0 >= 0
    }

    /// Sequence of its newest record.
    pub fn last_sequence(&self) -> Option<Sequence> {
        self.batches.back().map(|batch| batch.last_sequence)
    }
}

/// What to do with a batch of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProducerVerdict {
    /// Append it.
    Accept,
    /// A duplicate: return the original result and append nothing.
    Duplicate(ProducerBatch),
    Refuse(ProducerRefusal),
}

/// Why a batch of a producer is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProducerRefusal {
    /// A newer epoch of the producer has written.
    #[error("epoch {epoch} of producer {producer} is older than its current epoch {current}")]
    StaleEpoch {
        producer: ProducerId,
        /// The epoch of the batch.
        epoch: ProducerEpoch,
        /// The producer's current epoch.
        current: ProducerEpoch,
    },
    /// The batch does not follow the last one.
    #[error("out-of-order sequence {first} from producer {producer} (epoch {epoch}): expected {expected}")]
    OutOfOrder {
        producer: ProducerId,
        /// The epoch of the batch.
        epoch: ProducerEpoch,
        first: Sequence,
        /// The sequence that would have followed.
        expected: Sequence,
    },
}

impl ProducerRefusal {
    /// The error code for the client: `INVALID_PRODUCER_EPOCH` or `OUT_OF_ORDER_SEQUENCE_NUMBER`.
    pub const fn code(&self) -> ErrorCode {
        match self {
            ProducerRefusal::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            ProducerRefusal::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
        }
    }
}

/// All producers of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerStates {
    entries: BTreeMap<ProducerId, ProducerEntry>,
    /// When each producer last appended, by the broker's clock.
    last_append: BTreeMap<ProducerId, WallMs>,
    /// For producers without an entry, the earliest batch that was refused with a retriable error.
    refused: BTreeMap<ProducerId, (ProducerEpoch, Sequence)>,
    pub(crate) transactions: Transactions,
}

impl ProducerStates {
    /// The producers by id.
    pub fn entries(&self) -> &BTreeMap<ProducerId, ProducerEntry> {
        &self.entries
    }

    /// Validates the epoch and sequence of a client's batch. Control batches and batches without a producer
    /// id always pass.
    pub fn validate(&self, batch: &BatchHeader) -> ProducerVerdict {
        let Some(producer) = sequenced_producer(batch) else {
            return ProducerVerdict::Accept;
        };
        let epoch = batch.producer_epoch;
        let first = batch.base_sequence;
        let last = batch.last_sequence();

        // An unknown producer may begin at any sequence, unless it overtakes a batch that it will retry.
        let Some(entry) = self.entries.get(&producer) else {
            return match self.overtaken(ProducerStamp { id: producer, epoch, sequence: first }) {
                Some(expected) => {
                    ProducerVerdict::Refuse(ProducerRefusal::OutOfOrder { producer, epoch, first, expected })
                }
                None => ProducerVerdict::Accept,
            };
        };

        if epoch == entry.epoch {
            let has_same_sequences =
                |known: &&ProducerBatch| known.first_sequence() == first && known.last_sequence == last;
            if let Some(known) = entry.batches.iter().find(has_same_sequences) {
                return ProducerVerdict::Duplicate(*known);
            }
        }
        if epoch < entry.epoch {
            return ProducerVerdict::Refuse(ProducerRefusal::StaleEpoch {
                producer,
                epoch,
                current: entry.epoch,
            });
        }

        let expected = match entry.last_sequence() {
            Some(last) if epoch == entry.epoch => last.plus(1),
            // A raised epoch begins at sequence 0, unless the old epoch is unknown.
            _ if epoch > entry.epoch && !entry.has_epoch() => first,
            _ => Sequence(0),
        };
        if first == expected {
            return ProducerVerdict::Accept;
        }
        ProducerVerdict::Refuse(ProducerRefusal::OutOfOrder { producer, epoch, first, expected })
    }

    /// The first sequence of a refused batch that `batch` would overtake.
    fn overtaken(&self, batch: ProducerStamp) -> Option<Sequence> {
        let (epoch, refused) = *self.refused.get(&batch.id)?;
        let overtakes = epoch == batch.epoch && is_later_sequence(batch.sequence, refused);
        overtakes.then_some(refused)
    }

    /// Records that a client's batch was refused with a retriable error. See
    /// [`ProducerStates::batch_delayed`].
    pub(crate) fn batch_refused(&mut self, batch: &BatchHeader) {
        if let Some(id) = sequenced_producer(batch) {
            self.batch_delayed(ProducerStamp {
                id,
                epoch: batch.producer_epoch,
                sequence: batch.base_sequence,
            });
        }
    }

    /// Records that a batch was not appended and will be retried, so that the producer's next batches cannot
    /// overtake it.
    ///
    /// Only a producer without an entry needs this, because it may begin at any sequence. If its batch 0 is
    /// refused and the pipelined batch 1 were accepted, the retry of batch 0 would be out of order.
    pub(crate) fn batch_delayed(&mut self, batch: ProducerStamp) {
        if !self.entries.contains_key(&batch.id) && self.overtaken(batch).is_none() {
            self.refused.insert(batch.id, (batch.epoch, batch.sequence));
            if self.refused.len() > MAX_REFUSED {
                self.refused.pop_first();
            }
        }
    }

    /// As [`ProducerStates::appended`], and keeps the producer from expiring however old its timestamps are.
    /// Returns the transaction that the batch aborts.
    pub(crate) fn appended_at(
        &mut self,
        header: &BatchHeader,
        bytes: &Bytes,
        now: WallMs,
    ) -> Option<AbortedTransaction> {
        let producer = header.producer_id?;
        self.last_append.insert(producer, now);
        self.refused.remove(&producer);
        self.apply(header, bytes)
    }

    /// When the producer last wrote, by the broker's clock if that is known.
    pub fn last_write(&self, producer: ProducerId) -> Option<WallMs> {
        let stamped = WallMs(self.entries.get(&producer)?.last_timestamp);
        Some(self.last_append.get(&producer).copied().unwrap_or(stamped))
    }

    /// Treats every producer as if it had last appended at `time`.
    pub(crate) fn all_active_at(&mut self, time: WallMs) {
        self.last_append = self.entries.keys().map(|producer| (*producer, time)).collect();
    }

    /// Records an appended batch, on leaders and followers alike. `bytes` is the complete batch, but only
    /// control batches are read beyond the header.
    pub fn appended(&mut self, header: &BatchHeader, bytes: &Bytes) {
        self.apply(header, bytes);
    }

    /// Applies a data batch or a marker. Returns the transaction that the batch aborts, if any.
    fn apply(&mut self, header: &BatchHeader, bytes: &Bytes) -> Option<AbortedTransaction> {
        if header.is_control() {
            return self.marker_appended(header, Marker::parse(bytes)?);
        }
        self.data_appended(header.producer_id?, header);
        None
    }

    /// Adds a batch to its producer's window, and opens a transaction if the batch begins one.
    fn data_appended(&mut self, producer: ProducerId, header: &BatchHeader) {
        let entry = self.entries.entry(producer).or_insert_with(|| ProducerEntry::new(header.producer_epoch));
        entry.raise_epoch(header.producer_epoch);
        if entry.batches.len() == WINDOW {
            entry.batches.pop_front();
        }
        entry.batches.push_back(ProducerBatch {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        entry.last_timestamp = header.max_timestamp;
        // Compaction may keep the header of a batch after it has removed the transaction's marker.
        if header.is_transactional() && header.count > 0 && entry.transaction_start.is_none() {
            entry.transaction_start = Some(header.base_offset);
            self.transactions.begin(producer, header.base_offset);
        }
    }

    /// Ends the producer's open transaction, if it has one, and returns it if the marker is an ABORT.
    fn marker_appended(&mut self, header: &BatchHeader, marker: Marker) -> Option<AbortedTransaction> {
        let entry = self.entries.entry(marker.producer).or_insert_with(|| ProducerEntry::new(marker.epoch));
        entry.raise_epoch(marker.epoch);
        entry.last_timestamp = header.max_timestamp;
        entry.coordinator_epoch = Some(marker.coordinator_epoch);
        let first_offset = entry.transaction_start.take()?;
        self.transactions.end(first_offset, header.base_offset);
        if marker.commit {
            return None;
        }

        let oldest_open = self.transactions.oldest_open();
        Some(AbortedTransaction {
            producer: marker.producer,
            first_offset,
            last_offset: header.base_offset,
            last_stable_offset: oldest_open.map_or(header.next_offset(), |open| open.first_offset),
        })
    }

    /// Forgets producers whose last append and last record timestamp are both `after_ms` old, unless they
    /// have an open transaction. Returns how many.
    pub fn expire(&mut self, now: WallMs, after_ms: i64) -> usize {
        let before = self.entries.len();
        let recent = |time: i64| now.0.saturating_sub(time) < after_ms;
        self.last_append.retain(|_, time| recent(time.0));
        self.entries.retain(|producer, entry| {
            entry.transaction_start.is_some()
                || recent(entry.last_timestamp)
                || self.last_append.contains_key(producer)
        });
        before - self.entries.len()
    }

    /// Removes all producers.
    pub fn clear(&mut self) {
        *self = ProducerStates::default();
    }

    /// Converts the state to snapshot entries, which keep only each producer's newest batch.
    pub fn to_snapshot(&self) -> Vec<SnapshotEntry> {
        let entry = |(producer, entry): (&ProducerId, &ProducerEntry)| SnapshotEntry {
            producer: *producer,
            epoch: entry.epoch,
            last_batch: entry.batches.back().copied(),
            last_timestamp: entry.last_timestamp,
            coordinator_epoch: entry.coordinator_epoch,
            transaction_start: entry.transaction_start,
        };
        self.entries.iter().map(entry).collect()
    }

    /// Loads a snapshot.
    pub fn from_snapshot(entries: Vec<SnapshotEntry>) -> ProducerStates {
        let mut transactions = Transactions::default();
        let entry = |snapshot: SnapshotEntry| {
            if let Some(first_offset) = snapshot.transaction_start {
                transactions.begin(snapshot.producer, first_offset);
            }
            let mut entry = ProducerEntry::new(snapshot.epoch);
            entry.batches.extend(snapshot.last_batch);
            entry.last_timestamp = snapshot.last_timestamp;
            entry.coordinator_epoch = snapshot.coordinator_epoch;
            entry.transaction_start = snapshot.transaction_start;
            (snapshot.producer, entry)
        };
        ProducerStates {
            entries: entries.into_iter().map(entry).collect(),
            transactions,
            ..ProducerStates::default()
        }
    }
}

/// The producer whose sequence numbers the batch carries. Control batches carry none.
fn sequenced_producer(batch: &BatchHeader) -> Option<ProducerId> {
    if batch.is_control() { None } else { batch.producer_id }
}

/// Whether `sequence` comes after `other`. Sequences wrap from `i32::MAX` to 0, so "after" means less than
/// half of the range ahead. For example, 2 is three steps after `i32::MAX`, but 4 is not after 5.
fn is_later_sequence(sequence: Sequence, other: Sequence) -> bool {
    let steps_ahead = sequence.0.wrapping_sub(other.0) & i32::MAX;
    (1..i32::MAX / 2).contains(&steps_ahead)
}

#[cfg(test)]
mod tests;
