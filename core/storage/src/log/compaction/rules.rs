//! Decides which records and batch headers a compaction round keeps.
//!
//! A round first *maps* the dirty records: it notes the latest offset of each key. It then *filters* the
//! batches, and removes a record if its key is mapped to a higher offset.
//!
//! A tombstone is removed in two steps: one round gives its batch a *delete horizon*, and a round after that
//! time removes it (KIP-534). A transaction marker expires in the same way, once it is no longer needed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, FilterError, Filtered, RecordRef, Records, Verdict, filter_batch};
use minikafka_model::{Offset, ProducerEpoch, ProducerId, WallMs};

use super::backlog::Backlog;
use super::key_map::KeyMap;
use super::transactions::{Transactions, Undecided};
use crate::epoch_history::EpochHistory;
use crate::producer::{ProducerStates, WINDOW};

/// Everything that a round knows in order to decide on a record. [`Rules::map`] first collects the keys, and
/// [`Rules::filter`] then applies them to each batch.
#[derive(Debug)]
pub(super) struct Rules {
    /// The latest offset of each mapped key.
    pub(super) keys: KeyMap,
    /// The log's leader epochs when the round began.
    pub(super) epochs: EpochHistory,
    /// The keys from `first_dirty` up to this offset are mapped. Later records stay as they are.
    pub(super) mapped_end: Offset,
    /// The earliest delete horizon of the tombstones that were kept.
    pub(super) next_horizon: Option<WallMs>,
    /// The end of the last batch that is mapped, even if only in part.
    pub(super) mapped_batches_end: Offset,
    /// The producers whose last mapped transaction has ended, but with a marker that lies above the mapped
    /// batches.
    decided_later: BTreeSet<ProducerId>,
    /// The decompressed size of all batches processed.
    pub(super) decoded_bytes: u64,
    /// Which batches were aborted, and which markers belong to transactions that still have records.
    pub(super) transactions: Transactions,
    /// The transactions that may still commit or abort.
    pub(super) undecided: Undecided,
    /// Whether no transaction marker may expire in this round.
    keep_markers: bool,
    /// Earlier rounds have compacted the log below this offset.
    first_dirty: Offset,
    high_watermark: Offset,
    recovery_point: Offset,
    /// Delete horizons up to this time have passed.
    now: WallMs,
    /// The delete horizon that this round gives to tombstones that have none yet.
    new_horizon: WallMs,
    /// The *window* of each active producer: the last offsets of its newest committed batches, at most
    /// [`WINDOW`]. The headers of these batches must stay, so that a retry can be recognised.
    windows: BTreeMap<ProducerId, BTreeSet<Offset>>,
    producer_epochs: BTreeMap<ProducerId, CurrentEpoch>,
}

/// The current epoch of an active producer.
#[derive(Debug, Clone, Copy)]
struct CurrentEpoch {
    epoch: ProducerEpoch,
    /// Whether no committed data batch has this epoch. A marker with this epoch must then stay, because
    /// nothing else in the log would fence the producer's earlier epochs.
    only_in_markers: bool,
}

impl Rules {
    pub(super) fn new(backlog: &Backlog, producers: &ProducerStates, keys: KeyMap) -> Rules {
        let candidate = &backlog.candidate;
        let windows = producers.entries().iter().map(|(id, entry)| {
            let offsets = entry.batches.iter().map(|batch| batch.last_offset);
            (*id, offsets.filter(|offset| *offset < candidate.high_watermark).collect())
        });
        let producer_epochs = producers.entries().iter().map(|(id, entry)| {
            // The producer state holds only the last `WINDOW` batches. If it is full, older committed batches
            // of this epoch may exist.
            let only_in_markers = entry.batches.len() < WINDOW
                && entry.batches.iter().all(|batch| batch.last_offset >= candidate.high_watermark);
            (*id, CurrentEpoch { epoch: entry.epoch, only_in_markers })
        });

        Rules {
            keys,
            epochs: candidate.reader.epochs.clone(),
            mapped_end: backlog.first_dirty,
            next_horizon: None,
            mapped_batches_end: backlog.first_dirty,
            decided_later: BTreeSet::new(),
            decoded_bytes: 0,
            first_dirty: backlog.first_dirty,
            high_watermark: candidate.high_watermark,
            recovery_point: candidate.recovery_point,
            now: candidate.now,
            new_horizon: WallMs(candidate.latest_time.0.saturating_add(candidate.config.delete_retention_ms)),
            windows: windows.collect(),
            producer_epochs: producer_epochs.collect(),
            transactions: backlog.transactions(),
            undecided: candidate.undecided.clone(),
            keep_markers: candidate.keep_markers,
        }
    }

    /// Maps the keys of a dirty batch. Returns false if the map fills up first.
    pub(super) fn map(&mut self, header: &BatchHeader, bytes: &Bytes) -> Result<bool, FilterError> {
        // Add the batch to its producer's window. The producer state may have dropped the batch to make space
        // for uncommitted ones, but needs it again if those are truncated.
        if !header.is_control()
            && let Some(window) = header.producer_id.and_then(|id| self.windows.get_mut(&id))
        {
            window.insert(header.last_offset());
            if window.len() > WINDOW {
                window.pop_first();
            }
        }

        if header.is_transactional()
            && let Some(producer) = header.producer_id
        {
            if header.is_control() {
                self.decided_later.remove(&producer);
            } else if !self.undecided.contains(header) {
                self.decided_later.insert(producer);
            }
        }

        self.mapped_batches_end = header.next_offset();
        let may_supersede =
            !header.is_control() && !self.undecided.contains(header) && !self.transactions.is_aborted(header);
        if may_supersede {
            for record in self.decode(bytes)?.borrowed() {
                let RecordRef { offset, key, .. } = record?;
                let Some(key) = key else { continue };
                if offset < self.first_dirty {
                    continue;
                }

                let fits = self.keys.insert(key, offset);
                if !fits {
                    self.mapped_end = offset;
                    return Ok(false);
                }
            }
        }
        self.mapped_end = header.next_offset();
        Ok(true)
    }

    /// Returns an upper bound for the markers above the mapped batches that the round relies on, or `None` if
    /// there are none. An unclean election may still truncate those markers, which invalidates the round just
    /// as the loss of a superseding record does.
    pub(super) fn later_markers_end(&self) -> Option<Offset> {
        if self.decided_later.is_empty() { None } else { Some(self.high_watermark.min(self.recovery_point)) }
    }

    /// Returns what is left of a batch. Also notes the earliest delete horizon and the markers that are
    /// removed.
    pub(super) fn filter(&mut self, header: &BatchHeader, bytes: &Bytes) -> Result<Filtered, FilterError> {
        self.transactions.observe(header);
        if header.base_offset >= self.mapped_end
            || self.undecided.contains(header)
            || (header.is_control() && self.needs_marker(header))
        {
            return Ok(Filtered::Unchanged);
        }
        if self.transactions.is_aborted(header) {
            return Ok(Filtered::Empty);
        }

        let mut has_tombstone = false;
        let filtered = filter_batch(&self.decode(bytes)?, |record| {
            let verdict = match self.verdict(header, record) {
                Verdict::Remove if self.is_last_committed(header, record) => Verdict::Keep,
                verdict => verdict,
            };
            has_tombstone |= matches!(verdict, Verdict::KeepUntil(_));
            verdict
        })?;

        let stored = if let Filtered::Rewritten(new, _) = &filtered { new } else { header };
        if has_tombstone && let Some(horizon) = stored.delete_horizon() {
            self.next_horizon = Some(self.next_horizon.map_or(horizon, |next| next.min(horizon)));
        }
        if header.is_control() && filtered == Filtered::Empty {
            self.transactions.marker_removed(header);
        }
        Ok(filtered)
    }

    /// Whether this is the last committed record. It is never removed, just as in Kafka, where it lies in the
    /// active segment. librdkafka, KafkaJS and kafka-go advance their position only over records, so without
    /// this record their consumers would never reach the log end.
    ///
    /// A transaction marker is exempt: if it has expired, a consumer's read substitutes another
    /// (`consumer_read.rs`).
    fn is_last_committed(&self, header: &BatchHeader, record: &RecordRef<'_>) -> bool {
        !header.is_control() && record.offset.0 + 1 == self.high_watermark.0
    }

    /// Whether a marker must stay whatever its age. That is so if its transaction still has records, if it is
    /// the only evidence of its producer's current epoch, or if this round keeps all markers.
    fn needs_marker(&self, header: &BatchHeader) -> bool {
        let fences = self
            .producer_epoch(header)
            .is_some_and(|current| current.only_in_markers && current.epoch == header.producer_epoch);
        header.count > 0 && (self.keep_markers || fences || self.transactions.has_preceding_records(header))
    }

    /// The current epoch of the batch's producer, if the producer is active.
    fn producer_epoch(&self, header: &BatchHeader) -> Option<CurrentEpoch> {
        self.producer_epochs.get(&header.producer_id?).copied()
    }

    /// Decompresses a batch, and adds its size to `decoded_bytes`.
    fn decode(&mut self, bytes: &Bytes) -> Result<Records, FilterError> {
        let records = Records::of(bytes)?;
        self.decoded_bytes += records.plain().len() as u64;
        Ok(records)
    }

    /// Decides on one record. In the mapped range, a record without a key or with a superseded one is
    /// removed, a key's latest value stays, and a tombstone stays until its delete horizon.
    fn verdict(&self, header: &BatchHeader, record: &RecordRef<'_>) -> Verdict {
        if record.offset >= self.mapped_end {
            return Verdict::Keep;
        }

        // A marker that is not needed expires like a tombstone.
        if !header.is_control() {
            let Some(key) = record.key else { return Verdict::Remove };
            let is_superseded = self.keys.get(key).is_some_and(|latest| latest > record.offset);
            if is_superseded {
                return Verdict::Remove;
            }
            if record.value.is_some() {
                return Verdict::Keep;
            }
        }

        // A tombstone in the dirty range always survives this round, even if its batch came with a delete
        // horizon that has passed. Otherwise it could vanish together with the value that it deletes, and a
        // consumer that has read the value would miss the deletion (KAFKA-4529).
        if record.offset >= self.first_dirty {
            return Verdict::KeepUntil(self.new_horizon);
        }
        match header.delete_horizon() {
            Some(horizon) if horizon <= self.now => Verdict::Remove,
            horizon => Verdict::KeepUntil(horizon.unwrap_or(self.new_horizon)),
        }
    }

    /// Whether a batch without records must stay. Recovery and new followers derive the producer state and
    /// the exact epoch boundaries from the headers.
    pub(super) fn needs_header(&self, header: &BatchHeader) -> bool {
        self.is_in_producer_window(header)
            || self.epoch_changes_at(header.base_offset)
            || self.epoch_changes_at(header.next_offset())
    }

    /// Whether the batch may be one of the last [`WINDOW`] of an active producer, by which retries are
    /// recognised. If fewer than that are known, any of its batches may be.
    fn is_in_producer_window(&self, header: &BatchHeader) -> bool {
        let is_fenced = header.is_transactional()
            && self.producer_epoch(header).is_some_and(|current| header.producer_epoch < current.epoch);
        if is_fenced || header.is_control() {
            return false;
        }

        let Some(window) = header.producer_id.and_then(|id| self.windows.get(&id)) else { return false };
        window.len() < WINDOW || window.first().is_some_and(|oldest| *oldest <= header.last_offset())
    }

    /// Whether a leader epoch other than the log's first starts at this offset.
    fn epoch_changes_at(&self, offset: Offset) -> bool {
        self.epochs.entries().binary_search_by_key(&offset, |entry| entry.start).is_ok_and(|index| index > 0)
    }
}
