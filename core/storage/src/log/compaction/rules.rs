//! Decides which records and batch headers a round keeps.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, FilterError, Filtered, Record, Records, Verdict, filter_batch};
use minikafka_model::{Offset, ProducerId, WallMs};

use super::backlog::Backlog;
use super::key_map::KeyMap;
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
    first_dirty: Offset,
    now: WallMs,
    new_horizon: WallMs,
    /// The last offsets of each active producer's newest committed batches, as far as they are known.
    windows: BTreeMap<ProducerId, BTreeSet<Offset>>,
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
            now: candidate.now,
            new_horizon: WallMs(candidate.now.0.saturating_add(candidate.config.delete_retention_ms)),
            windows: windows.collect(),
        }
    }

    /// Maps the keys of a dirty batch. Returns false if the map fills up first.
    pub(super) fn map(&mut self, header: &BatchHeader, bytes: &Bytes) -> Result<bool, FilterError> {
        if let Some(window) = header.producer_id.and_then(|id| self.windows.get_mut(&id)) {
            window.insert(header.last_offset());
            if window.len() > WINDOW {
                window.pop_first();
            }
        }
        self.mapped_batches_end = header.next_offset();
        // A transaction in a log that Kafka wrote may have been aborted, so it supersedes nothing.
        if !header.is_transactional() && !header.is_control() {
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
        if header.is_control() || header.base_offset >= self.mapped_end {
            return Ok(Filtered::Unchanged);
        }
        let mut has_tombstone = false;
        let filtered = filter_batch(self.decode(bytes)?, |record| {
            let verdict = self.verdict(header, record);
            has_tombstone |= matches!(verdict, Verdict::KeepUntil(_));
            verdict
        })?;
        let stored = if let Filtered::Rewritten(new, _) = &filtered { new } else { header };
        if has_tombstone && let Some(horizon) = stored.delete_horizon() {
            self.next_horizon = Some(self.next_horizon.map_or(horizon, |next| next.min(horizon)));
        }
        Ok(filtered)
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
        if record.key.as_ref().is_none_or(|key| self.keys.get(key) > Some(record.offset)) {
            return Verdict::Remove;
        }
        if record.value.is_some() || header.is_transactional() {
            return Verdict::Keep;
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
        let window = header.producer_id.and_then(|id| self.windows.get(&id));
        let starts_epoch = |offset| {
            self.epochs.entries().binary_search_by_key(&offset, |it| it.start).is_ok_and(|index| index > 0)
        };
        window.is_some_and(|window| window.len() < WINDOW || window.first() <= Some(&header.last_offset()))
            || starts_epoch(header.base_offset)
            || starts_epoch(header.next_offset())
    }
}
