//! The metadata log: Raft entries in a [`Log`], and the newest snapshot.
//!
//! An operation that fails for lack of space or descriptors can be repeated with the same arguments.
//!
//! A snapshot moves the log start and deletes the closed segments that it contains. A segment is closed at
//! 64 MiB or after seven days, or earlier if `engine/snapshots.rs` needs to free its space.
//!
//! A Raft term is stored as the log's leader epoch, and each entry is one record batch (`entry.rs`).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use minikafka_metadata::Image;
use minikafka_model::{MetadataOffset, Offset, Term, WallMs};
use minikafka_raft::{Entry, LogReadError, RaftLog, SnapshotInfo, VotersAt};
use minikafka_storage::{Disk, DiskOp, Log, LogConfig, LogReader, Opening, is_kafka_metadata};

use crate::entry::{self, read_entries};
use crate::error::{At, MetadataLogError};
use crate::files::{self, LOG_DIR};
use crate::scan::Scan;
use crate::snapshot::Snapshot;

/// The size at which a segment is closed.
const SEGMENT_BYTES: u32 = 64 << 20;
/// The size limit of a segment's index.
const INDEX_BYTES: u32 = 1 << 20;

/// The log of the quorum with its newest snapshot.
#[derive(Debug)]
pub struct MetadataLog {
    disk: Arc<dyn Disk>,
    /// `__cluster_metadata-0`, which has the segments and the snapshot.
    dir: PathBuf,
    log: Log,
    /// The newest snapshot, kept in memory for followers and brokers. The log starts at its end.
    snapshot: Option<Snapshot>,
}

/// Refuses the metadata directory of an Apache Kafka controller.
pub(crate) fn refuse_kafka_log(disk: &dyn Disk, directory: &Path) -> Result<(), MetadataLogError> {
    let dir = directory.join(LOG_DIR);
    if is_kafka_metadata(disk, &dir)? {
        let what = "it is the metadata log of Apache Kafka, which is not read here: use another directory. \
                    The cluster then starts without Kafka's topics and records";
        return Err(MetadataLogError::damaged(&dir, what));
    }
    Ok(())
}

impl MetadataLog {
    /// Opens or creates the log in a metadata directory, and truncates an incomplete last batch.
    ///
    /// This looks at the log alone. A voter uses `Engine::open`, which also knows how much was synced.
    ///
    /// # Errors
    /// A disk operation fails, or the files are damaged.
    pub fn open(
        disk: &Arc<dyn Disk>,
        directory: &Path,
        now: WallMs,
    ) -> Result<MetadataLog, MetadataLogError> {
        refuse_kafka_log(&**disk, directory)?;
        let scan = Scan::read(&**disk, &directory.join(LOG_DIR))?.require_plausible(&**disk)?;
        MetadataLog::from_scan(disk, scan, now)
    }

    /// Opens the intact part of a verified log and makes it durable.
    pub(crate) fn from_scan(
        disk: &Arc<dyn Disk>,
        scan: Scan,
        now: WallMs,
    ) -> Result<MetadataLog, MetadataLogError> {
        let dir = &scan.dir;
        disk.create_dir(dir).at(DiskOp::CreateDir, dir)?;
        if let Some(parent) = dir.parent() {
            files::sync_dir(&**disk, parent)?;
        }

        scan.repair(&**disk)?;
        // The log rebuilds its text checkpoints from the entries, so damage to them need not matter.
        for name in files::list(&**disk, dir)?.iter().filter(|name| name.ends_with("-checkpoint")) {
            files::remove(&**disk, &dir.join(name))?;
        }

        // Only a snapshot may remove entries, so retention is off.
        let config = LogConfig {
            segment_bytes: SEGMENT_BYTES,
            segment_index_bytes: INDEX_BYTES,
            retention_ms: None,
            retention_bytes: None,
            ..LogConfig::default()
        };
        let start = Some(Offset(scan.start().0));
        let opening =
            Opening { clean: false, recovery_point: None, start_offset: start, high_watermark: start, now };
        let (mut log, _) = Log::open(disk, dir, config, opening)?;

        // `Log::open` has read the segments again and truncated anything unusable. It must agree with the
        // scan.
        if log.end_offset().0 != scan.end().0 {
            return Err(scan.into_damage(format!("a second read ended at offset {}", log.end_offset())));
        }
        log.sync()?;
        Ok(MetadataLog { disk: Arc::clone(disk), dir: scan.dir, log, snapshot: scan.snapshot })
    }

    /// Appends entries. They are durable after [`MetadataLog::sync`].
    ///
    /// # Errors
    /// A disk operation fails. Some of the entries may have been appended; leave them out of a retry.
    pub fn append(&mut self, entries: &[Entry], now: WallMs) -> Result<(), MetadataLogError> {
        let batches: Result<Vec<_>, _> = entries.iter().map(|entry| entry::encode(entry, now)).collect();
        self.log.append(&batches.at(DiskOp::Write, &self.dir)?, now)?;
        Ok(())
    }

    /// Removes all entries from `to` on.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn truncate(&mut self, to: MetadataOffset, now: WallMs) -> Result<(), MetadataLogError> {
        let truncated = self.log.truncate_to(Offset(to.0), now)?;
        truncated.removal.run(&*self.disk)?;
        if let Some(epochs) = truncated.epochs {
            epochs.run()?;
        }
        Ok(())
    }

    /// Makes all appended entries durable.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn sync(&mut self) -> Result<(), MetadataLogError> {
        Ok(self.log.sync()?)
    }

    /// The term of the last entry, or of the snapshot.
    pub fn last_term(&self) -> Term {
        let snapshot = self.snapshot.as_ref().map_or(Term(0), |snapshot| snapshot.info.last_term);
        self.log.last_epoch().map_or(snapshot, |epoch| Term(epoch.0).max(snapshot))
    }

    /// A reader that other threads can use.
    pub fn reader(&self) -> LogReader {
        self.log.reader()
    }

    /// The description and the encoded image of the newest snapshot.
    pub fn snapshot_image(&self) -> Option<(&SnapshotInfo, Bytes)> {
        self.snapshot.as_ref().map(|snapshot| (&snapshot.info, snapshot.image.clone()))
    }

    /// Writes a snapshot of the state before `end` and drops the entries that it contains.
    ///
    /// # Errors
    /// A disk operation fails. The log start may have advanced.
    pub fn take_snapshot(
        &mut self,
        end: MetadataOffset,
        last_term: Term,
        voters: &VotersAt,
        image: &Bytes,
        now: WallMs,
    ) -> Result<(), MetadataLogError> {
        let snapshot = Snapshot::new(end, last_term, voters, image);
        snapshot.write(&*self.disk, &self.dir)?;
        self.snapshot = Some(snapshot);

        // Delete the entries only now that the snapshot is durable.
        if let Some(epochs) = self.log.advance_start(Offset(end.0))? {
            epochs.run()?;
        }
        Ok(self.log.retain(now, Offset(end.0))?.removal.run(&*self.disk)?)
    }

    /// The size of the newest snapshot in bytes; 0 if there is none.
    pub(crate) fn snapshot_size(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.info.size)
    }

    /// The size of all segments in bytes, including entries below the log start.
    pub(crate) fn size(&self) -> u64 {
        self.log.size()
    }

    /// Closes the active segment, and deletes it if the snapshot contains all of it. Otherwise the next
    /// snapshot deletes it.
    pub(crate) fn delete_active_segment(&mut self, now: WallMs) -> Result<(), MetadataLogError> {
        self.log.roll_now(now)?;
        self.log.sync()?;
        Ok(self.log.delete_below_start(now)?.removal.run(&*self.disk)?)
    }

    /// Replaces the log by a snapshot from the leader and returns its image; `None` if it is not valid.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn install_snapshot(
        &mut self,
        info: &SnapshotInfo,
        bytes: Bytes,
        now: WallMs,
    ) -> Result<Option<Image>, MetadataLogError> {
        let Some((snapshot, image)) = self.verify_snapshot(info, bytes) else { return Ok(None) };
        self.replace_by(snapshot, now)?;
        Ok(Some(image))
    }

    /// Decodes a snapshot from the leader. `None` if it is corrupt, or is not the one that `info` announced.
    pub(crate) fn verify_snapshot(&self, info: &SnapshotInfo, bytes: Bytes) -> Option<(Snapshot, Image)> {
        let parsed = Snapshot::parse(&self.dir, info.end, info.last_term, bytes);
        parsed.ok().filter(|(snapshot, _)| snapshot.info == *info)
    }

    /// Writes the snapshot, and then empties the log so that it continues at the snapshot's end. After a
    /// crash in between, the next start drops the entries that do not follow the snapshot (`scan.rs`).
    pub(crate) fn replace_by(&mut self, snapshot: Snapshot, now: WallMs) -> Result<(), MetadataLogError> {
        let end = Offset(snapshot.info.end.0);
        snapshot.write(&*self.disk, &self.dir)?;
        self.snapshot = Some(snapshot);
        self.log.truncate_fully_at(end, now)?.removal.run(&*self.disk)?;
        self.sync()
    }
}

impl RaftLog for MetadataLog {
    fn start(&self) -> MetadataOffset {
        MetadataOffset(self.log.start_offset().0)
    }

    fn end(&self) -> MetadataOffset {
        MetadataOffset(self.log.end_offset().0)
    }

    fn entries(&self, from: MetadataOffset, max_bytes: usize) -> Result<Vec<Entry>, LogReadError> {
        let entries = read_entries(&self.log.reader(), from, self.end(), max_bytes)?;
        if entries.is_empty() && from < self.end() {
            return Err(LogReadError(format!("at offset {from}: the entry is missing")));
        }

        // The CRC of an entry of format version 1 does not cover its term, so compare it with the epoch
        // cache.
        let has_other_term = |entry: &&Entry| {
            self.log.epochs().epoch_at(Offset(entry.offset.0)).is_some_and(|epoch| epoch.0 != entry.term.0)
        };
        match entries.iter().find(has_other_term) {
            Some(entry) => Err(LogReadError(format!("at offset {}: the term has changed", entry.offset))),
            None => Ok(entries),
        }
    }

    fn snapshot(&self) -> Option<SnapshotInfo> {
        self.snapshot.as_ref().map(|snapshot| snapshot.info.clone())
    }

    fn snapshot_chunk(
        &self,
        end: MetadataOffset,
        position: u64,
        max_bytes: usize,
    ) -> Result<Bytes, LogReadError> {
        let snapshot = self.snapshot.as_ref().filter(|snapshot| snapshot.info.end == end);
        let bytes = &snapshot.ok_or_else(|| LogReadError(format!("there is no snapshot up to {end}")))?.bytes;

        let from = usize::try_from(position).unwrap_or(usize::MAX).min(bytes.len());
        Ok(bytes.slice(from..bytes.len().min(from.saturating_add(max_bytes))))
    }
}
