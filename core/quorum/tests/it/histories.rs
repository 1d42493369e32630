//! A controller that meets another history keeps its own.

use minikafka_model::Founding;
use minikafka_quorum::{FORCE_RECOVERY_FILE, QuorumError};
use minikafka_storage::SimDisk;

use crate::cluster::{Cluster, NO_SNAPSHOTS, SEGMENT, copy, path};

fn segment(cluster: &Cluster, node: usize) -> Vec<u8> {
    cluster.disks[node].content(&path(SEGMENT)).unwrap()
}

#[test]
fn a_second_founding_gets_neither_entries_nor_votes() {
    for level in [1, 2] {
        let mut cluster = Cluster::stopped(3, NO_SNAPSHOTS);
        cluster.level = Some(level);
        cluster.start_all();
        assert!(cluster.register(0));
        cluster.converge(1);
        let founding = cluster.engines[&0].founding();
        assert_eq!(founding.map(Founding::has_id), Some(true));

        let own = std::mem::replace(&mut cluster.disks, (0..3).map(|_| SimDisk::new()).collect());
        cluster.level = Some(2);
        for _ in 0..3 {
            cluster.start_all();
            assert!(cluster.register(9));
        }
        for (node, disk) in own.into_iter().enumerate() {
            cluster.disks[node] = disk;
            cluster.start(node).unwrap();
            assert!(!cluster.run_until(|it| !it.failures.is_empty()), "{:?}", cluster.failures);
        }
        cluster.converge(1);
        assert_eq!(cluster.engines[&0].image().founding(), founding);
    }
}

/// Voters 0 and 1 are restored, and go on in the same term as voter 2 or in a later one.
#[test]
fn a_voter_that_a_restore_left_out_keeps_its_entries_through_every_restart() {
    for (elections, snapshot_bytes) in [(1, NO_SNAPSHOTS), (3, NO_SNAPSHOTS), (1, 1), (3, 1)] {
        let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
        let backup: Vec<_> = cluster.disks[..2].iter().map(copy).collect();
        cluster.start_all();
        (3..7).for_each(|broker| assert!(cluster.register(broker)));
        cluster.converge(7);
        cluster.run_until(|_| true);
        cluster.kill(2);
        let before = segment(&cluster, 2);

        cluster.disks.splice(..2, backup);
        cluster.config.snapshot_bytes = snapshot_bytes;
        for _ in 0..elections {
            (0..2).for_each(|node| cluster.start(node).unwrap());
            cluster.converge(3);
        }
        (10..20).for_each(|broker| assert!(cluster.register(broker)));

        for _ in 0..2 {
            cluster.start(2).unwrap();
            let exits = cluster.run_until(|it| !it.engines.contains_key(&2));
            assert!(exits, "{elections} {snapshot_bytes}: {:?} {:?}", cluster.failures, cluster.reasons);
            assert!(matches!(cluster.failures.pop(), Some(QuorumError::OtherHistory(_))));
            assert_eq!(segment(&cluster, 2), before);
        }
    }
}

#[test]
fn a_forced_recovery_keeps_the_id_even_if_its_entry_is_lost() {
    for is_damaged in [false, true] {
        let mut cluster = Cluster::new(1, NO_SNAPSHOTS);
        let founding = cluster.engines[&0].founding();
        cluster.kill(0);
        if is_damaged {
            cluster.disks[0].flip_bit(&path(SEGMENT), 30, 0).unwrap();
        }
        cluster.disks[0].put(&path(FORCE_RECOVERY_FILE), b"");
        cluster.start_all();
        assert!(cluster.register(7));
        assert_eq!(cluster.engines[&0].image().founding(), founding);
    }
}

#[test]
fn a_recovery_on_an_empty_controller_founds_no_cluster() {
    let mut cluster = Cluster::stopped(3, NO_SNAPSHOTS);
    cluster.disks[1].put(&path(FORCE_RECOVERY_FILE), b"");
    cluster.start_all();
    assert!(!cluster.elects());
    assert!(cluster.engines[&1].blocked().unwrap().contains("no metadata to keep"));
}
