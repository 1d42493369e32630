//! A retry of any of a producer's last five batches is recognised, whatever happened to the log.

use minikafka_model::ProducerId;
use minikafka_model::batch::Batch;

use super::*;
use crate::ProducerVerdict;
use crate::testing::{header, raw};

/// Appends the producer's next batch of three records. The leader epoch rises every 30 offsets.
pub(super) fn append_next(log: &mut Log, producer: i64) -> Result<(), LogError> {
    let last = log.producers().entries().get(&ProducerId(producer)).and_then(|entry| entry.last_sequence());
    let base = log.end_offset().0;
    let bytes = raw(base, base as i32 / 30, 3, 20, Some((producer, 0, last.map_or(0, |last| last.0 + 1))));
    log.append(&[Batch::from_leader(bytes).unwrap()], now()).map(drop)
}

fn verdict(log: &Log, producer: i64, batch: i32) -> ProducerVerdict {
    log.producers().validate(&header(0, 3, Some((producer, 0, batch * 3))))
}

/// For a producer that wrote the first `count` batches of the log.
#[track_caller]
pub(super) fn assert_window(log: &Log, producer: i64, count: i32) {
    for batch in (count - 5).max(0)..count {
        let verdict = verdict(log, producer, batch);
        let base = Offset(i64::from(batch) * 3);
        assert!(
            matches!(verdict, ProducerVerdict::Duplicate(known) if known.base_offset() == base),
            "batch {batch} of {count}: {verdict:?}"
        );
    }
    assert_eq!(verdict(log, producer, count), ProducerVerdict::Accept);
}

fn written(count: i32) -> (SimDisk, Log) {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    (0..count).for_each(|_| append_next(&mut log, 7).unwrap());
    log.sync().unwrap();
    (disk, log)
}

#[test]
fn after_a_restart_a_kill_and_a_truncation() {
    for count in 1..20 {
        let (disk, log) = written(count);
        let end = log.end_offset().0;
        assert_window(&open(&disk.copy(), unclean(end)).0, 7, count);
        log.close().unwrap();
        assert_window(&open(&disk, clean(end)).0, 7, count);
        let (_, mut log) = written(20);
        log.truncate_to(Offset(end), now()).unwrap();
        assert_window(&log, 7, count);
    }
}

#[test]
fn with_a_missing_or_damaged_window_file() {
    let (disk, mut log) = written(8);
    (0..12).for_each(|_| append_next(&mut log, 8).unwrap());
    log.close().unwrap();
    let path = Path::new(DIR).join("00000000000000000060.window");
    for byte in 0..disk.content(&path).unwrap().len() {
        let disk = disk.copy();
        disk.flip_bit(&path, byte, byte as u32).unwrap();
        assert_window(&open(&disk, clean(60)).0, 7, 8);
    }
    disk.lose_file(&path).unwrap();
    assert_window(&open(&disk, clean(60)).0, 7, 8);
}

#[test]
fn after_the_batches_were_deleted() {
    let (disk, mut log) = written(8);
    (0..12).for_each(|_| append_next(&mut log, 8).unwrap());
    // Recovery discards the snapshots of the segments that it scans.
    let (mut log, _) = open(&disk, unclean(0));
    log.advance_start(Offset(57)).unwrap();
    assert_eq!(log.retain(now(), Offset(60)).unwrap().deleted.len(), 3);
    assert_window(&open(&disk, unclean(0)).0, 7, 8);
}

#[test]
fn only_the_first_roll_after_a_start_looks_for_the_snapshot_of_the_shutdown() {
    let (disk, log) = written(2);
    log.close().unwrap();
    let (mut log, _) = open(&disk, clean(6));
    let snapshots =
        || disk.files().iter().filter(|(path, _)| path.ends_with("00000000000000000006.snapshot")).count();
    assert_eq!(snapshots(), 1);
    append_next(&mut log, 7).unwrap();
    log.roll_now(now()).unwrap();
    assert_eq!(snapshots(), 0);
    append_next(&mut log, 7).unwrap();
    disk.fail_next(SimOp::List, SimFault::Io);
    log.roll_now(now()).unwrap();
}

#[test]
fn old_record_timestamps_do_not_expire_an_active_producer() {
    let disk = new_disk();
    let config = LogConfig { producer_expiration_ms: 100, ..small() };
    let (mut log, _) = open_with(&disk, config.clone(), unclean(0)).unwrap();
    (0..5).for_each(|_| append_next(&mut log, 7).unwrap());
    assert_eq!(log.expire_producers(now()), 0);
    log.close().unwrap();
    let (mut log, _) = open_with(&disk, config, clean(15)).unwrap();
    assert_window(&log, 7, 5);
    assert_eq!(log.expire_producers(WallMs(now().0 + 100)), 1);
}

#[test]
fn a_follower_that_skips_to_the_leaders_log_start_keeps_no_stale_state() {
    let (disk, mut log) = written(8);
    log.truncate_fully_at(Offset(300), now()).unwrap();
    assert_eq!(verdict(&log, 7, 100), ProducerVerdict::Accept);
    assert_eq!(verdict(&open(&disk, unclean(0)).0, 7, 100), ProducerVerdict::Accept);
}

#[test]
fn a_pipelined_batch_does_not_overtake_a_refused_first_batch() {
    let (disk, mut log) = written(0);
    disk.fail_next(SimOp::Write, SimFault::NoSpace);
    append_next(&mut log, 7).unwrap_err();
    log.batch_refused(&header(0, 3, Some((7, 0, 3))));
    assert!(matches!(verdict(&log, 7, 1), ProducerVerdict::Refuse(_)));
    assert_eq!(verdict(&log, 7, 0), ProducerVerdict::Accept);
    append_next(&mut log, 7).unwrap();
    assert_window(&log, 7, 1);
}

#[cfg(feature = "seeded-bugs")]
#[test]
fn the_seeded_bug_forgets_all_but_the_last_batch() {
    let (disk, log) = written(5);
    disk.seed_last_batch_only();
    log.close().unwrap();
    assert!(matches!(verdict(&open(&disk, clean(15)).0, 7, 3), ProducerVerdict::Refuse(_)));
}
