//! Keeps `auto.offset.reset=latest` from applying twice to a partition that returns to the same member.
//!
//! 1. A partition has no valid commit, so the member starts at its end, offset 10.
//! 2. Twenty records arrive. An eager rebalance revokes the partition before a commit, and assigns it again.
//! 3. A second reset would start at 30, and skip them.
//!
//! To prevent that, the rebalancer assigns and removes partitions through [`Resets`], which remembers offset
//! 10 and resumes there. The remembered offset is used only if the group's committed offset is unchanged,
//! because a new commit shows that some member has made progress.
//!
//! [`Resets`] also notices a topic that was deleted and created again, and reads it from its start.

use std::collections::BTreeMap;

use minikafka_model::TopicId;

use super::handle::Group;
use crate::config::OffsetReset;
use crate::coordinator::{Commits, Partitions, TopicIds, TopicPartition};
use crate::log_position::LogPosition;

/// Where to resume a partition that this member had reset, and that was revoked before a commit.
struct ResumePoint {
    /// The group's committed offset when the partition was assigned. It was missing or invalid, which caused
    /// the reset.
    committed: Option<LogPosition>,
    /// The position to resume at, if the group's committed offset is still the same.
    resume_at: LogPosition,
}

/// What this member remembers about its partitions, in order to choose where each starts.
#[derive(Default)]
pub(super) struct Resets {
    /// The commit with which each partition was assigned. Empty unless `auto.offset.reset` is `latest`.
    assigned: BTreeMap<TopicPartition, Option<LogPosition>>,
    /// The resume points of revoked partitions.
    removed: BTreeMap<TopicPartition, ResumePoint>,
    /// Each topic's id when this member first read it. Empty unless `auto.offset.reset` is `latest`.
    first_topic_ids: TopicIds,
    /// The partitions that have been read from the start of a recreated topic, with that topic's id. It is
    /// used only if the application does not commit.
    read_from_start: BTreeMap<TopicPartition, TopicId>,
}

impl Resets {
    /// Adds partitions to the consumer: at a remembered offset, or else at their commit in `offsets`, or else
    /// according to `auto.offset.reset`.
    pub(super) fn assign(
        &mut self,
        group: &Group,
        partitions: &Partitions,
        offsets: &Commits,
        ids: &TopicIds,
    ) {
        let policy = group.config().auto_offset_reset;
        for key @ (topic, _) in partitions {
            let commit = offsets.get(key).cloned();
            let committed = commit.as_ref().map(|commit| commit.position);
            let topic_id = ids.get(topic).copied();
            let is_recreated = policy == OffsetReset::Latest && self.is_recreated(group, key, topic_id);
            let still_applies = |removed: &ResumePoint| {
                is_same_offset(removed.committed, committed)
                    && !removed.resume_at.is_of_another_topic(topic_id)
            };

            let positions = &group.state().positions;
            match self.removed.remove(key).filter(still_applies) {
                Some(removed) => positions.assign_instead(key, committed, removed.resume_at),
                // All records of a recreated topic are newer than this member, so none is skipped.
                None if is_recreated => {
                    positions.assign_committed(key, topic_id, commit, OffsetReset::Earliest);
                }
                None => positions.assign_committed(key, topic_id, commit, policy),
            }
            if policy == OffsetReset::Latest {
                self.assigned.insert(key.clone(), committed);
            }
        }

        // Once this member has partitions again, the revoked ones that did not come back have another owner.
        // In a group that does not commit, nothing would show how far that owner has read, and the resume
        // points would go stale unnoticed. So forget them.
        let has_partitions = !partitions.is_empty() || !group.assigned().is_empty();
        if has_partitions && !group.commits_offsets() {
            self.removed.clear();
        }
    }

    /// Whether the partition's topic was recreated since this member first read it. Without a commit, such a
    /// partition is read from its start.
    ///
    /// A member that never commits would read it from the start again after every rebalance. For such a
    /// member, this returns true only once per partition and topic id.
    fn is_recreated(&mut self, group: &Group, key: &TopicPartition, topic_id: Option<TopicId>) -> bool {
        let Some(id) = topic_id else { return false };
        let has_new_id = *self.first_topic_ids.entry(key.0.clone()).or_insert(id) != id;
        if !has_new_id || group.commits_offsets() {
            return has_new_id;
        }
        let last_read_from_start = self.read_from_start.insert(key.clone(), id);
        last_read_from_start != Some(id)
    }

    /// Remembers where to resume those of the revoked `partitions` that were reset. That is unnecessary if
    /// the revocation has committed their offsets (`is_committed`). It reads their positions, so call it
    /// before they are unassigned.
    pub(super) fn remove(&mut self, group: &Group, partitions: &Partitions, is_committed: bool) {
        let positions = &group.state().positions;
        for key in partitions {
            let Some(committed) = self.assigned.remove(key) else { continue };
            let first = positions.first_position(key, committed);
            let was_reset = !is_same_offset(first, committed);
            if is_committed || !was_reset {
                continue;
            }

            // An application that commits expects its uncommitted records again, so it resumes where the
            // reset put it. One that only tails the topic never commits, and would get everything twice, so
            // it resumes where it stopped.
            let resume_at = if group.commits_offsets() { first } else { positions.next_position(key) };
            if let Some(resume_at) = resume_at {
                self.removed.insert(key.clone(), ResumePoint { committed, resume_at });
            }
        }
    }
}

/// Compares only the offsets, because a commit of the same offset may have lost or gained its leader epoch.
fn is_same_offset(a: Option<LogPosition>, b: Option<LogPosition>) -> bool {
    a.map(|a| a.offset) == b.map(|b| b.offset)
}
