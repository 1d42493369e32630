//! The epochs that are skipped when a broker has seen metadata that the controllers lost.

use minikafka_control::{Command, Decision, Faults, RegisterBroker, Response};
use minikafka_metadata::{BrokerHistory, MINIKAFKA_VERSION, MetadataLoss, PartitionState, Record, UsedIds};
use minikafka_model::{BrokerEpoch, BrokerId, PartitionEpoch, PartitionIndex, TopicId, TopicPartition, Uuid};

use crate::world::World;

const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(777)), partition: PartitionIndex::ZERO };

/// A cluster with one partition, whose broker is not among those that return.
fn restored(level: u16) -> World {
    let mut world = World::new(Faults::default());
    let records = [
        Record::FeatureLevel { name: MINIKAFKA_VERSION.to_owned(), level },
        Record::Topic { id: AT.topic, name: "t".to_owned() },
        Record::Partition { at: AT, state: PartitionState::created(vec![BrokerId(9)], vec![None], vec![]) },
    ];
    let next = world.moment().next;
    world.image.apply(next, &records).unwrap();
    world.take_over();
    world
}

fn register(world: &mut World, broker: i32, used_epoch: i32) -> Decision {
    let known = UsedIds::of(&world.image, None, BrokerEpoch(1)).unwrap();
    let used = UsedIds { partition_epoch: PartitionEpoch(used_epoch), ..known };
    let history = Some(BrokerHistory { used, loss: MetadataLoss::Accepted });
    let registration = RegisterBroker { history, ..world.registration(BrokerId(broker), true) };
    world.command(Command::RegisterBroker(registration))
}

fn leader_epochs(decision: &Decision) -> Vec<i32> {
    let epoch = |record: &Record| match record {
        Record::PartitionChange(change) => Some(change.leader_epoch.0),
        _ => None,
    };
    decision.records.iter().filter_map(epoch).collect()
}

#[test]
fn the_first_report_covers_brokers_that_return_later() {
    let mut world = restored(1);
    assert_eq!(leader_epochs(&register(&mut world, 1, 7)), [100_007]);
    assert!(leader_epochs(&register(&mut world, 2, 30)).is_empty());
    assert_eq!(leader_epochs(&register(&mut world, 3, 100_009)), [200_009], "it has seen an earlier skip");
    assert!(matches!(register(&mut world, 4, i32::MAX).answer, Response::Registered(_)));
}

#[test]
fn epochs_are_skipped_at_level_0_too() {
    assert_eq!(leader_epochs(&register(&mut restored(0), 1, 7)), [100_007]);
}
