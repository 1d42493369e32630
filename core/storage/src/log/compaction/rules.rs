//! Decides which records and batch headers a round keeps.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, FilterError, Filtered, Record, Records, Verdict, filter_batch};
use minikafka_model::{Offset, ProducerEpoch, ProducerId, WallMs};

use super::backlog::Backlog;
use super::key_map::KeyMap;
use super::transactions::{Transactions, Undecided};
use crate::epoch_history::EpochHistory;
use crate::producer::{ProducerStates, WINDOW};

#[derive(Debug)]
pub(super) struct Rules {
    pub(super) keys: KeyMap,
    pub(super) epochs: EpochHistory,
    /// The keys from `first_dirty` up to this offset are mapped. Later records stay as they are.
    pub(super) mapped_end: Offset,
    /// The earliest delete horizon of the tombstones that were kept.
    pub(super) next_horizon: Option<WallMs>,
    /// The end of the last batch that is mapped, even if only in part.
    pub(super) mapped_batches_end: Offset,
    /// The decompressed size of all batches processed.
    pub(super) decoded_bytes: u64,
    pub(super) transactions: Transactions,
    pub(super) undecided: Undecided,
    keep_markers: bool,
    first_dirty: Offset,
    high_watermark: Offset,
    now: WallMs,
    new_horizon: WallMs,
    /// The last offsets of each active producer's newest committed batches, as far as they are known.
    windows: BTreeMap<ProducerId, BTreeSet<Offset>>,
    /// The epoch of each active producer, and whether only markers carry it.
    producer_epochs: BTreeMap<ProducerId, (ProducerEpoch, bool)>,
}

impl Rules {
    pub(super) fn new(backlog: &Backlog, producers: &ProducerStates, keys: KeyMap) -> Rules {
        let candidate = &backlog.candidate;
        let windows = producers.entries().iter().map(|(id, entry)| {
            let offsets = entry.batches.iter().map(|batch| batch.last_offset);
            (*id, offsets.filter(|offset| *offset < candidate.high_watermark).collect())
        });
        Rules {
            keys,
            epochs: candidate.reader.epochs.clone(),
            mapped_end: backlog.first_dirty,
            next_horizon: None,
            mapped_batches_end: backlog.first_dirty,
            decoded_bytes: 0,
            first_dirty: backlog.first_dirty,
            high_watermark: candidate.high_watermark,
            now: candidate.now,
            new_horizon: WallMs(candidate.latest_time.0.saturating_add(candidate.config.delete_retention_ms)),
            windows: windows.collect(),
            producer_epochs: producers
                .entries()
                .iter()
                .map(|(id, it)| (*id, (it.epoch, it.batches.is_empty())))
                .collect(),
            transactions: backlog.transactions(),
            undecided: candidate.undecided.clone(),
            keep_markers: candidate.keep_markers,
        }
    }

    /// Maps the keys of a dirty batch. Returns false if the map fills up first.
    pub(super) fn map(&mut self, header: &BatchHeader, bytes: &Bytes) -> Result<bool, FilterError> {
        if !header.is_control()
            && let Some(window) = header.producer_id.and_then(|id| self.windows.get_mut(&id))
        {
            window.insert(header.last_offset());
            if window.len() > WINDOW {
                window.pop_first();
            }
        }
        self.mapped_batches_end = header.next_offset();
        if !header.is_control() && !self.undecided.contains(header) && !self.transactions.is_aborted(header) {
            for record in self.decode(bytes)? {
                let Record { offset, key, .. } = record?;
                if offset >= self.first_dirty && key.is_some_and(|key| !self.keys.insert(&key, offset)) {
                    self.mapped_end = offset;
                    return Ok(false);
                }
            }
        }
        self.mapped_end = header.next_offset();
        Ok(true)
    }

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
        let filtered = filter_batch(self.decode(bytes)?, |record| {
            let verdict = match self.verdict(header, record) {
                Verdict::Remove if self.ends_log(header, record) => Verdict::Keep,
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

    /// The last committed record stays, as it does in Kafka's active segment. The positions of librdkafka,
    /// KafkaJS and kafka-go advance only over records, so their consumers would never reach the log end.
    /// A marker may expire, because a read puts another in its place.
    fn ends_log(&self, header: &BatchHeader, record: &Record) -> bool {
        !header.is_control() && record.offset.0 + 1 == self.high_watermark.0
    }

    /// Whether a marker stays whatever its age: to end records, or to fence its producer's earlier epochs.
    fn needs_marker(&self, header: &BatchHeader) -> bool {
        let fences = self.producer_epoch(header) == Some((header.producer_epoch, true));
        header.count > 0 && (self.keep_markers || fences || self.transactions.ends_records(header))
    }

    fn producer_epoch(&self, header: &BatchHeader) -> Option<(ProducerEpoch, bool)> {
        self.producer_epochs.get(&header.producer_id?).copied()
    }

    fn decode(&mut self, bytes: &Bytes) -> Result<Records, FilterError> {
        let records = Records::of(bytes)?.without_headers();
        self.decoded_bytes += records.plain().len() as u64;
        Ok(records)
    }

    fn verdict(&self, header: &BatchHeader, record: &Record) -> Verdict {
        if record.offset >= self.mapped_end {
            return Verdict::Keep;
        }
        // A marker that is not needed expires like a tombstone.
        if !header.is_control() {
            if record.key.as_ref().is_none_or(|key| self.keys.get(key) > Some(record.offset)) {
                return Verdict::Remove;
            }
            if record.value.is_some() {
                return Verdict::Keep;
            }
        }
        // A tombstone outlives the round that first sees it (KAFKA-4529), whatever horizon it arrived with.
        match header.delete_horizon().filter(|_| record.offset < self.first_dirty) {
            Some(horizon) if horizon <= self.now => Verdict::Remove,
            horizon => Verdict::KeepUntil(horizon.unwrap_or(self.new_horizon)),
        }
    }

    /// Whether a batch without records must stay. Recovery and new followers derive the producer state and
    /// the exact epoch boundaries from the headers.
    pub(super) fn needs_header(&self, header: &BatchHeader) -> bool {
        let fenced = header.is_transactional()
            && self.producer_epoch(header).is_some_and(|(epoch, _)| header.producer_epoch < epoch);
        let window = header
            .producer_id
            .and_then(|id| self.windows.get(&id))
            .filter(|_| !fenced && !header.is_control());
        let starts_epoch = |offset| {
            self.epochs.entries().binary_search_by_key(&offset, |it| it.start).is_ok_and(|index| index > 0)
        };
        window.is_some_and(|window| window.len() < WINDOW || window.first() <= Some(&header.last_offset()))
            || starts_epoch(header.base_offset)
            || starts_epoch(header.next_offset())
    }
}
