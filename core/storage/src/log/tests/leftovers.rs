//! A directory that was copied twice, without deleting anything, opens as the log that it was at the end.

use std::path::PathBuf;

use minikafka_model::BrokerId;
use minikafka_model::batch::Batch;

use super::compaction::{compact_fully, new_log};
use super::transactions::{consume, write};
use super::*;
use crate::CopySource;

/// The files of `second`, and those of `first` that it lacks.
fn overlay(first: &SimDisk, second: &SimDisk) -> SimDisk {
    let result = first.copy();
    for (path, _) in second.files() {
        result.put(&path, &second.content(&path).unwrap());
    }
    result
}

fn files(disk: &SimDisk, part: &str) -> Vec<PathBuf> {
    disk.files()
        .into_iter()
        .map(|(path, _)| path)
        .filter(|path| path.to_string_lossy().contains(part))
        .collect()
}

/// The sorted contents of all files with batches.
fn batch_files(disk: &SimDisk) -> Vec<Vec<u8>> {
    let paths = [files(disk, ".log"), files(disk, ".torn")].concat();
    let mut contents = Vec::from_iter(paths.iter().map(|path| disk.content(path).unwrap()));
    contents.retain(|content| !content.is_empty());
    contents.sort();
    contents
}

fn segment_path(base: i64) -> PathBuf {
    Path::new(DIR).join(format!("{base:020}.log"))
}

/// Segments of 18 records, and an active one that is half full.
fn filled(epoch: i32, segments: usize) -> (SimDisk, Log) {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    log.enable_start_file();
    fill(&mut log, epoch, segments * 6 + 3, 20);
    log.sync().unwrap();
    assert_eq!(log.newest().base, Offset(segments as i64 * 18));
    (disk, log)
}

fn delete_below(disk: &SimDisk, log: &mut Log, start: i64) {
    let _ = log.advance_start(Offset(start)).unwrap();
    log.delete_below_start(now()).unwrap().removal.run(disk).unwrap();
}

fn truncate(disk: &SimDisk, log: &mut Log, to: i64) {
    log.truncate_to(Offset(to), now()).unwrap().removal.run(disk).unwrap();
}

/// Closes the log, and returns the checkpoints of that shutdown.
fn close(log: Log) -> Opening {
    let end = log.end_offset();
    let start_offset = log.start_to_checkpoint();
    log.close().unwrap();
    Opening { start_offset, high_watermark: Some(end), ..clean(end.0) }
}

/// Everything that a client or another replica could tell from the log.
fn view(log: &Log) -> impl PartialEq + std::fmt::Debug + use<> {
    let bounds = log.start_offset()..log.end_offset();
    (bounds, read_all(log), consume(log, 1).unwrap(), epochs(log), log.producers().to_snapshot())
}

#[track_caller]
fn check_opens_as(copy: &SimDisk, original: &SimDisk, opening: Opening) -> Leftovers {
    let (expected, _) = open(&original.copy(), opening);
    let before = batch_files(copy);
    let (mut log, report) = open(copy, opening);
    assert_eq!(view(&log), view(&expected), "{opening:?}");
    assert_eq!(batch_files(copy), before, "no batch is deleted");

    // The log goes on over the offsets of the leftovers, and finds none at the next start.
    fill(&mut log, 9, 40, 20);
    let expected = read_all(&log);
    let (log, again) = open(copy, close(log));
    assert_eq!((read_all(&log), again.leftovers), (expected, Leftovers::default()));
    report.leftovers
}

/// Checks the copy after the clean shutdown, and after a start that has removed the marker and was killed.
#[track_caller]
fn check(first_pass: &SimDisk, disk: &SimDisk, log: Log) -> Leftovers {
    let opening = close(log);
    check_opens_as(&overlay(first_pass, disk), disk, Opening { clean: false, ..opening });
    check_opens_as(&overlay(first_pass, disk), disk, opening)
}

#[test]
fn deleted_segments_are_set_aside_with_or_without_a_gap() {
    for start in [18, 20, 54, 60, 72, 100, 153] {
        let (disk, mut log) = filled(0, 3);
        let _ = log.advance_start(Offset(2)).unwrap();
        let first_pass = disk.copy();
        fill(&mut log, 0, 30, 20);
        delete_below(&disk, &mut log, start);

        let leftovers = check(&first_pass, &disk, log);
        assert_eq!(leftovers.kept.len() as i64, (start / 18).min(4), "{start}");
        assert!(leftovers.to_string().contains("t-0/00000000000000000000.0.torn"), "{leftovers}");
    }
}

#[test]
fn one_extent_file_is_enough_to_explain_a_gap() {
    let (disk, mut log) = filled(0, 2);
    let first_pass = disk.copy();
    first_pass.remove_file(&files(&first_pass, "extent")[0]).unwrap();
    fill(&mut log, 0, 30, 20);
    delete_below(&disk, &mut log, 72);
    assert_eq!(check(&first_pass, &disk, log).kept.len(), 3);
}

#[test]
fn the_second_pass_may_follow_a_kill_that_left_the_checkpoints_behind() {
    let (disk, mut log) = filled(0, 2);
    let first_pass = disk.copy();
    fill(&mut log, 0, 30, 20);
    delete_below(&disk, &mut log, 72);
    disk.process_crash();
    check_opens_as(
        &overlay(&first_pass, &disk),
        &disk,
        Opening { high_watermark: Some(Offset(90)), ..unclean(0) },
    );
}

#[test]
fn truncated_segments_do_not_come_back() {
    for to in [0, 18, 24] {
        for batches in 0..20 {
            let (disk, mut log) = filled(1, 4);
            let first_pass = disk.copy();
            truncate(&disk, &mut log, to);
            // The log ends before, at or after the base of a leftover, and its segments get other names.
            fill(&mut log, 2, batches, if batches % 2 == 0 { 1 } else { 20 });
            check(&first_pass, &disk, log);
        }
    }
}

#[test]
fn a_truncated_segment_that_would_continue_the_log_is_set_aside() {
    let (disk, mut log) = filled(1, 2);
    let first_pass = disk.copy();
    truncate(&disk, &mut log, 12);
    fill(&mut log, 1, 2, 21);
    assert_eq!((log.segment_count(), log.end_offset()), (1, Offset(18)));
    let opening = close(log);
    assert_eq!(check_opens_as(&overlay(&first_pass, &disk), &disk, opening).kept.len(), 2);
}

#[test]
fn a_topic_that_was_created_again_has_none_of_the_old_records() {
    for (old_start, batches) in [0, 5, 40].into_iter().flat_map(|start| [0, 1, 9, 40].map(|it| (start, it))) {
        let (first_pass, mut old) = filled(3, 4);
        delete_below(&first_pass, &mut old, old_start);
        old.sync().unwrap();

        let disk = new_disk();
        let (mut log, _) = open(&disk, unclean(0));
        fill(&mut log, 0, batches, 30);
        let opening = close(log);
        check_opens_as(&overlay(&first_pass, &disk), &disk, opening);
        // After a crash, a start file alone cannot be told from one that is newer than the checkpoints.
        if batches > 0 && old_start != 5 {
            check_opens_as(&overlay(&first_pass, &disk), &disk, Opening { clean: false, ..opening });
        }
    }
}

#[test]
fn a_log_that_was_fetched_again_has_other_segments() {
    for start in [0, 6, 36, 300] {
        let (disk, mut log) = filled(1, 4);
        delete_below(&disk, &mut log, 21);
        let first_pass = disk.copy();
        log.truncate_fully_at(Offset(start), now()).unwrap().removal.run(&disk).unwrap();
        fill(&mut log, 2, 40, 30);
        check(&first_pass, &disk, log);
    }
}

#[test]
fn a_first_pass_at_any_moment_of_a_compaction_changes_nothing() {
    let prepare = || {
        let (disk, mut log) = new_log();
        write(&mut log, "0a 1b 1- | 0a 0b | 1c 1+ 0A | 0d 0d | 0b 0e").unwrap();
        log.sync().unwrap();
        (disk, log)
    };
    let (disk, mut log) = prepare();
    let before = disk.ops();
    compact_fully(&mut log).unwrap();
    let operations = disk.ops() - before;
    write(&mut log, "1f 1+ 0b | 0g").unwrap();
    for _ in 0..2 {
        compact_fully(&mut log).unwrap();
    }
    let opening = close(log);

    let mut swaps = 0;
    for nth in 1..=operations {
        let (first_pass, mut log) = prepare();
        first_pass.fail_op(nth, SimFault::Crash);
        let _ = compact_fully(&mut log);
        first_pass.process_crash();
        swaps += files(&first_pass, ".swap").len();

        let copy = overlay(&first_pass, &disk);
        files(&copy, ".deleted").iter().for_each(|path| copy.remove_file(path).unwrap());
        check_opens_as(&copy, &disk, opening);
    }
    assert!(swaps > 0);
}

#[test]
fn a_merged_segment_wins_above_the_checkpointed_recovery_point() {
    let (disk, mut log) = new_log();
    write(&mut log, "0a | 0b | 0c").unwrap();
    let first_pass = disk.copy();
    write(&mut log, "0B 0a | 0d").unwrap();
    compact_fully(&mut log).unwrap();
    disk.process_crash();
    assert_eq!(check_opens_as(&overlay(&first_pass, &disk), &disk, unclean(0)).kept.len(), 2);
}

#[test]
fn the_aborts_and_producers_of_replaced_records_are_not_believed() {
    let (disk, mut log) = new_log();
    write(&mut log, "1a 1b 1- 2c").unwrap();
    let opening = close(log);
    let first_pass = disk.copy();

    let (mut log, _) = open(&disk, opening);
    truncate(&disk, &mut log, 0);
    write(&mut log, "1a 1b 1+ 0c 0d").unwrap();
    let opening = close(log);
    check_opens_as(&overlay(&first_pass, &disk), &disk, opening);

    let copy = overlay(&first_pass, &disk);
    let (mut log, _) = open(&copy, opening);
    truncate(&copy, &mut log, 4);
    assert_eq!(consume(&log, 1).unwrap(), [0, 1, 3]);
}

/// Replaces the log with what a new replica fetches from `start` on, when the leader's compaction has left
/// only the batches at the offsets `kept`.
fn fetch_again(disk: &SimDisk, log: &mut Log, start: i64, kept: &[i64]) {
    let batches = read_all(log).into_iter().map(|bytes| Batch::from_leader(bytes).unwrap());
    let batches = Vec::from_iter(batches.filter(|batch| kept.contains(&batch.header().base_offset.0)));
    let high_watermark = log.end_offset();
    log.truncate_fully_at(Offset(start), now()).unwrap().removal.run(disk).unwrap();
    log.append_fetched(&batches, high_watermark, now()).unwrap();
}

#[test]
fn an_abort_whose_marker_has_expired_hides_no_records() {
    for last in ["0e", "| 0e"] {
        let (disk, mut log) = new_log();
        write(&mut log, "1a 1+ 1b 1- 1c 1+ 1d 1-").unwrap();
        log.sync().unwrap();
        let first_pass = disk.copy();

        // The second ABORT marker is left, but needs no entry.
        fetch_again(&disk, &mut log, 0, &[0, 1, 4, 5, 7]);
        write(&mut log, last).unwrap();
        assert_eq!(consume(&log, 10_000).unwrap(), [0, 4, 8]);
        let opening = close(log);

        for clean in [true, false] {
            let (log, _) = open(&overlay(&first_pass, &disk), Opening { clean, ..opening });
            assert_eq!(consume(&log, 10_000).unwrap(), [0, 4, 8]);
        }
    }
}

#[test]
fn an_abort_is_kept_exactly_as_long_as_it_has_a_record() {
    for (start, kept) in [(0, &[2, 3, 4][..]), (0, &[1, 2, 3, 4]), (2, &[2, 3, 4]), (1, &[1, 2, 3, 4])] {
        let (disk, mut log) = new_log();
        write(&mut log, "1a 1b 2c 1- 2+").unwrap();
        log.sync().unwrap();
        let first_pass = disk.copy();
        fetch_again(&disk, &mut log, start, kept);
        let opening = close(log);

        let (log, _) = open(&overlay(&first_pass, &disk), opening);
        assert_eq!((consume(&log, 1).unwrap(), log.shows_aborts()), (vec![2], kept.contains(&1)));
    }
}

#[test]
fn a_snapshot_at_the_start_of_a_log_that_was_fetched_again_opens_no_transaction() {
    let (disk, mut log) = new_log();
    write(&mut log, "1a | 1- 0b").unwrap();
    let first_pass = disk.copy();
    fetch_again(&disk, &mut log, 1, &[2]);
    check(&first_pass, &disk, log);
}

#[test]
fn an_index_is_not_rebuilt_from_the_snapshot_of_replaced_records() {
    let (disk, mut log) = new_log();
    write(&mut log, "0a").unwrap();
    let opening = close(log);
    let first_pass = disk.copy();

    let (mut log, _) = open(&disk, opening);
    truncate(&disk, &mut log, 0);
    write(&mut log, "1a 1b | 1- 0c |").unwrap();
    let opening = close(log);

    // The leftover at offset 1 is the next snapshot below the lost one.
    let copy = overlay(&first_pass, &disk);
    for lost in [files(&copy, ".txncrc"), files(&copy, "02.snapshot")].concat() {
        copy.remove_file(&lost).unwrap();
    }
    assert_eq!(consume(&open(&copy, opening).0, 1).unwrap(), [3]);
}

#[test]
fn the_source_of_a_copy_is_unknown_if_an_earlier_one_is_left_over() {
    let from = |broker| Some(CopySource::Leader { broker: BrokerId(broker), epoch: LeaderEpoch(4) });
    let (disk, mut log) = new_log();
    log.set_copy_source(from(1)).unwrap();
    let first_pass = disk.copy();
    log.set_copy_source(from(2)).unwrap();
    assert_eq!(open(&disk.copy(), unclean(0)).0.copy_source(), from(2));

    let copy = overlay(&first_pass, &disk);
    let (mut log, _) = open(&copy, unclean(0));
    assert_eq!(log.copy_source(), Some(CopySource::Unknown));
    log.set_copy_source(None).unwrap();
    assert!(files(&copy, "copied-from").is_empty());
}

#[test]
fn a_fault_while_leftovers_are_set_aside_loses_nothing() {
    let (disk, mut log) = filled(1, 6);
    let first_pass = disk.copy();
    truncate(&disk, &mut log, 78);
    delete_below(&disk, &mut log, 40);
    let opening = close(log);

    let copy = overlay(&first_pass, &disk);
    let before = copy.ops();
    open(&copy, opening);
    for nth in 1..=copy.ops() - before {
        for fault in [SimFault::Crash, SimFault::NoSpace] {
            let copy = overlay(&first_pass, &disk);
            copy.fail_op(nth, fault);
            drop(open_with(&copy, small(), opening));
            copy.power_loss(Unsynced::Torn(nth));
            check_opens_as(&copy, &disk, Opening { clean: false, ..opening });
        }
    }
}

#[test]
fn a_missing_segment_is_damage_among_leftovers_too() {
    for missing in [72, 90, 126] {
        let (disk, mut log) = filled(0, 2);
        let first_pass = disk.copy();
        fill(&mut log, 0, 30, 20);
        delete_below(&disk, &mut log, 72);
        let opening = close(log);
        let copy = overlay(&first_pass, &disk);
        copy.lose_file(&segment_path(missing)).unwrap();

        let before = files(&copy, ".log");
        let error = open_with(&copy, small(), opening).unwrap_err();
        let LogError::Damaged { damage, .. } = error else { panic!("{error}") };
        assert_eq!((damage.offset, files(&copy, ".log")), (Offset(missing), before));

        let copy: Arc<dyn Disk> = Arc::new(copy);
        let damaged = Log::open_damaged(&copy, Path::new(DIR), small(), opening).unwrap();
        assert_eq!(damaged.start_offset(), Offset(72), "expired records are not served");
    }
}

#[test]
fn a_foreign_extent_file_hides_neither_records_nor_damage() {
    let (disk, log) = filled(0, 4);
    let opening = close(log);
    for (first, replaces) in [36, 40, 1000].into_iter().flat_map(|first| [(first, false), (first, true)]) {
        let copy = disk.copy();
        if replaces {
            copy.remove_file(&files(&copy, "extent")[0]).unwrap();
        }
        copy.put(&Path::new(DIR).join(format!("minikafka-extent-{first}-0")), &[]);
        for clean in [true, false] {
            assert!(check_opens_as(&copy.copy(), &disk, Opening { clean, ..opening }).kept.is_empty());
        }

        copy.lose_file(&segment_path(18)).unwrap();
        assert!(matches!(open_with(&copy, small(), opening), Err(LogError::Damaged { .. })), "{first}");
    }
}

#[test]
fn a_wrong_offset_in_a_compacted_segment_does_not_make_the_next_a_leftover() {
    let (disk, mut log) = new_log();
    write(&mut log, "0a 0b | 0a 0c | 0d").unwrap();
    compact_fully(&mut log).unwrap();
    let closed = Arc::clone(&log.segments[log.segments.len() - 2]);
    let (position, _) = closed.locate(Offset(3)).unwrap().unwrap();
    let opening = close(log);

    // The batch at offset 3 now claims offset 7, beyond the log end.
    let mut bytes = disk.content(&closed.path).unwrap();
    bytes[position as usize + 7] ^= 4;
    disk.put(&closed.path, &bytes);
    assert!(matches!(open_with(&disk, small(), opening), Err(LogError::Damaged { .. })));
    assert_eq!(files(&disk, ".torn"), [] as [PathBuf; 0]);
}

#[test]
fn a_crash_during_retention_leaves_no_leftovers() {
    for nth in 1.. {
        let (disk, mut log) = filled(0, 4);
        let _ = log.advance_start(Offset(54)).unwrap();
        log.sync().unwrap();
        disk.fail_op(nth, SimFault::Crash);
        let is_done = log.delete_below_start(now()).is_ok();
        disk.process_crash();
        assert_eq!(open(&disk, unclean(81)).1.leftovers, Leftovers::default());
        if is_done {
            break;
        }
    }
}

#[test]
fn a_marker_of_an_earlier_shutdown_does_not_cut_what_was_written_since() {
    let (disk, mut log) = filled(0, 0);
    fill(&mut log, 0, 3, 20);
    let opening = close(log);
    let (mut log, _) = open(&disk, opening);
    fill(&mut log, 1, 2, 20);
    log.sync().unwrap();
    assert_eq!(log.newest().base, Offset(18));
    disk.process_crash();
    assert_eq!(open(&disk, opening).0.end_offset(), Offset(24));
}

#[test]
fn a_backup_that_is_copied_over_an_empty_log_is_served() {
    for (start, has_extent, has_led) in [18, 40, 54, 81]
        .into_iter()
        .flat_map(|start| [(start, true, true), (start, false, true), (start, true, false)])
    {
        let (backup, mut log) = filled(0, 4);
        delete_below(&backup, &mut log, start);
        let expected = read_all(&log);
        close(log);
        if !has_extent {
            backup.remove_file(&files(&backup, "extent")[0]).unwrap();
        }

        let disk = new_disk();
        let (mut empty, _) = open(&disk, unclean(0));
        if has_led {
            let _ = empty.assign_epoch(LeaderEpoch(5), Offset::ZERO);
        }
        let opening = close(empty);

        for clean in [true, false] {
            let restored = overlay(&disk, &backup);
            let (log, report) = open(&restored, Opening { clean, ..opening });
            assert_eq!((log.start_offset(), read_all(&log)), (Offset(start), expected.clone()));
            assert!(report.leftovers.kept.is_empty());
            let (log, again) = open(&restored, close(log));
            assert_eq!((read_all(&log), again.leftovers), (expected.clone(), Leftovers::default()));
        }
    }
}

/// The result of copying the files of `backup` over a new log, with the checkpoints of that log.
fn restore_over_empty_log(backup: &SimDisk) -> Log {
    let (disk, empty) = new_log();
    let opening = close(empty);
    open(&overlay(&disk, backup), opening).0
}

#[test]
fn a_compacted_backup_that_is_copied_over_an_empty_log_is_served() {
    let (backup, mut log) = new_log();
    write(&mut log, "0a 0b 0c | 0b 0c | 0c 0b | 0b 0d | 0e").unwrap();
    compact_fully(&mut log).unwrap();
    let expected = read_all(&log);
    close(log);
    assert_eq!(read_all(&restore_over_empty_log(&backup)), expected);
}

#[test]
fn a_backup_whose_records_have_expired_keeps_its_offsets() {
    let (backup, mut log) = filled(0, 1);
    let end = log.end_offset();
    log.roll_now(now()).unwrap();
    delete_below(&backup, &mut log, end.0);
    close(log);

    let restored = restore_over_empty_log(&backup);
    assert_eq!((restored.start_offset(), restored.end_offset()), (end, end));
}

#[test]
fn an_empty_topic_that_has_led_takes_no_leftovers_of_its_predecessor_for_a_backup() {
    for old_start in [0, 18, 40] {
        // Both topics are in their first epoch.
        let (first_pass, mut old) = filled(0, 4);
        delete_below(&first_pass, &mut old, old_start);
        old.sync().unwrap();

        let disk = new_disk();
        let (mut log, _) = open(&disk, unclean(0));
        let _ = log.assign_epoch(LeaderEpoch(0), Offset::ZERO);
        let opening = close(log);
        assert!(!check_opens_as(&overlay(&first_pass, &disk), &disk, opening).kept.is_empty());
    }
}
