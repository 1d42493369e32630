//! Share groups: a partition leader with its coordinator.

use std::time::Duration;

use minikafka_group::share::{
    Acknowledgements, FetchLimits, LogBatch, STATE_TOO_LARGE, SessionKey, SessionPartition, ShareLeader,
    ShareOffset, ShareOutput, ShareSettings, StartAt, StateCall, StateRequest,
};
use minikafka_group::{Body, Response};
use minikafka_metadata::Record;
use minikafka_model::batch::{BatchBuilder, CompressionType};
use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Offset, PartitionIndex, TopicId, TopicPartition};
use minikafka_wire::consumer_offsets::{DeliveryRange, SharePartitionState};
use minikafka_wire::share_fetch::AcknowledgementBatch;
use minikafka_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use crate::fixture::{Fixture, TOPIC};

const AT: TopicPartition = TopicPartition { topic: TopicId(TOPIC), partition: PartitionIndex(0) };
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const RENEW: i8 = 4;
const SETTINGS: ShareSettings = ShareSettings {
    start_at: StartAt::Earliest,
    read_committed: false,
    lock_duration: Duration::from_secs(30),
    delivery_limit: 5,
    max_locks: 100,
    may_renew: true,
};

fn heartbeat(coordinator: &mut Fixture, member: &str, member_epoch: i32) -> ShareGroupHeartbeatResponse {
    let subscribed_topic_names = (member_epoch == 0).then(|| vec!["t".to_owned()]);
    let request = ShareGroupHeartbeatRequest {
        member_id: member.into(),
        member_epoch,
        subscribed_topic_names,
        ..Default::default()
    };
    coordinator.call(Body::ShareHeartbeat(request)).unwrap()
}

fn coordinator() -> Fixture {
    let mut coordinator = Fixture::new(&[]);
    heartbeat(&mut coordinator, "a", 0);
    coordinator
}

fn offset(coordinator: &mut Fixture) -> Option<(i64, i64)> {
    let offsets: Vec<(TopicPartition, Option<ShareOffset>)> = coordinator.call(Body::ShareOffsets).unwrap();
    offsets.first()?.1.map(|it| (it.start_offset.0, it.settled))
}

fn key(member: &str) -> SessionKey {
    SessionKey::new(Some("g"), Some(member), member.as_bytes()[0].into()).unwrap()
}

fn serve(coordinator: &mut Fixture, call: &StateCall) -> Result<Response, ErrorCode> {
    let load = StateRequest::Load { leader_epoch: call.leader_epoch, initial_offset: Offset(0) };
    let request = call.write.clone().map_or(load, StateRequest::Write);
    let call = coordinator.send(Body::ShareState { at: AT, coordinator_epoch: LeaderEpoch(0), request });
    coordinator.result(call)
}

/// A partition leader whose log has batches with these first offsets and sizes.
struct Leader {
    shares: ShareLeader<()>,
    epoch: LeaderEpoch,
    now: Mono,
    log: Vec<(i64, i64)>,
    /// The first offset of each leader epoch.
    epochs: Vec<(LeaderEpoch, Offset)>,
    calls: Vec<StateCall>,
    results: Vec<ErrorCode>,
}

impl Leader {
    fn new(epoch: i32, log: &[(i64, i64)]) -> Leader {
        let shares = ShareLeader::new(3, Duration::from_secs(5), None);
        let log = log.to_vec();
        Leader {
            shares,
            epoch: LeaderEpoch(epoch),
            now: Mono(0),
            log,
            epochs: vec![(LeaderEpoch(0), Offset(0))],
            calls: Vec::new(),
            results: Vec::new(),
        }
    }

    fn open(&mut self, coordinator: &mut Fixture, member: &str) {
        self.shares.enter(self.now, &key(member), 0).unwrap();
        self.shares.change_session(self.now, &key(member), &[AT], &[]).unwrap();
        assert_eq!(self.fetch(member, 1), [], "nothing is acquired before the state has been loaded");
        self.exchange(coordinator);
    }

    fn collect(&mut self) {
        for output in self.shares.outputs() {
            match output {
                ShareOutput::Call(call) => self.calls.push(call),
                ShareOutput::Complete((), code) => self.results.push(code),
            }
        }
    }

    /// Delivers all calls, and returns the results of acknowledgements.
    fn exchange(&mut self, coordinator: &mut Fixture) -> Vec<ErrorCode> {
        self.collect();
        while let Some(call) = self.calls.pop() {
            let result = serve(coordinator, &call).and_then(Response::try_into);
            self.shares.complete_with(self.now, &call, result, &self.epochs);
            self.collect();
        }
        std::mem::take(&mut self.results)
    }

    fn advance(&mut self, seconds: u64) {
        self.now = self.now.after(Duration::from_secs(seconds));
        self.shares.tick(self.now);
        self.collect();
    }

    /// Returns the first offset, the last offset and the delivery count of each acquired range.
    fn fetch(&mut self, member: &str, max_records: i64) -> Vec<(i64, i64, i16)> {
        let key = key(member);
        let epoch = self.epoch;
        let Ok(Some((from, _))) =
            self.shares.read_position(self.now, SessionPartition { key: &key, at: AT }, epoch, &SETTINGS)
        else {
            return Vec::new();
        };
        let batches =
            self.log.iter().filter(|(first, count)| first + count > from.0).map(|(first, count)| {
                let mut batch = BatchBuilder::new();
                (0..*count).for_each(|_| batch.push(0, None, None, &[]));
                let (epoch, _) = self.epochs.iter().rfind(|(_, start)| start.0 <= *first).unwrap();
                let bytes = batch.finish(CompressionType::None, None).unwrap();
                [&first.to_be_bytes()[..], &bytes[8..12], &epoch.0.to_be_bytes(), &bytes[16..]]
                    .concat()
                    .into()
            });
        let batches = LogBatch::split(batches.collect(), &[]);
        let limits = FetchLimits { max_records, is_exact: false, batch_size: i64::MAX, has_records: false };
        let ranges = self
            .shares
            .acquire_records(self.now, SessionPartition { key: &key, at: AT }, epoch, from, &batches, limits)
            .ranges;
        ranges.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
    }

    fn acknowledge(&mut self, member: &str, first_offset: i64, last_offset: i64, kind: i8) {
        let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![kind] };
        let acknowledgements = Acknowledgements::new(&[batch], true).unwrap();
        self.shares.acknowledge_records(
            self.now,
            SessionPartition { key: &key(member), at: AT },
            Ok(self.epoch),
            &SETTINGS,
            &acknowledgements,
            (),
        );
        self.collect();
    }
}

#[test]
fn members_keep_their_assignments_through_a_failover_and_expire() {
    let mut coordinator = coordinator();
    let joined = heartbeat(&mut coordinator, "b", 0);
    assert_eq!(joined.assignment.as_ref().unwrap().topic_partitions[0].partitions, [1, 3, 5]);
    coordinator.log.compact(|| true);
    coordinator.fail_over();
    assert_eq!(heartbeat(&mut coordinator, "b", joined.member_epoch).assignment, None);
    assert_eq!(heartbeat(&mut coordinator, "b", joined.member_epoch - 1), joined);
    coordinator.advance(30);
    coordinator.add_partition(TOPIC, 6);
    let grown = heartbeat(&mut coordinator, "b", joined.member_epoch);
    assert_eq!(grown.member_epoch, joined.member_epoch + 1);
    coordinator.advance(30);
    let alone = heartbeat(&mut coordinator, "b", grown.member_epoch);
    assert_eq!(alone.assignment.unwrap().topic_partitions[0].partitions.len(), 7);
}

#[test]
fn a_group_and_a_broker_have_limits() {
    let mut coordinator = Fixture::new(&[("group.share.max.size", "1")]);
    let codes = ["a", "b"].map(|member| heartbeat(&mut coordinator, member, 0).error_code);
    assert_eq!(codes, [0, ErrorCode::GroupMaxSizeReached.code()]);
    let shares = &mut Leader::new(0, &[]).shares;
    let opened = ["a", "b", "c", "c", "d"].map(|member| shares.enter(Mono(0), &key(member), 0).err());
    assert_eq!(opened, [None, None, None, None, Some(ErrorCode::ShareSessionLimitReached)]);
    let many = (0..500_001).map(|index| TopicPartition { partition: PartitionIndex(index), ..AT });
    let added = shares.change_session(Mono(0), &key("a"), &Vec::from_iter(many), &[]);
    assert_eq!(added, Err(ErrorCode::ShareSessionLimitReached));
    assert_eq!(shares.enter(Mono(0), &key("d"), 0), Ok(()));
    assert_eq!(shares.change_session(Mono(0), &key("d"), &[AT], &[]), Ok(vec![AT]));
}

#[test]
fn a_lock_expires_unless_it_is_renewed() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 4)]);
    ["a", "b"].iter().for_each(|member| leader.open(&mut coordinator, member));
    assert_eq!(leader.fetch("a", 10), [(0, 3, 1)]);
    leader.advance(29);
    leader.acknowledge("a", 2, 3, RENEW);
    assert_eq!(leader.fetch("b", 10), []);
    leader.advance(1);
    assert_eq!(leader.fetch("b", 10), [(0, 1, 2)]);
    leader.acknowledge("a", 1, 3, ACCEPT);
    leader.acknowledge("a", 2, 3, ACCEPT);
    assert_eq!(
        leader.exchange(&mut coordinator),
        [ErrorCode::None, ErrorCode::InvalidRecordState, ErrorCode::None]
    );
    assert_eq!(offset(&mut coordinator), Some((0, 2)));
}

#[test]
fn a_new_leader_resumes_from_what_was_confirmed_and_fences_the_old_one() {
    let mut coordinator = coordinator();
    let log = [(0, 10)];
    let mut old = Leader::new(0, &log);
    let mut new = Leader::new(1, &log);
    old.open(&mut coordinator, "a");
    old.fetch("a", 10);
    old.acknowledge("a", 0, 1, ACCEPT);
    old.acknowledge("a", 4, 5, ACCEPT);
    old.acknowledge("a", 6, 6, RELEASE);
    assert_eq!(old.results, [], "nothing is confirmed before it is stored");
    assert_eq!(old.exchange(&mut coordinator), [ErrorCode::None; 3]);
    coordinator.log.compact(|| true);
    coordinator.fail_over();
    new.open(&mut coordinator, "b");
    old.acknowledge("a", 2, 3, ACCEPT);
    assert_eq!(old.exchange(&mut coordinator), [ErrorCode::NotLeaderOrFollower]);
    assert_eq!(new.fetch("b", 10), [(2, 3, 1), (6, 6, 2), (7, 9, 1)]);
}

#[test]
fn a_late_write_does_not_replace_a_newer_one() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 10)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    leader.acknowledge("a", 0, 1, ACCEPT);
    let late = leader.calls.remove(0);
    leader.advance(3);
    leader.acknowledge("a", 2, 5, ACCEPT);
    leader.advance(2);
    assert_eq!(leader.exchange(&mut coordinator), [ErrorCode::CoordinatorNotAvailable, ErrorCode::None]);
    serve(&mut coordinator, &late).unwrap();
    assert_eq!(offset(&mut coordinator), Some((6, 0)));
}

#[test]
fn a_repeated_acknowledgement_waits_for_the_first_to_be_stored() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 2)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    (0..2).for_each(|_| leader.acknowledge("a", 0, 1, ACCEPT));
    assert_eq!(leader.results, []);
    assert_eq!(leader.exchange(&mut coordinator), [ErrorCode::None; 2]);
}

#[test]
fn a_coordinator_that_the_sender_knows_to_be_deposed_does_not_respond() {
    let request = StateRequest::Write(Default::default());
    let body = Body::ShareState { at: AT, coordinator_epoch: LeaderEpoch(1), request };
    assert_eq!(coordinator().call::<()>(body), Err(ErrorCode::NotCoordinator));
}

#[test]
fn a_reset_applies_although_an_old_session_lingers() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 10)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    leader.acknowledge("a", 0, 7, ACCEPT);
    leader.exchange(&mut coordinator);
    let reset = || Body::ResetShareOffsets(vec![(AT, Offset(3))]);
    assert_eq!(coordinator.call::<()>(reset()), Err(ErrorCode::NonEmptyGroup));
    coordinator.advance(45);
    coordinator.call::<()>(reset()).unwrap();
    leader.open(&mut coordinator, "b");
    assert_eq!(leader.fetch("b", 10), [(3, 9, 1)]);
    coordinator.call::<()>(reset()).unwrap();
    leader.acknowledge("b", 3, 9, ACCEPT);
    assert_eq!(leader.exchange(&mut coordinator), [ErrorCode::InvalidRecordState]);
    assert_eq!(offset(&mut coordinator), Some((3, 0)));
}

#[test]
fn a_record_that_always_fails_is_isolated_before_it_is_archived() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 1), (1, 5), (6, 2)]);
    leader.open(&mut coordinator, "a");
    let mut deliveries = Vec::new();
    while let [range @ (first, last, _)] = leader.fetch("a", 10)[..] {
        leader.acknowledge("a", first, last, if (first..=last).contains(&1) { RELEASE } else { ACCEPT });
        deliveries.push(range);
    }
    assert_eq!(
        deliveries[2..],
        [(0, 7, 3), (0, 3, 4), (0, 0, 5), (1, 1, 5), (2, 2, 5), (3, 3, 5), (4, 7, 4)]
    );
    leader.exchange(&mut coordinator);
    assert_eq!((offset(&mut coordinator), leader.shares.statistics().0.exhausted), (Some((8, 0)), 1));
}

#[test]
fn gaps_are_archived_and_a_huge_batch_is_acquired_in_parts() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(1 << 40, 30_000)]);
    coordinator.log.max_batch_bytes = Some(65_536);
    leader.open(&mut coordinator, "a");
    let first = 1 << 40;
    let last = (1 << 40) + 19_999;
    assert_eq!(leader.fetch("a", 10), [(first, last, 1)]);
    assert_eq!(leader.fetch("a", 10), []);
    let alternating = [ACCEPT, RELEASE].repeat(10_000);
    let batch =
        AcknowledgementBatch { first_offset: first, last_offset: last, acknowledge_types: alternating };
    let acknowledgements = Acknowledgements::new(&[batch], false).unwrap();
    leader.shares.acknowledge_records(
        leader.now,
        SessionPartition { key: &key("a"), at: AT },
        Ok(leader.epoch),
        &SETTINGS,
        &acknowledgements,
        (),
    );
    assert_eq!(
        leader.exchange(&mut coordinator),
        [ErrorCode::None],
        "the largest state may exceed max.message.bytes"
    );
    assert_eq!(offset(&mut coordinator), Some((first + 1, 9_999)));
}

#[test]
fn the_position_follows_a_log_that_has_lost_its_end() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 10)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    leader.acknowledge("a", 0, 7, ACCEPT);
    leader.shares.fit_to_log(
        leader.now,
        SessionPartition { key: &key("a"), at: AT },
        leader.epoch,
        Offset(0)..Offset(5),
    );
    leader.log = vec![(0, 5), (5, 2)];
    assert_eq!(leader.fetch("a", 10), [(5, 6, 1)]);
}

#[test]
fn nothing_remains_of_a_closed_connection_a_deleted_topic_and_a_deleted_group() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 10)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    leader.shares.disconnect(leader.now, b'a'.into());
    assert_eq!(leader.shares.statistics().2, 1, "the delivery count is not stored yet");
    leader.exchange(&mut coordinator);
    assert!(matches!(leader.shares.statistics(), (_, 0, 0)));
    let live_keys = |coordinator: &mut Fixture| {
        coordinator.advance(0);
        coordinator.log.compact(|| true);
        coordinator.log.records.values().filter(|(_, value)| value.is_some()).count()
    };
    assert_eq!(live_keys(&mut coordinator), 3);
    coordinator.apply(Record::RemoveTopic { id: AT.topic });
    assert_eq!(live_keys(&mut coordinator), 2);
    heartbeat(&mut coordinator, "a", -1);
    coordinator.call::<()>(Body::Delete).unwrap();
    assert_eq!(live_keys(&mut coordinator), 0);
}

#[test]
fn extreme_offsets_and_durations_are_rejected() {
    for (first_offset, last_offset) in [(-1, 0), (0, i64::MAX), (i64::MIN, i64::MAX - 1), (1, 0)] {
        let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![ACCEPT; 2] };
        assert_eq!(Acknowledgements::new(&[batch], false).err(), Some(ErrorCode::InvalidRequest));
    }
    assert_eq!(StartAt::parse("by_duration:P1DT1S"), Some(StartAt::Age(Duration::from_secs(86_401))));
    for text in
        ["by_duration:-PT1S", "by_duration:P1M", "by_duration:", "by_duration:PT99999999999999999999H"]
    {
        assert_eq!(StartAt::parse(text), None, "{text}");
    }
}

fn call_state(coordinator: &mut Fixture, index: i32, request: StateRequest) -> Option<SharePartitionState> {
    let at = TopicPartition { partition: PartitionIndex(index), ..AT };
    coordinator.call(Body::ShareState { at, coordinator_epoch: LeaderEpoch(0), request }).unwrap()
}

/// Loads a partition in which `share.auto.offset.reset` gives offset 100.
fn load(coordinator: &mut Fixture, index: i32) -> SharePartitionState {
    let request = StateRequest::Load { leader_epoch: LeaderEpoch(0), initial_offset: Offset(100) };
    call_state(coordinator, index, request).unwrap()
}

fn stored_bytes(coordinator: &Fixture) -> usize {
    coordinator.log.records.values().filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len())).sum()
}

#[test]
fn a_partition_that_is_added_to_a_known_topic_starts_at_its_beginning() {
    let mut coordinator = coordinator();
    heartbeat(&mut coordinator, "a", -1);
    coordinator.add_partition(TOPIC, 6);
    coordinator.log.compact(|| true);
    coordinator.fail_over();
    heartbeat(&mut coordinator, "a", 0);
    coordinator.add_partition(TOPIC, 7);
    assert_eq!([7, 6, 5].map(|index| load(&mut coordinator, index).start_offset), [0, 0, 100]);

    heartbeat(&mut coordinator, "a", -1);
    coordinator.call::<Vec<ErrorCode>>(Body::DeleteShareOffsets(vec![AT.topic])).unwrap();
    coordinator.fail_over();
    heartbeat(&mut coordinator, "a", 0);
    assert_eq!(load(&mut coordinator, 7).start_offset, 100, "the topic is new again");
}

#[test]
fn a_partition_that_is_added_to_an_empty_group_is_not_listed_but_counts_in_its_summary() {
    let mut coordinator = coordinator();
    load(&mut coordinator, 0);
    heartbeat(&mut coordinator, "a", -1);
    coordinator.add_partition(TOPIC, 6);
    let listed: Vec<(TopicPartition, Option<ShareOffset>)> = coordinator.call(Body::ShareOffsets).unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|(at, _)| at.partition.0)), [0, 1, 2, 3, 4, 5]);
    coordinator.fail_over();
    let summary = coordinator.groups().summaries().next().unwrap();
    assert_eq!(summary.offsets, [("t".to_owned(), vec![0, 6], vec![100, 0])]);
}

#[test]
fn a_reset_makes_the_topic_known_and_may_ask_for_the_configured_start() {
    let mut coordinator = Fixture::new(&[]);
    for offset in [3, -1] {
        coordinator.call::<()>(Body::ResetShareOffsets(vec![(AT, Offset(offset))])).unwrap();
    }
    coordinator.fail_over();
    heartbeat(&mut coordinator, "a", 0);
    assert_eq!([0, 1].map(|index| load(&mut coordinator, index).start_offset), [100, 0]);
}

#[test]
fn an_acknowledgement_stores_only_its_change() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 2000)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    for offset in 0..2000 {
        leader.acknowledge("a", offset, offset, if offset % 10 == 0 { RELEASE } else { ACCEPT });
        assert_eq!(leader.exchange(&mut coordinator), [ErrorCode::None]);
    }
    assert!(stored_bytes(&coordinator) < 2000 * 120, "{}", stored_bytes(&coordinator));
    coordinator.log.compact(|| true);
    assert!(stored_bytes(&coordinator) < 55_000, "{}", stored_bytes(&coordinator));
    coordinator.fail_over();
    assert_eq!(offset(&mut coordinator), Some((0, 1800)));
    heartbeat(&mut coordinator, "a", -1);
    coordinator.call::<()>(Body::Delete).unwrap();
    coordinator.log.compact(|| true);
    assert_eq!(stored_bytes(&coordinator), 0);
}

#[test]
fn updates_rebuild_the_state_whatever_compaction_has_removed() {
    let by_offset = |state: &SharePartitionState| {
        let ranges = state.ranges.iter().flat_map(|it| {
            (it.first_offset..it.end_offset).map(|offset| (offset, it.settled, it.delivery_count))
        });
        (state.sequence, state.start_offset, Vec::from_iter(ranges))
    };
    let mut rng = fastrand::Rng::with_seed(1);
    let mut coordinator = coordinator();
    let mut state = load(&mut coordinator, 0);
    let mut window = std::collections::BTreeMap::new();
    for _ in 0..1500 {
        state.sequence += 1;
        state.start_offset += rng.i64(-1..=2);
        for _ in 0..rng.choice([1, 1, 1, 2, 16]).unwrap() {
            window.insert(state.start_offset + rng.i64(0..80), rng.i16(-1..3));
        }
        window.retain(|offset, count| *offset >= state.start_offset && *count >= 0);
        state.ranges = Vec::from_iter(window.iter().map(|(offset, count)| DeliveryRange {
            first_offset: *offset,
            end_offset: offset + 1,
            settled: *count == 0,
            delivery_count: *count,
        }));
        call_state(&mut coordinator, 0, StateRequest::Write(state.clone()));
        if rng.u8(..20) == 0 {
            coordinator.log.compact(|| rng.bool());
            coordinator.fail_over();
            assert_eq!(by_offset(&load(&mut coordinator, 0)), by_offset(&state));
        }
    }
}

/// Stores a state with `ranges` released records, of which the first `changed` have a new delivery count.
fn write_scattered(coordinator: &mut Fixture, state: &mut SharePartitionState, ranges: i64, changed: i64) {
    state.sequence += 1;
    state.ranges = Vec::from_iter((0..ranges).map(|index| DeliveryRange {
        first_offset: state.start_offset + 2 * index,
        end_offset: state.start_offset + 2 * index + 1,
        settled: false,
        delivery_count: if index < changed { 2 + (state.sequence % 2) as i16 } else { 1 },
    }));
    call_state(coordinator, 0, StateRequest::Write(state.clone()));
}

fn live_updates(coordinator: &mut Fixture) -> usize {
    coordinator.log.compact(|| true);
    let records = coordinator.log.records.values();
    records.filter(|(key, value)| key.starts_with(&1001_i16.to_be_bytes()) && value.is_some()).count()
}

#[test]
fn a_smaller_state_has_fewer_updates_and_none_has_more_than_500() {
    for (ranges, updates) in [(18, 32), (400, 500)] {
        let mut coordinator = coordinator();
        let mut state = load(&mut coordinator, 0);
        (0..600).for_each(|_| write_scattered(&mut coordinator, &mut state, ranges, 1));
        assert_eq!(live_updates(&mut coordinator), updates);
    }
}

#[test]
fn a_snapshot_deletes_the_large_updates_before_it() {
    let mut coordinator = coordinator();
    let mut state = load(&mut coordinator, 0);
    for (ranges, changed, updates) in [(100, 0, 0), (100, 40, 1), (0, 0, 0)] {
        write_scattered(&mut coordinator, &mut state, ranges, changed);
        assert_eq!(live_updates(&mut coordinator), updates);
    }
}

#[test]
fn a_topic_with_more_partitions_than_a_record_can_list_is_read_after_a_failover() {
    let mut coordinator = Fixture::new(&[]);
    coordinator.log.segment_bytes = Some(500);
    (6..200).for_each(|index| coordinator.add_partition(TOPIC, index));
    coordinator.advance(0);
    heartbeat(&mut coordinator, "a", 0);
    assert!(stored_bytes(&coordinator) < 500, "{}", stored_bytes(&coordinator));
    coordinator.fail_over();
    assert_eq!(load(&mut coordinator, 199).start_offset, 100);
}

#[test]
fn only_a_write_that_keeps_failing_is_worth_a_warning() {
    let mut leader = Leader::new(0, &[(0, 1)]);
    leader.open(&mut coordinator(), "a");
    leader.fetch("a", 10);
    leader.acknowledge("a", 0, 0, ACCEPT);
    let warnings = [(); 6].map(|()| {
        let call = leader.calls.remove(0);
        leader.shares.complete(leader.now, &call, Err(ErrorCode::CoordinatorNotAvailable));
        leader.advance(1);
        call.keeps_failing
    });
    assert_eq!(warnings, [false, false, false, false, false, true]);
}

#[test]
fn a_state_that_is_too_large_fails_its_acknowledgements_and_stops_no_delivery() {
    let mut coordinator = coordinator();
    coordinator.log.segment_bytes = Some(500);
    let mut leader = Leader::new(0, &[(0, 40)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    (0..40)
        .for_each(|offset| leader.acknowledge("a", offset, offset, [RELEASE, ACCEPT][offset as usize % 2]));
    assert_eq!(leader.exchange(&mut coordinator)[1..], [STATE_TOO_LARGE; 39]);
    leader.advance(10);
    assert!(leader.calls.is_empty(), "the write is not repeated");
    leader.open(&mut coordinator, "b");
    for (first, last, _) in leader.fetch("b", 100) {
        leader.acknowledge("b", first, last, ACCEPT);
    }
    assert_eq!(leader.exchange(&mut coordinator).last(), Some(&ErrorCode::None));
    assert_eq!(offset(&mut coordinator), Some((40, 0)));
}

#[test]
fn a_repeated_acknowledgement_does_not_wait_for_a_state_that_is_too_large() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 1)]);
    leader.open(&mut coordinator, "a");
    leader.fetch("a", 10);
    coordinator.log.segment_bytes = Some(1);
    coordinator.advance(0);
    for _ in 0..2 {
        leader.acknowledge("a", 0, 0, ACCEPT);
        assert_eq!(leader.exchange(&mut coordinator), [STATE_TOO_LARGE]);
    }
}

#[test]
fn a_write_that_keeps_failing_does_not_hold_up_the_load_for_a_new_member() {
    let mut leader = Leader::new(0, &[(0, 4)]);
    leader.open(&mut coordinator(), "a");
    leader.fetch("a", 10);
    leader.acknowledge("a", 0, 1, RELEASE);
    leader.shares.enter(leader.now, &key("b"), 0).unwrap();
    leader.shares.change_session(leader.now, &key("b"), &[AT], &[]).unwrap();
    (0..2).for_each(|_| leader.advance(5));
    assert_eq!(Vec::from_iter(leader.calls.iter().map(|it| it.write.is_some())), [true, false, true]);
}

#[test]
fn a_new_leader_starts_where_its_log_diverges() {
    // The records from this offset on are of the new epoch. The election at 110 is clean.
    for (divergence, added) in [(10, 50), (10, 200), (110, 5)] {
        for has_fetched in [true, false] {
            let mut coordinator = Fixture::new(&[]);
            let start = Offset(if has_fetched { 0 } else { 110 });
            coordinator.call::<()>(Body::ResetShareOffsets(vec![(AT, start)])).unwrap();
            let mut old = Leader::new(0, &[(0, 10), (10, 100)]);
            old.epochs.push((LeaderEpoch(1), Offset(10)));
            old.open(&mut coordinator, "a");
            old.fetch("a", 500);
            old.acknowledge("a", 0, 109, ACCEPT);
            assert_eq!(old.exchange(&mut coordinator), [ErrorCode::None]);
            coordinator.fail_over();
            let mut new = Leader::new(2, &[(0, divergence), (divergence, added)]);
            new.epochs = old.epochs.into_iter().filter(|(_, first)| first.0 < divergence).collect();
            new.epochs.push((LeaderEpoch(2), Offset(divergence)));
            new.open(&mut coordinator, "a");
            assert_eq!(new.fetch("a", 500), [(divergence, divergence + added - 1, 1)]);
        }
    }
}

#[test]
fn the_member_that_has_waited_longest_has_the_next_turn_unless_it_misses_it() {
    let mut coordinator = coordinator();
    let mut leader = Leader::new(0, &[(0, 1), (1, 1)]);
    let turns = |leader: &mut Leader| {
        ["a", "b"].map(|it| leader.shares.take_turn(SessionPartition { key: &key(it), at: AT }, false))
    };
    for member in ["a", "b"] {
        leader.open(&mut coordinator, member);
        leader.shares.enqueue(&key(member));
    }
    leader.fetch("a", 1);
    leader.shares.park(&key("a"), ());
    assert_eq!(turns(&mut leader), [false, true]);
    leader.fetch("b", 1);
    leader.shares.dequeue(&key("b"));
    assert_eq!(leader.exchange(&mut coordinator), [ErrorCode::None], "the fetch that has yielded is woken");
    assert_eq!(turns(&mut leader), [true, false]);
    assert!(leader.shares.take_turn(SessionPartition { key: &key("b"), at: AT }, true));
    assert_eq!(turns(&mut leader), [true, true]);
}
