//! Tests of the serving order. They run a [`LeaderSession`] between imitated replicas and a follower, and
//! count responses.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionIndex, TopicId, Uuid};

use super::*;
use crate::{FetchState, FollowerFetch, LeaderSession, Served, SessionRequest, StreamId};

/// A response holds ten full reads, as with Kafka's defaults.
const RESPONSE_BYTES: usize = 1000;
const PARTITION_BYTES: usize = 100;
/// More batches than any test copies.
const ENDLESS: i64 = 1_000_000;

/// The partition that the tests write to. Its index puts it behind the others in every sorted list.
const WRITTEN: i32 = 1000;
const BACKLOGS: Range<i32> = 0..160;

fn partition(index: i32) -> TopicPartition {
    TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(index) }
}

/// A partition on the leader, whose batches have one record each.
#[derive(Debug, Clone, Copy, Default)]
struct Log {
    batch_bytes: usize,
    end: i64,
    /// Whether the high watermark waits for the follower. Otherwise it is at the log end.
    is_in_isr: bool,
    has_just_left_isr: bool,
    /// How far another member of the ISR holds the high watermark back.
    held_back: i64,
    /// The follower's log end.
    copied: i64,
    is_throttled: bool,
}

impl Log {
    fn backlog(batch_bytes: usize, end: i64) -> Log {
        Log { batch_bytes, end, ..Log::default() }
    }

    fn in_isr(batch_bytes: usize) -> Log {
        Log { batch_bytes, is_in_isr: true, ..Log::default() }
    }

    /// What the replica and the runtime make of a fetch.
    fn serve(&self, fetch: &FollowerFetch) -> Served {
        let committed = if self.is_in_isr { self.copied } else { self.end };
        let high_watermark = Offset(committed - self.held_back);
        let bounds = Bounds { high_watermark, log_start: Offset(0), log_end: Offset(self.end) };

        let unsent = self.end - fetch.position.0;
        if unsent == 0 {
            let untold = fetch.told != Some((high_watermark, Offset(0)));
            return if untold && !fetch.marks_may_wait {
                Served::News { bounds }
            } else {
                Served::Parked { untold }
            };
        }
        if self.is_throttled {
            return Served::Parked { untold: false };
        }
        if fetch.limit.max_bytes == 0 {
            return Served::Later { bounds, was_caught_up: self.is_in_isr || self.has_just_left_isr };
        }

        let fitting = (fetch.limit.max_bytes / self.batch_bytes).max(usize::from(fetch.limit.at_least_one));
        match unsent.min(fitting as i64) {
            0 => Served::Nothing,
            batches => Served::Records {
                bytes: batches as usize * self.batch_bytes,
                end: fetch.position.plus(batches),
                last_epoch: LeaderEpoch(0),
                bounds,
            },
        }
    }
}

/// A response, by partition index.
#[derive(Debug, Default)]
struct Response {
    /// The size of each partition's records, and where they end.
    records: BTreeMap<i32, (usize, Offset)>,
    offset_updates: Vec<i32>,
}

impl Response {
    fn has(&self, index: i32) -> bool {
        self.records.contains_key(&index)
    }

    fn bytes_of(&self, partitions: Range<i32>) -> usize {
        self.records.range(partitions).map(|(_, (bytes, _))| bytes).sum()
    }
}

/// A leader's end of a stream whose follower keeps `window` requests in flight.
struct Stream {
    session: LeaderSession,
    logs: BTreeMap<i32, Log>,
    window: usize,
    max_partition_bytes: usize,
    /// Whether the acknowledgements are applied after each read, as for a response in parts.
    in_parts: bool,
    /// How long the link takes for each response.
    response_time: Duration,
    now: Mono,
    sequence: u64,
    /// The partitions that the next request lists.
    listed: Vec<i32>,
    unacknowledged: VecDeque<Vec<(i32, Offset)>>,
}

impl Stream {
    fn new() -> Stream {
        Stream {
            session: LeaderSession::new(
                StreamId(1),
                BrokerId(2),
                BrokerEpoch(1),
                LeaderSession::MAX_REQUESTS,
            ),
            logs: BTreeMap::new(),
            window: 1,
            max_partition_bytes: PARTITION_BYTES,
            in_parts: false,
            response_time: Duration::from_millis(20),
            now: Mono(0),
            sequence: 0,
            listed: Vec::new(),
            unacknowledged: VecDeque::new(),
        }
    }

    /// Streams with one and several fetches in flight, on a quick and on a slow link.
    fn variants() -> impl Iterator<Item = Stream> {
        [(1, false), (1, true), (4, false), (4, true)].into_iter().flat_map(|(window, in_parts)| {
            [SLOW_RESPONSE / 50, SLOW_RESPONSE].map(|response_time| Stream {
                window,
                in_parts,
                response_time,
                ..Stream::new()
            })
        })
    }

    fn add(&mut self, partitions: impl IntoIterator<Item = i32>, log: Log) {
        for index in partitions {
            self.logs.insert(index, log);
            self.listed.push(index);
        }
    }

    /// Changes a log, and wakes the stream as its replica would.
    fn change(&mut self, index: i32, change: impl FnOnce(&mut Log)) {
        change(self.logs.get_mut(&index).expect("added"));
        self.session.wake(partition(index));
    }

    fn write(&mut self, partitions: impl IntoIterator<Item = i32>, batches: i64) {
        for index in partitions {
            self.change(index, |log| log.end += batches);
        }
    }

    fn skip(&mut self, responses: usize) {
        for _ in 0..responses {
            self.respond();
        }
    }

    /// Passes the follower's next request to the session.
    fn request(&mut self) {
        if self.unacknowledged.len() == self.window {
            for (index, end) in self.unacknowledged.pop_front().expect("a window is not empty") {
                self.logs.get_mut(&index).expect("added").copied = end.0;
                self.listed.push(index);
            }
        }

        let state = |index: i32| FetchState {
            cannot_append: false,
            leader: BrokerId(1),
            leader_epoch: LeaderEpoch(0),
            position: Offset(self.logs[&index].copied),
            last_epoch: None,
            set_aside: None,
            is_displaced: false,
            log_start: Offset(0),
            generation: 1,
        };
        let request = SessionRequest {
            sequence: self.sequence,
            partitions: self.listed.iter().map(|index| (partition(*index), state(*index))).collect(),
            forgotten: Vec::new(),
            max_wait: Duration::ZERO,
            max_bytes: RESPONSE_BYTES,
            max_partition_bytes: self.max_partition_bytes,
            max_outstanding: self.window,
        };
        self.session.request(self.now, request).expect("in order");
        self.sequence += 1;
        self.listed.clear();
    }

    /// Builds the next response.
    fn respond(&mut self) -> Response {
        self.request();

        let mut response = Response::default();
        let mut next = self.session.next_turn(self.now);
        while let Some((at, fetch)) = next {
            let index = at.partition.0;
            let served = self.logs[&index].serve(&fetch);
            self.session.record_served(at, served);
            match served {
                Served::Records { bytes, end, .. } => {
                    assert_eq!(response.records.insert(index, (bytes, end)), None);
                }
                Served::News { .. } => response.offset_updates.push(index),
                _ => {}
            }

            let sends_part = self.in_parts && !response.records.is_empty();
            next = if sends_part { self.session.next_acknowledgement() } else { None };
            next = next.or_else(|| self.session.next_turn(self.now));
        }
        assert!(response.records.len() <= 1 || response.bytes_of(0..i32::MAX) <= RESPONSE_BYTES);

        self.session.finish(self.now).expect("the request does not wait");
        self.now = self.now.after(self.response_time);
        self.unacknowledged
            .push_back(response.records.iter().map(|(index, (_, end))| (*index, *end)).collect());
        response
    }

    /// Adds the partition `WRITTEN`, and copies a first record so that its window opens.
    fn add_written(&mut self, batch_bytes: usize) {
        self.add([WRITTEN], Log { end: 1, ..Log::in_isr(batch_bytes) });
        self.skip(2 * self.window + 2);
    }
}

#[test]
fn a_quiet_partition_is_in_the_next_response_whatever_the_sizes_of_the_batches() {
    // Small, above the limit for a partition, and above the limit for a response.
    const SIZES: [usize; 3] = [10, 150, 5000];

    for (backlog_bytes, written_bytes) in SIZES.into_iter().flat_map(|size| SIZES.map(|other| (size, other)))
    {
        for mut stream in Stream::variants() {
            stream.add(BACKLOGS, Log::backlog(backlog_bytes, ENDLESS));
            stream.add_written(written_bytes);
            for pause in 4..12 {
                stream.write([WRITTEN], 1);
                assert!(stream.respond().has(WRITTEN), "{backlog_bytes}, {written_bytes}");
                stream.skip(pause);
            }
        }
    }
}

#[test]
fn all_quiet_partitions_share_the_next_response_even_if_one_backlog_could_fill_it() {
    let mut stream = Stream { max_partition_bytes: RESPONSE_BYTES, ..Stream::new() };
    stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
    stream.add(200..220, Log::in_isr(10));
    stream.skip(3);

    stream.write(200..220, 1);
    assert_eq!(stream.respond().bytes_of(200..220), 200);
}

#[test]
fn a_partition_that_is_written_all_the_time_is_in_every_response() {
    // With 15 batches, each read leaves records behind.
    for batches in [1, 15] {
        for mut stream in Stream::variants() {
            stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
            stream.add_written(10);
            for _ in 0..50 {
                stream.write([WRITTEN], batches);
                assert!(stream.respond().has(WRITTEN), "{batches}");
            }
        }
    }
}

#[test]
fn a_caught_up_partition_does_not_wait_for_members_of_the_isr_that_are_behind() {
    for mut stream in Stream::variants() {
        stream.add(BACKLOGS, Log::in_isr(10));
        stream.add_written(10);
        stream.write(BACKLOGS, ENDLESS);
        stream.skip(1);
        for _ in 0..50 {
            stream.write([WRITTEN], 1);
            assert!(stream.respond().has(WRITTEN));
        }
    }
}

#[test]
fn a_new_session_serves_the_partitions_in_sync_first() {
    for mut stream in Stream::variants() {
        stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
        stream.add([WRITTEN], Log { end: 1, ..Log::in_isr(10) });
        assert!(stream.respond().has(WRITTEN));
    }
}

#[test]
fn a_follower_that_has_just_left_the_isr_does_not_wait_for_the_backlogs() {
    for mut stream in Stream::variants() {
        stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
        stream.add([WRITTEN], Log { has_just_left_isr: true, ..Log::backlog(10, 1) });
        assert!(stream.respond().has(WRITTEN));
    }
}

#[test]
fn the_backlog_ends_although_partitions_in_sync_could_fill_every_response() {
    for (backlog_bytes, written_bytes) in
        [(10, 10), (150, 10), (5000, 10), (10, 150), (10, 5000), (5000, 5000)]
    {
        for mut stream in Stream::variants() {
            // Those from 300 on are never behind by more than one write.
            stream.add(200..400, Log::in_isr(written_bytes));
            stream.add(0..10, Log::backlog(backlog_bytes, 10));

            let mut served = BTreeSet::new();
            for _ in 0..600 {
                stream.write(200..300, 20);
                let caught_up =
                    (300..400).filter(|index| stream.logs[index].copied == stream.logs[index].end);
                stream.write(Vec::from_iter(caught_up), 5);
                served.extend(stream.respond().records.into_keys());
            }
            assert!(
                (0..10).all(|index| stream.logs[&index].copied == 10),
                "{backlog_bytes}, {written_bytes}"
            );
            assert_eq!(served.len(), 210, "{backlog_bytes}, {written_bytes}");
        }
    }
}

#[test]
fn each_lane_gets_its_share_of_a_full_response() {
    let mut stream = Stream::new();
    stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
    stream.add(200..300, Log { end: ENDLESS, ..Log::in_isr(10) });
    stream.add(300..400, Log::in_isr(10));
    let response = stream.respond();
    assert_eq!([BACKLOGS, 200..300].map(|lane| response.bytes_of(lane)), [500, 500]);
    assert_eq!(stream.session.queued_responses(), QueuedResponses { all: 31, in_sync: 19 });

    stream.write(300..400, 1);
    let response = stream.respond();
    assert_eq!([BACKLOGS, 200..300, 300..400].map(|lane| response.bytes_of(lane)), [260, 400, 340]);
}

#[test]
fn a_backlog_that_is_written_to_catches_up_and_stays_so() {
    for mut stream in Stream::variants() {
        stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
        stream.add([WRITTEN], Log::backlog(1, 200));
        for round in 0..300 {
            stream.write([WRITTEN], 1);
            assert!(stream.respond().has(WRITTEN) || round < 200);
        }
    }
}

#[test]
fn a_write_gets_a_response_without_the_backlog_only_after_a_slow_one() {
    for (response_time, expected) in [(SLOW_RESPONSE, [0, 990, 0, 990]), (SLOW_RESPONSE / 2, [990; 4])] {
        let mut stream = Stream { response_time, ..Stream::new() };
        stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
        stream.add_written(10);
        assert_eq!(stream.respond().bytes_of(BACKLOGS), RESPONSE_BYTES);

        let backlog_bytes = [(); 4].map(|()| {
            stream.write([WRITTEN], 1);
            stream.respond().bytes_of(BACKLOGS)
        });
        assert_eq!(backlog_bytes, expected);
    }
}

#[test]
fn a_high_watermark_needs_no_space_in_a_response() {
    for mut stream in Stream::variants() {
        stream.add(BACKLOGS, Log::in_isr(5000));
        stream.add([WRITTEN], Log { end: 1, held_back: 1, ..Log::in_isr(10) });
        stream.skip(8);

        stream.write(BACKLOGS, ENDLESS);
        stream.change(WRITTEN, |log| log.held_back = 0);
        // The update first waits for records to be sent with.
        stream.skip(1);
        assert_eq!(stream.respond().offset_updates, [WRITTEN]);
    }
}

#[test]
fn backlogs_that_a_leader_throttle_wakes_stay_behind_a_write() {
    let mut stream = Stream::new();
    stream.add(BACKLOGS, Log::backlog(10, ENDLESS));
    stream.add_written(10);
    for is_throttled in [true, false, true, false] {
        BACKLOGS.for_each(|index| stream.change(index, |log| log.is_throttled = is_throttled));
        stream.write([WRITTEN], 1);
        assert!(stream.respond().has(WRITTEN));
    }
}

#[test]
fn partitions_that_join_again_and_again_starve_no_other_backlog() {
    let mut stream = Stream::new();
    stream.add(0..40, Log::backlog(10, ENDLESS));
    stream.skip(4);

    // A follower throttle adds its partitions anew for each read.
    let mut served = BTreeSet::new();
    for round in 0..8 {
        stream.add(100 + 10 * round..110 + 10 * round, Log::backlog(10, ENDLESS));
        served.extend(stream.respond().records.into_keys());
    }
    assert!((0..40).all(|index| served.contains(&index)));
}

#[test]
fn a_batch_that_did_not_fit_goes_before_partitions_with_older_reads() {
    let mut stream = Stream::new();
    stream.add(0..2, Log::in_isr(10));
    stream.add_written(150);

    stream.write([0, WRITTEN], 1);
    assert!(!stream.respond().has(WRITTEN));
    stream.write([1], 1);
    assert!(stream.respond().has(WRITTEN));
}

#[test]
fn one_response_with_many_small_reads_does_not_hide_the_wait_for_large_ones() {
    let mut stream = Stream::new();
    stream.add(0..4, Log { end: ENDLESS, ..Log::in_isr(RESPONSE_BYTES) });
    stream.add(300..320, Log::in_isr(10));
    for _ in 0..RECENT_RESPONSES {
        stream.respond();
    }
    assert_eq!(stream.session.queued_responses().in_sync, 3);

    stream.write(300..320, 1);
    assert_eq!(stream.respond().records.len(), 20);
    assert_eq!(stream.session.queued_responses().in_sync, 3);
}
