//! Saves and restores the producer state of a log.
//!
//! Kafka's producer snapshot, `N.snapshot`, holds the state at offset `N` with only the last batch of each
//! producer. That is enough for a broker that handles one request per connection at a time. minikafka appends
//! pipelined requests, so any of a producer's last five batches, its *window*, may be retried. A second file,
//! `N.window`, holds those.
//!
//! A snapshot is written at the base of each new segment, and at the log end on shutdown. A snapshot whose
//! offset is not the base of a segment is called *stray*, and is removed when a later snapshot is written.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use minikafka_model::{Offset, WallMs};

use super::read::each_header;
use super::removal::remove;
use super::{Log, PendingSnapshot, SyncPlan};
use crate::aborted::AbortedTransaction;
use crate::checkpoint::{Durability, FileWrite, read_derived};
use crate::error::{At, DiskOp, LogError, best_effort, unless_damaged};
use crate::producer::{ProducerStates, snapshot_from_bytes, snapshot_to_bytes};
use crate::segment::names::SegmentFile;
use crate::segment::walk::Place;
use crate::segment::{Segment, SnapshotState};

/// The result of [`Log::replay`].
pub(super) struct Replayed {
    pub(super) producers: ProducerStates,
    /// The transactions that the replayed batches abort.
    pub(super) aborted: Vec<AbortedTransaction>,
    /// The offsets of the snapshots that could not be read.
    pub(super) unusable: Vec<Offset>,
}

/// The producer state that was read from a snapshot.
struct Snapshot {
    producers: ProducerStates,
    /// Whether the window file was valid too. Without it, only each producer's last batch is known.
    has_window: bool,
}

/// Syncs the producer snapshot at the base of a segment, so that the segments before it may be deleted. Run
/// it without the log's lock.
#[derive(Debug)]
pub struct SnapshotSync {
    plan: SyncPlan,
    segment: Weak<Segment>,
}

impl SnapshotSync {
    /// Syncs the snapshot, and records the outcome in its segment.
    ///
    /// # Errors
    /// As [`SyncPlan::run`]. A lack of space or file descriptors is no error: retention then writes the
    /// snapshot again before it deletes the segments.
    pub fn run(&self) -> Result<(), LogError> {
        let is_synced = best_effort(self.plan.run())?.is_some();
        if let Some(segment) = self.segment.upgrade() {
            segment.set_snapshot_state(if is_synced {
                SnapshotState::Synced
            } else {
                SnapshotState::SyncFailed
            });
        }
        Ok(())
    }
}

impl Log {
    /// The snapshot and window files whose offset is `wanted`, in ascending order.
    pub(super) fn snapshot_files(
        &self,
        wanted: impl Fn(Offset) -> bool,
    ) -> Result<Vec<(Offset, PathBuf)>, LogError> {
        let entries = self.disk.list(&self.dir).at(DiskOp::List, &self.dir)?;
        let files = entries.iter().filter_map(|entry| SegmentFile::parse(&entry.name));
        Ok(files
            .filter(|(offset, kind)| SegmentFile::PRODUCER_STATE.contains(kind) && wanted(*offset))
            .map(|(offset, kind)| (offset, kind.path(&self.dir, offset)))
            .collect())
    }

    pub(super) fn remove_snapshots(&self, wanted: impl Fn(Offset) -> bool) -> Result<(), LogError> {
        self.snapshot_files(wanted)?.iter().try_for_each(|(_, path)| remove(&*self.disk, path))
    }

    /// Writes the window file, if there are producers, and then the snapshot. Each is renamed into place.
    fn write_producers(
        &self,
        producers: &ProducerStates,
        offset: Offset,
        durability: Durability,
    ) -> Result<(), LogError> {
        let write_file = |kind: SegmentFile, bytes: Vec<u8>| -> Result<(), LogError> {
            let write = FileWrite { path: kind.path(&self.dir, offset), bytes };
            write.write_temporary(&*self.disk, durability)?;
            write.publish(&*self.disk)
        };

        let snapshot = snapshot_to_bytes(&producers.to_snapshot());
        if !producers.entries().is_empty() {
            write_file(SegmentFile::Window, producers.window_to_bytes(&snapshot))?;
        }
        write_file(SegmentFile::Snapshot, snapshot)
    }

    /// Whether a snapshot at this offset belongs to no segment.
    pub(super) fn is_stray_snapshot(&self, offset: Offset) -> bool {
        self.segments.binary_search_by_key(&offset, |segment| segment.base).is_err()
    }

    /// Saves the current state under `offset`, and removes older snapshots that belong to no segment. A lack
    /// of space or file descriptors is ignored, because the state can be replayed from the batches.
    pub(super) fn write_snapshot(&mut self, offset: Offset) -> Result<(), LogError> {
        // Makes the next sync of the log include the directory.
        self.names_changed += 1;
        let is_stray = |other| self.is_stray_snapshot(other);
        let mut written = self.write_producers(&self.producers, offset, Durability::Cached);

        // Removing stray snapshots lists the directory, so it is done only if there may be some. Otherwise
        // rolls would get slower as the log gains segments.
        if self.stray_snapshots || is_stray(offset) {
            written = written.and_then(|()| self.remove_snapshots(|other| other < offset && is_stray(other)));
            self.stray_snapshots = written.is_err() || is_stray(offset);
        }
        best_effort(written).map(drop)
    }

    /// Whether the snapshot at the base of the segment with this index is durable, if it exists.
    fn snapshot_state(&self, index: usize) -> SnapshotState {
        let segment = &self.segments[index];
        // A sync that moves the recovery point past a segment's base includes the snapshot there. The
        // comparison is strict, because a log that was synced to its end and then rolled has an unsynced
        // snapshot exactly at the recovery point.
        if segment.base < self.recovery_point { SnapshotState::Synced } else { segment.snapshot_state() }
    }

    /// Whether a [`SnapshotSync`] should run before the segment with this index becomes the oldest.
    pub(super) fn needs_snapshot_sync(&self, index: usize) -> bool {
        !self.producers.entries().is_empty() && self.snapshot_state(index) == SnapshotState::Unsynced
    }

    /// Plans the sync of the snapshot at the base of the segment with this index.
    pub(super) fn snapshot_sync(&self, index: usize) -> SnapshotSync {
        let segment = &self.segments[index];
        let steps = self.file_steps(SegmentFile::PRODUCER_STATE, segment.base);
        SnapshotSync { plan: self.plan_of(steps.into()), segment: Arc::downgrade(segment) }
    }

    /// Makes sure that a durable snapshot exists at the base of the segment with the index `first`. Retention
    /// calls this before it deletes the earlier segments, from which that state could be replayed. On a full
    /// disk the state stays in memory until [`Log::save_pending_snapshot`] succeeds.
    pub(super) fn preserve_producers(&mut self, first: usize, now: WallMs) -> Result<(), LogError> {
        let base = self.segments[first].base;
        if self.producers.entries().is_empty() {
            return Ok(());
        }
        let is_complete = |saved: Snapshot| saved.has_window || saved.producers.entries().is_empty();
        if self.snapshot_state(first) == SnapshotState::Synced
            && self.read_snapshot(base)?.is_some_and(is_complete)
        {
            return Ok(());
        }

        let producers = self.replay(&self.segments[..first], base..base, now)?.producers;
        self.pending_snapshot = Some(PendingSnapshot { offset: base, producers });
        self.save_pending_snapshot()
    }

    /// Durably writes the state that [`Log::preserve_producers`] holds in memory. The state stays pending if
    /// space or file descriptors are lacking.
    pub(super) fn save_pending_snapshot(&mut self) -> Result<(), LogError> {
        if let Some(PendingSnapshot { offset, producers }) = &self.pending_snapshot
            && best_effort(self.write_producers(producers, *offset, Durability::Synced))?.is_some()
        {
            // Retention may have deleted the snapshot's segment meanwhile.
            self.stray_snapshots |= *offset < self.first_segment();
            self.pending_snapshot = None;
            self.names_changed += 1;
        }
        Ok(())
    }

    /// The state saved at an offset. `None` if the file is missing or damaged, or has a batch that is not
    /// below that offset.
    fn read_snapshot(&self, offset: Offset) -> Result<Option<Snapshot>, LogError> {
        let path = SegmentFile::Snapshot.path(&self.dir, offset);
        let snapshot = read_derived(&*self.disk, &path)?.unwrap_or_default();
        let Ok(entries) = snapshot_from_bytes(&snapshot) else { return Ok(None) };
        if entries.iter().filter_map(|entry| entry.last_batch).any(|batch| batch.last_offset >= offset) {
            return Ok(None);
        }

        let mut producers = ProducerStates::from_snapshot(entries);
        #[cfg(feature = "seeded-bugs")]
        if self.disk.restores_last_batch_only() {
            return Ok(Some(Snapshot { producers, has_window: true }));
        }

        let window = read_derived(&*self.disk, &SegmentFile::Window.path(&self.dir, offset))?;
        let has_window = window.is_some_and(|window| producers.restore_window(&window, &snapshot).is_some());
        // Only the window file says when each producer last appended, which matters for expiry. Without it,
        // use the modification time of the snapshot file.
        if !has_window && let Some(written) = self.disk.modified(&path).at(DiskOp::Read, &path)? {
            producers.all_active_at(written);
        }
        Ok(Some(Snapshot { producers, has_window }))
    }

    /// Computes the producer state at `offsets.end`, where `segments` must end. It loads the newest usable
    /// snapshot at or below `offsets.start` and applies the batches after it, so the result includes every
    /// transaction that was aborted within `offsets`. Changes nothing.
    pub(super) fn replay(
        &self,
        segments: &[Arc<Segment>],
        offsets: Range<Offset>,
        now: WallMs,
    ) -> Result<Replayed, LogError> {
        let Range { start, end } = offsets;
        // A snapshot below the first segment is useless: the batches between the two are unknown.
        let usable = segments[0].base..=start;
        let (mut from, mut producers) = match &self.pending_snapshot {
            Some(pending) if usable.contains(&pending.offset) => (pending.offset, pending.producers.clone()),
            _ => (segments[0].base, ProducerStates::default()),
        };

        // Load the newest usable snapshot. The `.snapshot` and `.window` files of one offset count once.
        let mut files = self.snapshot_files(|offset| (from..=start).contains(&offset))?;
        files.dedup_by_key(|(offset, _)| *offset);
        let mut unusable = Vec::new();
        let mut has_window = true;
        for (offset, _) in files.into_iter().rev() {
            let Some(saved) = self.read_snapshot(offset)? else {
                unusable.push(offset);
                continue;
            };
            // Skip a snapshot with an open transaction if the log after it was compacted, here or on the
            // leader. The marker may have been removed, and the replay would then leave the transaction open.
            let precedes_compacted = offset < self.cleaned.first_dirty.max(self.compacted_below()).min(end);
            if precedes_compacted && saved.producers.transactions.oldest_open().is_some() {
                continue;
            }

            from = offset;
            producers = saved.producers;
            has_window = saved.has_window;
            break;
        }
        producers.expire(now, self.config.producer_expiration_ms);

        // Apply the batches after the snapshot.
        let mut aborted = Vec::new();
        if from < end {
            each_header(segments, from, |segment, position, header| {
                // A marker's record says whether it commits. Of any other batch the header is enough.
                let bytes = if header.is_control() {
                    segment.read_batch(Place::of(position, header), header.size)?
                } else {
                    Bytes::new()
                };
                aborted.extend(producers.appended_at(header, &bytes, now));
                Ok(true)
            })?;
        }

        if !has_window {
            fill_windows(&mut producers, segments)?;
        }
        Ok(Replayed { producers, aborted, unusable })
    }
}

/// Completes the producers' windows after a snapshot was loaded without its window file. It searches the
/// segments, newest first, for the batches that precede each producer's oldest known one.
fn fill_windows(producers: &mut ProducerStates, segments: &[Arc<Segment>]) -> Result<(), LogError> {
    for segment in segments.iter().rev() {
        if !producers.lacks_batches_from(segment.base) {
            continue;
        }

        let mut earlier = ProducerStates::default();
        unless_damaged(each_header(std::slice::from_ref(segment), segment.base, |_, _, header| {
            if producers.lacks(header) {
                earlier.appended(header, &Bytes::new());
            }
            Ok(true)
        }))?;
        producers.prepend(&earlier);
    }
    Ok(())
}
