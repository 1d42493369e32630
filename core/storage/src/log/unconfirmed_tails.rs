//! Deletes *unconfirmed tails*, the `*.unconfirmed.torn` files in a partition's directory.
//!
//! When a follower truncates its log to match a new leader, which is called a *cut*, it saves the removed
//! batches in files (`cut_tail.rs`). Such a tail is unconfirmed if nothing suggests that it was committed: it
//! lay above the follower's high watermark, was not restored from a copy, and the leader is not known to have
//! won an unclean election.
//!
//! Most unconfirmed tails hold records that their producers have since sent again. The saved copy must not
//! outlive a record that retention, DeleteRecords or a tombstone has erased. So a file is deleted when any of
//! these holds:
//!
//! - The log start offset has passed its last offset.
//! - It is older than [`UNCONFIRMED_AGE_MS`]. This covers compacted topics, whose log start does not advance.
//! - It exceeds the [`Limit`], together with the files of later cuts.
//! - The disk is full.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use minikafka_model::batch::{BatchHeader, HEADER_BYTES};
use minikafka_model::{Offset, WallMs};

use super::Log;
use super::removal::Removal;
use crate::disk::OpenMode;
use crate::error::{At, DiskOp, LogError};

const SUFFIX: &str = ".unconfirmed.torn";
/// The limit for each log. `docs/operating/damage.md` states it, and the age below.
pub(super) const UNCONFIRMED_LIMIT: Limit = Limit { cuts: 32, bytes: 256 << 20 };
/// The age at which an unconfirmed tail is deleted: seven days.
const UNCONFIRMED_AGE_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// How much of a file is read at once, in search of its last batch.
const CHUNK_BYTES: usize = 64 << 10;

/// How many cuts' unconfirmed tails a log keeps, and their total size.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub(super) cuts: u64,
    pub(super) bytes: u64,
}

/// Why an unconfirmed tail was deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TailExpiry {
    /// All its records lie below the log start offset.
    BelowLogStart,
    /// It was cut at least seven days ago.
    TooOld,
}

/// The result of [`Log::expire_unconfirmed_tails`].
#[derive(Debug, Default)]
pub struct ExpiredTails {
    /// The original path of each expired file, and why it expired.
    pub files: Vec<(PathBuf, TailExpiry)>,
    pub removal: Removal,
}

/// The parsed name `OFFSET.CUT.unconfirmed.torn`. The files of the newest cut sort first, and those of one
/// cut by offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TailName {
    cut: Reverse<u64>,
    first_offset: Offset,
}

impl TailName {
    fn parse(name: &str) -> Option<TailName> {
        let (offset, cut) = name.strip_suffix(SUFFIX)?.split_once('.')?;
        Some(TailName { cut: Reverse(cut.parse().ok()?), first_offset: Offset(offset.parse().ok()?) })
    }
}

impl Log {
    /// Finds the unconfirmed tails that lie below the log start or are too old, and renames them for removal.
    ///
    /// A tail's age counts from its file's modification time, or from `dated_since` if that is later. Only
    /// cuts since `dated_since` are known to have updated the modification time. A segment that an earlier
    /// cut renamed still has the time of its last append, and would expire too soon.
    ///
    /// A file that cannot be read or renamed is left for the next call. Such a failure does not take the log
    /// offline.
    pub fn expire_unconfirmed_tails(&mut self, now: WallMs, dated_since: WallMs) -> ExpiredTails {
        let mut expired = ExpiredTails::default();
        if !self.may_have_unconfirmed_tails {
            return expired;
        }
        let Ok(files) = self.unconfirmed_files() else { return expired };

        let found = files.len();
        for (name, path) in files {
            let cut_at = self.time_of_cut(name, &path).map_or(dated_since, |time| time.max(dated_since));
            let expiry = if now.0.saturating_sub(cut_at.0) >= UNCONFIRMED_AGE_MS {
                TailExpiry::TooOld
            } else if name.first_offset < self.start && self.ends_below_start(&path) == Some(true) {
                TailExpiry::BelowLogStart
            } else {
                continue;
            };
            if expired.removal.take(&*self.disk, &path).is_ok() {
                expired.files.push((path, expiry));
            }
        }

        self.may_have_unconfirmed_tails = expired.files.len() < found;
        expired
    }

    /// Deletes the unconfirmed tails, and returns their size. On a full disk they would keep this replica out
    /// of the ISR, which endangers records that are known to be committed. A file that cannot be deleted is
    /// left for the next call.
    pub fn delete_unconfirmed_tails(&mut self) -> u64 {
        if !self.may_have_unconfirmed_tails {
            return 0;
        }
        let Ok(files) = self.unconfirmed_files() else { return 0 };

        self.may_have_unconfirmed_tails = false;
        let mut freed = 0;
        for path in files.values() {
            let size = self.disk.open(path, OpenMode::Read).and_then(|file| file.size()).unwrap_or(0);
            match self.disk.remove_file(path) {
                Ok(()) => freed += size,
                Err(_) => self.may_have_unconfirmed_tails = true,
            }
        }
        freed
    }

    /// The `CUT` number for the file names of a new cut: one above the highest in the directory.
    pub(super) fn next_unconfirmed_cut(&self) -> Result<u64, LogError> {
        let newest = self.unconfirmed_files()?.into_keys().next();
        Ok(newest.map_or(0, |name| name.cut.0.saturating_add(1)))
    }

    pub(super) fn unconfirmed_path(&self, first_offset: Offset, cut: u64) -> PathBuf {
        self.dir.join(format!("{:020}.{cut}{SUFFIX}", first_offset.0))
    }

    /// Adds the files of the oldest cuts to `removal`, until the others are within the limit. `newest` is the
    /// number of the latest cut.
    pub(super) fn remove_unconfirmed_beyond(
        &self,
        limit: Limit,
        newest: u64,
        removal: &mut Removal,
    ) -> Result<(), LogError> {
        let mut bytes = 0_u64;
        for (name, path) in self.unconfirmed_files()? {
            let size = self.disk.open(&path, OpenMode::Read).and_then(|file| file.size());
            bytes = bytes.saturating_add(size.at(DiskOp::Read, &path)?);

            let later_cuts = newest.saturating_sub(name.cut.0);
            if later_cuts >= limit.cuts || bytes > limit.bytes {
                removal.take(&*self.disk, &path)?;
            }
        }
        Ok(())
    }

    /// Lists the unconfirmed tails in the directory, newest cut first.
    fn unconfirmed_files(&self) -> Result<BTreeMap<TailName, PathBuf>, LogError> {
        let entries = self.disk.list(&self.dir).at(DiskOp::List, &self.dir)?;
        let tails = entries.iter().filter_map(|entry| Some((TailName::parse(&entry.name)?, &entry.name)));
        Ok(tails.map(|(name, file)| (name, self.dir.join(file))).collect())
    }

    /// When a tail was cut, going by its file's modification time. For the newest cut, the broker's own time
    /// is used if that is later, because the clock of a network file system may differ.
    fn time_of_cut(&self, name: TailName, path: &Path) -> Option<WallMs> {
        let modified = self.disk.modified(path).ok().flatten();
        match self.last_unconfirmed_cut {
            Some((cut, time)) if cut == name.cut.0 => modified.max(Some(time)),
            _ => modified,
        }
    }

    /// Whether every batch of the file lies below the log start. `None` if a header cannot be read. The size
    /// limit may have cut the last batch short.
    fn ends_below_start(&self, path: &Path) -> Option<bool> {
        let file = self.disk.open(path, OpenMode::Read).ok()?;
        let mut position = 0;
        loop {
            let chunk = file.read_bytes_at(position, CHUNK_BYTES).ok()?;
            if chunk.len() < HEADER_BYTES {
                return Some(true);
            }

            let mut in_chunk = 0;
            while in_chunk + HEADER_BYTES <= chunk.len() {
                let header = BatchHeader::parse_prefix(&chunk[in_chunk..]).ok()?;
                if header.last_offset() >= self.start {
                    return Some(false);
                }
                in_chunk += header.size;
            }
            position += in_chunk as u64;
        }
    }
}
