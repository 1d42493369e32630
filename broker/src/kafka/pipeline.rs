//! Decides how far a connection works ahead of its responses.
//!
//! Kafka starts a request in its *turn*, when it has responded to all earlier ones. Appending earlier is faster,
//! but cannot be undone: if the writes then stall and the client gives up, its retries are stored again. So a
//! connection overlaps only as many writes as it has just needed, and only while they succeed.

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
    last_activity: Instant,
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
            last_activity: now,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unfinished == 0
    }

    /// Counts a request if it may start.
    pub(super) fn try_start(&mut self, now: Instant) -> bool {
        self.shrink_to_use(now);
        self.is_limiting = self.unfinished >= self.size;
        if !self.is_limiting {
            self.unfinished += 1;
            self.peak = self.peak.max(self.unfinished);
            self.last_activity = self.last_activity.max(now);
        }
        !self.is_limiting
    }

    /// Records that the response to a request was sent.
    pub(super) fn finish(&mut self, now: Instant, succeeded: bool) {
        self.shrink_to_use(now);
        self.unfinished -= 1;
        if !succeeded || now >= self.last_activity + STALL {
            self.size = 1;
            self.draining = self.unfinished;
        } else if self.draining > 0 {
            self.draining -= 1;
        } else if self.is_limiting {
            self.size += 1;
        }
        self.last_activity = now;
    }

    /// Forgets a request that gets no response.
    pub(super) fn cancel(&mut self) {
        self.unfinished -= 1;
    }

    fn shrink_to_use(&mut self, now: Instant) {
        if now >= self.period_start + PERIOD {
            let used = if now >= self.last_activity + PERIOD { self.unfinished } else { self.peak };
            self.size = self.size.min(used).max(1);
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
