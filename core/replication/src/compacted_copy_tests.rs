//! Which logs a follower continues with compacted batches.
//!
//! The partition has an aborted record at offset 0, its marker at 1, a record of the same producer at 2 and
//! the COMMIT marker at 3. Broker 1 has them all, and broker 2 has removed the first two. Broker 3 follows.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::batch::{Batch, BatchBuilder, CheckRules, CompressionType, Marker, ProducerStamp};
use minikafka_model::*;
use minikafka_storage::{Disk, Log, LogConfig, Opening, SimDisk, SimFault, SimOp, Unsynced};

use crate::*;

const NOW: Now = Now { mono: Mono(0), wall: WallMs(0) };
const ME: BrokerId = BrokerId(3);
const END: i64 = 4;

fn batch(offset: i64) -> Bytes {
    let producer = ProducerId(7);
    let epoch = ProducerEpoch(0);
    let batch = if offset % 2 == 1 {
        Marker { producer, epoch, commit: offset == 3, coordinator_epoch: 0 }.to_batch(NOW.wall)
    } else {
        let mut builder = BatchBuilder::new();
        builder.set_transactional();
        builder.push(0, Some(b"k"), Some(b"v"), &[]);
        let stamp = ProducerStamp { id: producer, epoch, sequence: Sequence(0) };
        let bytes = builder.finish(CompressionType::None, Some(stamp)).unwrap();
        Batch::from_client(bytes).unwrap().check(&CheckRules::default(), NOW.wall).unwrap()
    };
    batch.assign(Offset(offset), LeaderEpoch(0), None).bytes().clone()
}

struct Follower {
    disk: SimDisk,
    replica: Replica,
    replicas: Vec<i32>,
    is_being_added: bool,
    is_compacted: bool,
    leader_epoch: LeaderEpoch,
}

fn open(disk: &SimDisk, compact: bool) -> Replica {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let opening = Opening {
        clean: false,
        recovery_point: None,
        start_offset: None,
        high_watermark: None,
        now: NOW.wall,
    };
    let config = LogConfig { compact, ..LogConfig::default() };
    let (log, _) = Log::open(&disk, Path::new("/t-0"), config, opening).unwrap();
    let at = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
    let mut replica = Replica::new(at, ME, log, None, ReplicaConfig::default());
    replica.mark_assignment_unbroken();
    replica
}

impl Follower {
    fn new(replicas: &[i32], is_compacted: bool) -> Follower {
        let disk = SimDisk::new();
        let replica = open(&disk, is_compacted);
        let replicas = replicas.to_vec();
        Follower {
            disk,
            replica,
            replicas,
            is_being_added: false,
            is_compacted,
            leader_epoch: LeaderEpoch(0),
        }
    }

    /// Has copied the aborted record from broker 1 in epoch 1.
    fn copying(replicas: &[i32]) -> Follower {
        let mut follower = Follower::new(replicas, true);
        follower.follow(1, 1);
        follower.receive(&[0], END);
        follower
    }

    fn restart(&mut self) {
        self.replica.with_log(&mut Vec::new(), |log, _| log.sync()).unwrap();
        self.disk.power_loss(Unsynced::Lost);
        self.replica = open(&self.disk, self.is_compacted);
    }

    fn follow(&mut self, leader: i32, epoch: i32) {
        self.leader_epoch = LeaderEpoch(epoch);
        let partition = PartitionMetadata {
            adding: self.is_being_added.then_some(ME).into_iter().collect(),
            needed_by_reassignment: Default::default(),
            replicas: self.replicas.iter().copied().map(BrokerId).collect(),
            isr: [BrokerId(leader)].into(),
            leader: Some(BrokerId(leader)),
            leader_epoch: self.leader_epoch,
            partition_epoch: PartitionEpoch(epoch),
            recovery: Recovery::Recovered,
            displacement: minikafka_metadata::Displacement::default(),
        };
        let log_config = LogConfig { compact: self.is_compacted, ..LogConfig::default() };
        let metadata = ReplicaMetadata {
            partition,
            brokers: Arc::default(),
            config: ReplicaConfig::default(),
            log_config,
        };
        self.replica.metadata(NOW, metadata, &mut Vec::new());
    }

    /// Applies a response with the batches at these offsets, and returns the log end.
    fn receive(&mut self, offsets: &[i64], high_watermark: i64) -> i64 {
        let generation = self.replica.restart_fetch().unwrap().generation;
        let answer = FetchResponse::Data {
            records: offsets.iter().copied().map(batch).collect(),
            high_watermark: Offset(high_watermark),
            log_start: Offset(0),
        };
        if self.replica.fetched(NOW, Fetched { generation, answer }, &mut Vec::new()) == Next::Held {
            self.replica.epochs_written(NOW, self.leader_epoch, &mut Vec::new());
        }
        self.replica.bounds().unwrap().log_end.0
    }

    /// Whether the log is continued over a gap. If it is discarded instead, the second attempt must succeed.
    fn continues_over_gap(&mut self) -> bool {
        let end = self.receive(&[2], END);
        if end == 0 {
            self.receive(&[2], END);
        }
        assert_eq!(self.receive(&[3], END), END);
        assert!(!self.has_source_file(), "the copy is finished");
        end > 0
    }

    fn has_source_file(&self) -> bool {
        self.disk.files().iter().any(|(path, _)| path.to_string_lossy().contains("copied-from"))
    }
}

#[test]
fn a_copy_is_continued_over_a_gap_only_from_the_same_log() {
    let cases: [(&[i32], i32, i32, bool); 6] = [
        (&[1, 2, 3], 2, 2, false),
        (&[2, 3], 2, 2, false),
        (&[1, 2, 3], 1, 1, true),
        (&[1, 2, 3], 1, 2, true),
        // Broker 2 may have led in epoch 2, and repaired broker 1.
        (&[1, 2, 3], 1, 3, false),
        (&[1, 3], 1, 3, true),
    ];
    for (replicas, leader, epoch, continues) in cases {
        for restarts in [false, true] {
            let mut follower = Follower::copying(replicas);
            if restarts {
                follower.restart();
            }
            follower.follow(leader, epoch);
            assert_eq!(follower.continues_over_gap(), continues, "{replicas:?} {leader} {epoch} {restarts}");
        }
    }
}

#[test]
fn a_second_leader_without_gaps_completes_the_copy() {
    let mut follower = Follower::copying(&[1, 2, 3]);
    follower.follow(2, 2);
    assert_eq!([follower.receive(&[1], END), follower.receive(&[2, 3], END)], [2, END]);
    assert!(!follower.has_source_file());
}

#[test]
fn a_copy_from_two_leaders_stays_one_after_a_restart() {
    let mut follower = Follower::copying(&[1, 2, 3]);
    follower.follow(2, 2);
    follower.receive(&[], END);
    follower.restart();
    follower.follow(2, 2);
    assert!(!follower.continues_over_gap());
}

#[test]
fn the_second_copy_is_protected_like_the_first() {
    let mut follower = Follower::new(&[1, 2, 3], true);
    follower.follow(2, 1);
    follower.receive(&[0], END);
    follower.follow(1, 2);
    assert_eq!([follower.receive(&[2], END), follower.receive(&[0], END)], [0, 1]);
    follower.follow(2, 3);
    assert!(!follower.continues_over_gap());
}

#[test]
fn a_log_that_has_reached_the_high_watermark_is_continued_by_any_leader() {
    for is_shortened in [false, true] {
        let mut follower = Follower::new(&[1, 2, 3], true);
        follower.follow(1, 1);
        follower.receive(&[0], 1);
        follower.restart();
        if is_shortened {
            follower.replica.mark_shortened();
        }
        follower.follow(2, 5);
        assert_eq!(follower.continues_over_gap(), !is_shortened);
    }
}

#[test]
fn a_copy_without_a_stored_source_is_continued_only_if_it_can_have_but_one() {
    for (replicas, continues) in [(&[1, 3][..], true), (&[1, 2, 3], false)] {
        for is_being_added in [false, true] {
            // Like a copy that an earlier release has begun, this one has no file.
            let mut follower = Follower { is_being_added, ..Follower::new(replicas, false) };
            follower.follow(1, 1);
            follower.receive(&[0], END);
            assert!(!follower.has_source_file());

            follower.restart();
            if !is_being_added {
                follower.replica.mark_displaced();
            }
            follower.follow(1, 1);
            assert_eq!(follower.continues_over_gap(), continues);
        }
    }
}

#[test]
fn a_repair_that_begins_with_its_old_records_is_a_copy_too() {
    let mut follower = Follower::new(&[1, 2, 3], true);
    follower.follow(1, 1);
    let old = SetAsideBatches { records: batch(0), log_start: Offset(0), high_watermark: Offset(1) };
    assert!(follower.replica.append_set_aside(NOW.wall, old, &mut Vec::new()));
    follower.follow(2, 2);
    assert!(!follower.continues_over_gap());
}

#[test]
fn a_source_that_a_full_disk_has_refused_is_saved_with_the_next_response() {
    let mut follower = Follower::new(&[1, 2, 3], true);
    follower.follow(1, 1);
    follower.disk.fail_next(SimOp::Create, SimFault::NoSpace);
    assert_eq!(follower.receive(&[0], END), 1);
    assert!(!follower.has_source_file());
    follower.receive(&[], END);
    assert!(follower.has_source_file());
}
