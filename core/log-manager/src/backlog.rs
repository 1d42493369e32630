//! How far the background syncs and unlinks are behind, which shows a disk that cannot keep up.

use std::time::Duration;

use minikafka_model::Mono;

/// The background disk work that is due and not finished.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskBacklog {
    /// The logs with a sync that is queued or running.
    pub syncs: Waiting,
    /// The groups of deleted files, and the directories, that have outlasted `file.delete.delay.ms`.
    pub removals: Waiting,
}

/// The unfinished work of one kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Waiting {
    pub count: usize,
    /// How long ago the oldest piece of this work became due.
    pub oldest: Duration,
}

impl Waiting {
    /// Counts the work that became due at these times, and finds the age of the oldest.
    pub(crate) fn since(due_times: impl Iterator<Item = Mono>, now: Mono) -> Waiting {
        let mut waiting = Waiting::default();
        for due in due_times {
            waiting.count += 1;
            waiting.oldest = waiting.oldest.max(now.since(due));
        }
        waiting
    }
}
