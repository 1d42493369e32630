//! A voter that lost synced state never continues under its old directory id.

use minikafka_model::batch::{BatchBuilder, CompressionType, Records, split_batches};
use minikafka_quorum::{CHECKPOINT_FILE, Engine, FORCE_RECOVERY_FILE, QuorumError, VOTE_FILE};
use minikafka_raft::RaftLog;
use minikafka_storage::{Disk, META_PROPERTIES, SimDisk};

use crate::cluster::{Cluster, NO_SNAPSHOTS, SEGMENT, copy, files, path};

/// Copies of a disk with one flipped bit, and if `cuts` with one truncated file, and with one missing file.
fn damaged_copies(disk: &SimDisk, cuts: bool, mut check: impl FnMut(SimDisk, String)) {
    for (file, bytes) in files(disk) {
        let step = if file.ends_with(CHECKPOINT_FILE) { 61 } else { 1 };
        for at in (0..bytes.len()).step_by(step) {
            let flipped = copy(disk);
            flipped.flip_bit(&file, at, at as u32).unwrap();
            check(flipped, format!("{file:?} flipped at {at}"));
            if cuts {
                let cut = copy(disk);
                cut.put(&file, &bytes[..at]);
                check(cut, format!("{file:?} cut at {at}"));
            }
        }
        let removed = copy(disk);
        removed.remove_file(&file).unwrap();
        check(removed, format!("{file:?} removed"));
    }
    let removed = copy(disk);
    removed.remove_dir(&path("__cluster_metadata-0")).unwrap();
    check(removed, "log directory removed".to_owned());
}

/// Starts node 0 on each damaged copy of its disk. It must have lost nothing, or know that it has.
fn sweep(cluster: &mut Cluster, version_1: bool) {
    let start = cluster.engines[&0].log().start();
    let state = |engine: &Engine<()>| {
        let log = engine.log();
        let raft = engine.raft();
        (log.end(), log.entries(start, 1 << 20), raft.committed_voters().cloned())
    };
    let engine = &cluster.engines[&0];
    let id = engine.directory_id();
    let term = engine.raft().term();
    let intact = state(engine);
    let mut detected = 0;
    damaged_copies(&cluster.disks[0].clone(), !version_1, |disk, what| {
        let before = files(&disk);
        cluster.disks[0] = disk.clone();
        match cluster.start(0).map(|()| &cluster.engines[&0]) {
            Ok(engine) if engine.directory_id() == id => {
                assert_eq!(state(engine), intact, "{what}");
                assert!(engine.raft().term() >= term, "{what}");
                return;
            }
            Ok(engine) => {
                assert!(cluster.disks.len() > 1 && !engine.raft().is_admitted(), "{what}");
                let kept = |bytes| files(&disk).values().any(|kept| kept == bytes);
                assert!(before.get(&path(SEGMENT)).is_none_or(kept), "{what}");
            }
            Err(error) => {
                let expected = match error {
                    QuorumError::SoleVoterDamaged { .. } => cluster.disks.len() == 1,
                    QuorumError::OtherCluster { .. } | QuorumError::OtherNode { .. } => version_1,
                    _ => false,
                };
                assert!(expected && files(&disk) == before, "{what}: {error}");
            }
        }
        detected += 1;
    });
    assert!(detected > 500, "{detected}");
}

fn with_two_terms(size: usize, snapshot_bytes: u64) -> Cluster {
    let mut cluster = Cluster::new(size, snapshot_bytes);
    cluster.start_all();
    cluster.converge(3);
    cluster
}

#[test]
fn any_damage_is_harmless_or_detected() {
    for (size, snapshot_bytes) in [(1, NO_SNAPSHOTS), (3, 200)] {
        let mut cluster = with_two_terms(size, snapshot_bytes);
        assert_eq!(cluster.engines[&0].log().snapshot().is_some(), size == 3);
        sweep(&mut cluster, false);
    }
}

/// Rewrites a directory without the checkpoint, the vote's checksum and the entries' keys.
fn downgrade(disk: &SimDisk) {
    disk.remove_file(&path(CHECKPOINT_FILE)).unwrap();
    let vote = String::from_utf8(disk.content(&path(VOTE_FILE)).unwrap()).unwrap();
    let vote = vote.split_once(",\"checksum\"").unwrap().0.replace("\"version\":2", "\"version\":1") + "}";
    disk.put(&path(VOTE_FILE), vote.as_bytes());
    let mut segment = Vec::new();
    for batch in split_batches(disk.content(&path(SEGMENT)).unwrap().into()).map(Result::unwrap) {
        let mut builder = BatchBuilder::new();
        builder.push(1, None, Records::of(&batch).unwrap().next().unwrap().unwrap().value.as_deref(), &[]);
        let old = builder.finish(CompressionType::None, None).unwrap();
        segment.extend([&batch[..8], &old[8..12], &batch[12..16], &old[16..]].concat());
    }
    disk.put(&path(SEGMENT), &segment);
}

#[test]
fn flipped_bits_and_missing_files_are_detected_in_format_version_1() {
    for size in [1, 3] {
        let mut cluster = with_two_terms(size, NO_SNAPSHOTS);
        downgrade(&cluster.disks[0]);
        sweep(&mut cluster, true);
    }
}

#[test]
fn a_torn_tail_is_truncated_and_reported() {
    for (version_1, length) in [(false, 5), (false, 70), (true, 5), (true, 70)] {
        let mut cluster = Cluster::new(1, NO_SNAPSHOTS);
        if version_1 {
            downgrade(&cluster.disks[0]);
        }
        let bytes = cluster.disks[0].content(&path(SEGMENT)).unwrap();
        cluster.disks[0].put(&path(SEGMENT), &[&bytes, &bytes[..length]].concat());
        cluster.start_all();
        cluster.converge(3);
        assert!(cluster.reasons.contains(&"torn-tail"));
    }
}

#[test]
fn a_stale_vote_is_detected_even_if_the_log_agrees_with_it() {
    let mut cluster = Cluster::new(1, NO_SNAPSHOTS);
    let disk = cluster.disks[0].clone();
    let old = files(&disk);
    cluster.start_all();
    // The voter is elected again, and the first entry of its new term is never synced.
    cluster.now.mono.0 += 1_000_000;
    cluster.engines.get_mut(&0).unwrap().poll(cluster.now).unwrap();
    for file in [SEGMENT, VOTE_FILE].map(path) {
        disk.put(&file, &old[&file]);
    }
    assert!(cluster.start(0).unwrap_err().to_string().contains("quorum-state: it does not hold the vote"));
}

#[test]
fn a_damaged_voter_does_not_elect_a_voter_that_is_behind() {
    let losses: [fn(&SimDisk); 2] = [
        |disk| disk.flip_bit(&path(SEGMENT), 300, 0).unwrap(),
        |disk| {
            disk.remove_dir(&path("__cluster_metadata-0")).unwrap();
            disk.remove_file(&path(VOTE_FILE)).and(disk.remove_file(&path(CHECKPOINT_FILE))).unwrap();
        },
    ];
    for lose in losses {
        let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
        cluster.config.shared_with_broker = true;
        cluster.kill(2);
        assert!(cluster.register(3));
        cluster.kill(0);
        let meta = cluster.disks[1].content(&path(META_PROPERTIES)).unwrap();
        lose(&cluster.disks[1]);
        cluster.start(1).and(cluster.start(2)).unwrap();
        assert!(!cluster.elects());
        cluster.start(0).unwrap();
        cluster.converge(4);
        cluster.kill(0);
        assert!(cluster.register(4), "the voter counts again");
        assert_eq!(cluster.disks[1].content(&path(META_PROPERTIES)).unwrap(), meta);
    }
}

#[test]
fn a_lost_quorum_waits_for_exactly_one_forced_recovery() {
    for (damaged, wiped) in [(0..3, 0..0), (1..3, 0..0), (0..1, 1..3), (0..0, 1..3)] {
        let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
        damaged.for_each(|node| cluster.disks[node].remove_file(&path(VOTE_FILE)).unwrap());
        wiped.for_each(|node| cluster.disks[node] = SimDisk::new());
        for _ in 0..2 {
            cluster.start_all();
            assert!(!cluster.elects());
        }
        cluster.disks[..2].iter().for_each(|disk| disk.put(&path(FORCE_RECOVERY_FILE), b""));
        cluster.start_all();
        assert!(!cluster.elects());
        cluster.disks[1].remove_file(&path(FORCE_RECOVERY_FILE)).unwrap();
        cluster.start(1).unwrap();
        cluster.converge(3);
        assert!(cluster.engines[&0].image().next_producer_id().0 >= 1_000_000_000);
        cluster.kill(0);
        assert!(cluster.register(3));
    }
}

#[test]
fn forced_recovery_does_nothing_beside_a_working_quorum() {
    let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
    cluster.disks[0].put(&path(FORCE_RECOVERY_FILE), b"");
    cluster.start(0).unwrap();
    assert!(!cluster.run_until(|cluster| cluster.reasons.contains(&"forced-recovery")));
    assert!(cluster.engines[&0].blocked().unwrap().contains("[1, 2]"));
}

#[test]
fn a_leader_that_reads_damage_for_a_follower_repairs_it_from_memory() {
    for at in (0..600).step_by(7) {
        let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
        let leader = cluster.leader().unwrap();
        cluster.disks[leader].flip_bit(&path(SEGMENT), at, 1).unwrap();
        cluster.disks[(leader + 1) % 3] = SimDisk::new();
        cluster.start((leader + 1) % 3).unwrap();
        cluster.converge(3);
        assert_eq!(cluster.engines[&leader].stats().damage_found, 1, "byte {at}");
        cluster.start_all();
        cluster.converge(3);
        assert!(!cluster.reasons.contains(&"damaged"));
    }
}

#[test]
fn damage_found_while_replaying_resets_the_voter() {
    let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
    cluster.start_all();
    let id = cluster.engines[&0].directory_id();
    cluster.disks[0].flip_bit(&path(SEGMENT), 300, 0).unwrap();
    cluster.converge(3);
    assert_ne!(cluster.engines[&0].directory_id(), id);
}
