//! Finds the writes that have waited too long for a straggler, a follower that is slower than the others.
//!
//! The leader times a write from the moment when enough replicas have it to form an ISR without the remaining
//! followers. If the write is still uncommitted `limit` later, it is overdue, and those followers are
//! stragglers. Throughout this file, `limit` is `minikafka.replica.straggler.ms`.
//!
//! A pause of the leader itself must not be blamed on a follower. So the leader sets several short timers
//! during a wait instead of one at the deadline. If one of them fires late, the leader was not running, and
//! the wait starts again.

use std::collections::VecDeque;
use std::time::Duration;

use minikafka_model::{Mono, Offset};

/// The most writes that are watched. If more are waiting, each new one replaces the newest.
const MAX_WATCHED: usize = 16;
/// The leader sets this many timers during one wait. A late one shows that the leader itself did not run.
const CHECKS_PER_WAIT: u32 = 3;
/// How often a pause of the leader may restart a write's wait. Without a limit, a leader whose timers are
/// always late would never find a straggler. Each restart gives the leader another chance to read the
/// follower's fetch, so after this many the follower is taken to be slow.
const MAX_POSTPONEMENTS: u8 = 3;
/// A timer may be this late even on an idle machine.
const TIMER_SLACK: Duration = Duration::from_millis(5);

/// The uncommitted writes of one partition whose waiting time the leader measures.
#[derive(Debug, Default)]
pub(crate) struct WatchedWrites {
    /// Uncommitted writes, in offset order.
    writes: VecDeque<WatchedWrite>,
    /// When [`WatchedWrites::check`] is due. `None` unless a write has a deadline.
    next_check: Option<Mono>,
}

#[derive(Debug)]
struct WatchedWrite {
    last_offset: Offset,
    /// When the leader began to watch the write, normally at its append.
    watched_since: Mono,
    wait: Wait,
    /// How often the wait began again after a pause of the leader.
    postponements: u8,
}

/// What a watched write is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
    /// Too few replicas have the write yet, so removing a follower from the ISR would not commit it.
    ForEnoughCopies,
    /// Enough replicas have the write. The rest have until this deadline.
    ForRemainingFollowers(Mono),
    /// The deadline has passed, so the followers that lack the write are stragglers.
    Overdue,
}

impl WatchedWrites {
    /// Starts to watch a write. A retry is ignored if its first copy or a later write is watched already.
    pub(crate) fn watch(&mut self, now: Mono, last_offset: Offset) {
        let is_retry = self.writes.back().is_some_and(|newest| newest.last_offset >= last_offset);
        if is_retry {
            return;
        }

        // If the list is full, drop its newest write to make space for this one.
        self.writes.truncate(MAX_WATCHED - 1);
        self.writes.push_back(WatchedWrite {
            last_offset,
            watched_since: now,
            wait: Wait::ForEnoughCopies,
            postponements: 0,
        });
    }

    pub(crate) fn forget_committed(&mut self, high_watermark: Offset) {
        self.writes.retain(|write| write.last_offset >= high_watermark);
    }

    /// Gives a deadline to the writes below `reached`, which enough replicas now have.
    ///
    /// The deadline is normally `limit` from now. If the faster replicas themselves took longer than `limit`,
    /// the time that they took is added. For example, two followers that each need 200 ms per fetch receive a
    /// write up to 200 ms apart, and neither is a straggler.
    pub(crate) fn start_waits(&mut self, now: Mono, reached: Offset, limit: Duration) {
        for write in &mut self.writes {
            if write.wait == Wait::ForEnoughCopies && write.last_offset < reached {
                let others_took = now.since(write.watched_since);
                let allowed = if others_took > limit { limit + others_took } else { limit };
                write.wait = Wait::ForRemainingFollowers(now.after(allowed));
            }
        }
        self.schedule_check(now, limit);
    }

    /// Sets the timer for the next step towards the earliest deadline, or clears it if no write has one. A
    /// timer that is already set for an earlier time stays.
    fn schedule_check(&mut self, now: Mono, limit: Duration) {
        let deadlines = self.writes.iter().filter_map(|write| match write.wait {
            Wait::ForRemainingFollowers(deadline) => Some(deadline),
            Wait::ForEnoughCopies | Wait::Overdue => None,
        });
        let Some(deadline) = deadlines.min() else {
            self.next_check = None;
            return;
        };

        // A pause of the leader matters only during the last `limit` before the deadline. So skip any time
        // before that stretch, and then check in steps of `limit / CHECKS_PER_WAIT`.
        let before_last_limit = deadline.since(now).saturating_sub(limit);
        let due = now.after(before_last_limit + limit / CHECKS_PER_WAIT).min(deadline);
        self.next_check = match self.next_check {
            Some(scheduled) => Some(scheduled.min(due)),
            None => Some(due),
        };
    }

    /// If the timer is due, marks the writes whose deadline has passed as overdue, and sets the next timer.
    pub(crate) fn check(&mut self, now: Mono, limit: Duration) {
        self.postpone_after_pause(now, limit);
        let is_due = self.next_check.is_some_and(|due| now >= due);
        if !is_due {
            return;
        }

        for write in &mut self.writes {
            if matches!(write.wait, Wait::ForRemainingFollowers(deadline) if deadline <= now) {
                write.wait = Wait::Overdue;
            }
        }
        self.next_check = None;
        self.schedule_check(now, limit);
    }

    /// Gives every write its full wait again if the check is late. The leader was then paused or blocked, and
    /// the fetch that it waits for may lie unread in its socket.
    pub(crate) fn postpone_after_pause(&mut self, now: Mono, limit: Duration) {
        let tolerance = (limit / CHECKS_PER_WAIT).max(TIMER_SLACK);
        let was_paused = self.next_check.is_some_and(|due| now.since(due) > tolerance);
        if !was_paused {
            return;
        }

        for write in &mut self.writes {
            if let Wait::ForRemainingFollowers(deadline) = write.wait
                && write.postponements < MAX_POSTPONEMENTS
            {
                write.postponements += 1;
                write.wait = Wait::ForRemainingFollowers(deadline.max(now.after(limit)));
            }
        }
        self.next_check = None;
        self.schedule_check(now, limit);
    }

    /// Clears the deadlines of all writes, after a rejected ISR change or in a new leader epoch.
    ///
    /// [`WatchedWrites::start_waits`] then sets new ones. It adds the age of an old write to the wait, so
    /// each restart about doubles the wait, which acts as a backoff.
    pub(crate) fn restart_waits(&mut self) {
        for write in &mut self.writes {
            write.wait = Wait::ForEnoughCopies;
        }
        self.next_check = None;
    }

    /// The last offset of the newest overdue write.
    pub(crate) fn last_overdue(&self) -> Option<Offset> {
        self.writes.iter().rfind(|write| write.wait == Wait::Overdue).map(|write| write.last_offset)
    }

    pub(crate) fn next_check(&self) -> Option<Mono> {
        self.next_check
    }
}
