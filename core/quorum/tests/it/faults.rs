//! A crash, or a lack of space or descriptors, at every disk operation.

use minikafka_control::{BrokerIdentity, Command, Heartbeat, Response};
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_quorum::{FORCE_RECOVERY_FILE, MetadataLogError, QuorumError, VOTE_FILE};
use minikafka_raft::{ConfigError, Span, Timers};
use minikafka_storage::{Disk, DiskOp, LogError, SimFault, Unsynced};

use crate::cluster::{Cluster, NO_SNAPSHOTS, SEGMENT, files, path, registration};

/// Makes node 0 format, vote, append, truncate, write and install a snapshot, and roll a segment. Returns
/// the acknowledged registrations.
fn workload(cluster: &mut Cluster) -> Vec<i32> {
    let start = |cluster: &mut Cluster, nodes: std::ops::Range<usize>| {
        for node in nodes {
            // Node 0 wins every election in which it takes part.
            let delay = 50 + 150 * node as u64;
            let span = Span::millis(delay, delay);
            cluster.config.timers = Timers { backoff: span, ..Timers::SHORT };
            let failure = cluster.start(node).err().filter(|error| !error.is_resource_exhaustion());
            cluster.failures.extend(failure);
        }
    };
    start(cluster, 0..3);
    let mut acknowledged: Vec<i32> = (0..2).filter(|broker| cluster.register(*broker)).collect();
    for (uncommitted, missed) in [(100, 0..0), (101, 2..8)] {
        if !cluster.engines.contains_key(&0) {
            return acknowledged;
        }
        if cluster.leader() != Some(0) {
            start(cluster, 0..3);
            cluster.elects();
        }
        (1..3).for_each(|node| cluster.kill(node));
        assert!(!cluster.register(uncommitted));
        let isolated = cluster.engines.remove_entry(&0);
        start(cluster, 1..3);
        cluster.elects();
        acknowledged.extend(missed.filter(|broker| cluster.register(*broker)));
        cluster.engines.extend(isolated);
        cluster.run_until(|cluster| {
            cluster.engines.values().all(|engine| engine.image() == cluster.engines[&1].image())
        });
    }
    cluster.now.wall.0 += 30 * 86_400_000;
    acknowledged.extend((8..14).filter(|broker| cluster.register(*broker)));
    acknowledged
}

fn sweep_workload(fault: SimFault, afterwards: impl Fn(&mut Cluster, u64)) {
    let mut plain = Cluster::stopped(3, 300);
    workload(&mut plain);
    for reason in ["truncat", "install"] {
        assert!(plain.reasons.iter().any(|it| it.contains(reason)), "{:?}", plain.reasons);
    }
    for op in 1..=plain.disks[0].ops() {
        println!("{fault:?} at operation {op}");
        let mut cluster = Cluster::stopped(3, 300);
        cluster.disks[0].fail_op(op, fault);
        let acknowledged = workload(&mut cluster);
        afterwards(&mut cluster, op);
        cluster.failures.clear();
        cluster.start(0).unwrap();
        cluster.converge(0);
        assert!(!cluster.reasons.contains(&"damaged"));
        assert!(acknowledged.iter().all(|id| cluster.engines[&0].image().broker(BrokerId(*id)).is_some()));
    }
}

#[test]
fn a_crash_is_never_mistaken_for_damage() {
    sweep_workload(SimFault::Crash, |cluster, _| cluster.disks[0].process_crash());
}

#[test]
fn a_power_loss_is_never_mistaken_for_damage() {
    sweep_workload(SimFault::Crash, |cluster, op| cluster.disks[0].power_loss(Unsynced::Torn(op)));
}

#[test]
fn lack_of_space_is_fatal_only_for_an_fsync() {
    sweep_workload(SimFault::NoSpace, |cluster, _| match &cluster.failures[..] {
        [QuorumError::Storage(MetadataLogError::Log(LogError::Io { op: DiskOp::Sync, .. }))] => {}
        // The fault hit a read during a start, which a full disk does not do.
        [QuorumError::Config(ConfigError::Log(_))] => {}
        [] if !cluster.engines.contains_key(&0) => {}
        _ => cluster.converge(0),
    });
}

/// Cuts the power at each operation of node 0's start after `damage`, and starts it again.
fn sweep_repair(size: usize, snapshot_bytes: u64, damage: impl Fn(&Cluster), keeps_id: bool) {
    for op in 1.. {
        for unsynced in [Unsynced::Lost, Unsynced::Torn(op)] {
            println!("{unsynced:?} at operation {op}");
            let mut cluster = Cluster::new(size, snapshot_bytes);
            let id = cluster.engines[&0].directory_id();
            let disk = cluster.disks[0].clone();
            damage(&cluster);
            let segment = disk.content(&path(SEGMENT)).unwrap();
            disk.fail_op(op, SimFault::Crash);
            let finished = cluster.start(0).is_ok() && cluster.elects() && cluster.failures.is_empty();
            disk.power_loss(unsynced);
            cluster.failures.clear();
            cluster.start(0).unwrap();
            cluster.converge(3);
            assert_eq!(cluster.engines[&0].directory_id() == id, keeps_id);
            assert!(keeps_id || files(&disk).values().any(|kept| *kept == segment));
            assert!(!disk.exists(&path(FORCE_RECOVERY_FILE)).unwrap());
            if finished {
                return;
            }
        }
    }
}

#[test]
fn each_repair_survives_a_power_loss_at_any_point() {
    let flip = |cluster: &Cluster| cluster.disks[0].flip_bit(&path(SEGMENT), 70, 0).unwrap();
    sweep_repair(3, NO_SNAPSHOTS, flip, false);
    sweep_repair(1, 200, flip, true);
    let force = |cluster: &Cluster| {
        cluster.disks[0].put(&path(VOTE_FILE), b"");
        cluster.disks[0].put(&path(FORCE_RECOVERY_FILE), b"");
    };
    sweep_repair(1, 200, force, false);
}

#[test]
fn a_voter_that_cannot_write_does_not_vote() {
    for fault in [SimFault::NoSpace, SimFault::Quota, SimFault::NoDescriptors] {
        let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
        cluster.start_all();
        cluster.kill(2);
        cluster.disks[0].set_exhausted(Some(fault));
        assert!(!cluster.run_until(|cluster| cluster.engines.values().any(|engine| engine.raft().leads())));
        assert!(cluster.engines[&0].stats().stalled);
        cluster.disks[0].set_exhausted(None);
        cluster.converge(3);
    }
}

#[test]
fn a_sole_voter_with_a_full_disk_refuses_changes_and_responds_to_heartbeats() {
    let mut cluster = Cluster::new(1, NO_SNAPSHOTS);
    let broker = BrokerId(0);
    let image = cluster.engines[&0].image();
    let heartbeat = Command::Heartbeat(Heartbeat {
        from: BrokerIdentity { broker, epoch: image.broker(broker).unwrap().epoch },
        metadata_offset: image.offset(),
        want_fence: false,
        want_shut_down: false,
        offline_log_dirs: Vec::new(),
        cannot_append: false,
        statically_cordoned: false,
        hung_replicas: Vec::new(),
        hangs_seen_after: None,
        probed_after: None,
        ignores_case: false,
        max_level: minikafka_metadata::MAX_LEVEL,
        final_log_ends: Vec::new(),
    });
    cluster.request(heartbeat.clone());
    cluster.disks[0].set_exhausted(Some(SimFault::NoSpace));
    assert!(!cluster.register(3));
    let refused = cluster.request(Command::UnregisterBroker(broker)).unwrap().unwrap_err();
    assert_eq!(refused.code, ErrorCode::KafkaStorageError);
    assert!(matches!(cluster.request(heartbeat), Some(Ok(Response::Heartbeat(reply))) if !reply.fenced));
    cluster.disks[0].set_exhausted(None);
    cluster.converge(4);
}

#[test]
fn a_change_that_is_too_large_for_raft_is_refused() {
    let mut cluster = Cluster::new(1, NO_SNAPSHOTS);
    cluster.config.limits.uncommitted_bytes = 30;
    cluster.start_all();
    assert_eq!(cluster.request(registration(3)).unwrap().unwrap_err().code, ErrorCode::PolicyViolation);
    assert!(cluster.request(Command::UnregisterBroker(BrokerId(0))).unwrap().is_ok());
    assert_eq!(cluster.engines[&0].image().brokers().len(), 2);
}

#[test]
fn a_new_cluster_counts_a_voter_that_has_not_reported_as_old() {
    let level = |voters| Cluster::new(voters, NO_SNAPSHOTS).engines[&0].image().level();
    assert_eq!((level(1), level(3)), (minikafka_metadata::MAX_LEVEL, 0));
}
