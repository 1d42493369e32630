//! Accounts for all the time of a fetcher thread, on the follower.
//!
//! The thread itself knows only whether it appends, backs off or waits. It cannot tell a slow network from a
//! leader that has nothing to send. So each message of the leader says how the leader has spent the time since
//! its previous message, and the wait for that message is divided accordingly:
//!
//! ```text
//! follower   request ─────────────────────────► first message ──────► last message ─ append ─ request
//! leader             ───► holds it, reads ───►          reads, sends
//! counted    round trip   idle, leader_read    round trip   leader_read, receiving    appending
//! ```
//!
//! Only the thread's own waits are divided, so fetches that overlap count once.

use std::collections::VecDeque;
use std::time::Duration;

use minikafka_model::Mono;
use minikafka_report::{Activities, ThreadFigures};

use crate::stream_times::LeaderTimes;

/// The figures cover at least this much time, and begin at the end of a fetch.
const MIN_SPAN: Duration = Duration::from_secs(5);
/// They cover at least this many fetches too, as far as those fit in [`MAX_SPAN`].
const MIN_FETCHES: u64 = 8;
const MAX_SPAN: Duration = Duration::from_secs(30);
/// The round trip is the median of this many.
const ROUND_TRIPS: usize = 5;
/// The figures describe this many responses with records. A longer past would hide a change.
const RESPONSES: usize = 3;
/// The least time between two stored copies of the totals.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// What a fetcher thread does, as far as it knows itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThreadState {
    /// With `is_throttled`, the follower's throttle keeps some partitions out of the requests.
    Waiting {
        is_throttled: bool,
    },
    Appending,
    BackingOff,
}

/// What a response has brought.
#[derive(Debug, Clone, Copy, Default)]
pub struct FetchSummary {
    /// The partitions with records.
    pub partitions: u64,
    /// Whether the leader has more records of any of them.
    pub is_partial: bool,
    /// Whether the follower's throttle is used up.
    pub is_throttled: bool,
}

/// The times of one fetcher thread, across its streams.
#[derive(Debug)]
pub struct ThreadTimes {
    /// `replica.fetch.wait.max.ms`.
    fetch_wait_us: u64,
    state: ThreadState,
    /// Everything up to `totals.at`, except `wait`.
    totals: Totals,
    /// The wait since the last message, which the next message will explain.
    wait: Wait,
    /// The sequence number and the send time of each request whose response has not begun.
    requests: VecDeque<(u64, Mono)>,
    /// The response of which some messages have arrived.
    response: Option<Response>,
    /// The leader's times in its last message, if it has reported any.
    last_leader_times: Option<LeaderTimes>,
    /// The latest round trips, in microseconds.
    round_trips: VecDeque<u64>,
    /// The latest responses with records.
    responses: VecDeque<(FetchSummary, Response)>,
    /// The totals at the end of the last fetch.
    completed: Totals,
    /// Earlier totals, oldest first. The figures are a difference from one of them.
    samples: VecDeque<Totals>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Totals {
    at: Mono,
    us: Activities<u64>,
    /// The thread's CPU time, and when that was read.
    cpu: Option<(Duration, Mono)>,
    bytes: u64,
    fetches: u64,
}

/// What the leader has said in any message of a response.
#[derive(Debug, Clone, Copy, Default)]
struct Response {
    is_throttled: bool,
    is_full: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Wait {
    us: u64,
    /// Whether the follower's throttle has held partitions back meanwhile.
    is_throttled: bool,
}

impl Default for ThreadTimes {
    fn default() -> ThreadTimes {
        ThreadTimes::new(Mono(0), Duration::ZERO)
    }
}

impl ThreadTimes {
    pub fn new(now: Mono, fetch_wait: Duration) -> ThreadTimes {
        let totals = Totals { at: now, ..Totals::default() };
        ThreadTimes {
            fetch_wait_us: micros(fetch_wait),
            state: ThreadState::Waiting { is_throttled: false },
            totals,
            wait: Wait::default(),
            requests: VecDeque::new(),
            response: None,
            last_leader_times: None,
            round_trips: VecDeque::new(),
            responses: VecDeque::new(),
            completed: totals,
            samples: VecDeque::from([totals]),
        }
    }

    /// Records what the thread does from now on.
    pub fn enter(&mut self, now: Mono, state: ThreadState) {
        advance(&mut self.totals, &mut self.wait, self.state, now);
        self.state = state;
    }

    pub fn record_request(&mut self, now: Mono, sequence: u64) {
        self.requests.push_back((sequence, now));
    }

    /// Records a message of the response to the request `sequence`.
    pub fn record_message(&mut self, now: Mono, sequence: u64, leader: Option<LeaderTimes>) {
        self.enter(now, self.state);
        self.last_leader_times = leader;
        if let Some((_, sent)) = self.requests.pop_front_if(|(requested, _)| *requested == sequence)
            && let Some(leader) = leader
        {
            self.round_trips.truncate(ROUND_TRIPS - 1);
            self.round_trips.push_front(micros(now.since(sent)).saturating_sub(leader.held_us));
        }

        let wait = std::mem::take(&mut self.wait);
        divide(&mut self.totals.us, wait, leader, self.response.is_some());
        let response = self.response.get_or_insert_default();
        response.is_throttled |= leader.is_some_and(|it| it.is_throttled);
        response.is_full |= leader.is_some_and(|it| it.is_full);
    }

    /// Records that the thread begins to append the last message, which has `bytes` of records.
    pub fn record_append(&mut self, bytes: u64) {
        self.state = ThreadState::Appending;
        self.totals.bytes += bytes;
    }

    /// Records that a response has been appended. `cpu` reads the CPU time of the thread.
    pub fn record_fetch(&mut self, now: Mono, fetch: FetchSummary, cpu: impl FnOnce() -> Duration) {
        self.totals.fetches += 1;
        if fetch.partitions > 0 {
            self.responses.truncate(RESPONSES - 1);
            self.responses.push_front((fetch, self.response.unwrap_or_default()));
        }
        self.enter(now, self.state);
        self.end_fetch(cpu);
    }

    /// Records that the stream has ended or could not be opened. The wait for it was in vain.
    pub fn record_end_of_stream(&mut self, now: Mono, cpu: impl FnOnce() -> Duration) {
        self.enter(now, ThreadState::BackingOff);
        self.totals.us.backing_off += std::mem::take(&mut self.wait).us;
        self.requests.clear();
        self.round_trips.clear();
        self.end_fetch(cpu);
    }

    /// Ends the current fetch, and stores the totals if the last copy is old enough.
    fn end_fetch(&mut self, cpu: impl FnOnce() -> Duration) {
        self.response = None;

        let now = self.totals.at;
        if self.totals.cpu.is_none_or(|(_, read_at)| now.since(read_at) >= SAMPLE_INTERVAL) {
            self.totals.cpu = Some((cpu(), now));
            self.samples.push_back(self.totals);
            self.samples.drain(..self.first_sample(now));
        }
        self.completed = self.totals;
    }

    /// The index of the sample at which the figures begin.
    fn first_sample(&self, now: Mono) -> usize {
        let is_old_enough = |(index, sample): &(usize, &Totals)| {
            let has_enough_fetches = self.totals.fetches - sample.fetches >= MIN_FETCHES;
            let is_previous_too_old = *index > 0 && now.since(self.samples[index - 1].at) > MAX_SPAN;
            now.since(sample.at) >= MIN_SPAN && (has_enough_fetches || is_previous_too_old)
        };
        self.samples.iter().enumerate().rev().find(is_old_enough).map_or(0, |(index, _)| index)
    }

    /// Leaves the past out of the figures, because it would describe other settings.
    pub fn restart_figures(&mut self, now: Mono) {
        self.enter(now, self.state);
        self.wait.us = 0;
        self.responses.clear();
        self.completed = self.totals;
        self.samples = VecDeque::from([self.totals]);
    }

    /// All the time that the thread has spent appending.
    pub fn appending(&self, now: Mono) -> Duration {
        Duration::from_micros(self.totals_at(now, 0).us.appending)
    }

    /// The totals including the fetch that is under way. Of its next message, `arrived_bytes` are here.
    fn totals_at(&self, now: Mono, arrived_bytes: u64) -> Totals {
        let mut totals = self.totals;
        let mut wait = self.wait;
        advance(&mut totals, &mut wait, self.state, now);

        // Until the leader says otherwise, the round trip is the same as last time, and the leader holds the
        // request for the rest of the wait, as long as it may.
        let has_begun = self.response.is_some() || arrived_bytes > 0;
        let held_us =
            wait.us.saturating_sub(self.round_trips.front().copied().unwrap_or(0)).min(self.fetch_wait_us);
        let leader = self.last_leader_times.map(|last| match (has_begun, last.is_throttled) {
            (true, _) => LeaderTimes::default(),
            (false, true) => LeaderTimes { throttled_us: held_us, ..LeaderTimes::default() },
            (false, false) => LeaderTimes { waited_us: held_us, ..LeaderTimes::default() },
        });
        divide(&mut totals.us, wait, leader, has_begun);
        totals.bytes += arrived_bytes;
        totals
    }

    /// Describes the last few seconds. `arrived_bytes` of the next message are here already.
    pub fn figures(&self, now: Mono, arrived_bytes: u64) -> ThreadFigures {
        let first = &self.samples[self.first_sample(now)];
        let last = self.totals_at(now, arrived_bytes);
        let span = last.at.since(first.at);

        // Rates are steady over whole fetches. The one under way counts if it takes unusually long.
        let fetches = self.completed.fetches - first.fetches;
        let usual_fetch_us = micros(self.completed.at.since(first.at)).checked_div(fetches);
        let is_usual = usual_fetch_us.is_some_and(|usual| micros(now.since(self.completed.at)) <= 2 * usual);
        let rate_end = if is_usual { &self.completed } else { &last };
        let rate_seconds = rate_end.at.since(first.at).max(Duration::from_millis(1)).as_secs_f64();

        let earliest_cpu = self.samples.iter().skip(self.first_sample(now)).find_map(|sample| sample.cpu);
        let cpu = earliest_cpu.zip(last.cpu).filter(|(earliest, latest)| earliest.1 < latest.1);
        let partitions: u64 = self.responses.iter().map(|(fetch, _)| fetch.partitions).sum();
        let mostly = |holds: fn(&FetchSummary, &Response) -> bool| {
            2 * self.responses.iter().filter(|(fetch, response)| holds(fetch, response)).count()
                > self.responses.len()
        };
        let spent_us = |index: usize| last.us.values()[index] - first.us.values()[index];
        ThreadFigures {
            span_ms: micros(span) / 1000,
            shares: Activities::from_values(std::array::from_fn(|index| {
                percent(spent_us(index), micros(span))
            })),
            cpu_percent: cpu.map(|((earliest, from), (latest, to))| {
                percent(micros(latest.saturating_sub(earliest)), micros(to.since(from)))
            }),
            bytes_per_s: ((rate_end.bytes - first.bytes) as f64 / rate_seconds).round() as u64,
            fetches_per_s: fetches as f64 / rate_seconds,
            round_trip_us: self.median_round_trip_us(),
            partitions_per_response: partitions as f64 / self.responses.len().max(1) as f64,
            leaves_records: mostly(|fetch, response| fetch.is_partial || response.is_full),
            leaves_partitions: mostly(|_, response| response.is_full),
            is_throttled: mostly(|fetch, response| fetch.is_throttled || response.is_throttled),
        }
    }

    fn median_round_trip_us(&self) -> Option<u64> {
        let mut sorted = Vec::from(self.round_trips.clone());
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied()
    }
}

/// Adds the time since `totals.at`, which the thread has spent in `state`.
fn advance(totals: &mut Totals, wait: &mut Wait, state: ThreadState, now: Mono) {
    let us = micros(now.since(totals.at));
    totals.at = totals.at.max(now);
    match state {
        ThreadState::Waiting { is_throttled } => {
            wait.us += us;
            wait.is_throttled |= is_throttled;
        }
        ThreadState::Appending => totals.us.appending += us,
        ThreadState::BackingOff => totals.us.backing_off += us,
    }
}

/// Divides the wait for one message. What the leader has not spent, the network has. `has_begun` is set if an
/// earlier message of the same response has arrived.
fn divide(totals: &mut Activities<u64>, wait: Wait, leader: Option<LeaderTimes>, has_begun: bool) {
    let Some(leader) = leader else {
        totals.unknown += wait.us;
        return;
    };

    let mut left_us = wait.us;
    let mut take = |us: u64| {
        let taken = us.min(left_us);
        left_us -= taken;
        taken
    };
    totals.throttled += take(leader.throttled_us);
    // The leader has no records for a request that lacks the throttled partitions.
    *if wait.is_throttled { &mut totals.throttled } else { &mut totals.idle } += take(leader.waited_us);
    totals.leader_read += take(leader.read_us);
    *if has_begun { &mut totals.receiving } else { &mut totals.round_trip } += left_us;
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

fn percent(part: u64, total: u64) -> u8 {
    (100.0 * part as f64 / total.max(1) as f64).round().min(100.0) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAITING: ThreadState = ThreadState::Waiting { is_throttled: false };

    /// A thread, and a clock in milliseconds.
    struct Thread {
        times: ThreadTimes,
        ms: u64,
        sequence: u64,
    }

    impl Thread {
        fn new() -> Thread {
            Thread { times: ThreadTimes::new(Mono(0), Duration::from_millis(500)), ms: 0, sequence: 0 }
        }

        fn after(&mut self, ms: u64) -> Mono {
            self.ms += ms;
            Mono(self.ms * 1000)
        }

        /// One fetch of 1,000 bytes, which uses 10 ms of CPU time.
        fn fetch(&mut self, leader: Option<LeaderTimes>, first_ms: u64, rest_ms: u64, append_ms: u64) {
            self.sequence += 1;
            let now = self.after(0);
            self.times.record_request(now, self.sequence);
            let now = self.after(first_ms);
            self.times.record_message(now, self.sequence, leader);
            let now = self.after(rest_ms);
            self.times.record_message(now, self.sequence, leader.map(|_| LeaderTimes::default()));
            self.times.record_append(1000);
            let now = self.after(append_ms);
            let fetch = FetchSummary { partitions: 1, is_partial: true, is_throttled: false };
            self.times.record_fetch(now, fetch, || Duration::from_millis(10 * self.sequence));
            self.times.enter(now, WAITING);
        }

        fn figures(&mut self, ms: u64) -> ThreadFigures {
            self.times.figures(Mono((self.ms + ms) * 1000), 0)
        }
    }

    fn leader(waited_ms: u64, read_ms: u64) -> Option<LeaderTimes> {
        let (waited_us, read_us) = (waited_ms * 1000, read_ms * 1000);
        Some(LeaderTimes { held_us: waited_us + read_us, waited_us, read_us, ..LeaderTimes::default() })
    }

    #[test]
    fn each_moment_belongs_to_one_activity() {
        let mut thread = Thread::new();
        (0..100).for_each(|_| thread.fetch(leader(10, 5), 55, 25, 20));
        let figures = thread.figures(0);
        assert_eq!(figures.shares.values(), [10, 40, 5, 25, 20, 0, 0, 0]);
        assert_eq!((figures.bytes_per_s, figures.fetches_per_s), (10_000, 10.0));
        assert_eq!((figures.round_trip_us, figures.cpu_percent), (Some(40_000), Some(10)));
        assert_eq!((figures.partitions_per_response, figures.leaves_records), (1.0, true));
    }

    #[test]
    fn a_leader_without_times_leaves_the_wait_unknown() {
        let mut thread = Thread::new();
        (0..100).for_each(|_| thread.fetch(None, 55, 25, 20));
        let figures = thread.figures(0);
        assert_eq!((figures.shares.values(), figures.round_trip_us), ([0, 0, 0, 0, 20, 0, 0, 80], None));
    }

    #[test]
    fn the_rate_of_slow_fetches_is_the_same_at_any_moment() {
        let mut thread = Thread::new();
        for fetch in 0..40 {
            thread.fetch(leader(0, 0), 2000, 0, 0);
            for ms in [0, 700, 1900] {
                let figures = thread.figures(ms);
                assert_eq!((figures.bytes_per_s, figures.shares.round_trip), (500, 100), "{fetch}, {ms}");
            }
        }
        assert_eq!(thread.figures(0).span_ms, 2000 * MIN_FETCHES);
    }

    #[test]
    fn a_fetch_that_is_under_way_counts() {
        let mut thread = Thread::new();
        (0..20).for_each(|_| thread.fetch(leader(500, 0), 500, 0, 0));
        assert_eq!(thread.figures(400).shares.idle, 100);
        assert!(
            thread.figures(60_000).shares.round_trip > 95,
            "the leader holds it for half a second at most"
        );

        let figures = thread.times.figures(Mono((thread.ms + 100_000) * 1000), 100_000);
        assert_eq!((figures.shares.receiving, figures.bytes_per_s), (100, 1000));

        let now = thread.after(0);
        thread.times.enter(now, ThreadState::Appending);
        assert_eq!(thread.figures(60_000).shares.appending, 100);
    }

    #[test]
    fn many_quick_fetches_do_not_hide_a_link_that_has_become_slow() {
        let mut thread = Thread::new();
        (0..5000).for_each(|_| thread.fetch(leader(0, 0), 1, 0, 0));
        for _ in 0..3 {
            thread.fetch(Some(LeaderTimes { is_full: true, ..LeaderTimes::default() }), 1000, 0, 0);
        }
        let figures = thread.figures(0);
        assert_eq!((figures.round_trip_us, figures.leaves_partitions), (Some(1_000_000), true));
    }

    #[test]
    fn overlapping_fetches_count_once() {
        let mut thread = Thread::new();
        (1..=4).for_each(|sequence| thread.times.record_request(Mono(0), sequence));
        // Each of four fetches in flight takes 400 ms, of which the leader holds it for 300.
        for sequence in 1..=200 {
            let now = thread.after(100);
            let leader = LeaderTimes { held_us: 300_000, waited_us: 100_000, ..LeaderTimes::default() };
            thread.times.record_message(now, sequence, Some(leader));
            thread.times.record_fetch(now, FetchSummary::default(), Duration::default);
            thread.times.record_request(now, sequence + 4);
        }
        let figures = thread.figures(0);
        assert_eq!(
            (figures.shares.values(), figures.round_trip_us),
            ([100, 0, 0, 0, 0, 0, 0, 0], Some(100_000))
        );
    }

    #[test]
    fn a_wait_without_the_throttled_partitions_is_not_idle() {
        let mut thread = Thread::new();
        for _ in 0..20 {
            let now = thread.after(0);
            thread.times.enter(now, ThreadState::Waiting { is_throttled: true });
            thread.fetch(leader(500, 0), 500, 0, 0);
        }
        assert_eq!(thread.figures(0).shares.throttled, 100);
    }

    #[test]
    fn a_lost_stream_replaces_the_figures_and_keeps_few_samples() {
        let mut thread = Thread::new();
        (0..100).for_each(|_| thread.fetch(leader(0, 0), 100, 0, 0));
        for _ in 0..1000 {
            let now = thread.after(500);
            thread.times.record_end_of_stream(now, Duration::default);
        }
        let figures = thread.figures(0);
        assert_eq!((figures.shares.backing_off, figures.bytes_per_s), (100, 0));
        assert!(thread.times.samples.len() <= 62);
    }

    #[test]
    fn restarted_figures_leave_the_past_out() {
        let mut thread = Thread::new();
        (0..100).for_each(|_| thread.fetch(leader(0, 0), 100, 0, 0));
        let now = thread.after(0);
        thread.times.restart_figures(now);
        assert!(!thread.figures(0).is_measured());
        (0..5).for_each(|_| thread.fetch(leader(0, 0), 0, 0, 200));
        assert_eq!((thread.figures(0).bytes_per_s, thread.figures(0).shares.appending), (5000, 100));
    }
}
