//! Retention and power loss in the middle of a sync.

use minikafka_model::ProducerId;
use minikafka_model::batch::Batch;

use super::super::retention::{GROUP_SEGMENTS, UNSYNCED_GROUP_SEGMENTS};
use super::*;
use crate::testing::raw;

/// All records have expired by then.
const LATER: WallMs = WallMs(EPOCH_MS + 60_000);

fn config() -> LogConfig {
    LogConfig { retention_ms: Some(1000), ..small() }
}

/// A log with this many closed segments of one batch each, none of them synced.
fn unsynced_log(closed_segments: usize, producer: Option<i64>) -> (SimDisk, Log) {
    let disk = new_disk();
    let (mut log, _) = open_with(&disk, config(), unclean(0)).unwrap();
    for sequence in 0..=closed_segments as i32 {
        let bytes = raw(sequence.into(), 1, 1, 900, producer.map(|id| (id, 0, sequence)));
        log.append(&[Batch::from_leader(bytes).unwrap()], now()).unwrap();
    }
    assert_eq!(log.segment_count(), closed_segments + 1);
    (disk, log)
}

fn finish(mut sync: SyncInProgress) -> Synced {
    loop {
        if let Some(synced) = sync.step().unwrap() {
            return synced;
        }
    }
}

fn deleted_bases(retained: &Retained) -> Vec<i64> {
    retained.deleted.iter().map(|segment| segment.base.0).collect()
}

#[test]
fn a_plan_neither_holds_nor_syncs_a_deleted_segment() {
    let (disk, mut log) = unsynced_log(3, None);
    let plan = log.sync_plan(SyncUpto::Sealed).unwrap();
    let file = Arc::downgrade(&log.segments[0].log);

    log.retain(LATER, Offset(3)).unwrap().removal.run(&disk).unwrap();
    assert!(file.upgrade().is_none(), "an open file keeps its space");
    assert_eq!(plan.run().unwrap().upto(), Offset(3));
}

#[test]
fn the_recovery_point_passes_a_skipped_segment_only_when_its_removal_is_durable() {
    let (disk, mut log) = unsynced_log(3, None);
    // Nothing but the removal calls for a sync of the directory.
    log.epoch_checkpoint().run().unwrap();
    log.names_durable = log.names_changed;
    let sync = log.sync_plan(SyncUpto::Sealed).unwrap().in_steps();

    assert_eq!(deleted_bases(&log.retain(LATER, Offset(2)).unwrap()), [0, 1]);
    log.synced(finish(sync));
    assert_eq!(log.recovery_point(), Offset(3));

    disk.power_loss(Unsynced::Lost);
    let (log, _) = open(&disk, unclean(3));
    assert_eq!(offsets(&read_all(&log)), [2]);
}

#[test]
fn a_segment_whose_removal_is_undone_is_synced() {
    let (disk, mut log) = unsynced_log(2, None);
    let sync = log.sync_plan(SyncUpto::Sealed).unwrap().in_steps();

    log.segments[0].set_retired(true);
    let synced = finish(sync);
    log.segments[0].set_retired(false);
    log.synced(synced);

    disk.power_loss(Unsynced::Lost);
    let (log, _) = open(&disk, unclean(2));
    assert_eq!(offsets(&read_all(&log)), [0, 1]);
}

#[test]
fn the_recovery_point_waits_for_the_aborts_of_a_segment_in_mid_removal() {
    let (disk, mut log) = transactions::log_of("1a 1- 0b");
    log.roll_now(now()).unwrap();
    let sync = log.sync_plan(SyncUpto::Sealed).unwrap().in_steps();

    log.segments[0].set_retired(true);
    let synced = finish(sync);
    log.segments[0].set_retired(false);
    log.synced(synced);
    assert!(synced.is_partial());
    assert_eq!(log.recovery_point(), Offset(0));

    let synced = log.sync_plan(SyncUpto::Sealed).unwrap().run().unwrap();
    assert_eq!(synced.upto(), Offset(3));
    disk.power_loss(Unsynced::Lost);
    let (log, _) = open(&disk, unclean(3));
    assert_eq!(transactions::consume(&log, 1000).unwrap(), [2]);
}

#[test]
fn a_failed_sync_ends_the_one_that_it_has_interrupted() {
    let (disk, log) = unsynced_log(2, None);
    let mut sync = log.sync_plan(SyncUpto::Sealed).unwrap().in_steps();
    assert_eq!(sync.step().unwrap(), None);

    disk.fail_next(SimOp::Sync, SimFault::Io);
    log.sync_plan(SyncUpto::End).unwrap().run().unwrap_err();
    assert!(matches!(sync.step(), Err(LogError::Offline { .. })));
}

#[test]
fn many_segments_go_in_groups_oldest_first_without_a_listing_or_a_sync() {
    let count = 2 * GROUP_SEGMENTS + 3;
    let (disk, mut log) = unsynced_log(count, None);
    for op in [SimOp::Sync, SimOp::SyncDir, SimOp::List] {
        disk.fail_next(op, SimFault::Io);
    }

    let mut groups = Vec::new();
    loop {
        let retained = log.retain_group(LATER, Offset(count as i64)).unwrap();
        retained.removal.run(&disk).unwrap();
        groups.push(deleted_bases(&retained));
        if !matches!(retained.remainder, Remainder::NextGroup) {
            break;
        }
    }
    assert_eq!(Vec::from_iter(groups.iter().map(Vec::len)), [GROUP_SEGMENTS, GROUP_SEGMENTS, 3]);
    assert_eq!(groups.concat(), Vec::from_iter(0..count as i64));

    let snapshots =
        disk.files().into_iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "snapshot"));
    assert_eq!(snapshots.count(), 1);
}

#[test]
fn segments_go_only_when_the_state_of_their_producers_is_durable() {
    for is_synced_to_its_end in [false, true] {
        let (disk, mut log) = unsynced_log(2, Some(7));
        if is_synced_to_its_end {
            log.sync().unwrap();
        }
        expire_all_and_lose_power(&disk, log);
    }
}

fn expire_all_and_lose_power(disk: &SimDisk, mut log: Log) {
    let retained = log.retain_group(LATER, Offset(3)).unwrap();
    assert!(log.first_segment() < Offset(3));
    let Remainder::AfterSnapshot(snapshot) = retained.remainder else { panic!("{retained:?}") };
    snapshot.run().unwrap();

    // Nothing is synced under the lock.
    disk.fail_next(SimOp::Sync, SimFault::Io);
    assert_eq!(deleted_bases(&log.retain_group(LATER, Offset(3)).unwrap()).last(), Some(&2));

    disk.sync_dir(Path::new(DIR)).unwrap();
    disk.power_loss(Unsynced::Lost);
    let (log, _) = open(disk, unclean(0));
    assert!(log.is_empty());
    assert_eq!(log.producers().entries()[&ProducerId(7)].last_sequence().map(|it| it.0), Some(2));
}

#[test]
fn retention_does_not_wait_for_a_later_snapshot_than_it_needs() {
    let (_, mut log) = unsynced_log(4, Some(7));
    let Remainder::AfterSnapshot(snapshot) = log.retain_group(LATER, Offset(2)).unwrap().remainder else {
        panic!()
    };
    snapshot.run().unwrap();

    // More has expired meanwhile.
    let retained = log.retain_group(LATER, Offset(4)).unwrap();
    assert_eq!(deleted_bases(&retained), [0, 1]);
    assert!(matches!(retained.remainder, Remainder::AfterSnapshot(_)));
}

#[test]
fn one_snapshot_sync_frees_many_groups_of_unsynced_segments() {
    let count = UNSYNCED_GROUP_SEGMENTS + 3 * GROUP_SEGMENTS;
    let (_, mut log) = unsynced_log(count, Some(7));

    let mut sizes = Vec::new();
    let mut syncs = 0;
    while log.segment_count() > 1 {
        let retained = log.retain_group(LATER, Offset(count as i64)).unwrap();
        sizes.push(retained.deleted.len());
        if let Remainder::AfterSnapshot(snapshot) = retained.remainder {
            snapshot.run().unwrap();
            syncs += 1;
        }
    }
    assert_eq!(sizes, [0, UNSYNCED_GROUP_SEGMENTS, 0, 3 * GROUP_SEGMENTS]);
    assert_eq!(syncs, 2);
}

#[test]
fn a_snapshot_whose_sync_lacked_space_is_written_again() {
    let (disk, mut log) = unsynced_log(2, Some(7));
    let Remainder::AfterSnapshot(snapshot) = log.retain_group(LATER, Offset(2)).unwrap().remainder else {
        panic!()
    };
    disk.fail_next(SimOp::Sync, SimFault::NoSpace);
    snapshot.run().unwrap();
    assert_eq!(deleted_bases(&log.retain_group(LATER, Offset(2)).unwrap()), [0, 1]);

    disk.sync_dir(Path::new(DIR)).unwrap();
    disk.power_loss(Unsynced::Lost);
    let (log, _) = open(&disk, unclean(0));
    assert_eq!(log.producers().entries()[&ProducerId(7)].last_sequence().map(|it| it.0), Some(1));
}
