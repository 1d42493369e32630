//! The classic protocol.

use minikafka_group::Body;
use minikafka_model::ErrorCode;
use minikafka_model::group::{GroupState, RebalanceCause, WaitKind};
use minikafka_wire::join_group::{JoinGroupRequest, Protocol};

use crate::fixture::Fixture;
use crate::requests::{ALL, assignment, commit, join, static_join, sync};

#[test]
fn a_second_member_causes_a_rebalance_that_survives_a_failover() {
    let mut f = Fixture::new(&[]);
    let a = f.stable_member();
    let (b, joining) = f.start_member();
    assert_eq!(f.heartbeat(&a, 1), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(f.waits(), [(WaitKind::Join, a.clone(), 30_000)]);
    assert_eq!(f.commit(commit(&a, 1, 0, 5)), ErrorCode::None);
    let leader = f.join(join(&a, ALL)).unwrap();
    let own = leader.members.iter().find(|it| it.member_id == a).unwrap();
    assert_eq!(own.metadata, join(&a, ALL).protocols[0].metadata, "cooperative assignors need the latest");
    assert_eq!((leader.members.len(), f.joined(joining).members.len()), (2, 0));
    assert_eq!(f.commit(commit(&a, 2, 0, 6)), ErrorCode::RebalanceInProgress);
    assert_eq!(f.commit(commit(&a, 1, 0, 6)), ErrorCode::IllegalGeneration);
    let syncing = f.send(sync(&b, 2, &[]));
    assert!(f.is_waiting(syncing));
    assert!(f.sync(&a, 2, &[(&b, assignment(ALL))]).unwrap().is_empty());
    assert!(f.result(syncing).is_ok());
    f.fail_over();
    assert_eq!(f.join(join(&b, &[])).unwrap().generation_id, 2, "an unchanged follower does not rebalance");
    assert_eq!(f.sync(&b, 2, &[]), Ok(assignment(ALL)));
    f.keep_alive(&b, 2, 10);
    assert_eq!((f.status().members.len(), f.last_cause()), (1, RebalanceCause::SessionTimeout));
}

#[test]
fn the_initial_delay_is_extended_while_members_arrive() {
    let mut f = Fixture::new(&[("group.initial.rebalance.delay.ms", "3000")]);
    let (_, first) = f.start_member();
    f.advance(2);
    f.start_member();
    f.advance(3);
    assert_eq!(f.waits(), [(WaitKind::InitialDelay, String::new(), 1000)]);
    f.advance(1);
    assert_eq!(f.joined(first).members.len(), 2);
}

#[test]
fn live_members_that_do_not_join_or_sync_are_removed() {
    let mut f = Fixture::new(&[]);
    let a = f.stable_member();
    let (b, joining) = f.start_member();
    f.keep_alive(&a, 1, 30);
    assert_eq!((f.joined(joining).leader, f.last_cause()), (b.clone(), RebalanceCause::RebalanceTimeout));
    assert_eq!(f.waits(), [(WaitKind::Sync, b.clone(), 30_000)]);
    f.keep_alive(&b, 2, 30);
    assert_eq!((f.status().state, f.status().epoch), (GroupState::Empty, 3));
}

#[test]
fn the_most_preferred_common_protocol_wins() {
    let mut f = Fixture::new(&[("group.initial.rebalance.delay.ms", "1000")]);
    f.version = 3;
    let calls = ["xba", "xab", "ab", "x"].map(|names| {
        let protocols =
            names.chars().map(|name| Protocol { name: name.into(), ..Default::default() }).collect();
        f.send(Body::Join(JoinGroupRequest { protocols, ..join("", &[]) }))
    });
    f.advance(2);
    assert_eq!(f.joined(calls[0]).protocol_name.unwrap(), "a");
    assert_eq!(f.result(calls[3]), Err(ErrorCode::InconsistentGroupProtocol));
}

#[test]
fn kafka_7610_abandoned_joins_expire_during_a_long_rebalance() {
    let mut f = Fixture::new(&[]);
    let a = f.stable_member();
    f.version = 3;
    let abandoned = f.send(Body::Join(JoinGroupRequest { rebalance_timeout_ms: i32::MAX, ..join("", &[]) }));
    f.keep_alive(&a, 1, 300);
    assert_eq!(f.result(abandoned), Err(ErrorCode::UnknownMemberId));
    assert_eq!(f.join(join(&a, &[])).unwrap().members.len(), 1);
}

#[test]
fn kafka_9752_every_removal_can_complete_the_join_phase() {
    for (pending, leaves) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut f = Fixture::new(&[]);
        let absent = if pending { f.join(join("", &[])).unwrap().member_id } else { f.stable_member() };
        let (_, joining) = f.start_member();
        assert!(f.is_waiting(joining));
        if leaves {
            f.leave(&absent);
        } else {
            f.advance(10);
        }
        assert_eq!(f.joined(joining).members.len(), 1);
    }
}

#[test]
fn kafka_9801_a_static_member_that_restarts_before_the_sync_causes_a_rebalance() {
    let mut f = Fixture::new(&[]);
    assert_eq!(f.join(static_join("")).unwrap().generation_id, 1);
    assert_eq!(f.join(static_join("")).unwrap().generation_id, 2);
}

#[test]
fn kafka_10284_and_20601_a_restarted_static_member_keeps_its_place_in_a_full_group() {
    for version in [8, 9] {
        let mut f = Fixture::new(&[("group.max.size", "1")]);
        f.version = version;
        let old = f.join(static_join("")).unwrap().member_id;
        f.sync(&old, 1, &[(&old, assignment(ALL))]).unwrap();
        assert_eq!(f.join(join("", &[])), Err(ErrorCode::GroupMaxSizeReached));
        let new = f.join(static_join("")).unwrap();
        assert_eq!(
            (new.generation_id, new.skip_assignment, new.leader == old),
            (1, version == 9, version == 8)
        );
        f.fail_over();
        assert_eq!(f.sync(&new.member_id, 1, &[]), Ok(assignment(ALL)));
        let mut stale = commit(&old, 1, 0, 5);
        stale.group_instance_id = Some("instance".into());
        assert_eq!(f.commit(stale), ErrorCode::FencedInstanceId);
    }
}

#[test]
fn oversized_input_fails_only_its_request() {
    let mut f = Fixture::new(&[]);
    let (a, _) = f.start_member();
    assert_eq!(f.sync(&a, 1, &[(&a, vec![0; 2 << 20].into())]), Err(ErrorCode::UnknownServerError));
    assert_eq!(f.last_cause(), RebalanceCause::TooLarge);
    let long = "x".repeat(40_000);
    assert_eq!(
        f.join(JoinGroupRequest { group_instance_id: Some(long.clone()), ..join("", &[]) }),
        Err(ErrorCode::InvalidRequest)
    );
    f.group = long;
    assert_eq!(f.commit(commit("", -1, 0, 0)), ErrorCode::InvalidGroupId);
    assert_eq!(f.groups().list().count(), 1);
}

#[test]
fn only_different_topics_count_as_a_changed_subscription() {
    let mut f = Fixture::new(&[]);
    let mut request = join(&f.stable_member(), ALL);
    f.join(request.clone()).unwrap();
    assert_eq!(f.last_cause(), RebalanceCause::Rejoined);
    request.protocols[0].metadata = vec![0; 10].into();
    f.join(request).unwrap();
    assert_eq!(f.last_cause(), RebalanceCause::SubscriptionChanged);
}
