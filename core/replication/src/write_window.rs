//! Decides how many Produce requests of one connection may be in progress at once.
//!
//! Kafka starts a request only after it has responded to all earlier ones of the connection. Appending a
//! request while earlier ones still wait for replication is faster, but cannot be undone. If the writes then
//! stall and the client gives up, it sends all of them again.
//!
//! The *window* limits that risk. It starts at one request, and grows while requests queue up behind it and
//! succeed. It shrinks to the size that was recently used, and returns to one after an error or a stall.
//!
//! A producer without idempotence turns each of those retries into a duplicate. If it writes with `acks=all`,
//! its window is more cautious: it grows beyond one only if one write at a time cannot keep up with the
//! client, and returns to one once the connection is idle for more than half of the time.

use std::time::Duration;

use minikafka_model::Mono;

/// The period over which the use of the window is measured. At its end, the window shrinks to what was used.
const PERIOD: Duration = Duration::from_millis(100);
/// The connection was stalled if no request started or finished for this long before a response. The client
/// may have abandoned the requests behind that one.
const STALL: Duration = Duration::from_secs(1);
/// A *backlog* is a run of consecutive requests that each had to wait for space in the window. It counts as
/// lasting, and not as a short burst, once it has this many requests and is at least one `PERIOD` old.
const LASTING_BACKLOG_REQUESTS: usize = 8;

/// Limits the unfinished Produce requests of one connection. It grows like TCP's window in slow start.
#[derive(Debug)]
pub struct WriteWindow {
    /// How many requests may be unfinished at once; at least 1.
    size: usize,
    /// The requests that have started and have no response yet.
    unfinished: usize,
    /// The number of unfinished requests from before an error or a stall. Their success does not grow the
    /// window.
    draining: usize,
    /// Whether a request waits for the window.
    has_waiting_request: bool,
    /// The start of the current period, over which `peak` and `idle` are measured.
    period_start: Mono,
    /// The most unfinished requests in this period.
    peak: usize,
    /// For how long no request was unfinished in this period.
    idle: Duration,
    /// When a request last started or finished.
    last_activity: Mono,
    /// When the backlog began: at the last error, stall or request that started without waiting.
    backlog_since: Mono,
    /// How many requests have started since then.
    backlog_len: usize,
    /// Whether the client writes with `acks=all` and without idempotence.
    pub risks_duplicates: bool,
}

impl WriteWindow {
    /// The window of a new connection, which allows one request.
    pub fn new(now: Mono) -> WriteWindow {
        WriteWindow {
            size: 1,
            unfinished: 0,
            draining: 0,
            has_waiting_request: false,
            period_start: now,
            peak: 0,
            idle: Duration::ZERO,
            last_activity: now,
            backlog_since: now,
            backlog_len: 0,
            risks_duplicates: false,
        }
    }

    /// Whether no request is unfinished.
    pub fn is_empty(&self) -> bool {
        self.unfinished == 0
    }

    /// Starts a request if the window has space for it. After `false`, the request must wait and try again.
    pub fn try_start(&mut self, now: Mono) -> bool {
        if self.is_empty() {
            self.idle += now.since(self.last_activity);
        }
        self.shrink_to_use(now);

        let has_waited = self.has_waiting_request;
        self.has_waiting_request = self.unfinished >= self.size;
        if self.has_waiting_request {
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

    /// Records that the response to a request was sent. An error or a stall shrinks the window to one
    /// request. A success can grow it by one, if another request is waiting.
    pub fn finish(&mut self, now: Mono, succeeded: bool) {
        self.shrink_to_use(now);
        self.unfinished -= 1;

        let was_stalled = now >= self.last_activity.after(STALL);
        if !succeeded || was_stalled {
            self.size = 1;
            self.draining = self.unfinished;
            self.restart_backlog(now);
        } else if self.draining > 0 {
            self.draining -= 1;
        } else if self.has_waiting_request && self.may_grow(now) {
            self.size += 1;
        }
        self.last_activity = now;
    }

    /// Forgets a request that gets no response.
    pub fn cancel(&mut self) {
        self.unfinished -= 1;
    }

    fn restart_backlog(&mut self, now: Mono) {
        self.backlog_since = now;
        self.backlog_len = 0;
    }

    /// Whether the window may grow. If retries would be stored twice, the first step from one request to two
    /// needs a lasting backlog. A short backlog does not show that the client needs more throughput:
    /// librdkafka sends a separate request for each partition, so even a slow producer causes short backlogs.
    fn may_grow(&self, now: Mono) -> bool {
        let is_lasting =
            self.backlog_len >= LASTING_BACKLOG_REQUESTS && now >= self.backlog_since.after(PERIOD);
        self.size > 1 || !self.risks_duplicates || is_lasting
    }

    /// At the end of a period, shrinks the window to the part that was used, and starts the next period.
    fn shrink_to_use(&mut self, now: Mono) {
        if now < self.period_start.after(PERIOD) {
            return;
        }

        // If nothing has started or finished for a whole period, `peak` describes an earlier one. Only the
        // requests that are still unfinished have used the window since.
        let is_peak_outdated = now >= self.last_activity.after(PERIOD);
        let used = if is_peak_outdated { self.unfinished } else { self.peak };
        let was_mostly_idle = self.idle * 2 > now.since(self.period_start);
        if self.risks_duplicates && was_mostly_idle {
            self.size = 1;
        } else {
            // Even an unused window must admit the next request.
            self.size = self.size.min(used).max(1);
        }

        self.idle = Duration::ZERO;
        self.period_start = now;
        self.peak = self.unfinished;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts requests until the window is full, and returns their number.
    fn fill(window: &mut WriteWindow, now: Mono) -> usize {
        (0..1000).take_while(|_| window.try_start(now)).count()
    }

    fn window_of_eight(now: Mono) -> WriteWindow {
        let mut window = WriteWindow::new(now);
        for expected in [1, 2, 4] {
            assert_eq!(fill(&mut window, now), expected);
            (0..expected).for_each(|_| window.finish(now, true));
        }
        window
    }

    #[test]
    fn it_doubles_with_each_round_trip_of_a_backlog_however_distant_the_followers() {
        let mut now = Mono::default();
        let mut window = window_of_eight(now);
        for expected in [8, 16, 32] {
            assert_eq!(fill(&mut window, now), expected);
            now = now.after(3 * PERIOD);
            (0..expected).for_each(|_| window.finish(now, true));
        }
    }

    #[test]
    fn writes_that_risk_duplicates_overlap_only_during_a_lasting_backlog() {
        let mut now = Mono::default();
        let mut window = WriteWindow { risks_duplicates: true, ..WriteWindow::new(now) };
        // Each round trip takes a millisecond. Returns the most writes that overlapped.
        let mut burst = |mut left: usize| {
            let mut most = 0;
            while left > 0 {
                let started = (0..left).take_while(|_| window.try_start(now)).count();
                now = now.after(Duration::from_millis(1));
                (0..started).for_each(|_| window.finish(now, true));
                most = most.max(started);
                left -= started;
            }
            now = now.after(PERIOD * 7 / 10);
            most
        };
        assert_eq!([50; 3].map(&mut burst), [1; 3]);
        assert!(burst(1000) > 100);
        assert_eq!([50; 4].map(&mut burst)[3], 1);
    }

    #[test]
    fn an_error_or_a_stall_closes_it() {
        for (took, succeeded) in [(Duration::ZERO, false), (STALL, true)] {
            let now = Mono::default();
            let mut window = window_of_eight(now);
            fill(&mut window, now);
            window.finish(now.after(took), succeeded);
            assert_eq!(fill(&mut window, now.after(took)), 0);
            (0..7).for_each(|_| window.finish(now.after(took), true));
            assert_eq!(fill(&mut window, now.after(took)), 1);
        }
    }

    #[test]
    fn an_idle_or_slow_producer_has_one_write_at_a_time() {
        let start = Mono::default();
        assert_eq!(fill(&mut window_of_eight(start), start.after(PERIOD)), 1);
        let mut window = window_of_eight(start);
        for now in (0..=20).map(|step| start.after(PERIOD * step / 10)) {
            assert!(window.try_start(now));
            window.finish(now, true);
        }
        assert_eq!(fill(&mut window, start.after(2 * PERIOD)), 1);
    }
}
