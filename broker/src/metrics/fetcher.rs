//! Counters and timings of one fetcher thread.
//!
//! The values feed the metrics, and let `explain` tell why a follower is behind: a slow disk, a slow link or
//! a broken one. Points in time are microseconds on the monotonic clock, and 0 means "none".

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use minikafka_explain::ThreadTimes;
use minikafka_model::Mono;
use minikafka_node::Count;
use minikafka_report::{Fetching, ThreadFigures};
use parking_lot::Mutex;

use crate::faulty_link::Transmissions;

/// How long the duration of the last append stays relevant.
const APPEND_RELEVANCE_MS: u64 = 30_000;
/// The most bytes per second that pings alone cause on a connection, including the overhead of TLS.
const PING_BYTES_PER_S: u64 = 80;
/// A response that takes this much longer than the fetch wait has crossed a slow link.
const SLOW_RESPONSE: Duration = Duration::from_millis(400);

#[derive(Debug, Default)]
pub(crate) struct FetcherMetrics {
    /// The bytes of records that were fetched.
    pub(crate) bytes: Count,
    pub(crate) requests: Count,
    pub(crate) times: Mutex<ThreadTimes>,
    /// The bytes read from all of the thread's connections.
    pub(crate) received: Arc<Count>,
    /// The value of `received` when the wait for the current message began.
    received_at_wait_start: AtomicU64,
    /// The messages that an injected bandwidth limit is holding back. If the link itself were slow, their
    /// bytes would trickle into `received`.
    pub(crate) transmissions: Transmissions,
    /// How long the last response took in microseconds, or 0 if it was not slow.
    slow_response_us: AtomicU64,
    /// When the last request was sent.
    last_request: AtomicU64,
    /// The time between the last two requests, in microseconds.
    request_interval_us: AtomicU64,
    /// When the first request since the last response was sent.
    waiting_since: AtomicU64,
    /// When the running append started.
    append_started: AtomicU64,
    /// How long the last append took, in microseconds.
    last_append_us: AtomicU64,
    /// When the last append ended.
    append_ended: AtomicU64,
    /// Whether an injected fault has paused the fetcher.
    stopped: AtomicBool,
    /// Why the stream was lost or could not be opened. The next response clears it.
    trouble: Mutex<Option<String>>,
}

impl FetcherMetrics {
    /// `fetch_wait` is `replica.fetch.wait.max.ms`.
    pub(crate) fn new(now: Mono, fetch_wait: Duration) -> FetcherMetrics {
        FetcherMetrics { times: Mutex::new(ThreadTimes::new(now, fetch_wait)), ..FetcherMetrics::default() }
    }

    /// Records that a request is about to be sent.
    pub(crate) fn record_request(&self, now: Mono) {
        let previous = self.last_request.swap(now.0, Ordering::Relaxed);
        let interval = if previous == 0 { u64::MAX } else { now.0.saturating_sub(previous) };
        self.request_interval_us.store(interval, Ordering::Relaxed);
        // Keep the time of the first request since the last response. Only the fetcher thread writes it.
        if self.waiting_since.load(Ordering::Relaxed) == 0 {
            self.waiting_since.store(now.0, Ordering::Relaxed);
            self.expect_message();
        }
    }

    /// Whether the stream works, and neither the last fetch nor the current one has taken longer than `limit`.
    pub(crate) fn requests_within(&self, now: Mono, limit: Duration) -> bool {
        let last = Duration::from_micros(self.request_interval_us.load(Ordering::Relaxed));
        let current = now.since(Mono(self.last_request.load(Ordering::Relaxed)));
        last.max(current) <= limit && self.trouble.lock().is_none()
    }

    /// Starts the wait for a new message: only bytes that arrive from now on count as its progress.
    pub(crate) fn expect_message(&self) {
        self.received_at_wait_start.store(self.received.get(), Ordering::Relaxed);
    }

    /// Records a response and clears the last error. The leader may have held the request for `fetch_wait`.
    pub(crate) fn record_response(&self, now: Mono, fetch_wait: Duration) {
        let requested = self.waiting_since.swap(0, Ordering::Relaxed);
        let is_slow = requested > 0 && now.since(Mono(requested)) >= fetch_wait + SLOW_RESPONSE;
        self.slow_response_us.store(if is_slow { now.0 - requested } else { 0 }, Ordering::Relaxed);
        *self.trouble.lock() = None;
    }

    /// Whether the link is merely slow, and not broken, after a wait of `waited_ms`. Either of two signs
    /// suffices:
    ///
    /// - Low bandwidth: more bytes have arrived than pings explain, so part of the response is here.
    /// - High latency: the previous response was slow too, and this wait is still below 1.5 times as long.
    fn is_response_under_way(&self, waited_ms: u64) -> bool {
        let is_arriving = self.arrived_bytes(waited_ms) > 0 || self.transmissions.any();

        let previous_ms = self.slow_response_us.load(Ordering::Relaxed) / 1000;
        is_arriving || waited_ms < previous_ms + previous_ms / 2
    }

    /// The bytes of the next message that have arrived in a wait of `waited_ms`, beyond what pings explain.
    fn arrived_bytes(&self, waited_ms: u64) -> u64 {
        let arrived = self.received.get().saturating_sub(self.received_at_wait_start.load(Ordering::Relaxed));
        arrived.saturating_sub(PING_BYTES_PER_S * (1 + waited_ms / 1000))
    }

    /// What the thread has done in the last few seconds.
    pub(crate) fn figures(&self, now: Mono) -> ThreadFigures {
        let waited = now.since(Mono(self.last_request.load(Ordering::Relaxed)));
        let arrived = match self.transmissions.transmitted_bytes() {
            _ if self.trouble.lock().is_some() => 0,
            0 => self.arrived_bytes(waited.as_millis() as u64),
            bytes => bytes,
        };
        self.times.lock().figures(now, arrived)
    }

    pub(crate) fn start_append(&self, now: Mono) {
        self.append_started.store(now.0, Ordering::Relaxed);
    }

    /// Records the end of an append.
    pub(crate) fn appended(&self, now: Mono) {
        let started = self.append_started.swap(0, Ordering::Relaxed);
        self.last_append_us.store(now.0.saturating_sub(started), Ordering::Relaxed);
        self.append_ended.store(now.0, Ordering::Relaxed);
    }

    pub(crate) fn set_paused(&self, stopped: bool) {
        self.stopped.store(stopped, Ordering::Relaxed);
    }

    /// Records why the stream was lost or could not be opened.
    pub(crate) fn record_error(&self, why: String) {
        *self.trouble.lock() = Some(why);
    }

    /// Returns the fetcher's state for `explain`.
    pub(crate) fn snapshot(&self, now: Mono) -> Fetching {
        let ms_since = |at: &AtomicU64| {
            let at = at.load(Ordering::Relaxed);
            (at > 0).then(|| now.0.saturating_sub(at) / 1000)
        };
        // An old append does not indicate the disk's current speed.
        let is_append_recent = ms_since(&self.append_ended).is_some_and(|ms| ms < APPEND_RELEVANCE_MS);
        let last_append_ms =
            if is_append_recent { self.last_append_us.load(Ordering::Relaxed) / 1000 } else { 0 };

        let unheard_ms = ms_since(&self.waiting_since);
        let trouble = self.trouble.lock().clone();
        Fetching {
            asked_ms_ago: ms_since(&self.last_request),
            unheard_ms,
            response_under_way: trouble.is_none()
                && unheard_ms.is_some_and(|ms| self.is_response_under_way(ms)),
            append_ms: ms_since(&self.append_started)
                .map_or(last_append_ms, |so_far| so_far.max(last_append_ms)),
            stopped: self.stopped.load(Ordering::Relaxed),
            trouble,
        }
    }
}
