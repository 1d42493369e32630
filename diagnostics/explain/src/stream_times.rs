//! Measures a follower's fetch stream on the leader, so that `explain` can estimate how long a write waits
//! for that follower, and the follower can tell the leader's time from the network's.
//!
//! A follower's next request acknowledges the previous response. The time from a response to that request is
//! called a *turn*. The *window* is the number of requests that the follower keeps in flight.
//!
//! To measure turns, each request is paired with the oldest response that no request has followed yet. One
//! case breaks this pairing: to update its fetch state, a follower may send an *extra* request beyond its
//! window. The leader then sends two responses, but the follower may follow them with only one new request.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use minikafka_model::Mono;
use minikafka_report::{StreamDiagnostics, StreamPace};

/// A request that took the leader longer than this was waiting for records, not reading them.
const MAX_READ_US: u64 = 10_000;
/// The newest value in a moving average has the weight `1 / SMOOTHING`.
const SMOOTHING: u64 = 8;

/// How a leader has spent the time since its previous message on a stream, in microseconds. For the rest of that
/// time it had no request, or could not send.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LeaderTimes {
    /// It held a request, and had no records to send.
    pub waited_us: u64,
    pub read_us: u64,
    /// It held a request, and its throttle was used up.
    pub throttled_us: u64,
    /// Whether its throttle has kept records out of the message.
    pub is_throttled: bool,
    /// Whether partitions with records have to wait for a later response.
    pub is_full: bool,
    /// The time since the request arrived. With several in flight, that reaches back beyond the previous message.
    pub held_us: u64,
}

/// The times of one stream. One thread records, and any may read.
#[derive(Debug, Default)]
pub struct StreamTimes(Mutex<State>);

/// Times are microseconds of the monotonic clock.
#[derive(Debug, Default)]
struct State {
    closed: bool,
    last_request: u64,
    last_response: u64,
    /// The follower's limit on requests in flight.
    window: usize,
    /// The arrival times of the requests that the leader has not responded to yet, oldest first.
    held_requests: VecDeque<u64>,
    /// See [`StreamTimes::set_responses_overlap`].
    responses_overlap: bool,
    /// If a response is still being sent in parts: when its first part left.
    first_part: Option<u64>,
    /// The send times of the responses that no request has followed yet, oldest first.
    responses: VecDeque<u64>,
    /// The duration of the last completed turn.
    turnaround: Option<u64>,
    /// The moving average of a turn plus the leader's time to read the records.
    mean_fetch: u64,
    /// How many responses it takes to serve the partitions that did not fit in the last one.
    queued_responses: u64,
    /// The same for those of them that are in sync, after each of the last responses. A partition that waits for its
    /// acknowledgement is not queued, so a single response can miss a backlog that takes every other turn.
    queued_in_sync_responses: [u64; 4],
    max_bytes: u64,
}

impl StreamTimes {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets how many requests the follower keeps in flight. The default is one.
    pub fn set_window(&self, window: usize) {
        self.state().window = window;
    }

    /// Sets whether the previous response is still unacknowledged when the next one is sent. With a window of
    /// one, that happens after an extra request.
    pub fn set_responses_overlap(&self, overlap: bool) {
        self.state().responses_overlap = overlap;
    }

    /// Records a request whose limit for each partition is `max_bytes`.
    pub fn record_request(&self, now: Mono, max_bytes: u64) {
        let state = &mut *self.state();
        let previous_us = std::mem::replace(&mut state.last_request, now.0);
        state.max_bytes = max_bytes;
        state.held_requests.push_back(now.0);
        if let Some(responded) = state.responses.pop_front() {
            let turn_us = now.0.saturating_sub(responded);
            state.turnaround = Some(turn_us);
            let fetch = turn_us + responded.saturating_sub(previous_us).min(MAX_READ_US);
            state.mean_fetch = (state.mean_fetch * (SMOOTHING - 1) + fetch) / SMOOTHING;
        }
    }

    /// Records that the last request has acknowledged every response. With a window of one, no further
    /// request is then due, even if an extra request had left two responses outstanding.
    pub fn record_all_acknowledged(&self) {
        let state = &mut *self.state();
        if state.window <= 1 {
            state.responses.clear();
        }
    }

    /// Records that a part of a response is sent. From the first part on, the leader may be waiting for the
    /// follower.
    pub fn record_part(&self, now: Mono) {
        self.state().first_part.get_or_insert(now.0);
    }

    /// Records a response. It takes `queued` more to serve the partitions for which it had no space, and
    /// `queued_in_sync` for those of them that are in sync.
    pub fn record_response(&self, now: Mono, queued: usize, queued_in_sync: usize) {
        let state = &mut *self.state();
        state.held_requests.pop_front();
        let sent = state.first_part.take().unwrap_or(now.0);
        let previous_us = std::mem::replace(&mut state.last_response, sent);
        if state.responses_overlap && state.responses.is_empty() {
            // The request that seemed to acknowledge the previous response was an extra one.
            state.responses.push_back(previous_us);
        }
        state.responses.push_back(sent);
        // Keep one response for each request that can still be expected. That is the part of the window which
        // the leader does not hold, but at least the number of unacknowledged responses. The response to an
        // extra request is followed by a request only if it has records to acknowledge.
        let unacknowledged = if state.responses_overlap { 2 } else { 1 };
        while state.responses.len()
            > state.window.saturating_sub(state.held_requests.len()).max(unacknowledged)
        {
            state.responses.pop_front();
        }
        state.queued_responses = queued as u64;
        state.queued_in_sync_responses.rotate_right(1);
        state.queued_in_sync_responses[0] = queued_in_sync as u64;
    }

    /// The microseconds since the oldest request without a response arrived, and those of the last turn. That
    /// is `u64::MAX` until a turn has completed.
    pub fn held_and_turn_us(&self, now: Mono) -> (u64, u64) {
        let state = self.state();
        let held_us = state.held_requests.front().map_or(0, |arrived| now.0.saturating_sub(*arrived));
        (held_us, state.turnaround.unwrap_or(u64::MAX))
    }

    /// Marks the stream as closed.
    pub fn closed(&self) {
        self.state().closed = true;
    }

    /// The state and the speed of the stream.
    pub fn snapshot(&self, now: Mono) -> (StreamDiagnostics, StreamPace) {
        let state = self.state();
        let oldest_sent = state.responses.front().copied().or(state.first_part);
        // Count the current turn from the last request at the earliest. Readers rely on this: if `turn_ms`
        // exceeds `asked_ms_ago`, they know that the turn has completed.
        let current_turn_us =
            oldest_sent.map_or(0, |sent| now.0.saturating_sub(state.last_request.max(sent)));
        let stream = StreamDiagnostics {
            open: !state.closed,
            asked_ms_ago: now.0.saturating_sub(state.last_request) / 1000,
            turn_ms: state.turnaround.unwrap_or(0).max(current_turn_us) / 1000,
        };
        let pace = StreamPace {
            awaits_request: oldest_sent.is_some(),
            mean_fetch_us: state.mean_fetch,
            queued_responses: state.queued_responses,
            queued_in_sync_responses: state.queued_in_sync_responses.into_iter().max(),
            max_bytes: state.max_bytes,
            max_in_flight: state.window as u64,
        };
        (stream, pace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extra_request_does_not_shorten_the_turn() {
        let times = StreamTimes::default();
        for (ms, overlap) in [(0, false), (130, true), (150, true)] {
            times.record_request(Mono(ms * 1000), 1);
            times.set_responses_overlap(overlap);
            times.record_response(Mono(ms * 1000), 0, 0);
        }
        times.record_request(Mono(280_000), 1);
        assert_eq!(times.snapshot(Mono(280_000)).0.turn_ms, 150);
    }

    #[test]
    fn one_request_may_follow_both_responses_to_an_extra_one() {
        let times = StreamTimes::default();
        for (ms, overlap) in [(0, false), (10, true)] {
            times.record_request(Mono(ms * 1000), 1);
            times.set_responses_overlap(overlap);
            times.record_response(Mono(ms * 1000), 0, 0);
        }
        times.record_request(Mono(600_000), 1);
        times.record_all_acknowledged();

        let (stream, pace) = times.snapshot(Mono(5_000_000));
        assert_eq!((stream.turn_ms, pace.awaits_request), (600, false));
    }

    #[test]
    fn with_several_fetches_in_flight_a_request_follows_the_oldest_response() {
        let times = StreamTimes::default();
        times.set_window(3);
        (0..3).for_each(|_| times.record_request(Mono(0), 1));
        for ms in [100, 200, 300] {
            times.record_response(Mono(ms * 1000), 0, 0);
        }
        times.record_request(Mono(350_000), 1);
        assert_eq!([350_000, 900_000].map(|us| times.snapshot(Mono(us)).0.turn_ms), [250, 550]);
    }
}
