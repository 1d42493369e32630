//! Tracks request times on follower streams, to distinguish a slow follower from an unreachable one even when
//! there is nothing to fetch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use minikafka_explain::StreamDiagnostics;
use minikafka_model::{BrokerId, Mono};
use parking_lot::Mutex;

/// The latest stream of each follower's fetcher threads, with one entry per thread ever seen.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    streams: Mutex<BTreeMap<(BrokerId, u32), Arc<StreamTimes>>>,
}

/// The times of one stream, in microseconds of the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct StreamTimes {
    open: AtomicBool,
    last_request: AtomicU64,
    last_response: AtomicU64,
    turnaround: AtomicU64,
}

impl Followers {
    /// Starts tracking a new stream.
    pub(crate) fn open(&self, follower: BrokerId, fetcher: u32) -> Arc<StreamTimes> {
        let times = Arc::new(StreamTimes { open: AtomicBool::new(true), ..StreamTimes::default() });
        self.streams.lock().insert((follower, fetcher), Arc::clone(&times));
        times
    }

    /// Describes the follower's slowest open stream or, if none is open, the most recently active one.
    pub(crate) fn snapshot(&self, follower: BrokerId, now: Mono) -> Option<StreamDiagnostics> {
        let streams = self.streams.lock();
        let own = streams.range((follower, 0)..=(follower, u32::MAX)).map(|(_, times)| times.snapshot(now));
        own.max_by_key(|it| (it.open, if it.open { it.turn_ms } else { u64::MAX - it.asked_ms_ago }))
    }
}

impl StreamTimes {
    pub(crate) fn record_request(&self, now: Mono) {
        let last_response = self.last_response.load(Ordering::Relaxed);
        if last_response > self.last_request.swap(now.0, Ordering::Relaxed) {
            self.turnaround.store(now.0.saturating_sub(last_response), Ordering::Relaxed);
        }
    }

    pub(crate) fn record_response(&self, now: Mono) {
        self.last_response.store(now.0, Ordering::Relaxed);
    }

    /// Marks the stream as closed.
    pub(crate) fn closed(&self) {
        self.open.store(false, Ordering::Relaxed);
    }

    fn snapshot(&self, now: Mono) -> StreamDiagnostics {
        let (last_request, last_response) =
            (self.last_request.load(Ordering::Relaxed), self.last_response.load(Ordering::Relaxed));
        let since = |then: u64| now.0.saturating_sub(then);
        let under_way = if last_response > last_request { since(last_response) } else { 0 };
        StreamDiagnostics {
            open: self.open.load(Ordering::Relaxed),
            asked_ms_ago: since(last_request) / 1000,
            turn_ms: self.turnaround.load(Ordering::Relaxed).max(under_way) / 1000,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turnaround_is_the_time_from_a_response_to_the_next_request() {
        let followers = Followers::default();
        assert_eq!(followers.snapshot(BrokerId(2), Mono(0)), None);
        let times = followers.open(BrokerId(2), 0);
        times.record_request(Mono(1_000_000));
        times.record_response(Mono(1_500_000));
        let snapshot = |at| followers.snapshot(BrokerId(2), Mono(at)).expect("it has a stream");
        assert_eq!(
            snapshot(1_900_000),
            StreamDiagnostics { open: true, asked_ms_ago: 900, turn_ms: 400 },
            "so far"
        );
        times.record_request(Mono(1_503_000));
        assert_eq!(snapshot(2_000_000).turn_ms, 3, "time parked on the leader does not count");
        let stuck = followers.open(BrokerId(2), 1);
        stuck.record_response(Mono(1_000_000));
        assert_eq!(snapshot(3_000_000).turn_ms, 2000, "the slowest counts");
        stuck.closed();
        assert_eq!(snapshot(3_000_000).turn_ms, 3);
        times.closed();
        assert!(!snapshot(3_000_000).open);
    }
}
