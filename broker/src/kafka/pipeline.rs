//! Decides how far a connection works ahead of its responses.
//!
//! Kafka starts a request in its *turn*, when it has responded to all earlier ones. Appending earlier is faster,
//! but cannot be undone: if the writes then stall and the client gives up, its retries are stored again. So a
//! connection overlaps only as many writes as it has just needed, and only while they succeed. Writes whose retries
//! would be duplicates overlap only if one at a time cannot keep up.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;

/// The part of the window that was not used for this long is given up.
const PERIOD: Duration = Duration::from_millis(100);
/// A response that takes this long ends a stall. The client may have abandoned the requests behind it.
const STALL: Duration = Duration::from_secs(1);
/// A backlog is more than a burst once it has lasted for a period and for this many requests.
const LASTING_BACKLOG: usize = 8;

/// The number of Produce requests that may be unfinished at once. It grows like TCP's in slow start.
#[derive(Debug)]
pub(super) struct WriteWindow {
    size: usize,
    unfinished: usize,
    /// Those of them that started before an error or a stall. Their success does not open the window.
    draining: usize,
    /// Whether a request waits for the window.
    is_limiting: bool,
    period_start: Instant,
    /// The most unfinished requests in this period.
    peak: usize,
    /// How long there was none in this period.
    idle: Duration,
    last_activity: Instant,
    /// When a request last started without waiting, and how many have started since.
    backlog_since: Instant,
    backlog_len: usize,
    /// Whether the client writes with `acks=all` and without idempotence.
    pub(super) risks_duplicates: bool,
}

impl WriteWindow {
    pub(super) fn new(now: Instant) -> WriteWindow {
        WriteWindow {
            size: 1,
            unfinished: 0,
            draining: 0,
            is_limiting: false,
            period_start: now,
            peak: 0,
            idle: Duration::ZERO,
            last_activity: now,
            backlog_since: now,
            backlog_len: 0,
            risks_duplicates: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unfinished == 0
    }

    /// Counts a request if it may start.
    pub(super) fn try_start(&mut self, now: Instant) -> bool {
        if self.is_empty() {
            self.idle += now.saturating_duration_since(self.last_activity);
        }
        self.shrink_to_use(now);
        let has_waited = std::mem::replace(&mut self.is_limiting, self.unfinished >= self.size);
        if self.is_limiting {
            return false;
        }
        if has_waited {
            self.backlog_len += 1;
        } else {
            self.restart_backlog(now);
        }
        self.unfinished += 1;
        self.peak = self.peak.max(self.unfinished);
        self.last_activity = self.last_activity.max(now);
        true
    }

    /// Records that the response to a request was sent.
    pub(super) fn finish(&mut self, now: Instant, succeeded: bool) {
        self.shrink_to_use(now);
        self.unfinished -= 1;
        if !succeeded || now >= self.last_activity + STALL {
            self.size = 1;
            self.draining = self.unfinished;
            self.restart_backlog(now);
        } else if self.draining > 0 {
            self.draining -= 1;
        } else if self.is_limiting && self.may_grow(now) {
            self.size += 1;
        }
        self.last_activity = now;
    }

    /// Forgets a request that gets no response.
    pub(super) fn cancel(&mut self) {
        self.unfinished -= 1;
    }

    fn restart_backlog(&mut self, now: Instant) {
        self.backlog_since = now;
        self.backlog_len = 0;
    }

    /// librdkafka sends a request for each partition, so even a slow producer causes short backlogs.
    fn may_grow(&self, now: Instant) -> bool {
        let is_lasting = self.backlog_len >= LASTING_BACKLOG && now >= self.backlog_since + PERIOD;
        self.size > 1 || !self.risks_duplicates || is_lasting
    }

    fn shrink_to_use(&mut self, now: Instant) {
        if now >= self.period_start + PERIOD {
            let used = if now >= self.last_activity + PERIOD { self.unfinished } else { self.peak };
            let was_mostly_idle = self.idle * 2 > now - self.period_start;
            self.size = if self.risks_duplicates && was_mostly_idle { 1 } else { self.size.min(used).max(1) };
            self.idle = Duration::ZERO;
            self.period_start = now;
            self.peak = self.unfinished;
        }
    }
}

/// Shows the request that a connection is starting whether all earlier responses have been sent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turn(Arc<Backlog>);

#[derive(Debug, Default)]
struct Backlog {
    has_responses: AtomicBool,
    risks_duplicates: AtomicBool,
    waker: AtomicWaker,
}

impl Turn {
    pub(crate) fn has_come(&self) -> bool {
        !self.0.has_responses.load(Ordering::Acquire)
    }

    pub(crate) async fn wait(&self) {
        poll_fn(|context| {
            self.0.waker.register(context.waker());
            if self.has_come() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Reports the kind of the latest write to the connection's [`WriteWindow`].
    pub(crate) fn set_risks_duplicates(&self, risks_duplicates: bool) {
        self.0.risks_duplicates.store(risks_duplicates, Ordering::Relaxed);
    }

    pub(super) fn risks_duplicates(&self) -> bool {
        self.0.risks_duplicates.load(Ordering::Relaxed)
    }

    pub(super) fn response_queued(&self) {
        self.0.has_responses.store(true, Ordering::Release);
    }

    pub(super) fn all_responses_sent(&self) {
        self.0.has_responses.store(false, Ordering::Release);
        self.0.waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts requests until the window is full, and returns their number.
    fn fill(window: &mut WriteWindow, now: Instant) -> usize {
        (0..1000).take_while(|_| window.try_start(now)).count()
    }

    fn window_of_eight(now: Instant) -> WriteWindow {
        let mut window = WriteWindow::new(now);
        for expected in [1, 2, 4] {
            assert_eq!(fill(&mut window, now), expected);
            (0..expected).for_each(|_| window.finish(now, true));
        }
        window
    }

    #[test]
    fn it_doubles_with_each_round_trip_of_a_backlog_however_distant_the_followers() {
        let mut now = Instant::now();
        let mut window = window_of_eight(now);
        for expected in [8, 16, 32] {
            assert_eq!(fill(&mut window, now), expected);
            now += 3 * PERIOD;
            (0..expected).for_each(|_| window.finish(now, true));
        }
    }

    #[test]
    fn writes_that_risk_duplicates_overlap_only_during_a_lasting_backlog() {
        let mut now = Instant::now();
        let mut window = WriteWindow { risks_duplicates: true, ..WriteWindow::new(now) };
        // Each round trip takes a millisecond. Returns the most writes that overlapped.
        let mut burst = |mut left: usize| {
            let mut most = 0;
            while left > 0 {
                let started = (0..left).take_while(|_| window.try_start(now)).count();
                now += Duration::from_millis(1);
                (0..started).for_each(|_| window.finish(now, true));
                most = most.max(started);
                left -= started;
            }
            now += PERIOD * 7 / 10;
            most
        };
        assert_eq!([50; 3].map(&mut burst), [1; 3]);
        assert!(burst(1000) > 100);
        assert_eq!([50; 4].map(&mut burst)[3], 1);
    }

    #[test]
    fn an_error_or_a_stall_closes_it() {
        for (took, succeeded) in [(Duration::ZERO, false), (STALL, true)] {
            let now = Instant::now();
            let mut window = window_of_eight(now);
            fill(&mut window, now);
            window.finish(now + took, succeeded);
            assert_eq!(fill(&mut window, now + took), 0);
            (0..7).for_each(|_| window.finish(now + took, true));
            assert_eq!(fill(&mut window, now + took), 1);
        }
    }

    #[test]
    fn an_idle_or_slow_producer_has_one_write_at_a_time() {
        let start = Instant::now();
        assert_eq!(fill(&mut window_of_eight(start), start + PERIOD), 1);
        let mut window = window_of_eight(start);
        for now in (0..=20).map(|step| start + PERIOD * step / 10) {
            assert!(window.try_start(now));
            window.finish(now, true);
        }
        assert_eq!(fill(&mut window, start + 2 * PERIOD), 1);
    }
}
