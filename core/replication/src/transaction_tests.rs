//! Transactional writes and markers on a leader.

use std::path::Path;
use std::sync::Arc;

use minikafka_model::batch::{Batch, BatchBuilder, CheckRules, CompressionType, Marker, ProducerStamp};
use minikafka_model::*;
use minikafka_storage::{Disk, Log, LogConfig, Opening, SimDisk};

use crate::*;

const NOW: Now = Now { mono: Mono(0), wall: WallMs(0) };
const OK: ErrorCode = ErrorCode::None;
const V1: bool = false;
const V2: bool = true;

fn stamp(epoch: i16, sequence: i32) -> ProducerStamp {
    ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(epoch), sequence: Sequence(sequence) }
}

fn abort(epoch: i16) -> Marker {
    Marker { producer: ProducerId(7), epoch: ProducerEpoch(epoch), commit: false, coordinator_epoch: 1 }
}

fn code(result: Result<Produced, TransactionRefusal>) -> ErrorCode {
    match result {
        Ok(Produced::Done(_)) => OK,
        Ok(Produced::Refused(ProduceRefusal::Producer { refusal, .. })) => refusal.code(),
        Ok(other) => panic!("{other:?}"),
        Err(refusal) => refusal.code(),
    }
}

struct Partition(Replica);

impl Partition {
    fn new() -> Partition {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let opening = Opening {
            clean: false,
            recovery_point: None,
            start_offset: None,
            high_watermark: None,
            now: NOW.wall,
        };
        let (log, _) = Log::open(&disk, Path::new("/t-0"), LogConfig::default(), opening).unwrap();
        let at = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
        let mut partition = Partition(Replica::new(at, BrokerId(1), log, None, ReplicaConfig::default()));
        partition.elect(0, &[1]);
        partition
    }

    /// Starts a leader epoch. The first member of the ISR leads, and broker 2 never fetches.
    fn elect(&mut self, epoch: i32, isr: &[i32]) {
        let partition = PartitionMetadata {
            adding: Default::default(),
            needed_by_reassignment: Default::default(),
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: isr.iter().copied().map(BrokerId).collect(),
            leader: Some(BrokerId(isr[0])),
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            recovery: Recovery::Recovered,
            displacement: minikafka_metadata::Displacement::default(),
        };
        let metadata = ReplicaMetadata {
            partition,
            brokers: Arc::default(),
            config: ReplicaConfig::default(),
            log_config: LogConfig::default(),
        };
        self.0.metadata(NOW, metadata, &mut Vec::new());
        self.0.epochs_written(NOW, LeaderEpoch(epoch), &mut Vec::new());
    }

    fn guard(&mut self, stamp: ProducerStamp, v2: bool) -> Option<VerificationGuard> {
        self.0.begin_verification(stamp, v2).ok()
    }

    fn append(
        &mut self,
        mut builder: BatchBuilder,
        stamp: ProducerStamp,
        guard: Option<VerificationGuard>,
    ) -> ErrorCode {
        builder.push(0, None, None, &[]);
        let batch = Batch::from_client(builder.finish(CompressionType::None, Some(stamp)).unwrap()).unwrap();
        let batch = batch.check(&CheckRules::default(), NOW.wall);
        let produce =
            Produce { batch, acks: Acks::Leader, required_isr: 0, ticket: Ticket(0), deadline: NOW.mono };
        let mut writes = vec![ClientWrite { produce, guard, is_early: false }];
        code(self.0.produce(NOW, &mut writes, &mut Vec::new()).remove(0))
    }

    fn write(&mut self, stamp: ProducerStamp, guard: Option<VerificationGuard>) -> ErrorCode {
        let mut builder = BatchBuilder::new();
        builder.set_transactional();
        self.append(builder, stamp, guard)
    }

    fn verified(&mut self, stamp: ProducerStamp, v2: bool) -> ErrorCode {
        let guard = self.guard(stamp, v2);
        self.write(stamp, guard)
    }

    fn mark(&mut self, marker: Marker, v2: bool) -> ErrorCode {
        let write = WriteMarker { marker, v2, acks: Acks::Leader, ticket: Ticket(0), deadline: NOW.mono };
        code(self.0.write_marker(NOW, write, &mut Vec::new()))
    }

    fn is_stable(&self) -> bool {
        self.0.last_stable_offset() == self.0.bounds().map(|it| it.log_end)
    }
}

#[test]
fn only_a_verified_write_opens_a_transaction() {
    let mut it = Partition::new();
    let foreign = it.guard(ProducerStamp { id: ProducerId(8), ..stamp(0, 0) }, V1);
    assert_eq!([None, foreign].map(|guard| it.write(stamp(0, 0), guard)), [ErrorCode::InvalidTxnState; 2]);
    assert_eq!(it.verified(stamp(0, 0), V1), OK);
    assert!(it.guard(stamp(0, 1), V1).unwrap().is_ongoing());
    assert_eq!(it.write(stamp(0, 1), None), OK);
    assert_eq!(it.write(stamp(1, 0), None), ErrorCode::InvalidTxnState);
    assert_eq!(it.append(BatchBuilder::new(), stamp(0, 2), None), ErrorCode::InvalidTxnState);
    assert_eq!(it.mark(abort(0), V1), OK);
    assert_eq!(it.write(stamp(0, 1), None), OK, "a duplicate gets its original result");
    assert!(it.is_stable());
}

#[test]
fn kafka_14561_a_write_that_its_marker_overtakes_is_rejected() {
    for (v2, error) in [(V1, ErrorCode::InvalidTxnState), (V2, ErrorCode::InvalidProducerEpoch)] {
        for earlier_writes in 0..2 {
            let mut it = Partition::new();
            (0..earlier_writes).for_each(|sequence| assert_eq!(it.verified(stamp(0, sequence), v2), OK));
            let guard = it.guard(stamp(0, earlier_writes), v2);
            assert_eq!(it.mark(abort(v2.into()), v2), OK);
            assert_eq!(it.write(stamp(0, earlier_writes), guard), error);
            assert!(it.is_stable());
        }
    }
}

#[test]
fn the_marker_of_the_previous_transaction_leaves_a_version_2_guard_valid() {
    let mut it = Partition::new();
    assert_eq!(it.verified(stamp(0, 0), V2), OK);
    let guard = it.guard(stamp(1, 0), V2);
    assert!(!guard.unwrap().is_ongoing());
    assert_eq!((it.mark(abort(1), V2), it.write(stamp(1, 0), guard)), (OK, OK));
}

#[test]
fn a_guard_and_the_marker_that_ends_it_outlast_an_epoch_of_the_same_leader() {
    for (ended, expected) in [(false, OK), (true, ErrorCode::InvalidTxnState)] {
        let mut it = Partition::new();
        let guard = it.guard(stamp(0, 0), V1);
        if ended {
            it.mark(abort(0), V1);
        }
        it.elect(1, &[1]);
        assert_eq!(it.write(stamp(0, 0), guard), expected);
    }
}

#[test]
fn a_guard_expires_when_the_leader_may_have_forgotten_its_marker() {
    for new_epoch in [true, false] {
        let mut it = Partition::new();
        let guard = it.guard(stamp(0, 0), V1);
        for id in 7..if new_epoch { 8 } else { 5000 } {
            it.mark(Marker { producer: ProducerId(id), ..abort(0) }, V1);
        }
        it.elect(if new_epoch { 2 } else { 0 }, &[1]);
        assert_eq!(it.write(stamp(0, 0), guard), ErrorCode::NotEnoughReplicas);
        assert_eq!(it.verified(stamp(0, 0), V1), OK);
    }
}

#[test]
fn a_batch_cannot_overtake_one_that_is_being_verified() {
    let mut it = Partition::new();
    assert_eq!(it.verified(stamp(0, 5), V2), ErrorCode::OutOfOrderSequenceNumber);
    let first = it.guard(stamp(0, 3), V1);
    assert_eq!(it.verified(stamp(0, 4), V1), ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!((it.write(stamp(0, 3), first), it.verified(stamp(0, 4), V1)), (OK, OK));
}

#[test]
fn kafka_19999_a_marker_may_be_repeated_until_the_next_transaction_begins() {
    let mut it = Partition::new();
    assert_eq!([it.verified(stamp(0, 0), V2), it.mark(abort(1), V2), it.mark(abort(1), V2)], [OK; 3]);
    assert_eq!(it.verified(stamp(1, 0), V2), OK);
    assert_eq!([it.mark(abort(1), V2), it.mark(abort(0), V1)], [ErrorCode::InvalidProducerEpoch; 2]);
    assert_eq!(
        it.mark(Marker { coordinator_epoch: 0, ..abort(2) }, V2),
        ErrorCode::TransactionCoordinatorFenced
    );
    assert!(!it.is_stable());
}

#[test]
fn read_committed_waits_for_the_marker_to_be_replicated() {
    let mut it = Partition::new();
    let read = |it: &Partition| {
        let limit = ReadLimit { max_bytes: 1000, at_least_one: true };
        let fetch = ConsumerFetch {
            leader_epoch: None,
            position: Offset(0),
            last_epoch: None,
            follower_may_serve: true,
            limit,
        };
        match it.0.consumer_fetch(&fetch, Isolation::ReadCommitted) {
            ConsumerFetchResult::Read { plan, .. } => {
                Some(plan.run(Isolation::ReadCommitted, None).unwrap().1.len())
            }
            _ => None,
        }
    };
    it.verified(stamp(0, 0), V1);
    it.elect(1, &[1, 2]);
    it.mark(abort(0), V1);
    let list = |spec| it.0.list_offsets(None, spec, false, Isolation::ReadCommitted);
    assert!(matches!(list(OffsetSpec::Latest), ListOffsetsResult::At { offset: Offset(0), .. }));
    let ListOffsetsResult::Lookup(by_time) = list(OffsetSpec::AtOrAfter(NOW.wall)) else {
        panic!("no lookup")
    };
    assert!(matches!(by_time.run(), Ok(ListOffsetsResult::NotFound)));
    assert_eq!((read(&it), it.0.all_replicas_in_sync()), (None, true));
    it.elect(2, &[1]);
    assert_eq!((read(&it), it.0.all_replicas_in_sync()), (Some(1), false));
    it.elect(3, &[2, 1]);
    assert_eq!((read(&it), it.mark(abort(0), V1)), (Some(1), ErrorCode::NotLeaderOrFollower));
}
