//! The log of one partition: its segments, its leader epochs and the state of its producers.
//!
//! This file holds the state, and each submodule adds an operation to [`Log`]. Start with `append.rs` and
//! `read.rs`.
//!
//! Most slow I/O runs without the lock. The log returns a plan, such as a [`SyncPlan`], an
//! [`EpochCheckpoint`] or a [`Removal`], and the caller runs it.

mod append;
mod compaction;
mod consumer_read;
mod copy_source;
mod cut_tail;
mod damaged;
mod epoch_file;
mod epoch_recovery;
mod extent;
mod failure;
mod leftovers;
mod open;
mod opening;
mod outline;
mod read;
mod read_count;
mod recovery;
mod removal;
mod retention;
mod roll_plan;
mod snapshots;
mod start_file;
mod swap;
mod sync;
mod sync_plan;
mod tail_cache;
mod time;
mod torn_tail;
mod transactions;
mod truncate;
mod unconfirmed_tails;

pub use append::Appended;
pub use compaction::{Backlog, Candidate, CompactionError, Round, RoundStats};
pub use consumer_read::ReadStop;
pub use copy_source::CopySource;
pub use cut_tail::Cut;
pub use epoch_file::EpochCheckpoint;
pub use leftovers::Leftovers;
pub use opening::Opening;
pub use outline::{LogOutline, SegmentOutline};
pub use read::{LogReader, ReadLimit, ReadRecords, Verified};
pub use recovery::{RecoveryReport, TornTail};
pub use removal::Removal;
pub use retention::{DeletedSegment, DeletionReason, Remainder, Retained};
pub use snapshots::SnapshotSync;
pub use sync::SyncUpto;
pub use sync_plan::{SyncInProgress, SyncPlan, Synced};
pub use tail_cache::TailCache;
pub use time::TimeHit;
pub use torn_tail::move_torn_files;
pub use truncate::Truncated;
pub use unconfirmed_tails::{ExpiredTails, TailExpiry};

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use minikafka_model::batch::{BatchHeader, ProducerStamp};
use minikafka_model::{LeaderEpoch, Offset, WallMs};

use crate::config::LogConfig;
use crate::disk::Disk;
use crate::epoch_history::EpochHistory;
use crate::error::{Damage, LogError, Reach};
use crate::guarded_dir::GuardedDir;
use crate::producer::ProducerStates;
use crate::segment::Segment;
use crate::segment::tail::{PreparedSegment, SegmentPreparation, Tail};
use epoch_file::EpochFile;
use extent::{Cleaned, Extent};
use failure::FirstFailure;

/// The log of one replica.
///
/// It is used behind the lock of its replica, so most operations do not sync files. Only these do:
///
/// - [`SyncPlan::run`] and [`EpochCheckpoint::run`], which need no lock;
/// - [`Log::sync`], [`Log::close`], [`Log::cut`] and a truncation;
/// - retention, if it must save producer state first;
/// - [`Log::set_copy_source`], if the source changes;
/// - an append that leaves a gap or reaches `flush.messages`.
///
/// An operation that fails with [`LogError::is_resource_exhaustion`] leaves the log usable and can be
/// retried.
#[derive(Debug)]
pub struct Log {
    disk: Arc<dyn Disk>,
    dir: Arc<GuardedDir>,
    config: LogConfig,
    /// Oldest first, and never empty. The last one is the active segment. Readers share the list, so it is
    /// copied on write.
    segments: Arc<Vec<Arc<Segment>>>,
    /// What appends need to know about the active segment.
    tail: Tail,
    /// Set if the next segment's file was created ahead of the roll.
    prepared: Option<PreparedSegment>,
    /// The log start offset. It may lie inside a segment.
    start: Offset,
    /// The log start offset in the name of the directory's start file (`start_file.rs`), if it has one.
    saved_start: Option<Offset>,
    /// Whether changes of `start` are saved in a start file.
    start_file_enabled: bool,
    /// Where the records come from, if the log is an unfinished copy.
    copy_source: Option<CopySource>,
    /// The sources that have a file in the directory (`copy_source.rs`).
    saved_copy_sources: Vec<CopySource>,
    /// The log end offset.
    end: Offset,
    /// Every record below this offset is durable.
    recovery_point: Offset,
    /// The start offset of each leader epoch.
    epochs: EpochHistory,
    /// Tracks whether `leader-epoch-checkpoint` is behind `epochs`.
    epoch_file: Arc<EpochFile>,
    /// The producers' sequences and transactions as of the log end.
    producers: ProducerStates,
    /// The transaction markers that are not synced yet, and whose transactions began in a closed segment.
    unsynced_markers: Vec<transactions::UnsyncedMarker>,
    /// In a read-only log: the damage that hides which transactions are open or aborted.
    transactions_lost: Option<Arc<Damage>>,
    /// Counts truncations, for readers that work without the lock.
    generation: Arc<AtomicU64>,
    /// Set by the first failed write or sync, after which the log rejects further operations.
    failure: FirstFailure,
    /// Goes up when files are created or renamed, which only a sync of the directory makes durable.
    names_changed: u64,
    /// The value of `names_changed` that the last sync of the directory covered.
    names_durable: u64,
    /// The records appended since the last sync to the log end, for `flush.messages`.
    unsynced_records: u64,
    /// Whether the file that records a truncation below the recovery point may exist (`truncate.rs`).
    has_truncation_marker: bool,
    /// False once the directory is known to have no `*.unconfirmed.torn` file. Those hold batches that this
    /// replica truncated as a follower (`cut_tail.rs`).
    may_have_unconfirmed_tails: bool,
    /// The `N` of the newest `OFFSET.N.unconfirmed.torn` files, and the time of the truncation that made
    /// them. `None` if no such truncation has happened since the log was opened.
    last_unconfirmed_cut: Option<(u64, WallMs)>,
    /// The offsets that the segments must cover, as recorded in the directory.
    extent: Option<Extent>,
    /// Bounds the offsets of the records that have superseded compacted ones. See
    /// [`Extent::superseding_below`].
    superseding_below: Offset,
    /// How far the log is compacted.
    cleaned: Cleaned,
    /// What the last compaction round covered, unless the log was truncated or reopened since.
    last_round: Option<compaction::LastRound>,
    /// Producer state that retention could not save for lack of resources. Saving it is retried later.
    pending_snapshot: Option<PendingSnapshot>,
    /// Whether snapshots may exist that belong to no segment, such as that of the last shutdown.
    stray_snapshots: bool,
    /// Whether an append has rolled a segment. If that append fails, the next successful one reports it.
    rolled: bool,
    /// Whether an append has changed the epoch history. It is reported like `rolled`.
    epochs_changed: bool,
}

/// Producer state of deleted segments that could not be saved yet.
#[derive(Debug)]
struct PendingSnapshot {
    offset: Offset,
    producers: ProducerStates,
}

impl Log {
    /// The partition's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The guard to close before the directory is renamed.
    pub(crate) fn guarded_dir(&self) -> &Arc<GuardedDir> {
        &self.dir
    }

    /// First offset that may be read.
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// The log end offset, which the next record gets.
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Whether the log start offset equals the log end offset.
    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// The offset below which every record is durable.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// The epochs of the log.
    pub fn epochs(&self) -> &EpochHistory {
        &self.epochs
    }

    /// Newest epoch.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.last_epoch()
    }

    /// The largest known epoch not above `epoch`, and the offset at which it ends (KIP-101). `None` if the
    /// history is empty or `epoch` is newer than all of it.
    pub fn end_offset_for(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, self.end)
    }

    /// The idempotent producer state.
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Records that a client's batch was refused with a retriable error. An unknown producer may start at any
    /// sequence, so its next pipelined batch would otherwise be accepted ahead of the retry.
    pub fn batch_refused(&mut self, batch: &BatchHeader) {
        self.producers.batch_refused(batch);
    }

    /// Like [`Log::batch_refused`], but takes only the batch's producer id, epoch and sequence. It also
    /// serves for a batch that waits for its transaction coordinator.
    pub fn batch_delayed(&mut self, batch: ProducerStamp) {
        self.producers.batch_delayed(batch);
    }

    /// Removes expired producers and returns their number. Kafka does this every ten minutes.
    pub fn expire_producers(&mut self, now: WallMs) -> usize {
        self.producers.expire(now, self.config.producer_expiration_ms)
    }

    /// The log's settings.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the settings.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Base offset of the oldest segment on the disk.
    pub fn first_segment(&self) -> Offset {
        self.segments[0].base
    }

    /// Number of segments.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size()).sum()
    }

    /// The log start offset to checkpoint. Needed only if it is above the first segment's base offset.
    pub fn start_to_checkpoint(&self) -> Option<Offset> {
        if self.start > self.first_segment() { Some(self.start) } else { None }
    }

    /// Whether it is time to create the next segment's files ahead of the roll.
    pub fn needs_next_segment(&self) -> bool {
        self.prepared.is_none()
            && !self.dir.is_read_only()
            && self.newest().size() >= u64::from(self.config.segment_bytes) / 2
    }

    /// Plans the next segment's file. Run the plan without the lock, then [`Log::install_next`].
    pub fn next_segment(&self) -> SegmentPreparation {
        SegmentPreparation::new(&self.disk, &self.dir, &self.config)
    }

    /// Keeps prepared files for the next roll.
    pub fn install_next(&mut self, prepared: PreparedSegment) {
        self.prepared = Some(prepared);
    }

    /// Frees the space that the active segment and its successor hold for future appends.
    pub fn release_preallocation(&mut self) {
        self.newest().log.release_ahead();
        if let Some(prepared) = self.prepared.take() {
            prepared.discard(&*self.disk, &self.dir);
        }
    }

    /// Stops all further writing, after an error whose reach is the directory.
    pub fn fail(&self, cause: &str) {
        self.failure.record(cause);
    }

    fn check_online(&self) -> Result<(), LogError> {
        self.failure.check(&self.dir)
    }

    /// Asserts that neither the log start nor the recovery point lies above the log end. Opening a log
    /// establishes this whatever its files hold, and each change preserves it.
    ///
    /// The active segment's base is not checked, because it may lie above the log end: a segment is rolled
    /// for a batch that follows a huge gap, and the write of that batch can then fail.
    fn assert_offset_order(&self) {
        let start = self.start;
        let end = self.end;
        let recovery_point = self.recovery_point;
        assert!(start <= end, "the log starts at {start}, above its end {end}");
        assert!(recovery_point <= end, "the recovery point {recovery_point} is above the log end {end}");
    }

    /// Runs an operation that changes files, unless the log is offline or read-only. A disk failure takes the
    /// log offline. Other errors, such as a full disk, do not.
    fn modify<T>(&mut self, work: impl FnOnce(&mut Log) -> Result<T, LogError>) -> Result<T, LogError> {
        self.check_online()?;
        if self.dir.is_read_only() {
            let newest = self.newest();
            return Err(newest.unreadable(newest.start(), "the log is damaged and open for reading only"));
        }

        let outcome = work(self).map_err(|error| self.dir.classify(&*self.disk, error));
        if let Err(error) = &outcome
            && error.reach() == Reach::Directory
        {
            self.failure.record(error);
        }
        if outcome.is_ok() {
            self.assert_offset_order();
        }
        outcome
    }

    /// The active segment.
    fn newest(&self) -> &Arc<Segment> {
        &self.segments[self.segments.len() - 1]
    }
}

#[cfg(test)]
mod tests;
