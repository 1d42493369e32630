//! A quorum that is restored from an old copy, and a broker that remembers more.

use minikafka_control::{BrokerIdentity, Command, RegisterBroker, Response};
use minikafka_metadata::{BrokerHistory, MetadataLoss, UsedIds};
use minikafka_model::{BrokerEpoch, BrokerId, ErrorCode, IncarnationId, ProducerId, Uuid, WallMs};
use minikafka_quorum::{Cursor, Next};

use crate::cluster::{Cluster, NO_SNAPSHOTS, copy, registration};

const BROKER: BrokerId = BrokerId(0);

fn register(
    cluster: &mut Cluster,
    incarnation: u128,
    history: Option<BrokerHistory>,
) -> Result<BrokerEpoch, ErrorCode> {
    let Command::RegisterBroker(first) = registration(BROKER.0) else { unreachable!() };
    let again = RegisterBroker { incarnation: IncarnationId(Uuid(incarnation)), history, ..first };
    match cluster.request(Command::RegisterBroker(again)).unwrap() {
        Ok(Response::Registered(epoch)) => Ok(epoch),
        Ok(Response::Refused(refusal)) => Err(refusal.code),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.code),
    }
}

fn used_ids(cluster: &mut Cluster) -> UsedIds {
    cluster.converge(3);
    let engine = &cluster.engines[&0];
    let checksum =
        match engine.feed().next(&mut Cursor::after(None, cluster.now.mono), usize::MAX, usize::MAX) {
            Next::Entries(entries) => entries.last().map(|it| crc32fast::hash(&it.records)),
            _ => None,
        };
    UsedIds::of(engine.image(), checksum, engine.image().brokers()[&BROKER].epoch).unwrap()
}

fn allocate(cluster: &mut Cluster) -> ProducerId {
    let from = BrokerIdentity { broker: BROKER, epoch: used_ids(cluster).broker_epoch };
    match cluster.request(Command::AllocateProducerIds(from)) {
        Some(Ok(Response::ProducerIds { first, .. })) => first,
        other => panic!("{other:?}"),
    }
}

/// Makes changes and loses them. Both histories begin with a restart, so they have the same terms.
fn lose(cluster: &mut Cluster, changes: impl FnOnce(&mut Cluster)) -> UsedIds {
    let backup = cluster.disks.iter().map(copy).collect();
    cluster.start_all();
    changes(cluster);
    let used = used_ids(cluster);
    cluster.disks = backup;
    cluster.start_all();
    used
}

fn allocate_many(cluster: &mut Cluster) {
    for _ in 0..10 {
        allocate(cluster);
    }
}

#[test]
fn a_loss_is_found_whatever_the_length_of_the_new_log() {
    for (voters, growth) in [(1, 0), (1, 20), (3, 0), (3, 20)] {
        let mut cluster = Cluster::new(voters, NO_SNAPSHOTS);
        let used = lose(&mut cluster, allocate_many);
        (0..growth).for_each(|broker| assert!(cluster.register(10 + broker)));
        let history = |loss| Some(BrokerHistory { used, loss });
        assert_eq!(
            register(&mut cluster, 1, history(MetadataLoss::Unknown)),
            Err(ErrorCode::OffsetOutOfRange)
        );
        assert!(allocate(&mut cluster) >= used.next_producer_id);
        let epoch = register(&mut cluster, 1, history(MetadataLoss::Accepted)).unwrap();
        assert!(epoch.0 > used.applied.offset.0);

        let current = BrokerHistory { used: used_ids(&mut cluster), loss: MetadataLoss::Unknown };
        assert!(register(&mut cluster, 2, Some(current)).is_ok());
    }
}

#[test]
fn a_lost_registration_is_found_behind_a_snapshot() {
    let mut cluster = Cluster::new(1, 1);
    let used = lose(&mut cluster, |it| assert!(register(it, 1, None).is_ok()));
    allocate_many(&mut cluster);
    let history = BrokerHistory { used, loss: MetadataLoss::Unknown };
    assert_eq!(register(&mut cluster, 2, Some(history)), Err(ErrorCode::OffsetOutOfRange));
}

#[test]
fn a_leader_without_a_majority_reports_no_loss() {
    let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
    let mut used = used_ids(&mut cluster);
    used.applied.offset.0 += 5;
    let leader = cluster.leader();
    (0..3).filter(|node| Some(*node) != leader).for_each(|node| cluster.kill(node));
    let history = BrokerHistory { used, loss: MetadataLoss::Unknown };
    assert_eq!(register(&mut cluster, 1, Some(history)), Err(ErrorCode::RequestTimedOut));
}

#[test]
fn producer_ids_are_new_although_no_broker_reports_the_loss() {
    let mut cluster = Cluster::new(1, NO_SNAPSHOTS);
    cluster.now.wall = WallMs(1_800_000_000_000);
    assert_eq!(allocate(&mut cluster), ProducerId(0));
    let used = lose(&mut cluster, allocate_many);
    cluster.now.wall.0 += 1000;
    assert!(allocate(&mut cluster) >= used.next_producer_id);
}
