//! Snapshots free the disk space of the entries that they contain.

use std::time::Duration;

use minikafka_model::BrokerId;
use minikafka_storage::{SimDisk, SimFault, Unsynced};

use crate::cluster::{Cluster, SEGMENT, files, path};

const SNAPSHOT_BYTES: u64 = 1000;

fn segment_bytes(disk: &SimDisk) -> usize {
    let segments = files(disk).into_iter().filter(|(path, _)| path.to_string_lossy().contains(".log"));
    segments.map(|(_, bytes)| bytes.len()).sum()
}

#[test]
fn the_files_of_the_log_stay_small_and_few() {
    let mut cluster = Cluster::new(3, SNAPSHOT_BYTES);
    for broker in 3..200 {
        assert!(cluster.register(broker));
        for disk in &cluster.disks {
            assert!(segment_bytes(disk) < 12_000 && disk.files().len() < 20, "{:?}", disk.files());
        }
    }
    cluster.start_all();
    cluster.converge(200);
}

#[test]
fn a_fault_at_any_point_of_trimming_loses_nothing() {
    let workload = |cluster: &mut Cluster| (3..50).take_while(|broker| cluster.register(*broker)).last();
    let mut plain = Cluster::new(1, SNAPSHOT_BYTES);
    let before = plain.disks[0].ops();
    workload(&mut plain);
    assert!(plain.disks[0].content(&path(SEGMENT)).is_err());
    for op in 1..=plain.disks[0].ops() - before {
        for fault in [SimFault::Crash, SimFault::NoSpace] {
            println!("{fault:?} at operation {op}");
            let mut cluster = Cluster::new(1, SNAPSHOT_BYTES);
            cluster.disks[0].fail_op(op, fault);
            let acknowledged = workload(&mut cluster);
            cluster.disks[0].power_loss(Unsynced::Torn(op));
            cluster.failures.clear();
            cluster.start(0).unwrap();
            cluster.converge(3);
            assert!(acknowledged.is_none_or(|id| cluster.engines[&0].image().broker(BrokerId(id)).is_some()));
        }
    }
}

#[test]
fn a_timed_snapshot_keeps_a_short_log_for_forced_recovery() {
    let mut cluster = Cluster::stopped(1, 1 << 20);
    cluster.config.snapshot_interval = Duration::from_millis(100);
    cluster.start_all();
    (0..50).for_each(|broker| assert!(cluster.register(broker)));
    assert!(cluster.engines[&0].log().snapshot_image().is_some());
    assert!(cluster.disks[0].content(&path(SEGMENT)).is_ok());
}
