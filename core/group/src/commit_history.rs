//! Remembers how one group's offsets have moved, so that `explain` can tell a stuck consumer from one that
//! commits rarely. The history has a fixed size per stored offset and is lost at a failover. No decision of
//! the coordinator uses it.
//!
//! An *advance* is a commit of a higher offset. The *pace* is how fast the offset rises, which `explain`
//! computes by comparing the present offset with an earlier commit. To have a suitably recent commit without
//! keeping them all, this file divides time into windows, and remembers the first commit of the present
//! window and of the previous one.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::group_progress::{Commit, CommitHistory};
use minikafka_model::{Mono, Uuid};

/// The shortest length of a window. The first advance after this time begins the next window.
const PACE_WINDOW: Duration = Duration::from_secs(15);

/// The commit history of one group, by topic id and partition.
#[derive(Debug, Default)]
pub(crate) struct Commits(BTreeMap<(Uuid, i32), PartitionHistory>);

/// A committed offset, and when it was committed.
#[derive(Debug, Clone, Copy)]
struct TimedOffset {
    at: Mono,
    offset: i64,
}

/// How the group's offset in one partition has moved.
#[derive(Debug)]
struct PartitionHistory {
    /// The commit that last changed the offset.
    latest: TimedOffset,
    /// The commit that began the present window.
    window_start: TimedOffset,
    /// The commit that began the previous window. The pace is measured from here.
    previous_window_start: TimedOffset,
    /// The group's first commit, if there was no offset before it.
    first: Option<TimedOffset>,
    /// The number of advances since the history began, or since the offset last moved back.
    advances: u32,
    /// The longest time between two advances. It fades by an eighth with each advance, so that one long pause
    /// is eventually forgotten: 80 s becomes 70 s, then about 61 s.
    interval: Duration,
    /// Whether the last commit came from outside the group.
    without_member: bool,
}

/// One partition of a commit that the coordinator has accepted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AcceptedCommit {
    pub(crate) offset: i64,
    /// Whether the group had no offset for the partition.
    pub(crate) is_first: bool,
    /// Whether the commit came from an administrator, or from a consumer that assigns its own partitions.
    pub(crate) without_member: bool,
}

impl Commits {
    /// Notes a commit. Repeating the same offset is no progress, because a stuck consumer may keep
    /// committing.
    pub(crate) fn record(&mut self, now: Mono, partition: (Uuid, i32), commit: AcceptedCommit) {
        let point = TimedOffset { at: now, offset: commit.offset };
        let new_history = |first| PartitionHistory {
            latest: point,
            window_start: point,
            previous_window_start: point,
            first,
            advances: 0,
            interval: Duration::ZERO,
            without_member: commit.without_member,
        };

        let history =
            self.0.entry(partition).or_insert_with(|| new_history(commit.is_first.then_some(point)));
        history.without_member = commit.without_member;

        // If the offset moves back, the earlier commits say nothing about the pace, so start again.
        if point.offset < history.latest.offset {
            *history = new_history(None);
        } else if point.offset > history.latest.offset {
            history.advance(point);
        }
    }

    /// Forgets the partitions whose offsets are gone.
    pub(crate) fn retain(&mut self, has_offset: impl Fn(Uuid, i32) -> bool) {
        self.0.retain(|(topic, partition), _| has_offset(*topic, *partition));
    }

    /// The partition's history as of `now`, or `None` if this coordinator has noted no commit for it.
    pub(crate) fn history(&self, now: Mono, partition: (Uuid, i32)) -> Option<CommitHistory> {
        let history = self.0.get(&partition)?;
        let commit = |point: TimedOffset| Commit {
            offset: point.offset,
            ms_ago: now.since(point.at).as_millis() as u64,
        };
        Some(CommitHistory {
            moved_ms_ago: commit(history.latest).ms_ago,
            advances: history.advances,
            interval_ms: history.interval.as_millis() as u64,
            earlier: commit(history.previous_window_start),
            first: history.first.map(commit),
            without_member: history.without_member,
        })
    }
}

impl PartitionHistory {
    /// Notes the commit of a higher offset, which begins a new window if the present one is over.
    fn advance(&mut self, point: TimedOffset) {
        let faded = self.interval - self.interval / 8;
        self.interval = point.at.since(self.latest.at).max(faded);
        self.advances = self.advances.saturating_add(1);
        self.latest = point;

        if point.at.since(self.window_start.at) >= PACE_WINDOW {
            self.previous_window_start = self.window_start;
            self.window_start = point;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: (Uuid, i32) = (Uuid(1), 0);

    /// Each commit is a time in seconds and an offset.
    fn history(commits: &[(u64, i64)], now: u64) -> CommitHistory {
        let at = |seconds| Mono(0).after(Duration::from_secs(seconds));
        let mut all = Commits::default();
        for (index, (seconds, offset)) in commits.iter().enumerate() {
            let commit = AcceptedCommit { offset: *offset, is_first: index == 0, without_member: false };
            all.record(at(*seconds), PARTITION, commit);
        }
        all.history(at(now), PARTITION).expect("it has committed")
    }

    #[test]
    fn a_repeated_offset_is_no_progress() {
        let history = history(&[(0, 5), (5, 9), (10, 9), (15, 9)], 20);
        assert_eq!((history.moved_ms_ago, history.advances, history.interval_ms), (15_000, 1, 5000));
        assert_eq!(history.first, Some(Commit { offset: 5, ms_ago: 20_000 }));
    }

    #[test]
    fn the_pace_is_measured_from_a_recent_commit() {
        let steady = Vec::from_iter((0..=100).map(|second| (second, second as i64)));
        assert_eq!(history(&steady, 100).earlier, Commit { offset: 75, ms_ago: 25_000 });
        assert_eq!(history(&[(0, 1), (60, 2), (120, 3)], 120).earlier, Commit { offset: 2, ms_ago: 60_000 });
    }

    #[test]
    fn a_rewind_starts_the_history_again() {
        let history = history(&[(0, 5), (5, 90), (10, 0)], 10);
        assert_eq!((history.advances, history.earlier.offset, history.first), (0, 0, None));
    }
}
