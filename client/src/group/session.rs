//! Keeps the application from starving the heartbeats, and notices when the session has expired.
//!
//! An application that does synchronous work between two records blocks the client's tasks on the same
//! thread. Yielding once between records is not enough for those tasks: a heartbeat needs several turns of
//! the scheduler, and a rebalance several round trips.
//!
//! So the membership task runs a timer that *ticks* every 200 ms. Each tick issues a *grant*, the permission
//! to deliver records until the next tick is overdue. A tick that fires late shows that the runtime was
//! blocked, and its lateness is the length of that *block*. After a block, the next grant is held back so
//! that the requests to the coordinator can finish first:
//!
//! ```text
//! application  ── record ───────────────┤ waits           ├── record ──
//! membership         ▲ tick is due      ├ heartbeat, commit┤
//! ```
//!
//! Three delays can add up between two heartbeats, so each gets a share of the session timeout: the heartbeat
//! interval gets a half, processing one record a third, and other tasks that run between a grant and its
//! first use a sixth.

use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::error::Error;

/// How often the membership task renews the grant.
const TICK: Duration = Duration::from_millis(200);
/// A tick that is later than this means that the runtime was blocked.
const TOLERANCE: Duration = Duration::from_millis(20);
/// A sleep this long lets every task that is ready run, and the sockets be polled.
const SCHEDULER_TURN: Duration = Duration::from_millis(1);
/// The longest time for which delivery waits for the coordinator after a block.
const MAX_CATCH_UP: Duration = Duration::from_secs(5);
/// The largest quota of records per grant. When doubling would exceed it, the quota is removed.
const MAX_QUOTA: u32 = 1024;

/// A time during which the runtime could not run the membership task.
#[derive(Clone, Copy)]
struct Block {
    ended_at: Instant,
    length: Duration,
}

#[derive(Default)]
struct State {
    /// When the current grant ends. `None` while [`Session::tick`] is not running, and delivery is
    /// unrestricted.
    deliver_until: Option<Instant>,
    /// When the current grant was issued. It becomes `None` when a stream first polls for that grant.
    unused_grant_at: Option<Instant>,
    /// How many records the partitions' streams may take in one grant, if that is limited.
    quota: Option<u32>,
    /// How many records the partitions' streams have taken in the current grant.
    records_taken: u32,
    /// The session timeout, once a session has begun.
    timeout: Option<Duration>,
    /// The streams that wait for the next grant.
    waiting: Vec<Waker>,
    /// When the last accepted heartbeat was sent.
    renewed_at: Option<Instant>,
    /// The earliest time at which the coordinator may expel the member.
    expires_at: Option<Instant>,
    /// Whether the coordinator holds a JoinGroup or SyncGroup, during which a session does not expire.
    is_suspended: bool,
    /// The longest block since the last accepted heartbeat was sent.
    block: Option<Block>,
    /// Why the last session has expired, until the next one begins.
    expiry: Option<Error>,
}

impl State {
    /// Whether a record may be delivered. Nothing holds it back while the ticks are not running.
    fn is_granted(&self, now: Instant) -> bool {
        self.deliver_until.is_none_or(|end| now <= end && !self.is_quota_used())
    }

    fn is_quota_used(&self) -> bool {
        self.quota.is_some_and(|quota| self.records_taken >= quota)
    }

    /// Adjusts the number of records per grant to the `lateness` of the last tick.
    ///
    /// With a stream per partition, many of the application's tasks can each take a record within one grant,
    /// await something, and only then block. Their blocks add up: twelve of 0.7 s outlast a session of 6 s.
    /// So after a block of more than a third of the session timeout, the quota drops to one record per tick.
    /// It doubles after each tick that used the whole quota and was late by at most a twelfth of the timeout.
    fn adjust_quota(&mut self, lateness: Duration) {
        let Some(timeout) = self.timeout else { return };
        let is_dangerous = lateness > timeout / 3;
        let is_short = lateness <= timeout / 12;

        if is_dangerous {
            self.quota = Some(1);
        } else if is_short && self.is_quota_used() {
            self.quota = self.quota.map(|quota| quota * 2).filter(|quota| *quota <= MAX_QUOTA);
        }
    }
}

/// The member's session with the coordinator, and the grants that keep delivery from endangering it.
#[derive(Default)]
pub(super) struct Session {
    state: Mutex<State>,
    /// Wakes [`Session::expired`].
    expired: Notify,
    /// Wakes [`Session::heartbeat_due`] before its time.
    heartbeat_requested: Notify,
}

impl Session {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `Ready` if a record may be delivered now. Otherwise the next grant wakes the caller.
    pub(super) fn poll_grant(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state();
        let now = Instant::now();

        // Another busy task may always run before the stream and outlast the grant, so that no record would
        // ever be delivered. The grant therefore restarts at its first use, unless more than a sixth of the
        // session timeout has passed since it was issued.
        if let Some(granted_at) = state.unused_grant_at.take()
            && state.timeout.is_none_or(|timeout| now - granted_at <= timeout / 6)
        {
            state.deliver_until = Some(now + TICK + TOLERANCE);
        }

        if state.is_granted(now) {
            return Poll::Ready(());
        }

        // Avoid adding the same waker again when a stream is polled repeatedly.
        if !state.waiting.last().is_some_and(|last| last.will_wake(context.waker())) {
            state.waiting.push(context.waker().clone());
        }
        Poll::Pending
    }

    /// Counts a record of a partition's stream against the quota.
    pub(super) fn take_record(&self) {
        self.state().records_taken += 1;
    }

    /// Grants delivery tick by tick. `is_busy` returns whether a request to the coordinator is in progress.
    pub(super) async fn tick(&self, is_busy: impl Fn() -> bool) -> Infallible {
        let _tick_guard = TickGuard(self);
        loop {
            self.grant(Some(Instant::now() + TICK + TOLERANCE));
            let mut lateness = self.measured_sleep(TICK).await;

            if lateness > TOLERANCE {
                lateness = lateness.max(self.catch_up(lateness, &is_busy).await);
            }
            self.state().adjust_quota(lateness);

            // Check for expiry only after catching up. If the brokers were suspended along with this process,
            // they have not expired the session, and a late heartbeat still renews it.
            if self.is_expired() {
                self.expired.notify_waiters();
                // Let the member give up its partitions before the next grant.
                sleep(SCHEDULER_TURN).await;
            }
        }
    }

    /// Holds delivery while requests to the coordinator are in progress. Returns the longest block meanwhile.
    async fn catch_up(&self, lateness: Duration, is_busy: &impl Fn() -> bool) -> Duration {
        {
            let mut state = self.state();
            state.unused_grant_at = None;
            state.deliver_until = Some(Instant::now());
        }

        // A JoinGroup can take minutes, so the wait is limited to half of the block. After a block of 4 s,
        // delivery waits up to 2 s, which leaves the application two thirds of the time.
        let deadline = Instant::now() + (lateness / 2).min(MAX_CATCH_UP);
        // Wait for several scheduler turns in a row without a request, because a single one may be only the
        // gap between two requests. The number is random, so that among several consumers on one thread, the
        // same one does not always resume first.
        let needed_idle_turns = fastrand::u32(2..=4);

        let mut idle_turns = 0;
        let mut longest = Duration::ZERO;
        while idle_turns < needed_idle_turns && Instant::now() < deadline {
            longest = longest.max(self.measured_sleep(SCHEDULER_TURN).await);
            idle_turns = if is_busy() { 0 } else { idle_turns + 1 };
        }
        longest
    }

    /// Sleeps, and returns how late it woke up. The longest such delay is kept as the block.
    async fn measured_sleep(&self, time: Duration) -> Duration {
        let due = Instant::now() + time;
        sleep_until(due).await;

        let lateness = due.elapsed();
        let mut state = self.state();
        if state.block.is_none_or(|longest| lateness > longest.length) {
            state.block = Some(Block { ended_at: Instant::now(), length: lateness });
        }
        lateness
    }

    /// Begins a grant, and wakes the streams that wait for one. If `until` is `None`, the grant never ends.
    fn grant(&self, until: Option<Instant>) {
        let mut state = self.state();
        state.deliver_until = until;
        state.unused_grant_at = if until.is_some() { Some(Instant::now()) } else { None };
        state.records_taken = 0;
        let mut waiting = std::mem::take(&mut state.waiting);
        drop(state);

        // The first stream may use up the grant, so it must not always be the same.
        fastrand::shuffle(&mut waiting);
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Records that the coordinator has accepted a request that was sent at `sent`.
    pub(super) fn renew(&self, sent: Instant, timeout: Duration) {
        let mut state = self.state();
        state.timeout = Some(timeout);
        state.renewed_at = Some(sent);
        state.expires_at = Some(sent + timeout);
        // A block that the session has survived cannot explain a later expulsion.
        state.block.take_if(|block| block.ended_at <= sent);
        state.expiry = None;
    }

    /// Waits until the next heartbeat is due. The interval counts from when the last accepted heartbeat was
    /// sent, because a blocked runtime may have read the response much later.
    pub(super) async fn heartbeat_due(&self, interval: Duration) {
        let due = self.state().renewed_at.map_or_else(Instant::now, |sent| sent + interval);
        let _ = timeout_at(due, self.heartbeat_requested.notified()).await;
    }

    /// Makes the next heartbeat due at once, so that it shows whether the member has been expelled.
    pub(super) fn request_immediate_heartbeat(&self) {
        self.heartbeat_requested.notify_one();
    }

    /// Stops the session's clock until the returned guard is dropped.
    pub(super) fn suspend(&self) -> impl Drop {
        debug_assert!(!self.state().is_suspended, "a member takes part in one rebalance at a time");
        self.state().is_suspended = true;
        Suspension { session: self, since: Instant::now() }
    }

    fn is_expired(&self) -> bool {
        let state = self.state();
        !state.is_suspended && state.expires_at.is_some_and(|end| end <= Instant::now())
    }

    /// Waits until no heartbeat has been accepted for a whole session timeout.
    pub(super) async fn expired(&self) {
        self.expired.notified().await;
    }

    /// The longest time for which the runtime was blocked since the last heartbeat.
    pub(super) fn longest_block(&self) -> Duration {
        self.state().block.map_or(Duration::ZERO, |block| block.length)
    }

    /// Ends the session, with the reason if it has expired.
    pub(super) fn end(&self, expiry: Option<Error>) {
        let mut state = self.state();
        state.expires_at = None;
        state.block = None;
        state.expiry = expiry;
    }

    /// Why the last session has expired. `None` if it has not, or if a new session has begun.
    pub(super) fn expiry(&self) -> Option<Error> {
        self.state().expiry.clone()
    }
}

/// Lifts all limits on delivery when [`Session::tick`] is cancelled, since no further grant will come.
struct TickGuard<'a>(&'a Session);

impl Drop for TickGuard<'_> {
    fn drop(&mut self) {
        self.0.grant(None);
    }
}

/// A guard that, when dropped, postpones the session's expiry by the time for which it was held.
struct Suspension<'a> {
    session: &'a Session,
    since: Instant,
}

impl Drop for Suspension<'_> {
    fn drop(&mut self) {
        let mut state = self.session.state();
        state.is_suspended = false;
        state.expires_at = state.expires_at.map(|end| end + self.since.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_block_limits_the_workers_until_the_blocks_are_short() {
        let mut state = State { timeout: Some(Duration::from_secs(6)), ..State::default() };
        let mut quota_after = |records_taken, late_ms| {
            state.records_taken = records_taken;
            state.adjust_quota(Duration::from_millis(late_ms));
            state.quota
        };
        assert_eq!(quota_after(12, 1900), None);
        assert_eq!(quota_after(12, 8400), Some(1));
        assert_eq!(quota_after(0, 0), Some(1), "an idle tick shows nothing");
        assert_eq!(quota_after(1, 700), Some(1));

        // After a laptop's sleep, eleven ticks lift it.
        assert_eq!((0..11).position(|_| quota_after(MAX_QUOTA, 0).is_none()), Some(10));
    }
}
