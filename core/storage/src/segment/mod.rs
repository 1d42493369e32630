//! One segment of a log: a `.log` file of batches, and the indexes that find an offset or a time in it.
//!
//! The files are named after the segment's first offset. Only the newest segment, the *active* one, is
//! appended to. When it is too large or too old, the log *rolls* to a new one (`log/roll_plan.rs`), so that
//! retention can delete whole files. This module has what readers share. The active segment's write side is
//! [`tail::Tail`].
//!
//! # Allocation ahead of appends
//!
//! On ext4, appends are faster if their blocks are already allocated. An active segment above 4 MiB therefore
//! has blocks allocated beyond its end: at most 4 MiB or an eighth of its size, whichever is less. They show
//! in `du`, but not in the file's size. None are allocated on a nearly full disk, or for the last 2 MiB of a
//! segment.
//!
//! With `preallocate=true`, the active segment and `prepared.log`, the file for the next segment, each have
//! `segment.bytes` allocated in the same way.
//!
//! Unused blocks are freed by a roll or when the disk fills up. Start-up frees any that a closed segment
//! still has.

mod eviction;
pub(crate) mod index;
mod index_files;
mod lookup;
pub(crate) mod names;
mod recent;
pub(crate) mod tail;
mod transaction_index;
pub(crate) mod walk;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, PREFIX_BYTES};
use minikafka_model::{Offset, WallMs};

use crate::disk::{Disk, File};
use crate::error::{At, Damage, DiskOp, LogError};
use crate::guarded_dir::GuardedDir;
use index::{Indexes, TimeEntry};
use names::SegmentFile;
use recent::RecentBatches;
use transaction_index::TransactionIndex;
use walk::{BatchScan, HeaderWalk, Place};

/// The leader epoch that is stored in a batch which has none.
const NO_LEADER_EPOCH: i32 = -1;

/// Whether the producer snapshot at a segment's base was synced before the recovery point passed that base.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum SnapshotState {
    #[default]
    Unsynced,
    Synced,
    /// The sync lacked space or a descriptor. Pages may be lost, so the snapshot must be written again.
    SyncFailed,
}

/// A segment as readers and the log share it.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: Arc<GuardedDir>,
    pub(crate) base: Offset,
    pub(crate) log: Arc<dyn File>,
    pub(crate) path: PathBuf,
    /// `index.interval.bytes`, for rebuilding the indexes.
    interval: u32,
    /// The size of the complete batches, in bytes. It grows after each append.
    size: AtomicU64,
    /// Counts the truncations of the file that a later sync must make durable.
    pub(crate) truncations: AtomicU64,
    /// How many of those truncations have been synced.
    pub(crate) truncations_synced: AtomicU64,
    /// Whether the index files are known to be durable. Those of the newest segment never are.
    pub(crate) indexes_synced: AtomicBool,
    /// Whether the segment's largest timestamp is confirmed. The time index file may have lost its last
    /// entries, so its value is trusted only after the batches that follow its last entry were read.
    largest_known: AtomicBool,
    /// Set once the segment is no longer part of the log. Readers may still hold it.
    retired: AtomicBool,
    /// `None` until first needed, and after an eviction.
    indexes: RwLock<Option<Indexes>>,
    /// Whether a lookup has used the indexes since the last sweep for idle ones.
    indexes_used: AtomicBool,
    /// The largest timestamp when the indexes were evicted. It changes only under their write lock, and
    /// counts only while `largest_known` is set and they are not loaded.
    evicted_largest: Mutex<Option<TimeEntry>>,
    snapshot_state: Mutex<SnapshotState>,
    aborted: Mutex<TransactionIndex>,
    recent: Mutex<RecentBatches>,
}

impl Segment {
    pub(crate) fn new(
        disk: &Arc<dyn Disk>,
        dir: &Arc<GuardedDir>,
        base: Offset,
        log: Arc<dyn File>,
        size: u64,
        interval: u32,
        indexes: Option<Indexes>,
    ) -> Segment {
        Segment {
            disk: Arc::clone(disk),
            dir: Arc::clone(dir),
            base,
            log,
            path: SegmentFile::Log.path(dir, base),
            interval,
            size: AtomicU64::new(size),
            truncations: AtomicU64::new(0),
            truncations_synced: AtomicU64::new(0),
            indexes_synced: AtomicBool::new(true),
            largest_known: AtomicBool::new(size == 0),
            retired: AtomicBool::new(false),
            indexes: RwLock::new(indexes),
            indexes_used: AtomicBool::new(false),
            evicted_largest: Mutex::default(),
            snapshot_state: Mutex::default(),
            aborted: Mutex::default(),
            recent: Mutex::default(),
        }
    }

    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Release);
    }

    pub(crate) fn snapshot_state(&self) -> SnapshotState {
        *self.snapshot_state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_snapshot_state(&self, state: SnapshotState) {
        *self.snapshot_state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }

    fn recent(&self) -> MutexGuard<'_, RecentBatches> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The position of the batch that holds an offset, if it is known without a read.
    pub(crate) fn recent_position(&self, offset: Offset) -> Option<u64> {
        self.recent().position_of(self.relative(offset))
    }

    /// Whether a truncation of the file is not durable yet.
    pub(crate) fn has_unsynced_truncation(&self) -> bool {
        self.truncations_synced.load(Ordering::Acquire) < self.truncations.load(Ordering::Acquire)
    }

    pub(crate) fn start(&self) -> Place {
        Place { position: 0, offset: self.base }
    }

    pub(crate) fn headers_from(&self, place: Place) -> HeaderWalk<'_> {
        HeaderWalk::new(&*self.log, &self.path, self.base, self.dir.gaps_until(), self.size(), place)
    }

    pub(crate) fn batches_from(&self, place: Place) -> BatchScan<'_> {
        BatchScan::new(&*self.log, &self.path, self.base, self.dir.gaps_until(), self.size(), place)
    }

    /// Reads and verifies one batch of a known size.
    pub(crate) fn read_batch(&self, place: Place, size: usize) -> Result<Bytes, LogError> {
        let end = place.position + size as u64;
        let batch =
            BatchScan::new(&*self.log, &self.path, self.base, self.dir.gaps_until(), end, place).next()?;
        Ok(batch.map(|(_, _, bytes)| bytes).unwrap_or_default())
    }

    /// The largest timestamp or, if the records have none, the modification time of the file.
    pub(crate) fn latest_time(&self) -> Result<Option<WallMs>, LogError> {
        match self.largest()? {
            Some(entry) => Ok(Some(entry.time())),
            None => match self.disk.modified(&self.path) {
                Err(_) if self.retired.load(Ordering::Acquire) => Ok(None),
                modified => modified.at(DiskOp::Read, &self.path),
            },
        }
    }

    /// The largest timestamp of the first batch.
    pub(crate) fn first_timestamp(&self) -> Result<Option<WallMs>, LogError> {
        let first = self.headers_from(self.start()).next()?;
        Ok(first.map(|(_, header)| header.max_timestamp).filter(|time| *time >= 0).map(WallMs))
    }

    /// Converts an offset to its distance from the segment's base, as the indexes store it.
    fn relative(&self, offset: Offset) -> u32 {
        offset.since(self.base).clamp(0, i64::from(u32::MAX)) as u32
    }

    pub(crate) fn absolute(&self, relative: u32) -> Offset {
        Offset(self.base.0.saturating_add(i64::from(relative)))
    }

    /// Where the batch at `position` ends according to its length field.
    fn announced_end(&self, position: u64) -> Result<Option<u64>, LogError> {
        let prefix = self.log.read_bytes_at(position, PREFIX_BYTES).at(DiskOp::Read, &self.path)?;
        Ok(BatchHeader::size_of(&prefix).ok().flatten().map(|size| position + size as u64))
    }

    /// The segment as it will be once its file is cut at `end`. Changes nothing.
    pub(crate) fn prefix(&self, end: Place) -> Result<Segment, LogError> {
        let mut indexes = self.with_indexes(Clone::clone)?;
        indexes.truncate(self.relative(end.offset), end.position);
        let log = Arc::clone(&self.log);
        let prefix =
            Segment::new(&self.disk, &self.dir, self.base, log, end.position, self.interval, Some(indexes));
        *prefix.aborted() = self.aborted().prefix(end.offset);
        Ok(prefix)
    }

    /// Cuts the file to the size of the segment.
    pub(crate) fn cut_file(&self) -> Result<(), LogError> {
        self.log.set_len(self.size()).at(DiskOp::SetLen, &self.path)?;
        // Without a sync, a power loss could bring the old records back, below a high watermark that was
        // checkpointed since.
        self.log.sync().at(DiskOp::Sync, &self.path)
    }

    /// Builds the error for damage at `place`.
    pub(crate) fn unreadable(&self, place: Place, why: impl Into<String>) -> LogError {
        let Place { position, offset } = place;
        LogError::Unreadable(Damage { path: self.path.clone(), position, offset, why: why.into() })
    }

    /// Builds the error for a batch whose leader epoch contradicts the epoch history.
    pub(crate) fn wrong_epoch(&self, position: u64, header: &BatchHeader) -> LogError {
        let epoch = header.leader_epoch.map_or(NO_LEADER_EPOCH, |epoch| epoch.0);
        let why = format!("a batch of leader epoch {epoch} contradicts leader-epoch-checkpoint");
        self.unreadable(Place::of(position, header), why)
    }

    /// Builds the error for a batch that has offsets of the next segment.
    pub(crate) fn overlap(&self, position: u64, header: &BatchHeader) -> LogError {
        self.unreadable(Place::of(position, header), "a batch overlaps the next segment")
    }

    /// Fails if offsets are missing between `place` and `next`, unless Kafka's cleaner may have removed them.
    pub(crate) fn check_gap(&self, place: Place, next: Offset) -> Result<(), LogError> {
        if next <= place.offset.max(self.dir.contiguous_from()) {
            return Ok(());
        }
        Err(self.unreadable(place, format!("the records before offset {next} are missing")))
    }
}
