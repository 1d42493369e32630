//! Compaction: its rules, and faults and concurrent changes at every step.

use std::collections::BTreeMap;

use minikafka_model::batch::MAX_DECOMPRESSED_BYTES;
use minikafka_model::batch::{Batch, BatchBuilder, CompressionType, Header, ProducerStamp, Record, Records};
use minikafka_model::{ProducerEpoch, ProducerId, Sequence};

use super::*;
use crate::CompactionConfig;

pub(super) const EAGER: CompactionConfig =
    CompactionConfig { min_dirty_ratio: 0.0, delete_retention_ms: 100, min_lag_ms: 0, max_lag_ms: i64::MAX };
const BUFFER: usize = 4096;

fn config() -> LogConfig {
    LogConfig { compact: true, delete: false, ..small() }
}

pub(super) fn new_log() -> (SimDisk, Log) {
    let disk = new_disk();
    let (log, _) = open_with(&disk, config(), unclean(0)).unwrap();
    (disk, log)
}

/// Opens the log under `cleanup.policy=delete`, which must not matter, and then compacts again.
pub(super) fn reopen(disk: &SimDisk, opening: Opening) -> Log {
    let (mut log, _) = open(disk, opening);
    log.set_config(config());
    log
}

pub(super) fn after(ms: i64) -> WallMs {
    WallMs(now().0 + ms)
}

#[derive(Default, Clone, Copy)]
struct Writer {
    epoch: i32,
    codec: CompressionType,
    sequence: Option<i32>,
    later_ms: i64,
}

impl Writer {
    /// Appends a batch with one record per letter. A capital is a tombstone, and `_` has no key.
    fn put(self, log: &mut Log, keys: &str) {
        let mut builder = BatchBuilder::new();
        let base = log.end_offset().0;
        for (offset, letter) in (base..).zip(keys.bytes()) {
            let key = [letter.to_ascii_lowercase()];
            let value = format!("{offset:040}");
            builder.push(
                EPOCH_MS + offset + self.later_ms,
                (letter != b'_').then_some(&key[..]),
                (!letter.is_ascii_uppercase()).then_some(value.as_bytes()),
                &[Header { key: "h".into(), value: None }],
            );
        }
        let stamp =
            |first| ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), sequence: Sequence(first) };
        let mut bytes = builder.finish(self.codec, self.sequence.map(stamp)).unwrap().to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[12..16].copy_from_slice(&self.epoch.to_be_bytes());
        log.append(&[Batch::from_leader(bytes.into()).unwrap()], now()).unwrap();
    }

    /// Appends a closed, synced segment with one batch per word.
    fn segment(self, log: &mut Log, batches: &str) {
        batches.split(' ').for_each(|keys| self.put(log, keys));
        log.roll_now(now()).unwrap();
        log.sync().unwrap();
    }
}

pub(super) fn log_of(segments: &[&str]) -> (SimDisk, Log) {
    let (disk, mut log) = new_log();
    segments.iter().for_each(|batches| Writer::default().segment(&mut log, batches));
    (disk, log)
}

/// Three epochs, a producer whose records are all superseded, and more live data than one segment holds.
pub(super) fn busy_log() -> (SimDisk, Log) {
    let (disk, mut log) = log_of(&["az b cy a"]);
    for sequence in 0..8 {
        Writer { epoch: 1, sequence: Some(sequence), ..Writer::default() }.put(&mut log, "a");
    }
    for batches in ["a a de a fg a", "hijk a lmno b", "pqrs a Z b tu", "a b Y c"] {
        Writer { epoch: 3, ..Writer::default() }.segment(&mut log, batches);
    }
    (disk, log)
}

fn records(log: &Log) -> Vec<Record> {
    read_all(log).iter().flat_map(|batch| Records::of(batch).unwrap().map(Result::unwrap)).collect()
}

fn record_offsets(log: &Log) -> Vec<i64> {
    records(log).iter().map(|record| record.offset.0).collect()
}

/// What a consumer that reads the whole log ends up with, in offset order.
fn table(log: &Log) -> Vec<Record> {
    let latest: BTreeMap<_, _> = records(log).into_iter().map(|it| (it.key.clone(), it)).collect();
    let mut live: Vec<_> = latest.into_values().filter(|record| record.value.is_some()).collect();
    live.sort_by_key(|record| record.offset);
    live
}

fn backlog(log: &Log, config: CompactionConfig, at: WallMs) -> Backlog {
    log.compaction_candidate(config, log.end_offset(), at).assess().unwrap()
}

fn step(log: &mut Log, round: &mut Round) -> Result<bool, CompactionError> {
    if round.needs_log() { log.advance_round(round) } else { round.work(300).map(|()| false) }
}

pub(super) fn finish(log: &mut Log, mut round: Round) -> Result<RoundStats, CompactionError> {
    while !step(log, &mut round)? {}
    Ok(round.stats())
}

fn run(log: &mut Log, backlog: Backlog) -> Result<RoundStats, CompactionError> {
    finish(log, log.start_round(backlog, BUFFER, 0))
}

fn compact(log: &mut Log, at: WallMs) -> Result<RoundStats, CompactionError> {
    run(log, backlog(log, EAGER, at))
}

pub(super) fn compact_fully(log: &mut Log) -> Result<RoundStats, CompactionError> {
    compact(log, now()).and_then(|_| compact(log, after(100)))
}

/// Also removes the last record, as if another were committed after it.
pub(super) fn compact_to_the_end(log: &mut Log) {
    for at in [now(), after(100)] {
        let candidate = log.compaction_candidate(EAGER, Offset(log.end_offset().0 + 1), at);
        run(log, candidate.assess().unwrap()).unwrap();
    }
}

fn copy_to_follower(leader: &Log) -> (SimDisk, Log) {
    let (disk, mut follower) = new_log();
    follower.set_config(LogConfig { segment_bytes: 300, ..small() });
    for batch in read_all(leader) {
        let batch = Batch::from_leader(batch).unwrap();
        follower.assign_epoch(batch.header().leader_epoch.unwrap(), follower.end_offset());
        follower.append_fetched(&[batch], leader.end_offset(), now()).unwrap();
    }
    follower.sync().unwrap();
    (disk, follower)
}

fn assert_no_leftovers(disk: &SimDisk) {
    for (path, _) in disk.files() {
        assert!(path.extension().is_none_or(|it| it != "tmp" && it != "swap"), "{path:?}");
    }
}

#[test]
fn the_latest_records_stay_unchanged_with_every_codec() {
    use CompressionType::{Gzip, Lz4, Snappy, Zstd};
    for codec in [CompressionType::None, Gzip, Snappy, Lz4, Zstd].into_iter().filter(|it| it.is_built_in()) {
        let (_, mut log) = new_log();
        let writer = Writer { codec, ..Writer::default() };
        writer.segment(&mut log, "ab_Ca dd dae");
        writer.put(&mut log, "ee");
        let before = records(&log);
        assert_eq!(compact(&mut log, now()).unwrap().removed_records, 5);
        assert_eq!(records(&log), [1, 3, 7, 8, 9, 10, 11].map(|offset| before[offset].clone()));
        let first = BatchHeader::parse(&read_all(&log)[0]).unwrap();
        assert_eq!((first.base_offset, first.last_offset(), first.count), (Offset(0), Offset(4), 2));
        assert_eq!((first.compression(), first.max_timestamp), (Ok(codec), EPOCH_MS + 3));
    }
}

#[test]
fn kafka_4529_a_tombstone_stays_until_its_horizon_even_after_a_restart() {
    let (disk, mut log) = log_of(&["a b", "A c"]);
    compact(&mut log, now()).unwrap();
    let mut log = reopen(&disk, clean(log.close().unwrap().0));
    assert!(!backlog(&log, EAGER, after(99)).due && backlog(&log, EAGER, after(100)).due);
    compact(&mut log, after(99)).unwrap();
    assert_eq!(record_offsets(&log), [1, 2, 3]);

    let (_, mut follower) = copy_to_follower(&log);
    follower.set_config(config());
    follower.roll_now(now()).unwrap();
    follower.sync().unwrap();
    compact(&mut follower, after(100)).unwrap();
    assert_eq!(record_offsets(&follower), [1, 2, 3], "a horizon from elsewhere does not count");

    compact(&mut log, after(100)).unwrap();
    assert_eq!(record_offsets(&log), [1, 3]);
    assert!(!backlog(&log, EAGER, after(1000)).due);
}

#[test]
fn the_last_record_stays_until_another_follows() {
    for last in ["AB", "A_"] {
        let (_, mut log) = log_of(&["a c", last]);
        compact_fully(&mut log).unwrap();
        assert_eq!(record_offsets(&log), [1, 3]);
        assert!(!backlog(&log, EAGER, after(1000)).due);
        Writer::default().segment(&mut log, "d");
        compact(&mut log, after(1000)).and_then(|_| compact(&mut log, after(1100))).unwrap();
        assert_eq!(record_offsets(&log), [1, 4]);
    }
}

#[test]
fn kafka_13194_uncommitted_and_unsynced_records_supersede_nothing() {
    let (_, mut log) = log_of(&["a a", "a a"]);
    let committed = log.compaction_candidate(EAGER, Offset(3), now()).assess().unwrap();
    run(&mut log, committed).unwrap();
    assert_eq!(record_offsets(&log), [1, 2, 3]);
    Writer::default().put(&mut log, "a");
    log.roll_now(now()).unwrap();
    compact(&mut log, now()).unwrap();
    assert_eq!(record_offsets(&log), [3, 4]);
}

#[test]
fn kafka_8764_a_gap_at_the_end_of_a_segment_counts_as_cleaned() {
    let disk = new_disk();
    for base in [0, 10] {
        disk.put(&Path::new(DIR).join(format!("{base:020}.log")), batch(base, 0, 3, 5).bytes());
    }
    let (mut log, _) = open_with(&disk, config(), unclean(13)).unwrap();
    compact(&mut log, now()).unwrap();
    assert_eq!(record_offsets(&log), [2, 10, 11, 12]);
    assert!(!backlog(&log, EAGER, now()).due);
}

#[test]
fn kafka_17076_and_20452_exactly_one_header_preserves_the_log_end() {
    let (_, mut log) = new_log();
    for last in [1, 3, 5] {
        Writer::default().segment(&mut log, "a A");
        compact_to_the_end(&mut log);
        assert_eq!((offsets(&read_all(&log)), record_offsets(&log)), (vec![last], vec![]));
        assert_eq!(copy_to_follower(&log).1.end_offset(), log.end_offset());
    }
}

#[test]
fn the_ratio_and_the_lags_decide_what_is_due() {
    let (_, mut log) = log_of(&["a b c"]);
    compact(&mut log, now()).unwrap();
    Writer { later_ms: 497, ..Writer::default() }.segment(&mut log, "a");
    let due = |min_dirty_ratio, min_lag_ms, max_lag_ms| {
        backlog(&log, CompactionConfig { min_dirty_ratio, min_lag_ms, max_lag_ms, ..EAGER }, now()).due
    };
    assert!(due(0.24, 0, 500) && !due(0.25, 0, 500));
    assert!(due(1.0, 0, 499) && !due(1.0, 501, 499));
    assert!(due(0.0, 500, 900) && !due(0.0, 501, 900));
}

#[test]
fn any_buffer_size_reaches_the_same_result() {
    for buffer in [0, 50, 200, BUFFER] {
        let (_, mut log) = busy_log();
        let expected = table(&log);
        let segments = log.segment_count();
        for at in (0..100).map(|round| after(round * 100)) {
            let backlog = backlog(&log, EAGER, at);
            if backlog.due {
                let round = log.start_round(backlog, buffer, 0);
                finish(&mut log, round).unwrap();
                assert_eq!(table(&log), expected);
            }
        }
        assert_eq!(records(&log), expected, "{buffer} bytes");
        assert!(log.segment_count() < segments && log.segments.iter().all(|it| it.size() <= 1000));
    }
}

#[test]
fn a_segment_that_turns_out_too_large_to_merge_starts_the_next_copy() {
    let (disk, mut log) = log_of(&["a a b c", "d d e f g h i j"]);
    let expected = table(&log);
    assert_eq!(compact(&mut log, now()).unwrap().removed_records, 2);
    assert_eq!(log.segments.iter().map(|it| it.base.0).collect::<Vec<_>>(), [0, 4, 12]);
    assert_eq!(records(&reopen(&disk, unclean(12))), expected);
}

#[test]
fn merging_does_not_keep_old_records_from_expiring() {
    let (_, mut log) = log_of(&["a", "b"]);
    log.set_config(LogConfig { delete: true, retention_ms: Some(500), ..config() });
    Writer { later_ms: 900, ..Writer::default() }.segment(&mut log, "c");
    compact(&mut log, now()).unwrap();
    assert_eq!(log.retain(now(), Offset(3)).unwrap().deleted.len(), 1);
    assert_eq!(record_offsets(&log), [2]);
}

#[test]
fn followers_and_recovery_derive_the_same_producers_and_epochs() {
    let (disk, mut log) = busy_log();
    let state = |log: &Log| (log.producers().entries().clone(), epochs(log), table(log));
    let before = state(&log);
    compact_fully(&mut log).unwrap();
    let (follower_disk, follower) = copy_to_follower(&log);
    assert_eq!(state(&follower), before);
    for disk in [disk, follower_disk] {
        disk.power_loss(Unsynced::Lost);
        assert_eq!(state(&reopen(&disk, unclean(0))), before);
    }
}

#[test]
fn uncommitted_batches_do_not_displace_a_producers_committed_headers() {
    let (_, mut log) = busy_log();
    let before = log.producers().entries().clone();
    let committed = log.end_offset();
    for sequence in 8..13 {
        Writer { epoch: 3, sequence: Some(sequence), ..Writer::default() }.put(&mut log, "a");
    }
    let backlog = log.compaction_candidate(EAGER, committed, now()).assess().unwrap();
    run(&mut log, backlog).unwrap();
    log.truncate_to(committed, now()).unwrap();
    assert_eq!(copy_to_follower(&log).1.producers().entries(), &before);
}

#[test]
fn reads_and_lookups_in_a_gap_find_the_next_record() {
    let (disk, mut log) = busy_log();
    let old_reader = log.reader();
    let everything = records(&log);
    compact_fully(&mut log).unwrap();
    let reader = log.reader();
    let left = records(&log);
    for Record { offset, timestamp, .. } in everything {
        let found = |reader: &LogReader| reader.lookup_time(WallMs(timestamp)).unwrap().map(|hit| hit.offset);
        let next = left.iter().map(|it| it.offset).find(|next| *next >= offset);
        assert_eq!((found(&reader), found(&old_reader)), (next, Some(offset)));
        assert!(reader.verify(offset, 1).unwrap().next > offset);
        assert!(old_reader.verify(offset, 1).unwrap().next > offset);
        let trimmed = reopen(&disk.copy(), Opening { start_offset: Some(offset), ..unclean(0) });
        assert_eq!(trimmed.epochs().epoch_at(offset), log.epochs().epoch_at(offset));
    }
}

#[test]
fn the_largest_timestamp_ignores_removed_records() {
    let (_, mut log) = log_of(&["a b c C"]);
    compact_to_the_end(&mut log);
    assert_eq!(log.reader().max_timestamp().unwrap().unwrap().offset, Offset(1));
}

#[test]
fn offsets_too_far_apart_for_one_index_are_not_merged() {
    let (disk, mut log) = new_log();
    let bases = [0, 1 << 30, 1 << 31, 1 << 40];
    log.append(&bases.map(|base| batch(base, 0, 1, 5)), now()).unwrap();
    Writer::default().segment(&mut log, "a");
    compact(&mut log, now()).unwrap();
    assert_eq!(record_offsets(&reopen(&disk, unclean(0))), [1 << 40, (1 << 40) + 1]);
}

#[test]
fn a_lost_or_shortened_segment_is_still_damage() {
    let (disk, mut log) = busy_log();
    compact_fully(&mut log).unwrap();
    for (disk, log) in [copy_to_follower(&log), (disk, log)] {
        for segment in log.segments.iter().filter(|it| it.size() > 0) {
            let last = split_batches(disk.content(&segment.path).unwrap().into()).last().unwrap().unwrap();
            let lost = disk.copy();
            let shortened = disk.copy();
            lost.lose_file(&segment.path).unwrap();
            shortened.cut_file(&segment.path, segment.size() - last.len() as u64).unwrap();
            for disk in [lost, shortened] {
                let opened = open_with(&disk, config(), unclean(log.end_offset().0));
                assert!(matches!(opened, Err(LogError::Damaged { .. })), "{:?}", segment.path);
            }
        }
    }
}

#[test]
fn a_damaged_base_offset_does_not_make_a_reader_skip_records() {
    let (disk, mut log) = log_of(&["a b c a a a a a"]);
    compact(&mut log, now()).unwrap();
    // The first batch moves from offset 1 to 5, past the one at 2.
    disk.flip_bit(&log.segments[0].path, 7, 2).unwrap();
    assert!(matches!(log.reader().verify(Offset(0), 1), Err(LogError::Unreadable(_))));
}

#[test]
fn damage_is_reported_instead_of_copied() {
    for byte in [7, 15, 100] {
        let (disk, mut log) = busy_log();
        disk.flip_bit(&log.segments[1].path, byte, 2).unwrap();
        assert!(matches!(compact(&mut log, now()), Err(CompactionError::Log(LogError::Unreadable(_)))));
    }
}

fn operations_of_full_compaction() -> u64 {
    let (disk, mut log) = busy_log();
    let before = disk.ops();
    compact_fully(&mut log).unwrap();
    disk.ops() - before
}

#[test]
fn a_crash_at_any_operation_loses_no_value_and_revives_none() {
    for nth in 1..=operations_of_full_compaction() {
        for seed in 0..5 {
            let (disk, mut log) = busy_log();
            let state = |log: &Log| (table(log), log.producers().entries().clone(), epochs(log));
            let before = state(&log);
            disk.fail_op(nth, SimFault::Crash);
            let _ = compact_fully(&mut log);
            match seed {
                0 => disk.process_crash(),
                1 => disk.power_loss(Unsynced::Lost),
                _ => disk.power_loss(Unsynced::Torn(nth * 5 + seed)),
            }
            // Recovery is interrupted too.
            let opening = unclean(if nth % 2 == 0 { log.end_offset().0 } else { 0 });
            disk.fail_op(1 + (nth + seed * 4) % 20, SimFault::Crash);
            drop(open_with(&disk, small(), opening));
            disk.power_loss(Unsynced::Torn(nth));

            let mut log = reopen(&disk, opening);
            assert_eq!(state(&log), before, "operation {nth}, seed {seed}");
            assert_no_leftovers(&disk);
            log.sync().unwrap();
            compact_fully(&mut log).unwrap();
            assert_eq!(records(&log), before.0);
        }
    }
}

#[test]
fn exhaustion_at_any_operation_leaves_a_usable_log() {
    for nth in 1..=operations_of_full_compaction() {
        for fault in [SimFault::NoSpace, SimFault::NoDescriptors] {
            let (disk, mut log) = busy_log();
            let expected = table(&log);
            disk.fail_op(nth, fault);
            if let Err(error) = compact_fully(&mut log) {
                assert!(matches!(&error, CompactionError::Log(it) if it.is_resource_exhaustion()), "{error}");
                assert_no_leftovers(&disk);
            }
            disk.clear_faults();
            assert_eq!(table(&reopen(&disk.copy(), unclean(log.end_offset().0))), expected);
            compact_fully(&mut log).unwrap();
            assert_eq!(records(&log), expected, "{fault:?} at operation {nth}");
        }
    }
}

#[test]
fn retention_on_a_full_disk_keeps_the_record_of_the_gaps() {
    for nth in 1..25 {
        let (disk, mut log) = busy_log();
        compact(&mut log, now()).unwrap();
        log.advance_start(log.segments[1].base).unwrap();
        disk.fail_op(nth, SimFault::NoSpace);
        drop(log.retain(now(), log.end_offset()));
        disk.clear_faults();
        let opening = Opening { start_offset: Some(log.start_offset()), ..unclean(0) };
        assert_eq!(records(&reopen(&disk.copy(), opening)), records(&log), "operation {nth}");
    }
}

#[test]
fn other_changes_of_the_log_may_come_between_any_two_steps() {
    let changes: [fn(&mut Log); 5] = [
        |log| drop(log.truncate_to(Offset(15), now()).unwrap()),
        |log| drop(log.truncate_fully_at(Offset(3), now()).unwrap()),
        |log| {
            log.advance_start(Offset(22)).unwrap();
            log.retain(now(), log.end_offset()).unwrap();
        },
        |log| log.set_config(small()),
        |_| {},
    ];
    for change in changes {
        for steps in 0.. {
            let (disk, mut log) = busy_log();
            let mut round = log.start_round(backlog(&log, EAGER, now()), BUFFER, 0);
            let complete = (0..steps).any(|_| step(&mut log, &mut round).unwrap());
            change(&mut log);
            Writer { epoch: 4, ..Writer::default() }.segment(&mut log, "a D v v");
            let expected = table(&log);
            let size = log.size();
            if !complete {
                assert!(matches!(finish(&mut log, round), Ok(_) | Err(CompactionError::Interrupted)));
                assert_no_leftovers(&disk);
            }
            assert!(log.config().compact || log.size() == size);
            let opening = Opening { start_offset: Some(log.start_offset()), ..unclean(log.end_offset().0) };
            assert_eq!(table(&reopen(&disk.copy(), opening)), expected, "after {steps} steps");
            log.set_config(config());
            compact_fully(&mut log).unwrap();
            assert_eq!(records(&log), expected, "after {steps} steps");
            if complete {
                break;
            }
        }
    }
}

#[test]
fn a_round_leaves_the_directory_alone_once_the_log_is_deleted_or_set_aside() {
    for steps in 0.. {
        let (disk, mut log) = busy_log();
        let mut round = log.start_round(backlog(&log, EAGER, now()), BUFFER, 0);
        if (0..steps).any(|_| step(&mut log, &mut round).unwrap()) {
            break;
        }
        log.dir.close();
        disk.rename(Path::new(DIR), Path::new("/data/aside")).unwrap();
        let mut successor = reopen(&disk, unclean(0));
        let files = disk.list(Path::new(DIR)).unwrap();
        assert!(matches!(finish(&mut successor, round), Err(CompactionError::Interrupted)));
        assert_eq!(disk.list(Path::new(DIR)).unwrap(), files);
    }
}

/// Appends a compressed batch with a value of zeros and a tombstone, both under new keys.
fn put_zeros(log: &mut Log, zeros: usize) {
    let mut builder = BatchBuilder::new();
    let base = log.end_offset().0;
    builder.push(EPOCH_MS, Some(&[base as u8]), Some(&vec![0; zeros]), &[]);
    builder.push(EPOCH_MS, Some(&[base as u8 + 1]), None, &[]);
    let codec =
        if CompressionType::Zstd.is_built_in() { CompressionType::Zstd } else { CompressionType::Gzip };
    let mut bytes = builder.finish(codec, None).unwrap().to_vec();
    bytes[..8].copy_from_slice(&base.to_be_bytes());
    bytes[12..16].fill(0);
    log.append(&[Batch::from_leader(bytes.into()).unwrap()], now()).unwrap();
}

#[test]
fn a_batch_at_the_decompression_limit_stays_compressed() {
    let (_, mut log) = new_log();
    // The rest of the two records takes 22 bytes.
    put_zeros(&mut log, MAX_DECOMPRESSED_BYTES - 22);
    Writer::default().segment(&mut log, "a");
    let before = read_all(&log);
    compact(&mut log, now()).unwrap();
    assert!(read_all(&log) == before);
    assert!(!backlog(&log, EAGER, after(100)).due, "no horizon was stored");
}

#[test]
fn a_step_is_limited_by_the_decompressed_size() {
    let (_, mut log) = new_log();
    (0..4).for_each(|_| put_zeros(&mut log, 5000));
    Writer::default().segment(&mut log, "a");
    let mut round = log.start_round(backlog(&log, EAGER, now()), BUFFER, 0);
    round.work(5000).unwrap();
    assert_eq!(round.end_offset(), Offset(2));
}

#[test]
fn a_follower_remembers_how_far_the_superseding_records_reach() {
    for batches in ["a b c a", "ab c a"] {
        let (_, mut leader) = log_of(&[batches]);
        compact(&mut leader, now()).unwrap();
        let (disk, mut follower) = copy_to_follower(&leader);
        Writer::default().segment(&mut follower, "d e");
        for log in [follower, reopen(&disk.copy(), unclean(0))] {
            assert!(log.truncation_loses_keys(Offset(3), Offset(6)), "{batches}");
            assert!(!log.truncation_loses_keys(Offset(4), Offset(6)));
            assert!(!log.truncation_loses_keys(Offset(3), Offset(3)), "an uncommitted tail");
        }
    }
}

#[test]
fn unchanged_segments_are_not_written() {
    let (disk, mut log) = log_of(&["a b c", "d e f g h i j k"]);
    disk.fail_next(SimOp::Write, SimFault::Io);
    let stats = compact(&mut log, now()).unwrap();
    assert_eq!((stats.bytes_before, stats.bytes_after), (log.size(), log.size()));
}

#[test]
fn a_nearly_full_disk_is_freed_by_the_copies_that_fit() {
    let (disk, mut log) = log_of(&["a b c d e f g h", "x x x x x x x x", "x x x x x x x A"]);
    let expected = table(&log);
    // Finds the capacity that leaves 600 bytes free.
    let probe = disk.open(Path::new("/data/probe"), crate::OpenMode::Create).unwrap();
    for capacity in 0.. {
        disk.set_capacity(Some(capacity));
        let fits = probe.write_at(&[1; 600], 0).is_ok();
        probe.set_len(0).unwrap();
        if fits {
            break;
        }
    }
    let outcome = compact(&mut log, now());
    assert!(matches!(&outcome, Err(CompactionError::Log(it)) if it.is_resource_exhaustion()), "{outcome:?}");
    assert_eq!(record_offsets(&log), [0, 1, 2, 3, 4, 5, 6, 7, 22, 23]);
    compact_to_the_end(&mut log);
    assert_eq!(records(&log), expected);
}

#[test]
fn an_expired_tombstone_does_not_start_a_chain_of_rounds() {
    let (_, mut log) = log_of(&["A b c d"]);
    compact(&mut log, now()).unwrap();
    Writer::default().segment(&mut log, "B");
    let config = CompactionConfig { min_dirty_ratio: 0.5, ..EAGER };
    let expired = backlog(&log, config, after(100));
    assert!(expired.due);
    run(&mut log, expired).unwrap();
    assert_eq!(record_offsets(&log), [1, 2, 3, 4]);
    assert!(!backlog(&log, config, after(1000)).due);
}

#[test]
fn a_round_continues_after_retention() {
    for steps in 0.. {
        let (_, mut log) = log_of(&["a a", "b b", "c c"]);
        let mut round = log.start_round(backlog(&log, EAGER, now()), BUFFER, 0);
        if (0..steps).any(|_| step(&mut log, &mut round).unwrap()) {
            break;
        }
        log.advance_start(Offset(2)).unwrap();
        log.retain(now(), log.end_offset()).unwrap();
        finish(&mut log, round).unwrap();
        assert_eq!(record_offsets(&log), [3, 5], "after {steps} steps");
    }
}

#[test]
fn the_recovered_high_watermark_covers_the_compacted_batches() {
    for buffer in [0, BUFFER] {
        let (disk, mut log) = log_of(&["a abc"]);
        Writer::default().put(&mut log, "d");
        let round = log.start_round(backlog(&log, EAGER, now()), buffer, 0);
        finish(&mut log, round).unwrap();
        let (_, report) = open(&disk, Opening { high_watermark: Some(Offset(1)), ..unclean(0) });
        assert_eq!(report.high_watermark, Some(Offset(4)));
    }
}

#[test]
fn a_sync_waits_for_the_outcome_of_a_concurrent_one() {
    let (_, mut log) = new_log();
    Writer::default().put(&mut log, "a");
    let plan = log.sync_plan(SyncUpto::End).unwrap();
    let dir = Arc::clone(&log.dir);
    let first = dir.lock_sync();
    let (sender, outcome) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| sender.send(plan.run()).unwrap());
        assert!(outcome.recv_timeout(std::time::Duration::from_millis(50)).is_err());
        log.fail("the first sync has failed");
        drop(first);
    });
    assert!(matches!(outcome.recv().unwrap(), Err(LogError::Offline { .. })));
}
