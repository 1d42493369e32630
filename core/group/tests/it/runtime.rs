//! Loading, batching, and waiting for the high watermark.

use bytes::Bytes;
use minikafka_group::Body;
use minikafka_model::group::CoordinatorState;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono};

use crate::fixture::Fixture;
use crate::requests::{commit, fetch, sync};

#[test]
fn concurrent_commits_share_a_batch() {
    let mut f = Fixture::new(&[]);
    let calls: Vec<_> = (0..100).map(|offset| f.send(Body::Commit(commit("", -1, 0, offset)))).collect();
    assert!(calls.into_iter().all(|call| f.result(call).is_ok()));
    assert_eq!((f.log.appends, f.offset()), (1, 99));
}

#[test]
fn a_commit_is_neither_acknowledged_nor_visible_above_the_high_watermark() {
    let mut f = Fixture::new(&[]);
    f.commit(commit("", -1, 0, 5));
    f.log.frozen_at = Some(1);
    let [first, second] = [6, 7].map(|offset| f.send(Body::Commit(commit("", -1, 0, offset))));
    let stable = f.send(fetch(true));
    assert!(f.is_waiting(first) && f.is_waiting(stable));
    assert_eq!(f.offset(), 5);
    f.log.frozen_at = Some(2);
    assert!(f.result(first).is_ok());
    assert_eq!(f.offset(), 6);
    f.advance(5);
    assert_eq!(f.result(second), Err(ErrorCode::CoordinatorNotAvailable));
    f.log.frozen_at = None;
    f.poll();
    assert_eq!(f.offset(), 7, "a commit that timed out may still succeed");
}

#[test]
fn a_coordinator_serves_only_while_the_metadata_continues_its_leadership() {
    use ErrorCode::{CoordinatorLoadInProgress, NotCoordinator};

    // The replica stays the leader of epoch 0 on broker 1.
    for (leader, epoch, expected) in [
        (Some(1), 0, ErrorCode::None),
        (Some(1), 1, ErrorCode::None),
        (Some(1), 2, CoordinatorLoadInProgress),
        (Some(2), 1, NotCoordinator),
        (None, 1, NotCoordinator),
    ] {
        let mut f = Fixture::new(&[]);
        f.elect(leader.map(BrokerId), LeaderEpoch(epoch));
        assert_eq!(f.commit(commit("", -1, 0, 5)), expected, "{leader:?} in epoch {epoch}");

        let serves = expected == ErrorCode::None;
        assert_eq!((f.log.end, f.shard.is_inactive()), (i64::from(serves), !serves));
    }
}

#[test]
fn a_stalled_partition_stops_accepting_commits() {
    let mut f = Fixture::new(&[]);
    f.log.frozen_at = Some(0);
    for offset in 0..10_000 {
        f.send(Body::Commit(commit("", -1, 0, offset)));
    }
    f.advance(6);
    assert_eq!((f.commit(commit("", -1, 0, 0)), f.log.end), (ErrorCode::CoordinatorNotAvailable, 10_000));
}

#[test]
fn a_new_leader_with_a_lagging_high_watermark_does_not_return_an_older_offset() {
    let mut f = Fixture::new(&[]);
    f.commit(commit("", -1, 0, 5));
    f.commit(commit("", -1, 0, 6));
    f.log.frozen_at = Some(1);
    f.log.epoch = 1;
    f.poll();
    assert_eq!(f.commit(commit("", -1, 0, 7)), ErrorCode::CoordinatorLoadInProgress);
    let call = f.send(fetch(false));
    assert!(f.is_waiting(call));
    f.log.frozen_at = None;
    assert_eq!(f.offset(), 6);
}

#[test]
fn a_failed_append_is_rolled_back() {
    let mut f = Fixture::new(&[]);
    f.commit(commit("", -1, 0, 5));
    f.log.broken = true;
    assert_eq!(f.commit(commit("", -1, 0, 6)), ErrorCode::NotCoordinator);
    f.advance(1);
    assert_eq!(f.offset(), 5);
}

#[test]
fn a_leader_change_fails_held_and_parked_requests() {
    let mut f = Fixture::new(&[]);
    let (a, _) = f.start_member();
    f.log.frozen_at = Some(0);
    let held = f.send(sync(&a, 1, &[]));
    let (_, parked) = f.start_member();
    assert!(f.is_waiting(held) && f.is_waiting(parked));
    f.log.frozen_at = None;
    f.fail_over();
    assert_eq!([held, parked].map(|call| f.result(call).unwrap_err()), [ErrorCode::NotCoordinator; 2]);
}

#[test]
fn loading_skips_gaps_and_unknown_types_but_not_unknown_versions() {
    let mut f = Fixture::new(&[]);
    f.commit(commit("", -1, 0, 5));
    f.log.push(Bytes::from_static(b"\0\x63?"), None);
    f.log.end += 10;
    f.fail_over();
    assert_eq!(f.offset(), 5);
    f.log.push(f.log.records[&0].0.clone(), Some(Bytes::from_static(b"\0\x09")));
    f.fail_over();
    assert!(
        matches!(f.shard.state(Mono(0)), CoordinatorState::Failed { reason } if reason.contains("offset 12"))
    );
}

#[test]
fn held_responses_are_bounded() {
    let mut f = Fixture::new(&[]);
    f.log.frozen_at = Some(0);
    let mut large = commit("", -1, 0, 5);
    large.topics[0].partitions[0].committed_metadata = Some("x".repeat(4096));
    f.send(Body::Commit(large));
    let calls: Vec<_> = (0..5000).map(|_| f.send(fetch(true))).collect();
    assert_eq!(f.result(calls[4999]), Err(ErrorCode::CoordinatorNotAvailable));
    f.advance(5);
    let later = f.send(fetch(true));
    assert!(f.is_waiting(later));
}

#[test]
fn a_repeated_deletion_waits_for_the_first() {
    let mut f = Fixture::new(&[]);
    f.commit(commit("", -1, 0, 5));
    f.log.frozen_at = Some(1);
    f.send(Body::Delete);
    let again = f.send(Body::Delete);
    assert!(f.is_waiting(again));
    f.log.frozen_at = None;
    assert_eq!(f.call::<()>(Body::Delete), Err(ErrorCode::GroupIdNotFound));
}

#[test]
fn repeated_failures_delay_the_reload() {
    let mut f = Fixture::new(&[]);
    f.log.broken = true;
    for seconds in [1, 2, 4, 8, 8] {
        f.commit(commit("", -1, 0, 5));
        f.advance(seconds - 1);
        assert!(f.shard.machine().is_err());
        f.advance(1);
        assert_eq!(f.offset(), -1);
    }
}
