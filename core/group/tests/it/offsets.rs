//! The storage, expiry and deletion of offsets.

use minikafka_group::Body;
use minikafka_metadata::Record;
use minikafka_model::{ErrorCode, TopicId, Uuid};
use minikafka_wire::join_group::JoinGroupRequest;
use minikafka_wire::offset_commit::OffsetCommitRequest;

use crate::fixture::{Fixture, TOPIC};
use crate::requests::{commit, join};

const SHORT_RETENTION: &[(&str, &str)] =
    &[("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "1000")];

#[test]
fn offsets_of_subscribed_topics_expire_only_after_the_group_has_been_empty() {
    let mut f = Fixture::new(SHORT_RETENTION);
    let a = f.stable_member();
    let mut other = commit(&a, 1, 0, 5);
    f.commit(other.clone());
    other.topics[0].name = "unsubscribed".into();
    f.commit(other);
    f.keep_alive(&a, 1, 100);
    assert_eq!(f.groups().offset_count(), 1);
    f.leave(&a);
    f.advance(59);
    f.fail_over();
    assert_eq!(f.offset(), 5);
    f.advance(1);
    assert_eq!((f.offset(), f.groups().list().count()), (-1, 0));
}

#[test]
fn a_clock_jump_expires_nothing_early() {
    const MONTH_MS: i64 = 30 * 86_400_000;
    for skew_ms in [MONTH_MS, -MONTH_MS] {
        let mut f = Fixture::new(SHORT_RETENTION);
        f.commit(commit("", -1, 0, 5));
        f.skew_ms = skew_ms;
        f.advance(2);
        f.commit(commit("", -1, 1, 5));
        f.skew_ms = 0;
        f.advance(57);
        assert_eq!(f.groups().offset_count(), 2, "{skew_ms}");
        f.advance(1);
        assert_eq!(f.groups().offset_count(), 1, "{skew_ms}");
    }
}

#[test]
fn a_clock_that_stays_far_ahead_delays_expiry_by_five_minutes() {
    let mut f = Fixture::new(&[("offsets.retention.check.interval.ms", "600000")]);
    f.commit(commit("", -1, 0, 5));
    f.advance(599);
    f.skew_ms = 30 * 86_400_000;
    f.advance(299);
    assert_eq!(f.offset(), 5);
    f.advance(1);
    assert_eq!(f.offset(), -1);
}

#[test]
fn a_sleep_counts_towards_the_expiry_of_offsets() {
    let mut f = Fixture::new(SHORT_RETENTION);
    f.commit(commit("", -1, 0, 5));
    f.skew_ms = 600_000;
    f.advance(1);
    assert_eq!(f.offset(), -1);
}

#[test]
fn kafka_13636_nothing_expires_during_a_rebalance() {
    let mut f = Fixture::new(SHORT_RETENTION);
    let a = f.stable_member();
    f.commit(commit(&a, 1, 0, 5));
    let mut unsubscribed = JoinGroupRequest { rebalance_timeout_ms: 200_000, ..join(&a, &[]) };
    unsubscribed.protocols[0].metadata = vec![0; 10].into();
    f.join(unsubscribed).unwrap();
    f.keep_alive(&a, 2, 100);
    assert_eq!(f.offset(), 5);
}

#[test]
fn a_requested_retention_is_stored() {
    let mut f = Fixture::new(SHORT_RETENTION);
    f.commit(OffsetCommitRequest { retention_time_ms: 90_000, ..commit("", -1, 0, 5) });
    f.fail_over();
    f.advance(89);
    assert_eq!(f.offset(), 5);
    f.advance(1);
    assert_eq!(f.offset(), -1);
}

#[test]
fn a_recreated_topic_has_no_offsets() {
    for coordinator_moves in [false, true] {
        let mut f = Fixture::new(&[]);
        f.commit(commit("", -1, 0, 5));
        f.apply(Record::RemoveTopic { id: TopicId(TOPIC) });
        f.create_topic("t", Uuid(200), 1);
        if coordinator_moves {
            f.fail_over();
        }
        assert_eq!((f.offset(), f.groups().offset_count()), (-1, usize::from(coordinator_moves)));
    }
}

#[test]
fn offsets_in_use_cannot_be_deleted() {
    let mut f = Fixture::new(&[]);
    let delete = || Body::DeleteOffsets(vec![("t".into(), vec![0, 6])]);
    let a = f.stable_member();
    f.commit(commit(&a, 1, 0, 5));
    assert_eq!(
        f.call(delete()),
        Ok(vec![ErrorCode::GroupSubscribedToTopic, ErrorCode::UnknownTopicOrPartition])
    );
    assert_eq!((f.call::<()>(Body::Delete), f.offset()), (Err(ErrorCode::NonEmptyGroup), 5));
    f.leave(&a);
    assert_eq!(f.call(delete()), Ok(vec![ErrorCode::None, ErrorCode::UnknownTopicOrPartition]));
    f.fail_over();
    assert_eq!(f.offset(), -1);
}

#[test]
fn ten_thousand_groups_load_and_time_out() {
    let mut f = Fixture::new(&[]);
    for n in 0..10_000 {
        f.group = format!("group-{n}");
        let id = f.stable_member();
        f.commit(commit(&id, 1, 0, n));
    }
    f.fail_over();
    assert_eq!((f.groups().list().count(), f.offset(), f.status().members.len()), (10_000, 9999, 1));
    f.advance(10);
    assert!(f.groups().list().all(|(_, (_, state, _))| state.to_string() == "Empty"));
}
