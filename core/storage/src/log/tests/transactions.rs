//! What a `read_committed` consumer sees after truncation, recovery, damage, retention and compaction.
//!
//! A script has one word per offset: `1a` is a record of producer 1 with key `a`, `1+` commits and `1-` aborts.
//! Producer 0 is not transactional. `|` takes no offset, and rolls and syncs.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::batch::{Batch, BatchBuilder, CheckRules, CompressionType, Marker};
use minikafka_model::{ProducerEpoch, ProducerId, Sequence};

use super::compaction::{EAGER, after, finish, new_log, reopen};
use super::*;
use crate::Backlog;

const INTERLEAVED: &str = "1a 2b 1+ 1a | 0c 2d 1- 1e | 2- 1+ 2b 3e | 2+ 3- 1c 1- | 1f 1+ 2g 2-";

pub(super) fn write(log: &mut Log, script: &str) -> Result<(), LogError> {
    for word in script.split(' ') {
        let &[digit, key] = word.as_bytes() else {
            log.roll_now(now())?;
            log.sync()?;
            continue;
        };
        let producer = ProducerId((digit - b'0').into());
        let epoch = ProducerEpoch(0);
        let batch = if b"+-".contains(&key) {
            Marker { producer, epoch, commit: key == b'+', coordinator_epoch: 0 }.to_batch(now())
        } else {
            let mut builder = BatchBuilder::new();
            builder.push(
                now().0,
                Some(&[key.to_ascii_lowercase()]),
                key.is_ascii_lowercase().then_some(b"v"),
                &[],
            );
            let stamp =
                (digit != b'0').then_some(ProducerStamp { id: producer, epoch, sequence: Sequence(0) });
            stamp.inspect(|_| builder.set_transactional());
            let bytes = builder.finish(CompressionType::None, stamp).unwrap();
            Batch::from_client(bytes).unwrap().check(&CheckRules::default(), now()).unwrap()
        };
        log.append(&[batch.assign(log.end_offset(), LeaderEpoch(0), None)], now())?;
    }
    Ok(())
}

pub(super) fn log_of(script: &str) -> (SimDisk, Log) {
    let (disk, mut log) = new_log();
    write(&mut log, script).unwrap();
    (disk, log)
}

fn words(script: &str) -> Vec<&str> {
    script.split(' ').filter(|word| *word != "|").collect()
}

/// The last stable offset and the visible offsets, derived from the words alone.
fn expected(words: &[&str]) -> (i64, Vec<i64>) {
    let mut visible = Vec::new();
    for (at, word) in words.iter().enumerate().filter(|(_, word)| !word.ends_with(['+', '-'])) {
        match words[at..].iter().find(|it| it[..1] == word[..1] && it.ends_with(['+', '-'])) {
            None if !word.starts_with('0') => return (at as i64, visible),
            Some(marker) if marker.ends_with('-') => {}
            _ => visible.push(at as i64),
        }
    }
    (words.len() as i64, visible)
}

/// Reads with the algorithm of Kafka's consumer.
pub(super) fn consume(log: &Log, max_bytes: usize) -> Result<Vec<i64>, LogError> {
    let reader = log.reader();
    let upto = log.last_stable_offset(log.end_offset());
    let mut from = log.start_offset();
    let mut visible = Vec::new();
    loop {
        let read = reader.read(from, ReadLimit { max_bytes, upto, at_least_one: true })?;
        let Some(end) = read.end else { return Ok(visible) };
        let mut aborted = reader.aborted_transactions(&read)?;
        let mut skipping = BTreeSet::new();
        for batch in split_batches(read.records).map(Result::unwrap) {
            let header = BatchHeader::parse(&batch).unwrap();
            skipping.extend(
                aborted
                    .extract_if(.., |it| it.first_offset <= header.last_offset())
                    .map(|it| Some(it.producer)),
            );
            match Marker::parse(&batch) {
                Some(Marker { commit: false, .. }) => drop(skipping.remove(&header.producer_id)),
                None if header.count > 0 && !skipping.contains(&header.producer_id) => {
                    visible.push(header.base_offset.0);
                }
                _ => {}
            }
        }
        from = end;
    }
}

fn seen(log: &Log) -> (i64, Vec<i64>) {
    let visible = consume(log, 1).unwrap();
    assert_eq!(consume(log, 10_000).unwrap(), visible, "the fetch size matters");
    (log.last_stable_offset(log.end_offset()).0, visible)
}

fn files(disk: &SimDisk, suffix: &str) -> Vec<std::path::PathBuf> {
    disk.files()
        .into_iter()
        .map(|(path, _)| path)
        .filter(|path| path.extension().is_some_and(|it| it == suffix))
        .collect()
}

fn markers(log: &Log) -> Vec<i64> {
    offsets(&read_all(log).into_iter().filter(|batch| Marker::parse(batch).is_some()).collect::<Vec<_>>())
}

/// Runs enough rounds to remove records, to give their markers a delete horizon, and to remove those.
fn compact(log: &mut Log, keep_markers: bool) -> Result<(), CompactionError> {
    for ms in [0, 1000, 2000, 3000] {
        let mut candidate = log.compaction_candidate(EAGER, log.end_offset(), after(ms));
        if keep_markers {
            candidate.keep_markers();
        }
        let round = log.start_round(candidate.assess()?, 4096, 0);
        finish(log, round)?;
    }
    Ok(())
}

#[test]
fn a_transaction_is_unstable_until_the_high_watermark_passes_its_marker() {
    let (_, mut log) = log_of(INTERLEAVED);
    let words = words(INTERLEAVED);
    assert_eq!(seen(&log), (20, vec![0, 4, 7, 10, 16]));
    for mark in 0..=words.len() {
        let stable = log.last_stable_offset(Offset(mark as i64));
        log.forget_stable_transactions(Offset(mark as i64));
        assert_eq!(
            (stable.0, log.last_stable_offset(Offset(mark as i64))),
            (expected(&words[..mark]).0, stable)
        );
    }
}

#[test]
fn a_log_without_aborts_has_no_transaction_files() {
    let (disk, log) = log_of("0a 1a 1+ 2- | 1b");
    log.close().unwrap();
    assert!(files(&disk, "txnindex").is_empty() && files(&disk, "txncrc").is_empty());
}

#[test]
fn truncation_reopens_transactions_and_forgets_their_aborts() {
    for to in 0..20 {
        let (disk, mut log) = log_of(INTERLEAVED);
        let mut words = words(INTERLEAVED)[..to].to_vec();
        log.truncate_to(Offset(to as i64), now()).unwrap();
        assert_eq!(seen(&log), expected(&words));
        write(&mut log, "1+ 2+ 3+ |").unwrap();
        words.extend(["1+", "2+", "3+"]);
        assert_eq!(seen(&log), expected(&words));
        disk.power_loss(Unsynced::Lost);
        assert_eq!(seen(&reopen(&disk, unclean(log.end_offset().0))), expected(&words), "truncated to {to}");
    }
}

#[test]
fn no_fault_during_a_write_exposes_an_aborted_record() {
    let operations = log_of(INTERLEAVED).0.ops() - new_log().0.ops();
    for nth in 1..=operations {
        for fault in [SimFault::Crash, SimFault::NoSpace] {
            let (disk, mut log) = new_log();
            disk.fail_op(nth, fault);
            let _ = write(&mut log, INTERLEAVED);
            let _ = log.sync();
            let _ = log.roll_now(now());
            disk.power_loss(if nth % 2 == 0 { Unsynced::Lost } else { Unsynced::Torn(nth) });
            let log = reopen(&disk, unclean(log.recovery_point().0));
            assert_eq!(
                seen(&log),
                expected(&words(INTERLEAVED)[..log.end_offset().0 as usize]),
                "{fault:?} at {nth}"
            );
        }
    }
}

#[test]
fn a_lost_or_damaged_index_is_rebuilt() {
    let (intact, log) = log_of(INTERLEAVED);
    log.close().unwrap();
    let paths = [files(&intact, "txnindex"), files(&intact, "txncrc")].concat();
    assert_eq!(paths.len(), 8);
    for (path, damage) in paths.iter().flat_map(|path| (0..3).map(move |damage| (path, damage))) {
        let disk = intact.copy();
        match damage {
            0 => disk.lose_file(path).unwrap(),
            1 => disk.cut_file(path, 0).unwrap(),
            _ => disk.flip_bit(path, 3, 0).unwrap(),
        }
        let log = reopen(&disk, clean(20));
        assert_eq!(seen(&log), expected(&words(INTERLEAVED)));
        log.close().unwrap();
        assert_eq!(disk.content(path).unwrap(), intact.content(path).unwrap());
    }
}

#[test]
fn a_damaged_log_serves_transactions_only_if_it_knows_their_outcome() {
    let read_only = |disk: &SimDisk| {
        Log::open_damaged(&(Arc::new(disk.clone()) as Arc<dyn Disk>), Path::new(DIR), small(), unclean(2))
            .unwrap()
    };
    let (disk, log) = log_of("0a 1a | 1- 0b");
    assert_eq!(seen(&read_only(&disk)), (4, vec![0, 3]));
    // The bit that distinguishes ABORT from COMMIT.
    disk.flip_bit(&log.segments[1].path, 69, 0).unwrap();
    let reader = read_only(&disk).reader();
    let aborted = |upto| {
        let limit = ReadLimit { max_bytes: 1000, upto: Offset(upto), at_least_one: true };
        reader.aborted_transactions(&reader.read(Offset(0), limit).unwrap())
    };
    assert_eq!(aborted(1).unwrap(), []);
    assert!(matches!(aborted(2), Err(LogError::Unreadable(_))));
}

#[test]
fn a_transaction_outlives_the_deletion_of_its_first_records() {
    let (disk, mut log) = log_of("1a 2a 2- | 1b 0c");
    log.advance_start(Offset(3)).unwrap();
    log.retain(now(), Offset(5)).unwrap().removal.run(&disk).unwrap();
    assert!(files(&disk, "txncrc").is_empty());
    let mut log = reopen(&disk, unclean(3));
    assert_eq!(seen(&log), (3, vec![]));
    write(&mut log, "1-").unwrap();
    assert_eq!(seen(&log), (6, vec![4]));
}

#[test]
fn a_crash_during_retention_leaves_no_segment_without_its_aborts() {
    for nth in 1..30 {
        let (disk, mut log) = log_of("1a 1- | 0b");
        log.advance_start(Offset(2)).unwrap();
        disk.fail_op(nth, SimFault::Crash);
        let _ = log.retain(now(), Offset(3));
        disk.process_crash();
        assert_eq!(seen(&reopen(&disk, unclean(2))), (3, vec![2]));
    }
}

#[test]
fn kafka_9144_a_marker_keeps_its_producer_and_replay_rejects_nothing() {
    let (disk, mut log) = log_of("1a");
    let later = after(log.config().producer_expiration_ms);
    for coordinator_epoch in [5, 3] {
        let marker =
            Marker { producer: ProducerId(1), epoch: ProducerEpoch(0), commit: true, coordinator_epoch };
        log.append(&[marker.to_batch(later).assign(log.end_offset(), LeaderEpoch(0), None)], now()).unwrap();
    }
    assert_eq!(log.expire_producers(later), 0);
    assert_eq!(seen(&reopen(&disk, unclean(0))), (3, vec![0]));
}

#[test]
fn kafka_13194_compaction_stops_at_the_last_stable_offset() {
    let (_, mut log) = log_of("0a 0a | 1a | 0b 0b |");
    compact(&mut log, false).unwrap();
    write(&mut log, "1-").unwrap();
    assert_eq!(seen(&log).1, [1, 3, 4]);
    compact(&mut log, false).unwrap();
    assert_eq!(seen(&log).1, [1, 4], "the aborted record supersedes nothing");
}

#[test]
fn a_marker_is_removed_after_its_records_unless_something_needs_it() {
    let (disk, mut log) = log_of("1a 1- 1b 1+ | 1b 1+ 0c 1C 1+ 2- | 1d 1- |");
    compact(&mut log, true).unwrap();
    assert_eq!((seen(&log), markers(&log)), ((12, vec![4]), vec![1, 3, 5, 8, 9, 11]));
    compact(&mut log, false).unwrap();
    // The marker at offset 9 is all that records the epoch of producer 2.
    assert_eq!((seen(&log), markers(&log)), ((12, vec![4]), vec![5, 9]));
    assert!(files(&disk, "txnindex").is_empty());

    // KAFKA-17076: a new follower gets the same log end, and the remaining headers open no transaction.
    let (_, mut copy) = new_log();
    let batches: Vec<_> = read_all(&log).into_iter().map(|it| Batch::from_leader(it).unwrap()).collect();
    copy.append(&batches, now()).unwrap();
    assert_eq!(seen(&copy), seen(&log));
}

#[test]
fn a_snapshot_does_not_reopen_a_transaction_whose_marker_was_compacted() {
    let (disk, mut log) = log_of("0a 0b 0c 0d 0e 0f 0g 0h 0i 0j 0k 0l 1z | 1- 0m 0n 0o |");
    compact(&mut log, false).unwrap();
    assert_eq!((log.segment_count(), markers(&log)), (3, vec![]));
    disk.lose_file(&log.segments[2].path.with_extension("snapshot")).unwrap();
    assert_eq!(seen(&reopen(&disk, unclean(17))), seen(&log));
}

#[test]
fn no_fault_during_compaction_changes_the_committed_values() {
    let table = |log: &Log| {
        let (stable, visible) = seen(log);
        (
            stable,
            visible
                .into_iter()
                .map(|at| (&words(INTERLEAVED)[at as usize][1..], at))
                .collect::<BTreeMap<_, _>>(),
        )
    };
    let (disk, mut log) = log_of(INTERLEAVED);
    let before = table(&log);
    let first = disk.ops();
    compact(&mut log, false).unwrap();
    for nth in 1..=disk.ops() - first {
        for fault in [SimFault::Crash, SimFault::NoSpace] {
            let (disk, mut log) = log_of(INTERLEAVED);
            log.sync().unwrap();
            disk.fail_op(nth, fault);
            let _ = compact(&mut log, false);
            disk.power_loss(Unsynced::Torn(nth));
            let mut log = reopen(&disk, unclean(20));
            assert_eq!(table(&log), before, "{fault:?} at {nth}");
            compact(&mut log, false).unwrap();
            assert_eq!((table(&log), markers(&log)), (before.clone(), vec![2, 9, 12, 17, 19]));
        }
    }
}

fn urgent_backlog(log: &Log, high_watermark: Offset) -> Backlog {
    let mut candidate = log.compaction_candidate(EAGER, high_watermark, now());
    candidate.make_urgent();
    candidate.assess().unwrap()
}

fn compact_urgently(log: &mut Log, high_watermark: Offset) {
    assert!(urgent_backlog(log, high_watermark).due);
    let round = log.start_round(urgent_backlog(log, high_watermark), 4096, 0);
    finish(log, round).unwrap();
    assert!(!urgent_backlog(log, high_watermark).due);
}

#[test]
fn an_urgent_round_compacts_around_an_open_transaction() {
    for (marker, at_once, finally) in
        [("1- |", vec![1, 7, 9], vec![1, 7, 9]), ("1+ |", vec![1, 3, 7, 9], vec![3, 7, 9])]
    {
        let (disk, mut log) = log_of("0a 0a 2a 1a 0b 2- | 0b 0b 0c 3c 3+ |");
        compact_urgently(&mut log, Offset(11));
        let mut log = reopen(&disk, unclean(log.end_offset().0));
        assert_eq!(seen(&log), (3, vec![1]));
        write(&mut log, marker).unwrap();
        assert_eq!(seen(&log), (12, at_once));
        compact(&mut log, false).unwrap();
        assert_eq!(seen(&log), (12, finally));
    }
}

#[test]
fn an_urgent_round_trusts_no_marker_above_the_high_watermark() {
    let (_, mut log) = log_of("0a 1b 2a 0c 0c | 2+");
    compact_urgently(&mut log, Offset(5));
    log.truncate_to(Offset(5), now()).unwrap();
    write(&mut log, "2- 1-").unwrap();
    assert_eq!(seen(&log), (7, vec![0, 4]));
}

/// Runs the rounds that are due, at times that let every delete horizon pass.
fn compact_if_due(log: &mut Log, is_urgent: bool) {
    for ms in [0, 1000, 2000, 3000] {
        let mut candidate = log.compaction_candidate(EAGER, log.end_offset(), after(ms));
        if is_urgent {
            candidate.make_urgent();
        }
        let backlog = candidate.assess().unwrap();
        if backlog.due {
            let round = log.start_round(backlog, 4096, 0);
            finish(log, round).unwrap();
        }
    }
}

#[test]
fn a_marker_that_a_power_loss_can_take_decides_nothing() {
    // Producer 2 hides the transaction of producer 1 from the last stable offset.
    let synced = "0a 0b 0c | 2d 1a 1B 0c |";
    for (unsynced, retried, expected) in [
        ("1+ 2+", "1- 2-", vec![0, 1, 6]),
        ("2+ 1+", "1- 2-", vec![0, 1, 6]),
        ("1- 2-", "1+ 2+", vec![0, 1, 3, 4, 5, 6]),
    ] {
        for (is_urgent, is_restarted) in [(false, false), (true, false), (false, true), (true, true)] {
            let (disk, mut log) = log_of(synced);
            write(&mut log, unsynced).unwrap();
            log.forget_stable_transactions(log.end_offset());
            if is_restarted {
                disk.process_crash();
                log = reopen(&disk, unclean(7));
            }
            compact_if_due(&mut log, is_urgent);

            disk.power_loss(Unsynced::Lost);
            let mut log = reopen(&disk, unclean(7));
            write(&mut log, retried).unwrap();
            // The round has not waited for the markers to remove offset 2, on which they have no bearing.
            assert_eq!(seen(&log).1, expected, "{unsynced}, urgent: {is_urgent}, restarted: {is_restarted}");
        }
    }
}

#[test]
fn a_sync_of_the_marker_lets_compaction_go_on_under_steady_writes() {
    let (_, mut log) = log_of("0a 1a |");
    write(&mut log, "1+").unwrap();
    assert_eq!(log.oldest_unsynced_transaction(), Some(Offset(1)));

    let plan = log.sync_plan(SyncUpto::End).unwrap();
    write(&mut log, "1b 1+").unwrap();
    log.synced(plan.run().unwrap());
    compact_if_due(&mut log, false);
    assert_eq!(seen(&log).1, [1, 3]);
}

#[test]
fn truncating_a_marker_that_a_round_has_relied_on_loses_keys() {
    for (script, loses_keys) in [("0a 1a | 0b 1+", true), ("0a 1a 1+ | 0b", false)] {
        let (disk, mut log) = log_of(script);
        log.sync().unwrap();
        compact_if_due(&mut log, false);
        for log in [log, reopen(&disk.copy(), unclean(4))] {
            assert_eq!(log.truncation_loses_keys(Offset(3), Offset(4)), loses_keys, "{script}");
        }
    }
}

#[test]
fn an_uncommitted_batch_does_not_replace_the_marker_that_fences() {
    let (_, mut log) = log_of("1+ 0a | 1b");
    for ms in [0, 1000, 2000] {
        let backlog = log.compaction_candidate(EAGER, Offset(2), after(ms)).assess().unwrap();
        let round = log.start_round(backlog, 4096, 0);
        finish(&mut log, round).unwrap();
    }
    assert_eq!(markers(&log), [0]);
}

#[test]
fn the_next_record_is_the_one_that_a_consumer_would_get() {
    for script in [INTERLEAVED, "1a 1+", "1a 1- | 2b 2- 2c", "0a | 1b 1-"] {
        let (_, log) = log_of(script);
        let (last_stable, visible) = expected(&words(script));
        for from in 0..=last_stable {
            let found = log.outline().next_record(Offset(from), Offset(last_stable)).unwrap();
            let next = visible.iter().copied().find(|offset| *offset >= from).unwrap_or(last_stable);
            assert_eq!(found, Some(Offset(next)), "{script} from {from}");
        }
    }
}
