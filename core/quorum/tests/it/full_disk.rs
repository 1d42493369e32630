//! A quorum whose disks are all full keeps deciding.

use minikafka_control::Command;
use minikafka_model::BrokerId;
use minikafka_storage::{METADATA_RESERVE_FILE, SimFault, Unsynced};

use crate::cluster::{Cluster, NO_SNAPSHOTS, path};

const RESERVE: u64 = 24 << 10;

fn full_cluster(size: usize) -> Cluster {
    let mut cluster = Cluster::stopped(size, NO_SNAPSHOTS);
    cluster.config.reserve_bytes = RESERVE;
    cluster.start_all();
    assert!(cluster.register(0));
    cluster.disks.iter().for_each(|disk| disk.set_capacity(Some(disk.used())));
    cluster
}

/// Adds about 300 bytes to the log and nothing to the image.
fn churn(cluster: &mut Cluster) -> bool {
    cluster.register(1)
        && cluster.request(Command::UnregisterBroker(BrokerId(1))).is_some_and(|it| it.is_ok())
}

#[test]
fn changes_that_exceed_the_reserve_are_committed_also_across_restarts() {
    let mut cluster = full_cluster(3);
    for _ in 0..3 {
        assert!((0..100).all(|_| churn(&mut cluster)));
        cluster.start_all();
    }
    cluster.converge(1);
    assert!(cluster.reasons.contains(&"disk-full") && !cluster.reasons.contains(&"stalled"));

    cluster.disks.iter().for_each(|disk| disk.set_capacity(None));
    let restored =
        |disk: &minikafka_storage::SimDisk| disk.files().contains(&(path(METADATA_RESERVE_FILE), RESERVE));
    assert!(cluster.run_until(|cluster| cluster.disks.iter().all(restored)));
    assert!(cluster.engines.values().all(|engine| engine.shortage().is_none()));
}

#[test]
fn a_power_loss_while_the_log_is_shortened_loses_nothing() {
    let is_shortened =
        |cluster: &Cluster| cluster.engines.get(&0).is_none_or(|it| it.log().snapshot_image().is_some());
    let mut plain = full_cluster(1);
    let mut rounds = 0;
    let mut before = 0;
    while !is_shortened(&plain) {
        rounds += 1;
        before = plain.disks[0].ops();
        assert!(churn(&mut plain));
    }
    for op in 1..=plain.disks[0].ops() - before {
        let mut cluster = full_cluster(1);
        assert!((1..rounds).all(|_| churn(&mut cluster)));
        let applied = cluster.engines[&0].image().offset();
        cluster.disks[0].fail_op(op, SimFault::Crash);
        churn(&mut cluster);
        cluster.disks[0].power_loss(Unsynced::Torn(op));
        cluster.failures.clear();
        cluster.start(0).unwrap();
        cluster.converge(1);
        assert!(
            cluster.engines[&0].image().offset() > applied && !cluster.reasons.contains(&"damaged"),
            "{op}"
        );
    }
}
