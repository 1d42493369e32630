//! A directory that was copied twice, without deleting anything, has the log that it had at the end.

use minikafka_model::batch::split_batches;
use minikafka_raft::RaftLog;
use minikafka_storage::SimDisk;

use crate::cluster::{Cluster, NO_SNAPSHOTS, SEGMENT, copy, files, path};

/// Starts the sole voter on its own files and those of `first_pass` that it lacks.
#[track_caller]
fn check_start(cluster: &mut Cluster, first_pass: &SimDisk) {
    let state = |cluster: &Cluster| {
        let log = cluster.engines[&0].log();
        (log.start(), log.end(), log.entries(log.start(), 1 << 20))
    };
    let original = copy(&cluster.disks[0]);
    cluster.disks[0] = copy(&original);
    cluster.start(0).unwrap();
    let expected = state(cluster);

    cluster.disks[0] = copy(first_pass);
    files(&original).iter().for_each(|(path, bytes)| cluster.disks[0].put(path, bytes));
    cluster.start(0).unwrap();
    assert_eq!(state(cluster), expected);
    assert!(cluster.register(1000));
}

#[test]
fn trimmed_segments_and_older_snapshots_change_nothing() {
    for brokers in [0, 5, 20, 60] {
        let mut cluster = Cluster::new(1, 1000);
        (3..3 + brokers).for_each(|broker| assert!(cluster.register(broker)));
        let first_pass = copy(&cluster.disks[0]);
        (100..150).for_each(|broker| assert!(cluster.register(broker)));
        check_start(&mut cluster, &first_pass);
    }
}

/// A follower leaves such a segment if it truncates a later one and then writes past its base.
#[test]
fn a_segment_inside_the_current_one_is_passed_over() {
    for snapshot_bytes in [NO_SNAPSHOTS, 1000] {
        let mut cluster = Cluster::new(1, snapshot_bytes);
        (3..12).for_each(|broker| assert!(cluster.register(broker)));
        let segment = cluster.disks[0].content(&path(SEGMENT)).unwrap();
        let batches: Vec<_> = split_batches(segment.into()).map(Result::unwrap).collect();

        // The log goes on in a second segment.
        let name = |base: usize| path(&format!("__cluster_metadata-0/{base:020}.log"));
        let last = batches.len() - 1;
        let disk = copy(&cluster.disks[0]);
        disk.put(&name(0), &batches[..last].concat());
        disk.put(&name(last), &batches[last]);

        for (base, batch) in batches.iter().enumerate().take(last).skip(1) {
            let first_pass = SimDisk::new();
            first_pass.put(&name(base), batch);
            cluster.disks[0] = copy(&disk);
            check_start(&mut cluster, &first_pass);
        }
    }
}
