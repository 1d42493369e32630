//! Truncates a follower's log, and saves the removed batches as `*.torn` files. Such a truncation is called a
//! *cut*, and the removed batches are its *tail*.
//!
//! A follower cannot be sure that the tail was never committed. Its high watermark is one fetch behind its
//! leader's, and after a crash as old as its checkpoint. It also may not learn that the leader has lost
//! committed records, because a partition is no longer marked as uncleanly elected once another follower has
//! joined.
//!
//! So every tail is saved. A tail that shows no sign of having been committed is *unconfirmed*, and expires:
//!
//! | The cut | Files | Deleted by |
//! |---|---|---|
//! | Begins below the high watermark, or [`Cut::may_be_committed`] is set | `OFFSET.N.torn` | The operator |
//! | Any other, as in most failovers | `OFFSET.N.unconfirmed.torn` | The broker (`unconfirmed_tails.rs`) |

use std::path::PathBuf;
use std::sync::Arc;

use minikafka_model::{Offset, WallMs};

use super::removal::NewNames;
use super::torn_tail::{copy, unused_path};
use super::unconfirmed_tails::{Limit, UNCONFIRMED_LIMIT};
use super::{Log, Truncated};
use crate::error::{At, DiskOp, LogError, Reach, best_effort, is_out_of_space, unless_damaged};
use crate::segment::Segment;

/// A follower's truncation.
#[derive(Debug, Clone, Copy)]
pub struct Cut {
    /// The first offset that the leader lacks.
    pub to: Offset,
    /// If set, the whole log is discarded and restarts at this offset. The batches below `to` are not kept.
    pub restart_at: Option<Offset>,
    /// The follower's high watermark.
    pub high_watermark: Offset,
    /// Whether even records above the high watermark are likely to have been committed: the leader won an
    /// unclean election, or the records were restored from a copy.
    pub may_be_committed: bool,
}

/// The part of one segment that a cut removes.
struct TailPart {
    segment: Arc<Segment>,
    /// The base offset of its first batch.
    offset: Offset,
    position: u64,
    bytes: u64,
}

/// How the parts of a cut are kept.
#[derive(Default)]
struct SavePlan {
    /// The new names of the segments that leave the log as a whole. Unlike a copy, a rename needs no space.
    renames: NewNames,
    /// The other parts, each with the path to copy it to.
    copies: Vec<(TailPart, PathBuf)>,
    /// The `N` in `OFFSET.N.unconfirmed.torn`. `None` if the files are to be kept for the operator.
    unconfirmed: Option<u64>,
}

impl Log {
    /// Truncates the log, and keeps the removed batches as `*.torn` files. Batches for which there is no
    /// space are dropped, because the log must follow its leader.
    ///
    /// # Errors
    /// As [`Log::truncate_to`].
    pub fn cut(&mut self, cut: Cut, now: WallMs) -> Result<Truncated, LogError> {
        self.cut_within(UNCONFIRMED_LIMIT, cut, now)
    }

    /// Like [`Log::cut`], with `limit` as the bound on the unconfirmed tails that the log keeps.
    pub(super) fn cut_within(&mut self, limit: Limit, cut: Cut, now: WallMs) -> Result<Truncated, LogError> {
        let mut plan = SavePlan::default();
        if cut.to.max(self.start) < self.end {
            plan = self.modify(|log| log.plan_cut(cut, limit))?;
            self.modify(|log| log.make_copies(&mut plan))?;
        }

        if let Some(number) = plan.unconfirmed {
            self.may_have_unconfirmed_tails = true;
            self.last_unconfirmed_cut = Some((number, now));
        }
        let old_end = self.end;
        let truncate = |log: &mut Log| match cut.restart_at {
            Some(offset) => log.restart_keeping(offset, &plan.renames, now),
            None => log.truncate_keeping(cut.to, &plan.renames, now),
        };
        let mut outcome = truncate(self);

        // Clean up if the truncation has failed before it removed anything, and the disk is still usable.
        if let Err(error) = &outcome
            && error.reach() != Reach::Directory
            && self.end == old_end
        {
            // The batches are still in the log, and a later attempt makes its own copies.
            self.remove_copies(&plan);
            // The copies may have taken the space that the truncation needs, and a later attempt would fail
            // in the same way. So retry now, without the copies.
            if lacks_space(error) && !plan.copies.is_empty() {
                outcome = truncate(self);
            }
        }

        let mut truncated = outcome?;
        if let Some(newest) = plan.unconfirmed {
            // An error is ignored, because the next cut removes the files that are left.
            let _ = self.remove_unconfirmed_beyond(limit, newest, &mut truncated.removal);
        }
        Ok(truncated)
    }

    /// Writes and syncs the copies of a plan. Without space for them, it takes them out of the plan.
    fn make_copies(&self, plan: &mut SavePlan) -> Result<(), LogError> {
        if plan.copies.is_empty() {
            return Ok(());
        }

        let copied = plan
            .copies
            .iter()
            .try_for_each(|(part, path)| copy(&part.segment, part.position, part.bytes, path))
            .and_then(|()| self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir));
        let Err(error) = copied else { return Ok(()) };

        self.remove_copies(plan);
        plan.copies.clear();
        if lacks_space(&error) { Ok(()) } else { Err(error) }
    }

    /// Decides which parts of the tail are renamed and which are copied. If an unconfirmed tail exceeds the
    /// size limit, only its start is kept, because records are committed in offset order.
    fn plan_cut(&self, cut: Cut, limit: Limit) -> Result<SavePlan, LogError> {
        let parts = self.tail_parts_from(cut.to.max(self.start))?;
        let Some(first) = parts.first() else { return Ok(SavePlan::default()) };

        let mut plan = SavePlan::default();
        let mut bytes_left = u64::MAX;
        let is_above_high_watermark = first.offset.max(self.start) >= cut.high_watermark;
        if is_above_high_watermark && !cut.may_be_committed {
            plan.unconfirmed = Some(self.next_unconfirmed_cut()?);
            bytes_left = limit.bytes;
        }

        for mut part in parts {
            if bytes_left == 0 {
                break;
            }
            part.bytes = part.bytes.min(bytes_left);
            bytes_left -= part.bytes;

            let segment = &part.segment;
            let path = match plan.unconfirmed {
                Some(number) => self.unconfirmed_path(part.offset, number),
                None => unused_path(segment, part.offset)?,
            };
            let leaves_log = cut.restart_at.is_some() || segment.base > cut.to;
            if leaves_log && part.bytes == segment.size() {
                segment.log.release_ahead();
                if plan.unconfirmed.is_some() {
                    // This changes only the modification time, from which the tail's age is counted.
                    let touched = segment.log.set_len(part.bytes).at(DiskOp::Write, &segment.path);
                    best_effort(touched)?;
                }
                plan.renames.insert(segment.path.clone(), path);
            } else {
                plan.copies.push((part, path));
            }
        }
        Ok(plan)
    }

    /// Splits the tail into one part per segment, starting with the batch that holds `from`.
    fn tail_parts_from(&self, from: Offset) -> Result<Vec<TailPart>, LogError> {
        let first = self.segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        let mut parts = Vec::new();
        for segment in &self.segments[first..] {
            // If damage hides where the tail begins, the whole segment is saved.
            let located = if segment.base < from { unless_damaged(segment.locate(from))? } else { None };
            let (position, offset) = match located {
                Some(Some((position, header))) => (position, header.base_offset),
                // The segment has no batch at or above `from`.
                Some(None) => continue,
                // The segment begins at or above `from`, or is damaged.
                None => (0, segment.base),
            };
            let bytes = segment.size() - position;
            if bytes > 0 {
                parts.push(TailPart { segment: Arc::clone(segment), offset, position, bytes });
            }
        }
        Ok(parts)
    }

    fn remove_copies(&self, plan: &SavePlan) {
        plan.copies.iter().for_each(|(_, path)| drop(self.disk.remove_file(path)));
    }
}

/// Whether the error is a full disk. A lack of file descriptors does not count: it is temporary, so the cut
/// should fail and be retried instead of dropping the tail.
fn lacks_space(error: &LogError) -> bool {
    match error {
        LogError::Io { source, .. } => error.is_resource_exhaustion() && is_out_of_space(source),
        error => error.is_resource_exhaustion(),
    }
}
