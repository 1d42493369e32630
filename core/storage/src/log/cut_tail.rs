//! Keeps the batches that a follower truncates, as `*.torn` files.
//!
//! A follower cannot know that a record was never committed. Its high watermark is one fetch behind its
//! leader's, and after a crash as old as its checkpoint. Nor need it learn that its leader has lost records:
//! the mark of an unclean election is gone once another follower has joined. So every tail is kept:
//!
//! | The cut begins | Files | Deleted by |
//! |---|---|---|
//! | Below the high watermark | `OFFSET.N.torn` | The operator |
//! | At or above it, as in most failovers | `OFFSET.N.unconfirmed.torn` | Later cuts, beyond [`UNCONFIRMED_LIMIT`], or a full disk |

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use minikafka_model::{Offset, WallMs};

use super::removal::{NewNames, Removal};
use super::torn_tail::{copy, unused_path};
use super::{Log, Truncated};
use crate::disk::OpenMode;
use crate::error::{At, DiskOp, LogError, Reach, is_out_of_space, unless_damaged};
use crate::segment::Segment;

const UNCONFIRMED_SUFFIX: &str = ".unconfirmed.torn";

/// What one log keeps of the tails that are not known to be committed. `docs/operating/damage.md` states it.
const UNCONFIRMED_LIMIT: Limit = Limit { cuts: 32, bytes: 256 << 20 };

#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub(super) cuts: u64,
    pub(super) bytes: u64,
}

/// A follower's truncation.
#[derive(Debug, Clone, Copy)]
pub struct Cut {
    /// The first offset that the leader lacks.
    pub to: Offset,
    /// Set if the whole log goes, and restarts at this offset. The batches below `to` are not kept.
    pub restart_at: Option<Offset>,
    /// The follower's high watermark.
    pub high_watermark: Offset,
}

/// The part of one segment that a cut removes.
struct Piece {
    segment: Arc<Segment>,
    /// The base offset of its first batch.
    offset: Offset,
    position: u64,
    bytes: u64,
}

/// How the pieces of a cut are kept.
#[derive(Default)]
struct Plan {
    /// For the segments that leave the log as a whole. A rename needs no space.
    renames: NewNames,
    copies: Vec<(Piece, PathBuf)>,
    /// The number of the cut, if it is not known to remove committed records.
    unconfirmed: Option<u64>,
}

impl Log {
    /// Truncates the log, and keeps the removed batches as `*.torn` files. What finds no space is dropped,
    /// because the log must follow its leader.
    ///
    /// # Errors
    /// As [`Log::truncate_to`].
    pub fn cut(&mut self, cut: Cut, now: WallMs) -> Result<Truncated, LogError> {
        self.cut_within(UNCONFIRMED_LIMIT, cut, now)
    }

    pub(super) fn cut_within(&mut self, limit: Limit, cut: Cut, now: WallMs) -> Result<Truncated, LogError> {
        let mut plan = Plan::default();
        if cut.to.max(self.start) < self.end {
            plan = self.modify(|log| log.plan_cut(cut, limit))?;
            self.modify(|log| log.make_copies(&mut plan))?;
        }

        self.may_have_unconfirmed_tails |= plan.unconfirmed.is_some();
        let old_end = self.end;
        let truncate = |log: &mut Log| match cut.restart_at {
            Some(at) => log.restart_keeping(at, &plan.renames, now),
            None => log.truncate_keeping(cut.to, &plan.renames, now),
        };
        let mut outcome = truncate(self);
        if let Err(error) = &outcome
            && error.reach() != Reach::Directory
            && self.end == old_end
        {
            // The batches are still in the log, and a later attempt makes its own copies.
            self.remove_copies(&plan);
            // That attempt would fail too, if the copies have taken the space that the truncation needs.
            if lacks_space(error) && !plan.copies.is_empty() {
                outcome = truncate(self);
            }
        }

        let mut truncated = outcome?;
        if let Some(newest) = plan.unconfirmed {
            // What this leaves after an error, the next cut removes.
            let _ = self.remove_unconfirmed_beyond(limit, newest, &mut truncated.removal);
        }
        Ok(truncated)
    }

    /// Deletes the unconfirmed tails, and returns their size. On a full disk they would keep this replica out of
    /// the ISR, which endangers records that are known to be committed. What an error leaves, the next call deletes.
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

    /// Writes and syncs the copies of a plan. Without space for them, it takes them out of the plan.
    fn make_copies(&self, plan: &mut Plan) -> Result<(), LogError> {
        if plan.copies.is_empty() {
            return Ok(());
        }

        let copied = plan
            .copies
            .iter()
            .try_for_each(|(piece, path)| copy(&piece.segment, piece.position, piece.bytes, path))
            .and_then(|()| self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir));
        let Err(error) = copied else { return Ok(()) };

        self.remove_copies(plan);
        plan.copies.clear();
        if lacks_space(&error) { Ok(()) } else { Err(error) }
    }

    /// Of an unconfirmed tail above the limit, only the start is kept: records are committed in offset order.
    fn plan_cut(&self, cut: Cut, limit: Limit) -> Result<Plan, LogError> {
        let pieces = self.pieces_from(cut.to.max(self.start))?;
        let Some(first) = pieces.first() else { return Ok(Plan::default()) };

        let mut plan = Plan::default();
        let mut bytes_left = u64::MAX;
        if first.offset.max(self.start) >= cut.high_watermark {
            let last_cut = self.unconfirmed_files()?.into_keys().next();
            plan.unconfirmed = Some(last_cut.map_or(0, |(Reverse(number), _)| number.saturating_add(1)));
            bytes_left = limit.bytes;
        }

        for mut piece in pieces {
            if bytes_left == 0 {
                break;
            }
            piece.bytes = piece.bytes.min(bytes_left);
            bytes_left -= piece.bytes;

            let segment = &piece.segment;
            let path = match plan.unconfirmed {
                Some(number) => self.dir.join(format!("{:020}.{number}{UNCONFIRMED_SUFFIX}", piece.offset.0)),
                None => unused_path(segment, piece.offset)?,
            };
            let leaves_log = cut.restart_at.is_some() || segment.base > cut.to;
            if leaves_log && piece.bytes == segment.size() {
                segment.log.release_ahead();
                plan.renames.insert(segment.path.clone(), path);
            } else {
                plan.copies.push((piece, path));
            }
        }
        Ok(plan)
    }

    /// The batches from the one that holds `from` on, by segment.
    fn pieces_from(&self, from: Offset) -> Result<Vec<Piece>, LogError> {
        let first = self.segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        let mut pieces = Vec::new();
        for segment in &self.segments[first..] {
            // The whole segment is also kept if damage hides where the tail begins.
            let located = if segment.base < from { unless_damaged(segment.locate(from))? } else { None };
            let (position, offset) = match located {
                Some(Some((position, header))) => (position, header.base_offset),
                Some(None) => continue,
                None => (0, segment.base),
            };
            let bytes = segment.size() - position;
            if bytes > 0 {
                pieces.push(Piece { segment: Arc::clone(segment), offset, position, bytes });
            }
        }
        Ok(pieces)
    }

    fn remove_copies(&self, plan: &Plan) {
        plan.copies.iter().for_each(|(_, path)| drop(self.disk.remove_file(path)));
    }

    /// The files of unconfirmed tails, by the number of their cut from the newest on, and then by offset.
    fn unconfirmed_files(&self) -> Result<BTreeMap<(Reverse<u64>, u64), PathBuf>, LogError> {
        let key = |name: &str| {
            let (offset, number) = name.strip_suffix(UNCONFIRMED_SUFFIX)?.split_once('.')?;
            Some((Reverse(number.parse().ok()?), offset.parse().ok()?))
        };
        let entries = self.disk.list(&self.dir).at(DiskOp::List, &self.dir)?;
        Ok(entries.iter().filter_map(|entry| Some((key(&entry.name)?, self.dir.join(&entry.name)))).collect())
    }

    /// Removes the files of the oldest unconfirmed tails, until the others are within the limit.
    fn remove_unconfirmed_beyond(
        &self,
        limit: Limit,
        newest: u64,
        removal: &mut Removal,
    ) -> Result<(), LogError> {
        let mut bytes = 0_u64;
        for ((Reverse(number), _), path) in self.unconfirmed_files()? {
            let size = self.disk.open(&path, OpenMode::Read).and_then(|file| file.size());
            bytes = bytes.saturating_add(size.at(DiskOp::Read, &path)?);

            let later_cuts = newest.saturating_sub(number);
            if later_cuts >= limit.cuts || bytes > limit.bytes {
                removal.take(&*self.disk, &path)?;
            }
        }
        Ok(())
    }

    /// Copies the batches from `from` on to `*.torn` files, if there is space, and then runs `truncate`.
    ///
    /// # Errors
    /// A disk operation fails, or `truncate` does.
    #[deprecated(note = "use `Log::cut`")]
    pub fn keep_truncated(
        &mut self,
        from: Offset,
        truncate: impl FnOnce(&mut Log) -> Result<Truncated, LogError>,
    ) -> Result<Truncated, LogError> {
        let mut plan = Plan::default();
        for piece in self.pieces_from(from)? {
            let path = unused_path(&piece.segment, piece.offset)?;
            plan.copies.push((piece, path));
        }
        self.make_copies(&mut plan)?;
        truncate(self).inspect_err(|error| {
            if error.is_resource_exhaustion() {
                self.remove_copies(&plan);
            }
        })
    }
}

/// A lack of file descriptors is no reason to drop a tail, because it passes by itself.
fn lacks_space(error: &LogError) -> bool {
    match error {
        LogError::Io { source, .. } => error.is_resource_exhaustion() && is_out_of_space(source),
        error => error.is_resource_exhaustion(),
    }
}
