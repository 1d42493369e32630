//! Groups that change their protocol.

use minikafka_group::Body;
use minikafka_model::ErrorCode;
use minikafka_model::group::GroupType;
use minikafka_wire::consumer_protocol::Assignment;
use minikafka_wire::embedded;

use crate::fixture::Fixture;
use crate::requests::{ALL, assignment, beat, first_beat, join, owning};

#[test]
fn a_cooperative_member_lives_through_an_upgrade_and_a_downgrade() {
    let mut f = Fixture::new(&[]);
    let old = f.stable_member();
    assert_eq!(f.beat(first_beat("new")), Ok((2, Some(vec![]))));
    f.fail_over();
    assert_eq!(f.heartbeat(&old, 1), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(f.join(join(&old, ALL)).unwrap().generation_id, 1);
    assert_eq!(f.sync(&old, 1, &[]), Ok(assignment(&[0, 1, 2])));
    assert_eq!(f.beat(owning("new", 2, &[])), Ok((2, None)));
    assert_eq!(f.join(join(&old, &[0, 1, 2])).unwrap().generation_id, 2);
    assert_eq!(f.sync(&old, 2, &[]), Ok(assignment(&[0, 1, 2])));
    assert_eq!((f.beat(beat("new", 2)), f.heartbeat(&old, 2)), (Ok((2, Some(vec![3, 4, 5]))), Ok(())));

    f.beat(beat("new", -1)).unwrap();
    f.fail_over();
    assert_eq!(
        (f.status().group_type, f.heartbeat(&old, 2)),
        (GroupType::Classic, Err(ErrorCode::RebalanceInProgress))
    );
    assert_eq!(f.join(join(&old, &[0, 1, 2])).unwrap().leader, old);
}

#[test]
fn the_policy_limits_groups_with_members_only() {
    for (policy, up, down) in
        [("disabled", false, false), ("UPGRADE", true, false), ("downgrade", false, true)]
    {
        let mut f = Fixture::new(&[("group.consumer.migration.policy", policy)]);
        let old = f.stable_member();
        assert_eq!(f.beat(first_beat("new")).err(), (!up).then_some(ErrorCode::GroupIdNotFound));
        f.leave(&old);
        f.beat(first_beat("new")).unwrap();
        f.version = 3;
        assert_eq!(f.join(join("", &[])).unwrap().error_code == 0, up || down);
        f.beat(beat("new", -1)).unwrap();
        assert_eq!(f.status().group_type == GroupType::Classic, down);
    }
}

#[test]
fn an_upgrade_completes_parked_joins_and_deletion_leaves_only_tombstones() {
    let mut f = Fixture::new(&[]);
    f.stable_member();
    let (_, parked) = f.start_member();
    f.beat(first_beat("new")).unwrap();
    assert_eq!(f.result(parked), Err(ErrorCode::RebalanceInProgress));
    f.advance(60);
    assert_eq!(f.call(Body::Delete), Ok(()));
    f.log.compact(|| true);
    assert!(f.log.records.values().all(|(_, value)| value.is_none()));
    f.fail_over();
    assert_eq!(f.groups().list().count(), 0);
}

#[test]
fn a_custom_assignor_prevents_the_upgrade() {
    let mut f = Fixture::new(&[]);
    let (old, _) = f.start_member();
    let custom = Assignment { user_data: Some("state".into()), ..Default::default() };
    f.sync(&old, 1, &[(&old, embedded::encode(&custom, 0, false).unwrap())]).unwrap();
    assert_eq!((f.beat(first_beat("new")), f.heartbeat(&old, 1)), (Err(ErrorCode::GroupIdNotFound), Ok(())));
}

#[test]
fn large_classic_metadata_is_stored_in_a_consumer_group() {
    let mut f = Fixture::new(&[]);
    f.beat(first_beat("new")).unwrap();
    let epoch = f.join(join("old", &[9; 1000])).unwrap().generation_id;
    f.fail_over();
    assert!(f.sync("old", epoch, &[]).is_ok());
}

#[test]
fn a_partition_under_revocation_stays_held_through_a_downgrade_and_an_upgrade() {
    let mut f = Fixture::new(&[]);
    let old = f.stable_member();
    f.beat(first_beat("new")).unwrap();
    f.join(join(&old, ALL)).unwrap();
    f.beat(beat("new", -1)).unwrap();
    assert_eq!(f.beat(first_beat("new")).unwrap().1, Some(vec![]));
}

#[test]
fn an_upgrade_that_does_not_fit_in_a_batch_is_rejected() {
    let mut f = Fixture::new(&[]);
    f.version = 3;
    for _ in 0..2 {
        f.send(Body::Join(join("", &vec![0; 150_000])));
    }
    assert_eq!(f.beat(first_beat("new")), Err(ErrorCode::GroupIdNotFound));
}

/// Kafka 4.4 refuses it too, with UNKNOWN_SERVER_ERROR.
#[test]
fn a_partition_with_two_owners_prevents_the_upgrade() {
    for (second, error) in [([2, 3], Some(ErrorCode::GroupIdNotFound)), ([3, 4], None)] {
        let mut f = Fixture::new(&[]);
        let a = f.stable_member();
        let (b, _) = f.start_member();
        f.join(join(&a, &[])).unwrap();
        f.sync(&a, 2, &[(&a, assignment(&[0, 1, 2])), (&b, assignment(&second))]).unwrap();
        assert_eq!(f.beat(first_beat("new")).err(), error);
    }
}
