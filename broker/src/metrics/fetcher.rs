//! Counters and timings of one fetcher thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use minikafka_explain::Fetching;
use minikafka_model::Mono;
use minikafka_node::Count;
use parking_lot::Mutex;

/// How long the duration of the last append stays relevant.
const APPEND_RELEVANCE_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(crate) struct FetcherMetrics {
    pub(crate) bytes: Count,
    pub(crate) requests: Count,
    pub(crate) busy_ns: Count,
    /// Times in microseconds of the monotonic clock; 0 for never.
    last_request: AtomicU64,
    waiting_since: AtomicU64,
    appending: AtomicU64,
    append: AtomicU64,
    append_ended: AtomicU64,
    stopped: AtomicBool,
    trouble: Mutex<Option<String>>,
}

impl FetcherMetrics {
    /// Records that a request is about to be sent.
    pub(crate) fn record_request(&self, now: Mono) {
        self.last_request.store(now.0, Ordering::Relaxed);
        // Keep the time of the first request since the last response. Only the fetcher thread writes it.
        if self.waiting_since.load(Ordering::Relaxed) == 0 {
            self.waiting_since.store(now.0, Ordering::Relaxed);
        }
    }

    /// Records a response and clears the last error.
    pub(crate) fn record_response(&self) {
        self.waiting_since.store(0, Ordering::Relaxed);
        *self.trouble.lock() = None;
    }

    /// Records the start of an append.
    pub(crate) fn start_append(&self, now: Mono) {
        self.appending.store(now.0, Ordering::Relaxed);
    }

    /// Records the end of an append.
    pub(crate) fn appended(&self, now: Mono) {
        let started = self.appending.swap(0, Ordering::Relaxed);
        self.append.store(now.0.saturating_sub(started), Ordering::Relaxed);
        self.append_ended.store(now.0, Ordering::Relaxed);
    }

    /// Records whether fetching is paused.
    pub(crate) fn set_paused(&self, stopped: bool) {
        self.stopped.store(stopped, Ordering::Relaxed);
    }

    /// Records why the stream was lost or could not be opened.
    pub(crate) fn record_error(&self, why: String) {
        *self.trouble.lock() = Some(why);
    }

    /// Returns the fetcher's state for `explain`.
    pub(crate) fn snapshot(&self, now: Mono) -> Fetching {
        let since = |at: &AtomicU64| {
            let at = at.load(Ordering::Relaxed);
            (at > 0).then(|| now.0.saturating_sub(at) / 1000)
        };
        // An old append does not indicate the disk's current speed.
        let fresh = since(&self.append_ended).is_some_and(|ms| ms < APPEND_RELEVANCE_MS);
        let append = if fresh { self.append.load(Ordering::Relaxed) / 1000 } else { 0 };
        Fetching {
            asked_ms_ago: since(&self.last_request),
            unheard_ms: since(&self.waiting_since),
            append_ms: since(&self.appending).map_or(append, |so_far| so_far.max(append)),
            stopped: self.stopped.load(Ordering::Relaxed),
            trouble: self.trouble.lock().clone(),
        }
    }

    /// Adds time spent processing a response.
    pub(crate) fn busy(&self, span: Duration) {
        self.busy_ns.add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX));
    }
}
