//! The log that a damaged replica has set aside, and how it compares with the new copy.
//!
//! A repair renames the damaged log to `*-damaged`, and fetches a new *copy* from the leader. If that leader
//! is lost, the old files may have the last copy of some records, and are *restored*. The checkpoints of the
//! log directory describe the copy by then, so the old log keeps its offsets in a [`RepairCheckpoint`].

use std::path::{Path, PathBuf};

use minikafka_model::{LeaderEpoch, Offset, TopicId, Uuid, WallMs};
use minikafka_storage::{
    Disk, DiskOp, EpochHistory, FileWrite, Log, LogConfig, LogError, OpenMode, Opening, Reach,
};

use crate::checked_line;
use crate::io_error::io_error;
use crate::store::Store;

/// The file of the [`RepairCheckpoint`], in the set-aside directory.
const REPAIR_CHECKPOINT: &str = "minikafka-repair-checkpoint";
/// How much of that file is read.
const MAX_BYTES: usize = 256;
/// Stored in place of a `source_epoch` of `None`.
const NO_EPOCH: i32 = -1;

/// What the log directory's checkpoints and the metadata said when the log was set aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RepairCheckpoint {
    pub(crate) topic: TopicId,
    pub(crate) start: Offset,
    pub(crate) recovery_point: Offset,
    /// The high watermark, which lies above `end` if the tail was lost.
    pub(crate) high_watermark: Offset,
    pub(crate) end: Offset,
    /// The offset of the unreadable batch, or `start` if the damage is of another kind.
    pub(crate) damaged_at: Offset,
    /// The epoch of the leader that the replica began to copy from. `None` if that leader's election may have
    /// been unclean.
    pub(crate) source_epoch: Option<LeaderEpoch>,
    /// Whether `min.insync.replicas` kept the other replicas from committing without this one.
    pub(crate) needed_to_commit: bool,
}

impl RepairCheckpoint {
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
        FileWrite { path: dir.join(REPAIR_CHECKPOINT), bytes: self.encode() }.run(disk)
    }

    /// Reads the checkpoint in `dir`. Returns `None` if the file is damaged, or missing because an earlier
    /// release set the directory aside.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<RepairCheckpoint>, LogError> {
        let path = dir.join(REPAIR_CHECKPOINT);
        match disk.open(&path, OpenMode::Read).and_then(|file| file.read_bytes_at(0, MAX_BYTES)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            bytes => Ok(RepairCheckpoint::decode(&bytes.map_err(io_error(DiskOp::Read, &path))?)),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let RepairCheckpoint { start, recovery_point, high_watermark, end, damaged_at, .. } = self;
        let topic = self.topic.0.0;
        let epoch = self.source_epoch.map_or(NO_EPOCH, |epoch| epoch.0);
        let offsets = format!("{start} {recovery_point} {high_watermark} {end} {damaged_at}");
        checked_line::encode(&format!("{topic:032x} {offsets} {epoch} {}", self.needed_to_commit))
    }

    fn decode(bytes: &[u8]) -> Option<RepairCheckpoint> {
        let mut fields = checked_line::decode(bytes)?.split(' ');
        let topic = TopicId(Uuid(u128::from_str_radix(fields.next()?, 16).ok()?));
        let mut offset = || fields.next()?.parse().ok().map(Offset);

        let checkpoint = RepairCheckpoint {
            topic,
            start: offset()?,
            recovery_point: offset()?,
            high_watermark: offset()?,
            end: offset()?,
            damaged_at: offset()?,
            source_epoch: Some(LeaderEpoch(fields.next()?.parse().ok()?)).filter(|epoch| epoch.0 >= 0),
            needed_to_commit: fields.next()?.parse().ok()?,
        };
        Some(checkpoint)
    }
}

/// The offsets and epochs of a log. Two logs that have the same epoch at an offset agree up to there.
#[derive(Debug, Clone)]
pub(crate) struct Lineage {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    pub(crate) epochs: EpochHistory,
}

impl Default for Lineage {
    fn default() -> Lineage {
        Lineage { start: Offset::ZERO, end: Offset::ZERO, epochs: EpochHistory::default() }
    }
}

impl Lineage {
    pub(crate) fn of(log: &Log) -> Lineage {
        Lineage { start: log.start_offset(), end: log.end_offset(), epochs: log.epochs().clone() }
    }

    /// The leader epoch of the record just below `end`, or `None` if that is below the log start.
    pub(crate) fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        if end > self.start { self.epochs.epoch_at(Offset(end.0 - 1)) } else { None }
    }

    /// Whether this log has the records of `other` below `end`. It is enough to compare the leader epoch of
    /// the last one. Records below the start of either log were deleted, so they are not required.
    pub(crate) fn contains(&self, other: &Lineage, end: Offset) -> bool {
        let is_deleted = end <= other.start.max(self.start);
        is_deleted || (end <= self.end && self.epoch_before(end) == other.epoch_before(end))
    }

    /// Whether the records of `other` below `end` are a more complete log than this one. Being longer is not
    /// enough, because a later leader may have replaced them:
    ///
    /// ```text
    /// other   1 1 1 1 1    (the epoch of each record)
    /// self    1 1 1        behind
    /// self    1 1 3        not behind
    /// ```
    fn is_behind(&self, other: &Lineage, end: Offset) -> bool {
        end > other.start.max(self.end) && other.epoch_before(end) >= self.epoch_before(self.end)
    }

    /// Whether `other` continues this log.
    pub(crate) fn is_prefix_of(&self, other: &Lineage) -> bool {
        self.end < other.end && other.contains(self, self.end)
    }
}

/// Which records of a set-aside log a comparison counts.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Records {
    Committed,
    All,
}

/// What is known about the elections since a log was set aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Elections {
    AllClean,
    MaybeUnclean,
}

/// A `*-damaged` directory.
#[derive(Debug)]
pub(crate) struct SetAside {
    pub(crate) path: PathBuf,
    /// The log's offsets. Without a checkpoint the records are not known to belong to this topic, so they are
    /// never used.
    pub(crate) checkpoint: Option<RepairCheckpoint>,
    /// The log's range and epochs. Empty if it cannot be opened.
    pub(crate) lineage: Lineage,
    /// The open log. `None` until a step reads its records.
    log: Option<Log>,
}

impl SetAside {
    pub(crate) fn new(path: PathBuf, checkpoint: RepairCheckpoint, lineage: Lineage) -> SetAside {
        SetAside { path, checkpoint: Some(checkpoint), lineage, log: None }
    }

    /// Reads a directory that an earlier process set aside.
    pub(crate) fn load(
        store: &Store,
        path: &Path,
        config: &LogConfig,
        now: WallMs,
    ) -> Result<Self, LogError> {
        let checkpoint = RepairCheckpoint::read(&*store.disk, path)?;
        let mut loaded =
            SetAside { path: path.to_owned(), checkpoint, lineage: Lineage::default(), log: None };

        match loaded.open(store, config, now) {
            Ok(log) => loaded.lineage = Lineage::of(log),
            Err(error) if error.reach() != Reach::Replica => return Err(error),
            // It is too damaged to open, so it must never be restored.
            Err(_) => loaded.checkpoint = None,
        }
        if let Some(checkpoint) = checkpoint {
            loaded.lineage.end = loaded.lineage.end.min(checkpoint.end);
        }

        // Close its files until a step needs the records.
        loaded.log = None;
        Ok(loaded)
    }

    /// Opens the log for reading, unless it is open already.
    pub(crate) fn open(&mut self, store: &Store, config: &LogConfig, now: WallMs) -> Result<&Log, LogError> {
        let opening = Opening {
            clean: false,
            recovery_point: self.checkpoint.map(|checkpoint| checkpoint.recovery_point),
            start_offset: self.checkpoint.map(|checkpoint| checkpoint.start),
            high_watermark: None,
            now,
        };
        let log = match self.log.take() {
            Some(log) => log,
            None => Log::open_damaged(&store.disk, &self.path, config.clone(), opening)?,
        };
        Ok(self.log.insert(log))
    }

    /// A lower bound of what was committed, which may lie beyond these files.
    pub(crate) fn high_watermark(&self) -> Offset {
        self.checkpoint.map_or(Offset::ZERO, |checkpoint| checkpoint.high_watermark)
    }

    /// Returns the end of the log's committed records. Without a checkpoint, all records may be committed.
    pub(crate) fn committed_end(&self) -> Offset {
        self.checkpoint.map_or(self.lineage.end, |checkpoint| checkpoint.high_watermark.min(self.lineage.end))
    }

    /// The leader epoch of the last committed record, and the offset after it. Comparing these pairs finds
    /// the most complete log. `None` if the log has no committed record, or has no checkpoint and so cannot
    /// be restored.
    pub(crate) fn restorable_end(&self) -> Option<(LeaderEpoch, Offset)> {
        let end = self.committed_end();
        let epoch = self.lineage.epoch_before(end)?;
        if self.checkpoint.is_some() { Some((epoch, end)) } else { None }
    }

    /// Whether this log can be restored and is more complete than `copy`.
    pub(crate) fn is_ahead_of(&self, copy: &Lineage, records: Records) -> bool {
        let end = match records {
            Records::Committed => self.committed_end(),
            Records::All => self.lineage.end,
        };
        self.checkpoint.is_some() && copy.is_behind(&self.lineage, end)
    }

    /// Whether all of this log's records, including those of a lost tail, lie below `log_start`. False for a
    /// log that ends at 0, because it may only have been unreadable.
    pub(crate) fn lies_below(&self, log_start: Offset) -> bool {
        self.lineage.end > Offset::ZERO && self.lineage.end.max(self.high_watermark()) <= log_start
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn lineage(start: i64, end: i64, entries: &[(i32, i64)]) -> Lineage {
        let mut epochs = EpochHistory::default();
        for (epoch, start) in entries {
            epochs.assign(LeaderEpoch(*epoch), Offset(*start));
        }
        Lineage { start: Offset(start), end: Offset(end), epochs }
    }

    /// 100 records of epoch 1, of which 90 were committed. The source led epoch 2.
    pub(crate) fn set_aside() -> SetAside {
        let checkpoint = RepairCheckpoint {
            topic: TopicId(Uuid(7)),
            start: Offset(0),
            recovery_point: Offset(100),
            high_watermark: Offset(90),
            end: Offset(100),
            damaged_at: Offset(40),
            source_epoch: Some(LeaderEpoch(2)),
            needed_to_commit: false,
        };
        SetAside::new(PathBuf::new(), checkpoint, lineage(0, 100, &[(1, 0)]))
    }

    #[test]
    fn files_are_ahead_of_a_shorter_copy_without_newer_records() {
        for (copy, committed, all) in [
            (lineage(0, 0, &[]), true, true),
            (lineage(0, 50, &[(1, 0)]), true, true),
            (lineage(0, 95, &[(1, 0)]), false, true),
            (lineage(0, 50, &[(1, 0), (3, 40)]), false, false),
            (lineage(100, 100, &[]), false, false),
        ] {
            assert_eq!(
                [Records::Committed, Records::All].map(|records| set_aside().is_ahead_of(&copy, records)),
                [committed, all],
                "{copy:?}"
            );
        }
    }

    #[test]
    fn no_flipped_bit_in_the_checkpoint_goes_unnoticed() {
        let checkpoint = set_aside().checkpoint.unwrap();
        let bytes = checkpoint.encode();
        assert_eq!(RepairCheckpoint::decode(&bytes), Some(checkpoint));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(RepairCheckpoint::decode(&flipped), None);
        }
    }
}
