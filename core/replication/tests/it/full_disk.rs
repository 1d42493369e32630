//! A follower that lacks space or descriptors keeps its offsets in order and still follows the log start.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::batch::{Batch, BatchBuilder, CheckRules, CompressionType};
use minikafka_model::{
    BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset, PartitionEpoch, PartitionIndex, TopicId,
    TopicPartition, Uuid, WallMs,
};
use minikafka_replication::{
    Divergence, Effect, FetchResponse, Fetched, LeaderBounds, Next, PartitionMetadata, Recovery, Replica,
    ReplicaConfig, ReplicaMetadata,
};
use minikafka_storage::{Disk, Log, LogConfig, Opening, SimDisk, SimFault, SimOp};

const NOW: Now = Now { mono: Mono(0), wall: WallMs(1_000_000) };
const EPOCH: LeaderEpoch = LeaderEpoch(1);

/// A batch of ten records.
fn batch(base: i64) -> Bytes {
    let mut builder = BatchBuilder::new();
    (0..10).for_each(|_| builder.push(NOW.wall.0, None, Some(b"value"), &[]));
    let received = Batch::from_client(builder.finish(CompressionType::None, None).expect("encoded"));
    let checked = received.and_then(|it| it.check(&CheckRules::default(), NOW.wall)).expect("valid");
    checked.assign(Offset(base), EPOCH, None).bytes().clone()
}

struct Follower {
    disk: SimDisk,
    replica: Replica,
}

impl Follower {
    /// A follower that has the committed offsets 0 to 19.
    fn new() -> Follower {
        let disk = SimDisk::new();
        let me = BrokerId(2);
        let leader = BrokerId(1);
        let opening = Opening {
            clean: true,
            recovery_point: None,
            start_offset: None,
            high_watermark: None,
            now: NOW.wall,
        };
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let log_config = LogConfig { flush_messages: Some(1), ..LogConfig::default() };
        let (log, _) =
            Log::open(&shared, Path::new("/data/t-0"), log_config.clone(), opening).expect("a new log");
        let at = TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex(0) };
        let mut replica = Replica::new(at, me, log, None, ReplicaConfig::default());
        let partition = PartitionMetadata {
            adding: Default::default(),
            needed_by_reassignment: Default::default(),
            replicas: vec![leader, me],
            isr: [leader].into(),
            leader: Some(leader),
            leader_epoch: EPOCH,
            partition_epoch: PartitionEpoch(1),
            recovery: Recovery::Recovered,
            displacement: minikafka_metadata::Displacement::default(),
        };
        let metadata = ReplicaMetadata {
            partition,
            brokers: Arc::default(),
            config: ReplicaConfig::default(),
            log_config,
        };
        replica.metadata(NOW, metadata, &mut Vec::new());
        let mut follower = Follower { disk, replica };
        follower.fetch(0);
        follower.fetch(0);
        assert_eq!(follower.bounds(), (0, 20, 20));
        follower
    }

    /// Fetches one batch from a leader whose log runs from `log_start` to 100.
    fn fetch(&mut self, log_start: i64) {
        let log_start = Offset(log_start);
        let log_end = Offset(100);
        let out = &mut Vec::new();
        let Some(fetch) = self.replica.restart_fetch() else { return };
        let response = if fetch.position < log_start {
            FetchResponse::Error(ErrorCode::OffsetOutOfRange)
        } else {
            let records = vec![batch(fetch.position.0 / 10 * 10)];
            FetchResponse::Data { records, high_watermark: log_end, log_start }
        };
        let next = self.replica.fetched(NOW, Fetched { generation: fetch.generation, answer: response }, out);
        if let Next::RequestBounds { generation, .. } = next {
            self.replica.leader_bounds(NOW, generation, Ok(LeaderBounds { log_start, log_end }), out);
        }
        if out.iter().any(|effect| matches!(effect, Effect::WriteEpochs { .. })) {
            self.replica.epochs_written(NOW, EPOCH, out);
        }
    }

    fn bounds(&self) -> (i64, i64, i64) {
        let bounds = self.replica.bounds().expect("online");
        (bounds.log_start.0, bounds.high_watermark.0, bounds.log_end.0)
    }
}

#[test]
fn a_follower_waits_at_a_log_start_inside_a_batch_that_does_not_fit() {
    let mut follower = Follower::new();
    follower.fetch(55);
    for _ in 0..2 {
        follower.disk.fail_next(SimOp::Write, SimFault::NoSpace);
        follower.fetch(55);
        assert_eq!(follower.bounds(), (55, 55, 55));
    }
    follower.fetch(55);
    assert_eq!(follower.bounds(), (55, 60, 60));
}

#[test]
fn a_follower_reaches_a_log_start_inside_a_batch_whichever_call_meets_exhaustion() {
    for fault in [SimFault::NoSpace, SimFault::NoDescriptors] {
        let mut retried = 0;
        for nth in 1..100 {
            let mut follower = Follower::new();
            follower.disk.fail_op(nth, fault);
            (0..2).for_each(|_| follower.fetch(55));
            retried += usize::from(follower.replica.bounds().is_some_and(|it| it.log_end < Offset(60)));
            follower.disk.clear_faults();
            (0..3).for_each(|_| follower.fetch(55));
            // A failed sync of records takes the log offline, whatever its cause.
            if let Some(reason) = follower.replica.status().offline_reason {
                assert!(reason.starts_with("cannot sync"), "{fault:?} at call {nth}: {reason}");
                continue;
            }
            let (start, high_watermark, end) = follower.bounds();
            assert!(start == 55 && high_watermark == end && end >= 70, "{fault:?} at call {nth}");
        }
        assert!(retried > 10, "{retried}");
    }
}

#[test]
fn a_full_follower_adopts_the_log_start() {
    for (log_start, expected) in [(15, 15), (20, 20), (55, 20)] {
        let mut follower = Follower::new();
        follower.disk.set_exhausted(Some(SimFault::NoSpace));
        follower.fetch(log_start);
        assert_eq!(follower.bounds(), (expected, 20, 20));
    }
}

#[test]
fn a_follower_keeps_a_tail_above_its_high_watermark_unless_its_disk_is_full() {
    for is_full in [false, true] {
        let Follower { disk, mut replica } = Follower::new();
        let mut respond = |answer| {
            let generation = replica.restart_fetch().expect("a follower").generation;
            replica.fetched(NOW, Fetched { generation, answer }, &mut Vec::new());
            replica.bounds().expect("online").log_end
        };
        respond(FetchResponse::Data {
            records: vec![batch(20)],
            high_watermark: Offset(20),
            log_start: Offset(0),
        });

        // Enough for the truncation itself, which would otherwise use the broker's reserve.
        disk.set_capacity(is_full.then(|| disk.used() + 50));
        let log_end = respond(FetchResponse::Diverging(Divergence { epoch: EPOCH, end_offset: Offset(20) }));
        assert_eq!(log_end, Offset(20));

        let kept = disk.content(Path::new("/data/t-0/00000000000000000020.0.unconfirmed.torn")).ok();
        assert_eq!(kept, (!is_full).then(|| batch(20).to_vec()));
    }
}

#[test]
fn restored_records_are_kept_for_good_and_later_ones_are_not() {
    let Follower { disk, mut replica } = Follower::new();
    let respond = |replica: &mut Replica, answer| {
        let generation = replica.restart_fetch().expect("a follower").generation;
        replica.fetched(NOW, Fetched { generation, answer }, &mut Vec::new());
    };
    let append = |base| FetchResponse::Data {
        records: vec![batch(base)],
        high_watermark: Offset(20),
        log_start: Offset(0),
    };
    let diverge = |end| FetchResponse::Diverging(Divergence { epoch: EPOCH, end_offset: Offset(end) });
    let has_file = |name| disk.content(&Path::new("/data/t-0").join(name)).is_ok();

    respond(&mut replica, append(20));
    replica.mark_records_restored();
    respond(&mut replica, append(30));
    respond(&mut replica, diverge(30));
    assert!(has_file("00000000000000000030.0.unconfirmed.torn"));

    respond(&mut replica, diverge(20));
    assert!(has_file("00000000000000000020.0.torn"));

    respond(&mut replica, append(20));
    respond(&mut replica, diverge(20));
    assert!(has_file("00000000000000000020.1.unconfirmed.torn"));
}

#[test]
fn the_fetcher_of_another_leader_does_not_invalidate_a_fetch() {
    let replica = &mut Follower::new().replica;
    let generation = replica.restart_fetch_from(BrokerId(1)).expect("its leader").generation;
    assert_eq!(replica.restart_fetch_from(BrokerId(3)), None);
    let answer =
        FetchResponse::Data { records: vec![batch(20)], high_watermark: Offset(30), log_start: Offset(0) };
    assert!(matches!(replica.fetched(NOW, Fetched { generation, answer }, &mut Vec::new()), Next::Fetch(_)));
}
