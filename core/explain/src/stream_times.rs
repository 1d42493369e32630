//! Measures a follower's fetch stream on the leader.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use minikafka_model::Mono;

use crate::report::{StreamDiagnostics, StreamPace};

/// A request that took the leader longer than this was waiting for records, not reading them.
const MAX_READ_US: u64 = 10_000;
/// The newest of the values in a moving average counts for one part in this many.
const SMOOTHING: u64 = 8;

/// The times of one stream, in microseconds of the monotonic clock. One thread records, and any may read.
#[derive(Debug, Default)]
pub struct StreamTimes {
    closed: AtomicBool,
    last_request: AtomicU64,
    last_response: AtomicU64,
    awaits_request: AtomicBool,
    turnaround: AtomicU64,
    mean_fetch: AtomicU64,
    queued_responses: AtomicU64,
    max_bytes: AtomicU64,
}

impl StreamTimes {
    /// Records a request that takes at most `max_bytes` of a partition.
    pub fn record_request(&self, now: Mono, max_bytes: u64) {
        let previous = self.last_request.swap(now.0, Relaxed);
        self.max_bytes.store(max_bytes, Relaxed);
        if self.awaits_request.swap(false, Relaxed) {
            let responded = self.last_response.load(Relaxed);
            let turnaround = now.0.saturating_sub(responded);
            self.turnaround.store(turnaround, Relaxed);
            let fetch = turnaround + responded.saturating_sub(previous).min(MAX_READ_US);
            let mean = (self.mean_fetch.load(Relaxed) * (SMOOTHING - 1) + fetch) / SMOOTHING;
            self.mean_fetch.store(mean, Relaxed);
        }
    }

    /// Records a response with `served` partitions, which had no space for the records of `queued` others.
    pub fn record_response(&self, now: Mono, served: usize, queued: usize) {
        self.last_response.store(now.0, Relaxed);
        self.awaits_request.store(true, Relaxed);
        self.queued_responses.store(queued.div_ceil(served.max(1)) as u64, Relaxed);
    }

    /// Marks the stream as closed.
    pub fn closed(&self) {
        self.closed.store(true, Relaxed);
    }

    /// The state and the speed of the stream.
    pub fn snapshot(&self, now: Mono) -> (StreamDiagnostics, StreamPace) {
        let since = |then: &AtomicU64| now.0.saturating_sub(then.load(Relaxed));
        let awaits_request = self.awaits_request.load(Relaxed);
        let under_way = if awaits_request { since(&self.last_response) } else { 0 };
        let stream = StreamDiagnostics {
            open: !self.closed.load(Relaxed),
            asked_ms_ago: since(&self.last_request) / 1000,
            turn_ms: self.turnaround.load(Relaxed).max(under_way) / 1000,
        };
        let pace = StreamPace {
            awaits_request,
            mean_fetch_us: self.mean_fetch.load(Relaxed),
            queued_responses: self.queued_responses.load(Relaxed),
            max_bytes: self.max_bytes.load(Relaxed),
        };
        (stream, pace)
    }
}
