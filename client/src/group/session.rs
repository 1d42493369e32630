//! Keeps the application from starving the heartbeats, and notices when the session has expired.
//!
//! Synchronous work blocks the client's tasks on the same thread. One yield between two records is not enough for
//! them, since a heartbeat takes several turns and a rebalance several round trips. So the membership task grants
//! delivery for one tick at a time. After a late tick, the coordinator's requests finish first:
//!
//! ```text
//! application  ── record ───────────────┤ waits           ├── record ──
//! membership         ▲ tick is due      ├ heartbeat, commit┤
//! ```

use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use crate::error::Error;

const TICK: Duration = Duration::from_millis(200);
/// A tick that is later than this means that the runtime was blocked.
const TOLERANCE: Duration = Duration::from_millis(20);
/// A sleep this long lets every task that is ready run, and the sockets be polled.
const TURN: Duration = Duration::from_millis(1);
const MAX_CATCH_UP: Duration = Duration::from_secs(5);

#[derive(Default)]
struct State {
    /// When the current grant ends. `None` while nothing ticks.
    deliver_until: Option<Instant>,
    /// The streams that wait for the next grant.
    waiting: Vec<Waker>,
    /// When the last accepted heartbeat was sent.
    renewed_at: Option<Instant>,
    /// The earliest time at which the coordinator may expel the member.
    expires_at: Option<Instant>,
    /// Whether the coordinator holds a JoinGroup or SyncGroup, during which a session does not expire.
    is_suspended: bool,
    /// The end and the length of the longest block since the last accepted heartbeat was sent.
    block: Option<(Instant, Duration)>,
    /// Why the last session has expired, until the next one begins.
    expiry: Option<Error>,
}

#[derive(Default)]
pub(super) struct Session {
    state: Mutex<State>,
    expired: Notify,
}

impl Session {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Is ready while a record may be delivered.
    pub(super) fn poll_grant(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state();
        if state.deliver_until.is_none_or(|end| Instant::now() <= end) {
            return Poll::Ready(());
        }
        if !state.waiting.last().is_some_and(|last| last.will_wake(context.waker())) {
            state.waiting.push(context.waker().clone());
        }
        Poll::Pending
    }

    /// Grants delivery tick by tick. `is_busy` returns whether a request to the coordinator is in progress.
    pub(super) async fn tick(&self, is_busy: impl Fn() -> bool) -> Infallible {
        let _ticking = Ticking(self);
        loop {
            self.grant(Some(Instant::now() + TICK + TOLERANCE));
            let late = self.measured_sleep(TICK).await;

            if late > TOLERANCE {
                // A JoinGroup can take minutes, so the application keeps two thirds of the time.
                let deadline = Instant::now() + (late / 2).min(MAX_CATCH_UP);
                // One idle turn may be the gap between two requests.
                let mut idle_turns = 0;
                while idle_turns < 2 && Instant::now() < deadline {
                    self.measured_sleep(TURN).await;
                    idle_turns = if is_busy() { 0 } else { idle_turns + 1 };
                }
            }

            // This comes second: if the brokers were frozen too, a late heartbeat still saves the session.
            if self.is_expired() {
                self.expired.notify_waiters();
                sleep(TURN).await;
            }
        }
    }

    /// Returns by how much it has overslept.
    async fn measured_sleep(&self, time: Duration) -> Duration {
        let due = Instant::now() + time;
        sleep_until(due).await;

        let late = due.elapsed();
        let mut state = self.state();
        if state.block.is_none_or(|(_, longest)| late > longest) {
            state.block = Some((Instant::now(), late));
        }
        late
    }

    fn grant(&self, until: Option<Instant>) {
        let mut state = self.state();
        state.deliver_until = until;
        let mut waiting = std::mem::take(&mut state.waiting);
        drop(state);

        // The first stream may use up the grant, so it must not always be the same.
        fastrand::shuffle(&mut waiting);
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Records that the coordinator has accepted a request that was sent at `sent`.
    pub(super) fn renew(&self, sent: Instant, timeout: Duration) {
        let mut state = self.state();
        state.renewed_at = Some(sent);
        state.expires_at = Some(sent + timeout);
        state.block.take_if(|(end, _)| *end <= sent);
        state.expiry = None;
    }

    /// Counts from the last request, because a blocked runtime may have read its response much later.
    pub(super) fn next_heartbeat(&self, interval: Duration) -> Instant {
        self.state().renewed_at.map_or_else(Instant::now, |sent| sent + interval)
    }

    /// Stops the session's clock until the result is dropped.
    pub(super) fn suspend(&self) -> impl Drop {
        self.state().is_suspended = true;
        Suspension { session: self, since: Instant::now() }
    }

    fn is_expired(&self) -> bool {
        let state = self.state();
        !state.is_suspended && state.expires_at.is_some_and(|end| end <= Instant::now())
    }

    /// Returns when no heartbeat has been accepted for a whole session.
    pub(super) async fn expired(&self) {
        self.expired.notified().await;
    }

    /// The longest time for which the runtime was blocked since the last heartbeat.
    pub(super) fn longest_block(&self) -> Duration {
        self.state().block.map_or(Duration::ZERO, |(_, length)| length)
    }

    /// Ends the session, with the reason if it has expired.
    pub(super) fn end(&self, expiry: Option<Error>) {
        let mut state = self.state();
        state.expires_at = None;
        state.block = None;
        state.expiry = expiry;
    }

    pub(super) fn expiry(&self) -> Option<Error> {
        self.state().expiry.clone()
    }
}

/// Releases the streams when the ticks end.
struct Ticking<'a>(&'a Session);

impl Drop for Ticking<'_> {
    fn drop(&mut self) {
        self.0.grant(None);
    }
}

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
