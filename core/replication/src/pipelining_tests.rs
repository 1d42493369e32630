//! Which writes are held, and that appending batches together has the outcome of appending them one by one.

use std::path::Path;
use std::sync::Arc;

use minikafka_model::batch::{
    Batch, BatchBuilder, CheckRules, CompressionType, ProducerStamp, TimestampType,
};
use minikafka_model::*;
use minikafka_storage::{Disk, Log, LogConfig, Opening, SimDisk};

use crate::*;

const NOW: Now = Now { mono: Mono(0), wall: WallMs(0) };
/// Holds five batches.
const SEGMENT_BYTES: u32 = 1000;

/// The leader of two replicas, of which two must be in sync. The follower never fetches.
fn leader(isr: &[i32]) -> (Replica, SimDisk) {
    let (mut replica, disk) = elected(isr);
    replica.epochs_written(NOW, LeaderEpoch(0), &mut Vec::new());
    (replica, disk)
}

/// The same leader, before its epoch is on disk.
fn elected(isr: &[i32]) -> (Replica, SimDisk) {
    let sim = SimDisk::new();
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    let opening = Opening {
        clean: false,
        recovery_point: None,
        start_offset: None,
        high_watermark: None,
        now: NOW.wall,
    };
    let log_config = LogConfig { segment_bytes: SEGMENT_BYTES, ..LogConfig::default() };
    let (log, _) = Log::open(&disk, Path::new("/t-0"), log_config.clone(), opening).unwrap();
    let at = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
    let config = ReplicaConfig { min_insync_replicas: 2, ..ReplicaConfig::default() };
    let mut replica = Replica::new(at, BrokerId(1), log, None, config.clone());
    let partition = PartitionMetadata {
        adding: Default::default(),
        needed_by_reassignment: Default::default(),
        replicas: vec![BrokerId(1), BrokerId(2)],
        isr: isr.iter().copied().map(BrokerId).collect(),
        leader: Some(BrokerId(isr[0])),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        recovery: Recovery::Recovered,
        displacement: minikafka_metadata::Displacement::default(),
    };
    replica.metadata(
        NOW,
        ReplicaMetadata { partition, brokers: Arc::default(), config, log_config },
        &mut Vec::new(),
    );
    (replica, sim)
}

#[derive(Debug, Clone, Copy)]
enum Write {
    Plain(Acks),
    /// A producer id, an epoch and a sequence.
    Idempotent(i64, i16, i32),
    Transactional(i32),
    Corrupt,
    TooLarge,
}

impl Write {
    fn in_turn(self, ticket: usize) -> ClientWrite {
        let stamp = |id, epoch, sequence| ProducerStamp {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            sequence: Sequence(sequence),
        };
        let mut builder = BatchBuilder::new();
        builder.push(0, None, Some(&vec![0; if let Write::TooLarge = self { 2000 } else { 120 }]), &[]);
        let producer = match self {
            Write::Idempotent(id, epoch, sequence) => Some(stamp(id, epoch, sequence)),
            Write::Transactional(sequence) => {
                builder.set_transactional();
                Some(stamp(7, 0, sequence))
            }
            _ => None,
        };
        let mut bytes = builder.finish(CompressionType::None, producer).unwrap().to_vec();
        bytes[100] ^= u8::from(matches!(self, Write::Corrupt));
        let batch =
            Batch::from_client(bytes.into()).and_then(|it| it.check(&CheckRules::default(), NOW.wall));
        let acks = if let Write::Plain(acks) = self { acks } else { Acks::All };
        let produce =
            Produce { batch, acks, required_isr: 0, ticket: Ticket(ticket as u64), deadline: Mono(1) };
        ClientWrite { produce, guard: None, is_early: false }
    }
}

fn in_turn(writes: &[Write]) -> Vec<ClientWrite> {
    writes.iter().enumerate().map(|(ticket, write)| write.in_turn(ticket)).collect()
}

fn early(writes: &[Write]) -> Vec<ClientWrite> {
    in_turn(writes).into_iter().map(|write| ClientWrite { is_early: true, ..write }).collect()
}

/// `prepare` runs on both leaders first.
fn assert_same_outcome(isr: &[i32], writes: &[Write], prepare: impl Fn(&mut Replica, &SimDisk)) {
    let outcome = |together: bool| {
        let (mut replica, disk) = leader(isr);
        let out = &mut Vec::new();
        prepare(&mut replica, &disk);
        let results = if together {
            replica.produce(NOW, &mut in_turn(writes), out)
        } else {
            in_turn(writes).into_iter().flat_map(|it| replica.produce(NOW, &mut vec![it], out)).collect()
        };
        let segments =
            disk.files().into_iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "log"));
        let segments: Vec<_> = segments.map(|(path, _)| disk.content(&path).unwrap()).collect();
        (results, segments, replica.log().unwrap().producers().clone(), replica.status().waiting_writes)
    };
    assert_eq!(outcome(true), outcome(false), "{writes:?} with the ISR {isr:?}");
}

fn append(replica: &mut Replica, write: Write, guard: Option<VerificationGuard>) {
    let produced =
        replica.produce(NOW, &mut vec![ClientWrite { guard, ..write.in_turn(9) }], &mut Vec::new());
    assert!(matches!(produced[..], [Ok(_)]), "{produced:?}");
}

#[test]
fn every_pair_of_writes_has_the_outcome_of_separate_appends() {
    use Write::*;
    let sequences = (0..3).flat_map(|it| [Idempotent(7, 0, it), Idempotent(7, 1, it), Idempotent(8, 0, it)]);
    let others =
        [Plain(Acks::All), Plain(Acks::Leader), Transactional(0), Transactional(1), Corrupt, TooLarge];
    let all: Vec<Write> = sequences.chain(others).collect();
    for pair in all.iter().flat_map(|first| all.iter().map(|second| [*first, *second])) {
        for isr in [&[1, 2][..], &[1], &[2, 1]] {
            assert_same_outcome(isr, &pair, |_, _| {});
        }
        assert_same_outcome(&[1, 2], &pair, |replica, _| {
            append(replica, Idempotent(7, 0, 0), None);
            append(replica, Idempotent(8, 0, 0), None);
        });
        assert_same_outcome(&[1, 2], &pair, |replica, _| {
            let stamp = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), sequence: Sequence(0) };
            let guard = replica.begin_verification(stamp, false).ok();
            append(replica, Transactional(0), guard);
        });
    }
}

#[test]
fn a_disk_that_fills_after_a_roll_refuses_only_what_it_has_not_stored() {
    assert_same_outcome(&[1, 2], &[Write::Plain(Acks::All); 6], |_, disk| {
        disk.set_capacity(Some(disk.used() + u64::from(SEGMENT_BYTES)));
    });
}

#[test]
fn a_write_that_would_be_refused_is_left_with_those_behind_it() {
    use Write::*;
    for refused in [Plain(Acks::All), Corrupt, TooLarge, Transactional(0), Idempotent(7, 0, 5)] {
        let (mut replica, _) = leader(if let Plain(_) = refused { &[1] } else { &[1, 2] });
        if let Idempotent(..) = refused {
            append(&mut replica, Idempotent(7, 0, 0), None);
        }
        let mut writes = early(&[Plain(Acks::Leader), refused, Plain(Acks::Leader)]);
        let results = replica.produce(NOW, &mut writes, &mut Vec::new());
        assert!(matches!(results[..], [Ok(Produced::Done(_))]), "{refused:?}: {results:?}");
        assert_eq!(writes.len(), 2);

        writes[0].is_early = false;
        let results = replica.produce(NOW, &mut writes, &mut Vec::new());
        let is_refused_in_turn =
            matches!(results[..], [Err(_) | Ok(Produced::Refused(_)), Ok(Produced::Done(_))]);
        assert!(is_refused_in_turn, "{refused:?}: {results:?}");
    }
}

#[test]
fn a_new_leader_holds_every_write_until_its_epoch_is_on_disk() {
    for count in [1, 2] {
        let (mut replica, _) = elected(&[1, 2]);
        let mut writes = in_turn(&[Write::Plain(Acks::Leader); 2][..count]);
        assert_eq!(replica.produce(NOW, &mut writes, &mut Vec::new()), []);

        replica.epochs_written(NOW, LeaderEpoch(0), &mut Vec::new());
        replica.produce(NOW, &mut writes, &mut Vec::new());
        assert_eq!(replica.bounds().unwrap().log_end, Offset(count as i64));
    }
}

#[test]
fn a_batch_whose_timestamps_were_not_checked_gets_the_brokers_time() {
    let (mut replica, _) = leader(&[1, 2]);
    let mut builder = BatchBuilder::new();
    builder.push(i64::MAX / 2, None, None, &[]);
    let received = Batch::from_client(builder.finish(CompressionType::None, None).unwrap()).unwrap();

    // The replica still has `CreateTime`.
    let rules = CheckRules { timestamp_type: TimestampType::LogAppendTime, ..CheckRules::default() };
    let mut write = Write::Plain(Acks::Leader).in_turn(0);
    write.produce.batch = received.check(&rules, NOW.wall);

    let produced = replica.produce(NOW, &mut vec![write], &mut Vec::new());
    let [Ok(Produced::Done(written))] = produced[..] else { panic!("{produced:?}") };
    assert_eq!(written.log_append_time, Some(NOW.wall));
}

#[test]
fn an_early_write_does_not_time_out_at_its_provisional_deadline() {
    for count in [1, 2] {
        let (mut replica, _) = leader(&[1, 2]);
        replica.produce(NOW, &mut early(&[Write::Plain(Acks::All); 2][..count]), &mut Vec::new());

        let mut out = Vec::new();
        replica.tick(Mono(1), &mut out);
        let expired_early =
            |effect: &Effect| matches!(effect, Effect::Produced { done: ProduceDone::ExpiredEarly(_), .. });
        assert!(out.len() == count && out.iter().all(expired_early), "{out:?}");
    }
}

#[test]
fn a_write_resumes_only_in_its_leadership_and_waits_only_with_enough_replicas() {
    let deadline = NOW.mono.after(std::time::Duration::from_millis(1));
    for (isr, leader_since, wake) in
        [(&[1, 2][..], 0, Some(deadline)), (&[1, 2], -1, None), (&[1], 0, Some(NOW.mono))]
    {
        let (mut replica, _) = leader(isr);
        let produced = replica.produce(NOW, &mut in_turn(&[Write::Plain(Acks::Leader)]), &mut Vec::new());
        let [Ok(Produced::Done(written))] = produced[..] else { panic!("{produced:?}") };
        let resumed =
            replica.resume_write(NOW.mono, LeaderEpoch(leader_since), written, 0, Ticket(1), deadline);
        assert_eq!(resumed, wake.map(|_| Produced::Waiting(written)));
        assert_eq!(replica.as_leader().unwrap().0.purgatory.next_deadline(), wake);
    }
}

#[test]
fn a_resumed_write_that_is_committed_succeeds_only_with_the_copies_that_it_requires() {
    let (mut replica, _) = leader(&[1, 2]);
    let produced = replica.produce(NOW, &mut in_turn(&[Write::Plain(Acks::Leader)]), &mut Vec::new());
    let [Ok(Produced::Done(written))] = produced[..] else { panic!("{produced:?}") };
    replica.online_mut().unwrap().state.high_watermark = Offset(1);
    let resume = |replica: &mut Replica, required| {
        replica.resume_write(NOW.mono, LeaderEpoch(0), written, required, Ticket(1), NOW.mono)
    };
    assert_eq!(resume(&mut replica, 2), Some(Produced::Done(written)));
    assert_eq!(resume(&mut replica, 3), Some(Produced::TooFewCopies(written)));

    // The follower reports that it has lost the record.
    let followers = &mut replica.online_mut().unwrap().role.as_leader_mut().unwrap().followers;
    followers.get_mut(&BrokerId(2)).unwrap().acknowledged = Some(Offset(0));
    assert_eq!(resume(&mut replica, 2), Some(Produced::TooFewCopies(written)));
}

#[test]
fn early_writes_that_require_more_replicas_are_held() {
    let (mut replica, _) = leader(&[1, 2]);
    let mut writes = early(&[Write::Plain(Acks::All); 2]);
    writes.iter_mut().for_each(|write| write.produce.required_isr = 3);
    assert_eq!(replica.produce(NOW, &mut writes, &mut Vec::new()), []);
    assert_eq!((writes.len(), replica.bounds().unwrap().log_end), (2, Offset(0)));
}

#[test]
fn pipelined_batches_cost_the_disk_operations_of_one() {
    let operations = |count: i32| {
        let (mut replica, disk) = leader(&[1, 2]);
        let writes: Vec<_> = (0..count).map(|sequence| Write::Idempotent(7, 0, sequence)).collect();
        replica.produce(NOW, &mut in_turn(&writes), &mut Vec::new());
        assert_eq!(replica.bounds().unwrap().log_end, Offset(count.into()));
        disk.ops()
    };
    assert_eq!(operations(5), operations(1));
}

#[test]
fn a_full_disk_stores_none_of_a_shared_write_and_accepts_the_retry() {
    let (mut replica, disk) = leader(&[1, 2]);
    let out = &mut Vec::new();
    let writes = [0, 1, 2].map(|sequence| Write::Idempotent(7, 0, sequence));
    disk.set_capacity(Some(disk.used() + 300));
    for result in replica.produce(NOW, &mut in_turn(&writes), out) {
        assert!(matches!(result, Ok(Produced::Refused(ProduceRefusal::NotWritten { .. }))), "{result:?}");
    }
    assert_eq!(replica.bounds().unwrap().log_end, Offset(0));
    disk.set_capacity(None);
    let overtaking = replica.produce(NOW, &mut in_turn(&writes[1..]), out);
    assert!(
        matches!(overtaking[0], Ok(Produced::Refused(ProduceRefusal::Producer { .. }))),
        "{overtaking:?}"
    );
    replica.produce(NOW, &mut in_turn(&writes), out);
    assert_eq!(replica.bounds().unwrap().log_end, Offset(3));
}
