//! Tests of the leader side of a fetch session. Each test plays the runtime and the replicas: it takes turns
//! from the session, and reports what was served.

use minikafka_model::{PartitionIndex, TopicId, Uuid};

use super::*;
use crate::follower_session::{FetchLimits, FollowerSession};

const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };

/// The log end of a partition whose backlog outlasts the test.
const ENDLESS: i64 = 9999;

/// The outcome of a turn that reads nothing of such a backlog.
const LATER: Served = Served::Later {
    bounds: Bounds { high_watermark: Offset(0), log_start: Offset(0), log_end: Offset(ENDLESS) },
    was_caught_up: false,
};

fn new_session(max_window: usize) -> LeaderSession {
    LeaderSession::new(StreamId(1), BrokerId(2), BrokerEpoch(1), max_window)
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition { partition: PartitionIndex(index), ..AT }
}

/// The outcome of a read of `bytes` that ends before the offset `end`.
fn records(bytes: usize, end: Offset, bounds: Bounds) -> Served {
    Served::Records { bytes, end, last_epoch: LeaderEpoch(0), bounds }
}

fn bounds(high_watermark: i64, log_end: i64) -> Bounds {
    Bounds { high_watermark: Offset(high_watermark), log_start: Offset(0), log_end: Offset(log_end) }
}

fn request(sequence: u64, partitions: Vec<(TopicPartition, FetchState)>) -> SessionRequest {
    SessionRequest {
        sequence,
        partitions,
        forgotten: Vec::new(),
        max_wait: Duration::from_millis(500),
        max_bytes: 1 << 20,
        max_partition_bytes: 1 << 20,
        max_outstanding: 1,
    }
}

/// The fetch state of a follower whose log ends at `position`.
fn fetch(position: i64) -> FetchState {
    FetchState {
        cannot_append: false,
        leader: BrokerId(1),
        leader_epoch: LeaderEpoch(0),
        position: Offset(position),
        last_epoch: None,
        set_aside: None,
        is_displaced: false,
        log_start: Offset(0),
        generation: 1,
    }
}

/// Takes the next turn, reports `served` as its outcome, and returns the fetch of that turn.
fn turn(session: &mut LeaderSession, now: Mono, served: Served) -> FollowerFetch {
    let (at, fetch) = session.next_turn(now).expect("a turn");
    session.record_served(at, served);
    fetch
}

#[test]
fn a_postponed_fetch_keeps_its_acknowledgement() {
    let mut session = new_session(1);
    session.request(Mono(0), request(0, vec![(AT, fetch(5))])).expect("in order");
    let (_, first) = session.next_turn(Mono(0)).expect("a turn");
    session.postpone(AT, &first);
    assert_eq!(session.next_turn(Mono(0)), None);

    session.wake(AT);
    assert_eq!(turn(&mut session, Mono(0), LATER).acknowledged, Some(Offset(5)));
}

/// Serves 50 requests for partitions with endless backlogs, where partition `i` has batches of
/// `batch_sizes[i]` bytes. Returns for each partition the longest run of responses without its records. `in_parts`
/// applies all acknowledgements after the first turn, as a leader does before it sends a part.
fn longest_waits(batch_sizes: &[usize], max_bytes: usize, window: usize, in_parts: bool) -> Vec<u64> {
    let mut session = new_session(window);
    // The fetch states for the next request: at first all, then those of the partitions that got records.
    let mut updates: Vec<_> =
        (0..).map(|index| (partition(index), fetch(0))).take(batch_sizes.len()).collect();
    let mut current_waits = vec![0; batch_sizes.len()];
    let mut longest = current_waits.clone();

    for sequence in 0..50 {
        let request = request(sequence, std::mem::take(&mut updates));
        let request =
            SessionRequest { max_bytes, max_partition_bytes: 100, max_outstanding: window, ..request };
        session.request(Mono(0), request).expect("in order");
        for wait in &mut current_waits {
            *wait += 1;
        }

        let mut next = session.next_turn(Mono(0));
        while let Some((at, FollowerFetch { limit, position, .. })) = next {
            let index = usize::try_from(at.partition.0).expect("an index");
            let bytes = batch_sizes[index];
            let served = if limit.max_bytes == 0 {
                LATER
            } else if bytes > limit.max_bytes && !limit.at_least_one {
                Served::Nothing
            } else {
                let end = position.plus(1);
                updates.push((at, fetch(end.0)));
                current_waits[index] = 0;
                records(bytes, end, bounds(0, ENDLESS))
            };
            session.record_served(at, served);

            let acknowledgement = if in_parts { session.next_acknowledgement() } else { None };
            next = acknowledgement.or_else(|| session.next_turn(Mono(0)));
        }
        assert_eq!(session.finish(Mono(0)), Some(sequence));

        for (longest, current) in longest.iter_mut().zip(&current_waits) {
            *longest = u64::max(*longest, *current);
        }
    }
    longest
}

#[test]
fn no_partition_starves_whatever_the_sizes_of_the_batches() {
    // Below, at and above the limit of 100 bytes for a partition, and above every limit for a response.
    const SIZES: [usize; 4] = [1, 100, 150, 5000];

    // Each digit of `combination` in base 4 chooses the batch size of one of four partitions.
    for combination in 0..256 {
        let sizes = [1, 4, 16, 64].map(|place| SIZES[combination / place % 4]);
        for (max_bytes, window) in [(1, 1), (200, 1), (1000, 1), (200, 3), (1000, 3)] {
            let waits =
                [false, true].map(|in_parts| longest_waits(&sizes, max_bytes, window, in_parts)).concat();
            let bound = (sizes.len() * window) as u64;
            assert!(waits.iter().all(|it| *it <= bound), "{sizes:?}, {max_bytes}, {window}: {waits:?}");
        }
    }
}

#[test]
fn small_batches_do_not_wait_behind_large_ones() {
    // Three partitions exceed the limit of 100 bytes and take turns. The fourth is in every response.
    let max_bytes = 1000;
    let window = 1;
    assert_eq!(longest_waits(&[150, 150, 150, 1], max_bytes, window, false), [2, 2, 2, 0]);
}

#[test]
fn a_high_watermark_waits_for_records_but_not_for_long() {
    let mut session = new_session(1);
    let start = Mono(0);
    session.request(start, request(0, vec![(AT, fetch(0))])).expect("in order");
    let first = turn(&mut session, start, records(9, Offset(5), bounds(0, 5)));
    assert!(!first.marks_may_wait, "a new fetch gets the offsets immediately");
    assert_eq!(session.finish(start), Some(0));

    // The follower acknowledges the records. The high watermark moves, but there is nothing to read, so the
    // response is held.
    session.request(start, request(1, vec![(AT, fetch(5))])).expect("in order");
    assert!(turn(&mut session, start, Served::Parked { untold: true }).marks_may_wait);
    assert_eq!(session.finish(start), None);
    let due = start.after(OFFSET_UPDATE_DELAY);
    assert_eq!(session.deadline(), Some(due));
    assert!(session.next_turn(start).is_none());

    // No records have arrived by the deadline, so the high watermark is sent alone.
    let fetch = turn(&mut session, due, Served::News { bounds: bounds(5, 5) });
    assert!(!fetch.marks_may_wait);
    assert!(
        session.next_turn(due).is_some_and(|(_, fetch)| fetch.marks_may_wait),
        "the next move may wait again"
    );
    session.record_served(AT, Served::Parked { untold: false });
    assert_eq!(session.finish(due), Some(1));
}

#[test]
fn offsets_sent_with_records_are_not_repeated() {
    let mut session = new_session(1);
    let start = Mono(0);

    // The high watermark moves again just after it was sent, so its update is delayed.
    session.request(start, request(0, vec![(AT, fetch(5))])).expect("in order");
    turn(&mut session, start, Served::News { bounds: bounds(4, 5) });
    turn(&mut session, start, Served::Parked { untold: true });
    assert_eq!(session.finish(start), Some(0));

    // A record arrives, and its response carries the high watermark.
    session.request(start, request(1, Vec::new())).expect("in order");
    session.wake(AT);
    turn(&mut session, start, records(9, Offset(6), bounds(5, 6)));
    assert_eq!(session.finish(start), Some(1));

    // When the delay ends, there is nothing left to send.
    session.request(start, request(2, vec![(AT, fetch(6))])).expect("in order");
    turn(&mut session, start, Served::Parked { untold: false });
    assert!(session.next_turn(start.after(OFFSET_UPDATE_DELAY)).is_none());
}

/// A session whose follower keeps `window` requests in flight.
struct Pipelined {
    session: LeaderSession,
    window: usize,
}

/// What happened while a session was served.
#[derive(Debug, Default, PartialEq)]
struct Traffic {
    /// The log ends of the follower that were passed to the replica.
    acknowledged: Vec<i64>,
    /// The offset of the record in each response that had one.
    sent: Vec<i64>,
}

impl Pipelined {
    /// Sends `window` requests. The first adds the partition at offset 0, and the others are empty.
    fn open(window: usize) -> Pipelined {
        let mut stream = Pipelined { session: new_session(LeaderSession::MAX_REQUESTS), window };
        stream.request(Some(fetch(0)));
        for _ in 1..window {
            stream.request(None);
        }
        stream
    }

    /// Sends the next request, with a new fetch state for the partition if one is given.
    fn request(&mut self, state: Option<FetchState>) {
        let partitions = Vec::from_iter(state.map(|state| (AT, state)));
        let request = request(self.session.next_sequence, partitions);
        self.session
            .request(Mono(0), SessionRequest { max_outstanding: self.window, ..request })
            .expect("accepted");
    }

    /// Serves an endless log, one record per read, until the session holds back a response.
    fn serve(&mut self) -> Traffic {
        let mut traffic = Traffic::default();
        loop {
            let mut response = Vec::new();
            while let Some((_, fetch)) = self.session.next_turn(Mono(0)) {
                traffic.acknowledged.extend(fetch.acknowledged.map(|offset| offset.0));
                let served = if fetch.limit.max_bytes == 0 {
                    LATER
                } else {
                    response.push(fetch.position.0);
                    records(9, fetch.position.plus(1), bounds(0, ENDLESS))
                };
                self.session.record_served(AT, served);
            }
            assert!(response.len() <= 1, "a response exceeds replica.fetch.max.bytes: {response:?}");

            traffic.sent.extend(response);
            if self.session.finish(Mono(0)).is_none() {
                return traffic;
            }
        }
    }

    /// Sends a fetch state, and asserts that the replica sees its position and that `sent` is read.
    #[track_caller]
    fn assert_sends(&mut self, state: FetchState, sent: &[i64]) {
        self.request(Some(state));
        assert_eq!(self.serve(), Traffic { acknowledged: vec![state.position.0], sent: sent.to_vec() });
    }
}

#[test]
fn the_window_opens_with_the_first_acknowledgement_and_a_new_generation_discards_it() {
    // Only one read is in flight until the follower has acknowledged a record.
    let mut stream = Pipelined::open(4);
    assert_eq!(stream.serve(), Traffic { acknowledged: vec![0], sent: vec![0] });
    stream.assert_sends(fetch(0), &[]);

    // Then four reads are in flight, and each acknowledged record makes space for one more.
    stream.assert_sends(fetch(1), &[1, 2, 3, 4]);
    stream.assert_sends(fetch(2), &[5]);
    stream.assert_sends(fetch(2), &[]);

    // A new generation starts again at the follower's log end, with a single read.
    stream.assert_sends(FetchState { generation: 2, ..fetch(3) }, &[3]);
    stream.assert_sends(FetchState { generation: 2, ..fetch(4) }, &[4, 5, 6]);
}

#[test]
fn the_largest_window_leaves_space_for_the_extra_request() {
    let mut stream = Pipelined::open(LeaderSession::MAX_REQUESTS);
    stream.request(None);
    let excess = request(stream.session.next_sequence, Vec::new());
    assert_eq!(stream.session.request(Mono(0), excess), Err(SessionError::TooMany(64)));
}

#[test]
fn an_idle_stream_completes_one_request_per_wait() {
    let Pipelined { mut session, .. } = Pipelined::open(8);
    turn(&mut session, Mono(0), Served::Parked { untold: false });

    // Each request is held for 500 ms, counted from the response before it.
    let finished = [500, 500, 999, 1000].map(|ms| session.finish(Mono(ms * 1000)));
    assert_eq!(finished, [Some(0), None, None, Some(1)]);
}

#[test]
fn a_partition_that_leaves_twice_between_requests_is_forgotten() {
    let mut leader = new_session(1);
    let mut follower = FollowerSession::new(FetchLimits::default());
    follower.set_keep_alive(true);
    follower.add(AT, fetch(0));
    leader.request(Mono(0), follower.next_request(Mono(0)).expect("a request")).expect("in order");

    follower.remove(AT);
    follower.add(AT, FetchState { generation: 2, ..fetch(0) });
    follower.remove(AT);

    follower.handle_response();
    leader.request(Mono(0), follower.next_request(Mono(0)).expect("a request")).expect("in order");
    assert_eq!(leader.generation(AT), None);
}

/// A follower and its leader, at a time that stands still, so that a held request stays held.
struct Link {
    leader: LeaderSession,
    follower: FollowerSession,
    /// The log end of each partition on the leader.
    log_ends: BTreeMap<TopicPartition, i64>,
    /// The responses on their way to the follower. Each has at most one record.
    responses: VecDeque<Option<SentRecord>>,
    /// The requests for which the follower has not received a response.
    in_flight: usize,
    /// The log end of each partition on the follower, as far as the leader knows.
    acknowledged: BTreeMap<TopicPartition, i64>,
}

struct SentRecord {
    at: TopicPartition,
    /// The offset after the record.
    end: i64,
}

impl Link {
    fn new(window: usize) -> Link {
        let limits = FetchLimits { max_outstanding: window, max_bytes: 1, ..FetchLimits::default() };
        Link {
            leader: new_session(LeaderSession::MAX_REQUESTS),
            follower: FollowerSession::new(limits),
            log_ends: BTreeMap::new(),
            responses: VecDeque::new(),
            in_flight: 0,
            acknowledged: BTreeMap::new(),
        }
    }

    /// Lets the follower fetch these partitions, each of which has `records` records on the leader.
    fn add(&mut self, partitions: std::ops::Range<i32>, records: i64) {
        for index in partitions {
            let at = partition(index);
            self.log_ends.insert(at, records);
            self.follower.add(at, fetch(0));
        }
        self.send();
    }

    /// Delivers every request that the follower may send, and serves each at once.
    fn send(&mut self) {
        while let Some(request) = self.follower.next_request(Mono(0)) {
            self.in_flight += 1;
            self.leader.request(Mono(0), request).expect("within the limits");
            self.serve();
        }
    }

    /// Builds responses until the leader holds all remaining requests.
    fn serve(&mut self) {
        loop {
            let mut record = None;
            while let Some((at, fetch)) = self.leader.next_turn(Mono(0)) {
                self.acknowledged.extend(fetch.acknowledged.map(|offset| (at, offset.0)));
                let end = fetch.position.0 + 1;
                let log_end = self.log_ends[&at];
                let served = if end > log_end {
                    Served::Parked { untold: false }
                } else if fetch.limit.max_bytes == 0 {
                    LATER
                } else {
                    record = Some(SentRecord { at, end });
                    records(1, Offset(end), bounds(0, log_end))
                };
                self.leader.record_served(at, served);
            }

            if self.leader.finish(Mono(0)).is_none() {
                return;
            }
            self.responses.push_back(record);
        }
    }

    /// Delivers the oldest response, and the requests that follow from it. Returns false if there is none.
    fn receive(&mut self) -> bool {
        let Some(record) = self.responses.pop_front() else { return false };
        if let Some(SentRecord { at, end }) = record {
            self.follower.next(at, crate::Next::Fetch(fetch(end)));
        }
        self.follower.handle_response();
        self.in_flight -= 1;
        self.send();
        true
    }
}

#[test]
fn a_part_of_a_response_causes_no_request() {
    let mut follower = FollowerSession::new(FetchLimits::default());
    (0..2).for_each(|index| follower.add(partition(index), fetch(0)));
    assert!(follower.next_request(Mono(0)).is_some());

    follower.handle_response_part();
    follower.next(partition(0), crate::Next::Fetch(fetch(1)));
    assert_eq!(follower.next_request(Mono(0)), None);

    follower.handle_response();
    follower.next(partition(1), crate::Next::Fetch(fetch(1)));
    assert_eq!(follower.next_request(Mono(0)).expect("a request").partitions.len(), 2);
}

#[test]
fn the_pieces_of_a_read_share_one_place_in_the_window_and_count_against_the_response() {
    let mut session = new_session(1);
    let both = vec![(AT, fetch(0)), (partition(1), fetch(0))];
    session.request(Mono(0), SessionRequest { max_bytes: 100, ..request(0, both) }).expect("in order");
    // The first turn of each partition only finds its lane.
    turn(&mut session, Mono(0), LATER);
    turn(&mut session, Mono(0), LATER);
    turn(&mut session, Mono(0), records(30, Offset(3), bounds(0, ENDLESS)));
    session.record_piece(AT, records(50, Offset(8), bounds(0, ENDLESS)));
    assert_eq!(turn(&mut session, Mono(0), Served::Parked { untold: false }).limit.max_bytes, 20);
    session.finish(Mono(0));

    // The first piece alone does not free the window.
    session.request(Mono(0), request(1, vec![(AT, fetch(3))])).expect("in order");
    assert_eq!(turn(&mut session, Mono(0), LATER).limit, NO_RECORDS);
    session.request(Mono(0), request(2, vec![(AT, fetch(8))])).expect("in order");
    let next = turn(&mut session, Mono(0), LATER);
    assert_eq!((next.position, next.limit.max_bytes), (Offset(8), 1 << 20));
}

#[test]
fn a_thread_falls_back_to_its_window_after_an_extra_request() {
    for window in [1, 2, 8] {
        let mut link = Link::new(window);
        // The leader holds all requests for the idle partition, so the new partitions need an extra one.
        link.add(0..1, 0);
        link.add(1..20, 50);
        assert_eq!(link.in_flight, window + 1);

        // The extra request makes the leader complete two requests, and the follower replaces only one.
        assert!(link.receive() && link.receive());
        while link.receive() {
            assert_eq!(link.in_flight, window, "with a window of {window}");
        }
        assert_eq!(link.acknowledged, link.log_ends);
    }
}

#[test]
fn neither_a_new_partition_nor_an_acknowledgement_waits_for_a_held_request() {
    for window in [1, 2, 3, 8, 64] {
        for records in 0..4 {
            for responses_between in 0..4 {
                assert_catches_up(window, records, responses_between);
            }
        }
    }
}

/// Adds two partitions with `records` each to an idle link, with some responses between the two. Time stands
/// still, so a follower that waits for a held request never catches up.
fn assert_catches_up(window: usize, records: i64, responses_between: usize) {
    let mut link = Link::new(window);
    link.add(0..1, 0);
    link.add(1..2, records);
    for _ in 0..responses_between {
        link.receive();
    }
    link.add(2..3, records);

    while link.receive() {}
    assert_eq!(link.acknowledged, link.log_ends, "{window}, {records}, {responses_between}");
    assert_eq!(link.in_flight, window);
}
