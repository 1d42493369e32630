//! What a follower's truncation keeps.

use super::super::unconfirmed_tails::Limit;
use super::*;

const END: i64 = 90;

fn filled() -> (SimDisk, Log) {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    fill(&mut log, 1, 30, 20);
    log.sync().unwrap();
    (disk, log)
}

fn cut(to: i64, high_watermark: i64) -> Cut {
    Cut { to: Offset(to), restart_at: None, high_watermark: Offset(high_watermark), may_be_committed: false }
}

fn names(disk: &SimDisk, suffix: &str) -> Vec<String> {
    let names =
        disk.files().into_iter().map(|(path, _)| path.file_name().unwrap().to_str().unwrap().to_owned());
    names.filter(|name| name.ends_with(suffix)).collect()
}

fn content(disk: &SimDisk, suffix: &str) -> Vec<u8> {
    names(disk, suffix).iter().flat_map(|name| disk.content(&Path::new(DIR).join(name)).unwrap()).collect()
}

/// The base offsets of the complete batches in the files.
fn batches_in(disk: &SimDisk, suffix: &str) -> std::collections::BTreeSet<i64> {
    let of_file = |name: &String| {
        let bytes = disk.content(&Path::new(DIR).join(name)).unwrap();
        offsets(&split_batches(bytes.into()).map_while(Result::ok).collect::<Vec<_>>())
    };
    names(disk, suffix).iter().flat_map(of_file).collect()
}

#[test]
fn a_tail_outlasts_the_removal_and_a_power_loss_wherever_the_high_watermark_is() {
    for (to, high_watermark) in (0..END).flat_map(|to| [(to, 0), (to, to), (to, to + 1)]) {
        let (disk, mut log) = filled();
        let before = content(&disk, ".log");
        log.cut(cut(to, high_watermark), now()).unwrap().removal.run(&disk).unwrap();
        let end = to - to % 3;
        assert_eq!(log.end_offset(), Offset(end));

        let rest = content(&disk, ".log");
        disk.power_loss(Unsynced::Lost);
        assert_eq!([rest, content(&disk, ".torn")].concat(), before, "to {to}");
        assert_eq!(names(&disk, ".unconfirmed.torn").is_empty(), end < high_watermark, "to {to}");
    }
}

#[test]
fn a_restart_keeps_the_tail_but_not_what_was_deleted() {
    for (to, restart_at, first_kept) in [(0, 0, 30), (30, 30, 30), (45, 30, 45)] {
        let (disk, mut log) = filled();
        log.advance_start(Offset(30)).unwrap();
        let restart = Cut { restart_at: Some(Offset(restart_at)), ..cut(to, 30) };
        log.cut(restart, now()).unwrap().removal.run(&disk).unwrap();

        assert_eq!((log.start_offset(), log.end_offset()), (Offset(restart_at), Offset(restart_at)));
        assert_eq!(batches_in(&disk, ".torn"), (first_kept..END).step_by(3).collect());
    }
}

#[test]
fn no_crash_or_lack_of_descriptors_during_a_cut_loses_a_batch() {
    let cuts = [cut(15, 0), cut(15, END), Cut { restart_at: Some(Offset(0)), ..cut(0, 0) }];
    for (cut, fault) in
        cuts.into_iter().flat_map(|cut| [(cut, SimFault::Crash), (cut, SimFault::NoDescriptors)])
    {
        let (disk, mut log) = filled();
        let before = disk.ops();
        let _ = log.cut(cut, now()).unwrap();

        for nth in 1..=disk.ops() - before {
            let (disk, mut log) = filled();
            disk.fail_op(nth, fault);
            let _ = log.cut(cut, now());
            disk.clear_faults();
            disk.power_loss(Unsynced::Lost);

            let mut found = batches_in(&disk, ".log");
            found.extend(batches_in(&disk, ".torn"));
            assert_eq!(found, (0..END).step_by(3).collect(), "{fault:?} at operation {nth} of {cut:?}");
        }
    }
}

#[test]
fn the_copy_never_takes_the_space_that_the_truncation_needs() {
    let mut kept = 0;
    let mut dropped = 0;
    for free in (0..1200).step_by(3) {
        let (disk, mut log) = filled();
        disk.set_capacity(Some(disk.used() + free));
        if log.truncate_to(Offset(15), now()).is_err() {
            continue;
        }

        let (disk, mut log) = filled();
        disk.set_capacity(Some(disk.used() + free));
        assert_eq!(log.cut(cut(15, END), now()).unwrap().end, Offset(15), "{free} bytes are free");
        let batches = batches_in(&disk, ".torn");
        assert!(batches.contains(&(END - 3)), "whole segments need no space");
        *if batches.contains(&15) { &mut kept } else { &mut dropped } += 1;
    }
    assert!(kept > 0 && dropped > 0, "{kept} and {dropped}");
}

#[test]
fn later_cuts_remove_the_oldest_unconfirmed_tails_and_no_committed_one() {
    let batch_bytes = batch(0, 1, 3, 20).bytes().len() as u64;
    for limit in [Limit { cuts: 3, bytes: u64::MAX }, Limit { cuts: u64::MAX, bytes: 3 * batch_bytes }] {
        let (disk, mut log) = filled();
        log.cut_within(limit, cut(30, END), now()).unwrap().removal.run(&disk).unwrap();
        let committed = names(&disk, ".torn");

        // More than ten cuts, so that the order of their names is not that of their numbers.
        for _ in 0..12 {
            fill(&mut log, 2, 2, 20);
            let to = log.end_offset().0 - 3;
            log.cut_within(limit, cut(to, to), now()).unwrap().removal.run(&disk).unwrap();
        }

        assert_eq!(batches_in(&disk, ".unconfirmed.torn"), [60, 63, 66].into());
        assert_eq!(names(&disk, ".torn").len(), committed.len() + 3);
        assert_eq!(batches_in(&disk, ".0.torn"), (30..END).step_by(3).collect());
        assert_eq!(names(&disk, ".deleted"), [""; 0]);
    }
}

#[test]
fn an_unconfirmed_tail_above_the_limit_keeps_its_start() {
    for bytes in [100, 1500, 2500] {
        let (disk, mut log) = filled();
        let before = content(&disk, ".log");
        let limit = Limit { cuts: 3, bytes: bytes as u64 };
        log.cut_within(limit, cut(15, 0), now()).unwrap().removal.run(&disk).unwrap();
        assert_eq!(content(&disk, ".torn"), before[content(&disk, ".log").len()..][..bytes]);
    }
}

#[test]
fn only_unconfirmed_tails_give_way_to_a_full_disk() {
    let (disk, mut log) = filled();
    assert_eq!(log.delete_unconfirmed_tails(), 0);
    log.cut(cut(60, 60), WallMs(0)).unwrap();
    let unconfirmed = content(&disk, ".torn").len() as u64;
    log.cut(cut(30, 60), WallMs(0)).unwrap();
    let all = content(&disk, ".torn").len() as u64;

    assert_eq!(log.delete_unconfirmed_tails(), unconfirmed);
    assert_eq!(content(&disk, ".torn").len() as u64, all - unconfirmed);
    assert!(unconfirmed > 0 && all > unconfirmed);
}

#[test]
fn a_tail_that_may_be_committed_is_kept_for_the_operator() {
    let (disk, mut log) = filled();
    let _ = log.cut(Cut { may_be_committed: true, ..cut(30, 30) }, now()).unwrap();
    assert_eq!(names(&disk, ".unconfirmed.torn"), [""; 0]);
    assert_eq!(batches_in(&disk, ".torn"), (30..END).step_by(3).collect());
}

const WEEK_MS: i64 = 7 * 24 * 3_600_000;

/// Returns why each file went.
fn expire(disk: &SimDisk, log: &mut Log, now: i64, dated_since: i64) -> Vec<TailExpiry> {
    let expired = log.expire_unconfirmed_tails(WallMs(now), WallMs(dated_since));
    expired.removal.run(disk).unwrap();
    expired.files.into_iter().map(|(_, why)| why).collect()
}

#[test]
fn an_unconfirmed_file_goes_once_the_log_start_has_passed_its_last_offset() {
    let (disk, mut log) = filled();
    let _ = log.cut(cut(81, END), WallMs(0)).unwrap();
    let _ = log.cut(cut(30, 30), WallMs(0)).unwrap();
    let committed = content(&disk, "81.0.torn");
    fill(&mut log, 2, 30, 20);

    // The files begin at 30, 36, 54 and 72, and the last ends at 81.
    for (start, first_kept) in [(30, 30), (35, 30), (36, 36), (71, 54), (80, 72), (81, 81)] {
        let _ = log.advance_start(Offset(start)).unwrap();
        assert!(expire(&disk, &mut log, 0, 0).iter().all(|why| *why == TailExpiry::BelowLogStart));
        assert_eq!(batches_in(&disk, ".unconfirmed.torn"), (first_kept..81).step_by(3).collect(), "{start}");
    }
    let _ = log.advance_start(log.end_offset()).unwrap();
    assert_eq!(expire(&disk, &mut log, 2 * WEEK_MS, 0), []);
    assert_eq!(content(&disk, ".torn"), committed);
}

#[test]
fn an_unconfirmed_file_goes_a_week_after_its_cut_or_after_the_upgrade() {
    // The file's time, that of the upgrade, and when the week is over.
    for (modified, dated_since, expiry) in [(500, 0, 500 + WEEK_MS), (500, 9000, 9000 + WEEK_MS)] {
        let (disk, mut log) = filled();
        let _ = log.cut(cut(81, 81), WallMs(0)).unwrap();
        disk.set_modified(Some(WallMs(modified)));
        let (mut log, _) = open(&disk, unclean(0));

        assert_eq!(expire(&disk, &mut log, expiry - 1, dated_since), []);
        assert_eq!(expire(&disk, &mut log, expiry, dated_since), [TailExpiry::TooOld]);
        assert_eq!(names(&disk, ".torn"), [""; 0]);
    }
}

#[test]
fn a_disk_whose_clock_is_behind_does_not_age_a_new_cut() {
    let (disk, mut log) = filled();
    disk.set_modified(Some(WallMs(0)));
    let _ = log.cut(cut(81, 81), WallMs(2 * WEEK_MS)).unwrap();
    assert_eq!(expire(&disk, &mut log, 2 * WEEK_MS, 0), []);
}

#[test]
fn a_damaged_file_waits_for_its_age() {
    let (disk, mut log) = filled();
    let _ = log.cut(cut(81, 81), WallMs(0)).unwrap();
    disk.put(&Path::new(DIR).join(&names(&disk, ".torn")[0]), &[0xff; 200]);
    fill(&mut log, 2, 30, 20);
    let _ = log.advance_start(log.end_offset()).unwrap();
    assert_eq!(expire(&disk, &mut log, 0, 0), []);
    assert_eq!(expire(&disk, &mut log, WEEK_MS, 0), [TailExpiry::TooOld]);
}
