//! The consumer protocol (KIP-848).

use minikafka_metadata::Record;
use minikafka_model::group::{GroupState, RebalanceCause, WaitKind};
use minikafka_model::{ErrorCode, TopicId, Uuid};
use minikafka_wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest as Beat;

use crate::fixture::{Fixture, TOPIC};
use crate::requests::{ALL, beat, commit, first_beat, owning};

/// Member `a` has been asked to give half of its partitions to `b`.
fn revoking() -> Fixture {
    let mut f = Fixture::new(&[]);
    assert_eq!(f.beat(first_beat("a")), Ok((2, Some(ALL.into()))));
    assert_eq!(f.beat(first_beat("b")), Ok((3, Some(vec![]))));
    assert_eq!(f.beat(beat("a", 2)), Ok((2, Some(vec![0, 1, 2]))));
    f
}

fn by_regex(regex: &str) -> Beat {
    Beat { subscribed_topic_names: None, subscribed_topic_regex: Some(regex.into()), ..first_beat("a") }
}

#[test]
fn a_partition_moves_only_after_its_owner_has_revoked_it() {
    let mut f = revoking();
    f.fail_over();
    assert_eq!(f.beat(owning("a", 2, &[0, 1, 2, 3])), Ok((2, Some(vec![0, 1, 2]))));
    assert_eq!(f.beat(owning("b", 3, &[])), Ok((3, None)));
    assert_eq!(f.waits(), [(WaitKind::Revocation, "a".into(), 30_000)]);
    assert_eq!(f.beat(owning("a", 2, &[0, 1, 2])), Ok((3, None)));
    assert_eq!(f.beat(beat("b", 3)), Ok((3, Some(vec![3, 4, 5]))));
    let end = f.log.end;
    assert_eq!(f.beat(beat("a", 3)), Ok((3, None)));
    assert_eq!((f.status().state, f.log.end), (GroupState::Stable, end));
}

#[test]
fn an_assignment_is_repeated_until_the_member_acknowledges_it() {
    let mut f = revoking();
    assert_eq!(f.beat(beat("a", 2)), Ok((2, Some(vec![0, 1, 2]))));
    assert_eq!(f.beat(owning("a", 2, &[0, 1, 2])), Ok((3, None)));

    // The epoch of `b` stays, so it does not show whether `b` has got a response.
    let assigned = Ok((3, Some(vec![3, 4, 5])));
    assert_eq!(f.beat(beat("b", 3)), assigned);
    assert_eq!(f.beat(beat("b", 3)), assigned);
    f.fail_over();
    assert_eq!(f.beat(beat("b", 3)), assigned);
    assert_eq!(f.beat(owning("b", 3, &[3])), assigned);
    assert_eq!(f.beat(owning("b", 3, &[3, 4, 5])), Ok((3, None)));
    assert_eq!(f.beat(beat("b", 3)), Ok((3, None)));
}

#[test]
fn an_old_epoch_is_valid_only_for_partitions_that_the_member_has_kept() {
    let mut f = revoking();
    assert_eq!(f.commit(commit("a", 2, 5, 1)), ErrorCode::None);
    f.beat(owning("a", 2, &[0, 1, 2])).unwrap();
    assert_eq!(f.commit(commit("a", 2, 0, 1)), ErrorCode::None);
    for (epoch, partition) in [(2, 5), (1, 0), (4, 0)] {
        assert_eq!(f.commit(commit("a", epoch, partition, 1)), ErrorCode::StaleMemberEpoch);
        assert_eq!(f.beat(owning("a", epoch, &[partition])), Err(ErrorCode::FencedMemberEpoch));
    }
    assert_eq!(f.beat(owning("a", 2, &[0, 1, 2])), Ok((3, Some(vec![0, 1, 2]))));
    assert_eq!(f.commit(commit("", -1, 0, 1)), ErrorCode::UnknownMemberId);
}

#[test]
fn slow_and_silent_members_are_removed() {
    let mut f = revoking();
    assert_eq!(f.status().rebalances.last().unwrap().took_ms, None);
    f.advance(30);
    assert_eq!(
        (f.beat(beat("a", 2)), f.last_cause()),
        (Err(ErrorCode::UnknownMemberId), RebalanceCause::RebalanceTimeout)
    );
    assert_eq!(f.beat(beat("b", 3)), Ok((4, Some(ALL.into()))));
    f.advance(44);
    assert_eq!(f.status().state, GroupState::Stable);
    f.advance(1);
    assert_eq!((f.status().state, f.last_cause()), (GroupState::Empty, RebalanceCause::SessionTimeout));
    let durations: Vec<_> = f.status().rebalances.iter().rev().take(3).map(|it| it.took_ms).collect();
    assert_eq!(durations, [Some(0), Some(0), Some(30_000)]);
}

#[test]
fn a_static_member_returns_to_its_partitions_without_a_new_epoch() {
    let mut f = Fixture::new(&[("group.consumer.max.size", "1")]);
    let instance = |request| Beat { instance_id: Some("i".into()), ..request };
    f.beat(instance(first_beat("a"))).unwrap();
    assert_eq!(f.beat(instance(first_beat("b"))), Err(ErrorCode::UnreleasedInstanceId));
    assert_eq!(f.beat(instance(beat("a", -2))), Ok((-2, None)));
    assert_eq!(f.beat(first_beat("c")), Err(ErrorCode::GroupMaxSizeReached));
    assert_eq!(f.beat(instance(first_beat("b"))), Ok((2, Some(ALL.into()))));
    f.fail_over();
    assert_eq!(f.beat(instance(beat("a", 2))), Err(ErrorCode::FencedInstanceId));
}

#[test]
fn assignments_follow_the_topics_at_the_assignment_interval() {
    let mut f = Fixture::new(&[("group.consumer.assignment.interval.ms", "1000")]);
    f.beat(first_beat("a")).unwrap();
    f.add_partition(TOPIC, 6);
    assert_eq!((f.beat(owning("a", 2, ALL)), f.status().state), (Ok((2, None)), GroupState::Assigning));
    f.advance(1);
    assert_eq!(f.beat(beat("a", 2)), Ok((3, Some((0..7).collect()))));
    f.apply(Record::RemoveTopic { id: TopicId(TOPIC) });
    f.fail_over();
    assert_eq!(f.beat(beat("a", 3)), Ok((3, Some(vec![]))));
}

#[test]
fn a_regex_matches_entire_names_including_later_topics() {
    let mut f = Fixture::new(&[]);
    assert_eq!(f.beat(by_regex(r"(?i)T|\Qlog.\E\d*7")), Ok((2, Some(ALL.into()))));
    (0..300).for_each(|n| f.create_topic(&format!("log.{n}"), Uuid(1000 + n), 1));
    assert_eq!(f.beat(owning("a", 2, ALL)), Ok((2, None)), "matching continues in the background");
    let assigned = f.beat(beat("a", 2)).unwrap().1;
    assert_eq!(assigned.as_ref().unwrap().len(), 36);
    f.fail_over();
    for _ in 0..2 {
        assert_eq!(f.beat(beat("a", 3)), Ok((3, assigned.clone())));
    }
}

#[test]
fn an_invalid_heartbeat_creates_nothing() {
    let mut f = Fixture::new(&[]);
    for regex in ["[", "a)(b", "(a{1000}){1000}", &"a".repeat(5000)] {
        assert_eq!(f.beat(by_regex(regex)), Err(ErrorCode::InvalidRegularExpression));
    }
    for request in
        [first_beat(""), beat("a", 0), beat("a", -2), beat("a", -3), first_beat(&"x".repeat(40_000))]
    {
        assert_eq!(f.beat(request), Err(ErrorCode::InvalidRequest));
    }
    assert_eq!(
        f.beat(Beat { server_assignor: Some("x".into()), ..first_beat("a") }),
        Err(ErrorCode::UnsupportedAssignor)
    );
    assert_eq!((f.beat(beat("a", 1)), f.log.end), (Err(ErrorCode::GroupIdNotFound), 0));
}

#[test]
fn kafka_17306_and_19862_any_partly_compacted_log_loads_the_same_state() {
    for seed in 0..50 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut f = Fixture::new(&[]);
        f.commit(commit("", -1, 0, 7));
        let classic = f.stable_member();
        f.beat(first_beat("a")).unwrap();
        f.leave(&classic);
        let mut epochs = [0; 3];
        for _ in 0..40 {
            let index = rng.usize(..3);
            let id = ["a", "b", "c"][index];
            let request = match (epochs[index], rng.u8(..5)) {
                (..=0, 0) => Beat { member_id: id.into(), ..by_regex("t") },
                (..=0, _) => first_beat(id),
                (_, 0) => beat(id, -1),
                (epoch, 1) => beat(id, epoch),
                (epoch, _) => owning(id, epoch, &[]),
            };
            epochs[index] = f.beat(request).unwrap().0;
        }
        let before = f.groups().describe_consumer("g").unwrap();
        f.log.compact(|| rng.bool());
        f.fail_over();
        assert_eq!((f.groups().describe_consumer("g"), f.offset()), (Ok(before), 7), "seed {seed}");
    }
}

#[test]
fn members_that_expire_together_raise_the_epoch_once() {
    let mut f = Fixture::new(&[]);
    for id in ["a", "b", "c"] {
        f.beat(first_beat(id)).unwrap();
    }
    f.advance(45);
    assert_eq!((f.status().state, f.status().epoch), (GroupState::Empty, 5));
}
