//! The queue of *garbage*: files that were renamed for deletion, and wait for `file.delete.delay.ms`. Several
//! threads take from it and unlink them (`manager/removals.rs`).
//!
//! ```text
//! push --> waiting --start--> running --finish--> gone
//!             ^                  |
//!             +----- failed <----+
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use minikafka_model::Mono;
use minikafka_storage::Removal;

use crate::backlog::Waiting;

/// Files that were renamed for deletion.
#[derive(Debug)]
pub(crate) enum Garbage {
    /// The files of deleted segments.
    Files(Removal),
    /// An entire log.
    Directory(PathBuf),
}

/// The key of an entry, which orders the queue by due time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    due: Mono,
    /// Tells apart the entries that are due at the same time.
    number: u64,
}

/// All garbage that is not gone yet. Each entry is waiting, running or failed.
#[derive(Debug, Default)]
pub(crate) struct GarbageQueue {
    /// The entries whose removal has not started, ordered by due time.
    waiting: BTreeMap<Place, Garbage>,
    /// The entries that are being removed.
    running: BTreeSet<Place>,
    /// The entries whose removal has failed, and that wait for a retry.
    failed: BTreeMap<Place, Garbage>,
    /// The `number` of the next entry.
    next_number: u64,
}

impl GarbageQueue {
    /// Queues garbage for removal at `due`. An empty list of files is ignored.
    pub(crate) fn push(&mut self, due: Mono, garbage: Garbage) {
        if matches!(&garbage, Garbage::Files(removal) if removal.is_empty()) {
            return;
        }

        let replaced = self.waiting.insert(Place { due, number: self.next_number }, garbage);
        debug_assert!(replaced.is_none(), "each entry has a place of its own");
        self.next_number += 1;
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Makes all garbage due, to free its space. Entries that are due already keep their time, so that the
    /// backlog still shows how late they are.
    pub(crate) fn expedite(&mut self, now: Mono) {
        let delayed = self.waiting.split_off(&Place { due: now, number: u64::MAX });
        self.waiting
            .extend(delayed.into_iter().map(|(place, garbage)| (Place { due: now, ..place }, garbage)));
    }

    /// The places of the waiting entries that are due, oldest first.
    pub(crate) fn due(&self, now: Mono) -> impl Iterator<Item = &Place> {
        self.waiting.keys().take_while(move |place| place.due <= now)
    }

    /// Takes the oldest garbage that is due. Pass its place to [`GarbageQueue::finish`].
    pub(crate) fn start(&mut self, now: Mono) -> Option<(Place, Garbage)> {
        let place = *self.due(now).next()?;
        let was_idle = self.running.insert(place);
        debug_assert!(was_idle, "garbage is removed by one thread at a time");
        self.waiting.remove_entry(&place)
    }

    /// Ends a removal. `left_over` is the garbage if it could not be removed.
    pub(crate) fn finish(&mut self, place: Place, left_over: Option<Garbage>) {
        let was_running = self.running.remove(&place);
        debug_assert!(was_running, "a removal finishes only after it has started");

        if let Some(garbage) = left_over {
            self.failed.insert(place, garbage);
        }
    }

    /// Moves the failed entries back to `waiting`.
    pub(crate) fn retry_failed(&mut self) {
        self.waiting.extend(std::mem::take(&mut self.failed));
    }

    /// The garbage that is due and not gone yet.
    pub(crate) fn backlog(&self, now: Mono) -> Waiting {
        let unfinished = self.due(now).chain(&self.running).chain(self.failed.keys());
        Waiting::since(unfinished.map(|place| place.due), now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono::default().after(Duration::from_secs(seconds))
    }

    fn directory() -> Garbage {
        Garbage::Directory("t-0.1-delete".into())
    }

    #[test]
    fn garbage_is_a_backlog_from_its_due_time_until_it_is_gone() {
        let mut queue = GarbageQueue::default();
        queue.push(at(60), directory());
        assert!(queue.start(at(59)).is_none());
        assert_eq!(queue.backlog(at(59)), Waiting::default());

        let overdue = Waiting { count: 1, oldest: Duration::from_secs(5) };
        let (place, garbage) = queue.start(at(60)).unwrap();
        assert_eq!(queue.backlog(at(65)), overdue);
        queue.finish(place, Some(garbage));
        assert_eq!(queue.backlog(at(65)), overdue);
        assert!(queue.start(at(65)).is_none(), "a failure waits for its retry");

        queue.retry_failed();
        let (place, _) = queue.start(at(65)).unwrap();
        queue.finish(place, None);
        assert_eq!(queue.backlog(at(65)), Waiting::default());
    }

    #[test]
    fn expedited_garbage_is_due_and_not_overdue() {
        let mut queue = GarbageQueue::default();
        queue.push(at(100), directory());
        queue.push(at(160), directory());
        queue.push(at(170), directory());
        queue.expedite(at(101));
        assert_eq!(queue.backlog(at(101)), Waiting { count: 3, oldest: Duration::from_secs(1) });
    }
}
