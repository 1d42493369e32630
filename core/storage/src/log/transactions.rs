//! The last stable offset and the aborted transactions of a log (KIP-98).
//!
//! This file also tracks the transaction markers that are not synced yet, because compaction must not rely on
//! an outcome that a power loss could undo.

use std::ops::Range;
use std::sync::Arc;

use minikafka_model::batch::BatchHeader;
use minikafka_model::{Offset, WallMs};

use super::Log;
use super::read::{LogReader, ReadRecords, each_header, segments_from};
use crate::aborted::AbortedTransaction;
use crate::error::{LogError, unless_damaged};
use crate::producer::UnstableTransaction;
use crate::segment::Segment;

/// A marker that may not be synced yet, and that ends a transaction which began in a closed segment. Only
/// closed segments are compacted, so the markers of other transactions are not tracked.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnsyncedMarker {
    /// The offset of the transaction's first record.
    first_offset: Offset,
    /// The offset of the marker, or an upper bound if it was written before a restart.
    marker: Offset,
}

impl Log {
    /// The first offset of the oldest transaction that began in a closed segment and whose marker is not
    /// synced. Compaction must not rely on its outcome before a sync to
    /// [`SyncUpto::End`](super::SyncUpto::End). Otherwise this could happen:
    ///
    /// 1. A transaction writes `k=new`, its segment is closed and synced, and it commits.
    /// 2. The cleaner removes `k=old`.
    /// 3. The marker is lost in a power loss, the transaction is aborted, and `k` has no value.
    pub fn oldest_unsynced_transaction(&self) -> Option<Offset> {
        // A truncation may have removed a tracked marker, so its offset is capped at the last one of the log.
        let last = Offset(self.end.0 - 1);
        let markers =
            self.unsynced_markers.iter().filter(|unsynced| unsynced.marker.min(last) >= self.recovery_point);
        markers.map(|unsynced| unsynced.first_offset).min()
    }

    /// Records an [`UnsyncedMarker`] if the batch is the marker of a transaction that began in a closed
    /// segment. Call it before the batch enters the producer state.
    pub(super) fn track_unsynced_marker(&mut self, batch: &BatchHeader) {
        if batch.is_control()
            && let Some(producer) = batch.producer_id.and_then(|id| self.producers.entries().get(&id))
            && let Some(first_offset) = producer.transaction_start.filter(|first| *first < self.newest().base)
        {
            self.unsynced_markers.push(UnsyncedMarker { first_offset, marker: batch.base_offset });
        }
    }

    /// Records an [`UnsyncedMarker`] for the markers that a crashed process may have written and not synced.
    /// Any batch above the recovery point may be such a marker.
    pub(super) fn track_recovered_markers(&mut self) {
        if self.recovery_point < self.end
            && let Some(oldest) = self.oldest_unstable_transaction(self.recovery_point)
        {
            self.unsynced_markers
                .push(UnsyncedMarker { first_offset: oldest.first_offset, marker: Offset(self.end.0 - 1) });
        }
    }

    /// Stops tracking the markers that are durable by now.
    pub(super) fn forget_synced_markers(&mut self) {
        let is_all_synced = self.recovery_point == self.end;
        self.unsynced_markers.retain(|unsynced| !is_all_synced && unsynced.marker >= self.recovery_point);
    }

    /// The oldest transaction that is open or whose marker is not below the high watermark.
    pub fn oldest_unstable_transaction(&self, high_watermark: Offset) -> Option<UnstableTransaction> {
        self.producers.transactions.oldest_unstable(high_watermark)
    }

    /// The offset below which every record is replicated and every transaction has ended.
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        match self.oldest_unstable_transaction(high_watermark) {
            Some(oldest) => oldest.first_offset.max(self.start).min(high_watermark),
            None => high_watermark,
        }
    }

    /// Whether the log has an aborted transaction. This is for diagnostics: it never waits for the disk, and
    /// so leaves out a segment whose index is being written.
    pub fn shows_aborts(&self) -> bool {
        self.segments.iter().any(|segment| segment.shows_aborts())
    }

    /// Frees the memory of transactions that ended below the high watermark.
    pub fn forget_stable_transactions(&mut self, high_watermark: Offset) {
        self.producers.transactions.forget_stable(high_watermark);
    }

    /// Loads the transaction indexes of the first `count` segments, and rebuilds those that are invalid.
    pub(super) fn load_aborted(&self, count: usize, now: WallMs) -> Result<(), LogError> {
        // Adjacent segments with an invalid index form a run, which one replay rebuilds.
        let mut invalid: Vec<Range<usize>> = Vec::new();
        for index in 0..count {
            let is_valid = self.segments[index].load_aborted(self.base_or_end(index + 1))?;
            if is_valid {
                self.drop_aborts_without_records(&self.segments[index])?;
            } else {
                match invalid.last_mut() {
                    Some(run) if run.end == index => run.end += 1,
                    _ => invalid.push(index..index + 1),
                }
            }
        }

        for run in invalid {
            let offsets = self.base_or_end(run.start)..self.base_or_end(run.end);
            let replayed = self.replay(&self.segments[..run.end], offsets, now)?;
            replace_aborted(&self.segments[run], replayed.aborted)?;
        }
        Ok(())
    }

    /// Drops the entries whose transactions have no records left, which a rebuild would not find either.
    ///
    /// Such entries may be left over in a copy of the directory. A replica that fetches a segment again, once
    /// the leader has removed the aborted records, writes no index that would overwrite the old one. If the
    /// marker of an old entry has gone too, consumers would skip the producer's committed records after it.
    fn drop_aborts_without_records(&self, segment: &Segment) -> Result<(), LogError> {
        let entries = segment.aborted().entries.clone();
        let complete_from = self.compacted_below().max(self.first_segment());

        let mut needed = Vec::new();
        for entry in &entries {
            // Damage may hide records, so the entry then stays.
            if entry.first_offset >= complete_from || unless_damaged(self.has_records(entry))? != Some(false)
            {
                needed.push(*entry);
            }
        }

        if needed.len() < entries.len() {
            segment.aborted().replace(needed);
            segment.save_aborted()?;
        }
        Ok(())
    }

    /// Whether a segment still has a record of this transaction.
    fn has_records(&self, transaction: &AbortedTransaction) -> Result<bool, LogError> {
        let mut found = false;
        each_header(&self.segments, transaction.first_offset.max(self.first_segment()), |_, _, header| {
            if header.base_offset >= transaction.last_offset {
                return Ok(false);
            }
            found =
                header.producer_id == Some(transaction.producer) && !header.is_control() && header.count > 0;
            Ok(!found)
        })?;
        Ok(found)
    }

    /// The base offset of the segment with this index, or the log end if there is no such segment.
    pub(super) fn base_or_end(&self, segment: usize) -> Offset {
        self.segments.get(segment).map_or(self.end, |segment| segment.base)
    }
}

/// Replaces and saves the transaction indexes. Each segment gets the entries whose markers it holds, so
/// `entries` must be in the order of their markers.
pub(super) fn replace_aborted(
    segments: &[Arc<Segment>],
    mut entries: Vec<AbortedTransaction>,
) -> Result<(), LogError> {
    for segment in segments.iter().rev() {
        let first = entries.partition_point(|entry| entry.last_offset < segment.base);
        segment.aborted().replace(entries.split_off(first));
        segment.save_aborted()?;
    }
    Ok(())
}

/// The aborted transactions that overlap `offsets`, in the order of their markers.
pub(super) fn aborted_within(segments: &[Arc<Segment>], offsets: Range<Offset>) -> Vec<AbortedTransaction> {
    let mut found = Vec::new();
    for segment in segments_from(segments, offsets.start) {
        let entries = &segment.aborted().entries;
        let ended_before = entries.partition_point(|entry| entry.last_offset < offsets.start);
        for entry in &entries[ended_before..] {
            if entry.first_offset < offsets.end {
                found.push(*entry);
            }

            // Every transaction that began below `offsets.end` has ended, so no later entry can overlap.
            if entry.last_stable_offset >= offsets.end {
                return found;
            }
        }
    }
    found
}

impl LogReader {
    /// The aborted transactions among the records that a read below the last stable offset has returned.
    ///
    /// # Errors
    /// [`LogError::Unreadable`] if the records are transactional and damage has made their outcome unknown.
    pub fn aborted_transactions(&self, read: &ReadRecords) -> Result<Vec<AbortedTransaction>, LogError> {
        let Some(end) = read.end else { return Ok(Vec::new()) };

        // Only the offsets from the first transactional batch on matter.
        let mut rest = &read.records[..];
        while let Ok(header) = BatchHeader::parse(rest) {
            if header.is_transactional() {
                return match &self.transactions_lost {
                    Some(damage) => Err(LogError::Unreadable((**damage).clone())),
                    None => Ok(aborted_within(&self.segments, header.base_offset..end)),
                };
            }
            rest = &rest[header.size..];
        }
        Ok(Vec::new())
    }
}
