//! Offsets that are committed in transactions.

use minikafka_group::Body;
use minikafka_metadata::Record;
use minikafka_model::batch::{Marker, ProducerStamp};
use minikafka_model::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TopicId};
use minikafka_wire::offset_commit::OffsetCommitRequest;
use minikafka_wire::offset_fetch::{FetchedGroupTopic, RequestGroup};

use crate::fixture::{Fixture, TOPIC};
use crate::requests::{commit, fetch, first_beat};

const UNSTABLE: Result<i64, i16> = Err(ErrorCode::UnstableOffsetCommit.code());

fn marker(producer: i64, commit: bool) -> Body {
    let marker =
        Marker { producer: ProducerId(producer), epoch: ProducerEpoch(0), commit, coordinator_epoch: 0 };
    Body::Marker { marker, v2: false }
}

impl Fixture {
    fn commit_as(&mut self, producer: i64, request: OffsetCommitRequest) -> ErrorCode {
        let stamp =
            ProducerStamp { id: ProducerId(producer), epoch: ProducerEpoch(0), sequence: Sequence(0) };
        self.call(Body::TransactionalCommit(stamp, request))
            .map_or_else(|code| code, |it: Vec<ErrorCode>| it[0])
    }

    fn pending(&mut self, producer: i64, offset: i64) {
        assert_eq!(self.commit_as(producer, commit("", -1, 0, offset)), ErrorCode::None);
    }

    fn end(&mut self, producer: i64, commit: bool) {
        assert_eq!(self.call(marker(producer, commit)), Ok(()));
    }

    fn fetched(&mut self, body: Body) -> Result<i64, i16> {
        let it = &self.call::<Vec<FetchedGroupTopic>>(body).unwrap()[0].partitions[0];
        if it.error_code == 0 { Ok(it.committed_offset) } else { Err(it.error_code) }
    }
}

#[test]
fn records_wait_for_an_epoch_checkpoint_and_nothing_is_checked_past_a_waiting_marker() {
    let mut f = Fixture::new(&[]);
    f.pending(1, 5);
    f.log.awaits_checkpoint = true;
    let ended = f.send(marker(1, true));
    assert!(f.is_waiting(ended));
    assert_eq!(f.commit_as(1, commit("", -1, 0, 6)), ErrorCode::CoordinatorLoadInProgress);
    f.log.awaits_checkpoint = false;
    assert!(f.result(ended).is_ok());
    f.fail_over();
    assert_eq!(f.fetched(fetch(true)), Ok(5));
}

#[test]
fn a_pending_offset_is_unstable_until_its_marker() {
    let mut f = Fixture::new(&[]);
    let all =
        Body::Fetch { request: RequestGroup { topics: None, ..Default::default() }, require_stable: true };
    for (before, offset, commit) in [(-1, 5, true), (5, 6, false)] {
        f.pending(1, offset);
        f.end(2, true);
        for _ in 0..2 {
            assert_eq!(
                (f.offset(), f.fetched(fetch(true)), f.fetched(all.clone())),
                (before, UNSTABLE, UNSTABLE)
            );
            f.fail_over();
        }
        f.end(1, commit);
        assert_eq!(f.fetched(fetch(true)), Ok(5));
    }
}

#[test]
fn the_last_committed_record_wins_in_any_order_of_markers() {
    for (plain, markers, expected) in [
        (false, [(1, true), (2, true)], 20),
        (false, [(2, true), (1, true)], 20),
        (false, [(2, false), (1, true)], 10),
        (true, [(1, true), (2, false)], 15),
        (true, [(2, true), (1, true)], 20),
    ] {
        let mut f = Fixture::new(&[]);
        f.pending(1, 10);
        if plain {
            f.commit(commit("", -1, 0, 15));
        }
        f.pending(2, 20);
        for (producer, commit) in markers {
            f.end(producer, commit);
        }
        assert_eq!(f.offset(), expected);
        f.fail_over();
        assert_eq!(f.offset(), expected);
    }
}

#[test]
fn kafka_17507_a_marker_is_acknowledged_together_with_its_offsets() {
    let mut f = Fixture::new(&[]);
    f.pending(1, 5);
    f.log.frozen_at = Some(f.log.end);
    let call = f.send(marker(1, true));
    assert!(f.is_waiting(call));
    assert_eq!(f.offset(), -1);
    f.log.frozen_at = None;
    f.pending(1, 6);
    assert_eq!((f.is_waiting(call), f.offset()), (false, 5));
}

#[test]
fn kafka_19163_a_group_with_pending_offsets_does_not_expire() {
    let mut f = Fixture::new(&[("offsets.retention.minutes", "1")]);
    f.pending(1, 5);
    f.fail_over();
    f.advance(700);
    f.end(1, true);
    assert_eq!((f.offset(), f.groups().list().count()), (5, 1));
}

#[test]
fn deleting_a_group_or_a_topic_deletes_pending_offsets() {
    for topic in [false, true] {
        let mut f = Fixture::new(&[]);
        f.pending(1, 5);
        if topic {
            f.apply(Record::RemoveTopic { id: TopicId(TOPIC) });
        } else {
            assert_eq!(f.call(Body::Delete), Ok(()));
        }
        assert_eq!(f.fetched(fetch(true)), Ok(-1));
        f.end(1, true);
        assert_eq!(f.groups().offset_count(), 0);
        f.fail_over();
        assert_eq!(f.groups().offset_count(), 0);
    }
}

#[test]
fn a_named_member_must_be_current() {
    let mut f = Fixture::new(&[]);
    let (a, _) = f.start_member();
    assert_eq!(f.commit(commit(&a, 1, 0, 5)), ErrorCode::RebalanceInProgress);
    assert_eq!(f.commit_as(1, commit(&a, 1, 0, 5)), ErrorCode::None);
    assert_eq!(f.commit_as(1, commit(&a, 0, 0, 5)), ErrorCode::IllegalGeneration);
    assert_eq!(f.commit_as(1, commit("other", 1, 0, 5)), ErrorCode::UnknownMemberId);
    f.pending(1, 5);

    f.group = "consumer".into();
    let (epoch, _) = f.beat(first_beat("b")).unwrap();
    for (version, stale) in [(5, ErrorCode::IllegalGeneration), (6, ErrorCode::StaleMemberEpoch)] {
        f.version = version;
        assert_eq!(f.commit_as(1, commit("b", epoch, 0, 5)), ErrorCode::None);
        assert_eq!(f.commit_as(1, commit("b", epoch - 1, 0, 5)), stale);
    }
}
