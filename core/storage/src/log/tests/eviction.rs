//! The indexes of closed segments leave memory, and nothing else does.

use minikafka_model::batch::Batch;

use super::*;
use crate::segment::index::TIME_ENTRY_BYTES;
use crate::segment::names::SegmentFile;

fn filled() -> (SimDisk, Log) {
    let disk = new_disk();
    let (mut log, _) =
        open_with(&disk, LogConfig { retention_ms: Some(1000), ..small() }, unclean(0)).unwrap();
    fill(&mut log, 1, 20, 20);
    (disk, log)
}

fn evict_all(log: &Log) {
    log.reader().evict_idle_indexes();
    log.reader().evict_idle_indexes();
}

fn loaded(log: &Log) -> Vec<bool> {
    log.segments.iter().map(|segment| segment.has_indexes_loaded()).collect()
}

fn read_one(log: &Log, offset: i64) -> Result<ReadRecords, LogError> {
    log.reader().read(Offset(offset), ReadLimit { max_bytes: 1, upto: log.end_offset(), at_least_one: true })
}

#[test]
fn only_closed_segments_that_nobody_reads_lose_their_indexes() {
    let (_, mut log) = filled();
    let before = read_all(&log);
    log.reader().evict_idle_indexes();
    read_one(&log, 4).unwrap();
    log.reader().evict_idle_indexes();
    assert_eq!(loaded(&log), [true, false, false, true]);

    evict_all(&log);
    assert_eq!(loaded(&log), [false, false, false, true]);
    assert!(log.reader().must_load_indexes(Offset(4)));
    assert!(!log.reader().must_load_indexes(log.end_offset()));
    assert_eq!(read_all(&log), before);

    // A truncation makes an evicted segment the active one.
    evict_all(&log);
    let _ = log.truncate_to(Offset(9), now()).unwrap();
    fill(&mut log, 2, 1, 20);
    assert_eq!(offsets(&read_all(&log)), [0, 3, 6, 9]);
}

#[test]
fn retention_and_searches_by_time_keep_no_indexes_of_the_segments_that_they_pass() {
    let (disk, log) = filled();
    let end = log.close().unwrap();
    let (mut log, _) = open(&disk, clean(end.0));

    assert!(log.retain(now(), end).unwrap().deleted.is_empty());
    assert_eq!(log.reader().lookup_time(WallMs(EPOCH_MS + 59)).unwrap().unwrap().offset, Offset(59));
    assert_eq!(loaded(&log), [false, false, false, true]);
}

#[test]
fn a_time_index_that_was_shortened_while_evicted_does_not_age_its_segment() {
    for loads_again in [false, true] {
        let (disk, mut log) = filled();
        let second = log.segments[1].base;
        let largest = EPOCH_MS + second.0 - 1;
        evict_all(&log);
        disk.cut_file(&SegmentFile::TimeIndex.path(&log.dir, Offset(0)), TIME_ENTRY_BYTES as u64).unwrap();
        if loads_again {
            read_one(&log, 0).unwrap();
        }

        assert!(log.retain(WallMs(largest + 1000), second).unwrap().deleted.is_empty());
        assert_eq!(log.retain(WallMs(largest + 1001), second).unwrap().deleted.len(), 1);
    }
}

#[test]
fn known_damage_stays_in_memory() {
    let (disk, log) = filled();
    disk.flip_bit(&log.segments[0].path, 100, 0).unwrap();
    log.segments[0].rebuild_indexes().unwrap();
    evict_all(&log);

    assert!(loaded(&log)[0]);
    assert!(matches!(log.segments[0].largest(), Err(LogError::Unreadable(_))));
}

#[test]
fn indexes_that_a_full_disk_kept_from_their_files_stay_until_they_are_saved() {
    let (disk, mut log) = filled();
    let prepared = log.next_segment().run().unwrap();
    log.install_next(prepared);
    disk.set_exhausted(Some(SimFault::NoSpace));
    log.roll_now(now()).unwrap();
    evict_all(&log);
    assert!(loaded(&log)[3]);

    disk.set_exhausted(None);
    log.sync().unwrap();
    evict_all(&log);
    assert!(!loaded(&log)[3]);
}

#[test]
fn aborted_transactions_stay_in_memory() {
    let (disk, log) = transactions::log_of("1a 1- 0b | 0c");
    evict_all(&log);
    disk.lose_file(&SegmentFile::TransactionIndex.path(&log.dir, Offset(0))).unwrap();

    assert!(!loaded(&log)[0]);
    assert_eq!(transactions::consume(&log, 1000).unwrap(), [2, 3]);
}

#[test]
fn a_segment_without_timestamps_is_not_scanned_after_each_eviction() {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    let mut bytes = batch(0, 0, 3, 10).into_bytes().to_vec();
    bytes[35..43].copy_from_slice(&(-1i64).to_be_bytes());
    let crc = minikafka_model::batch::crc_of(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    log.append(&[Batch::from_leader(Bytes::from(bytes)).unwrap()], now()).unwrap();
    log.roll_now(now()).unwrap();
    evict_all(&log);

    assert!(!loaded(&log)[0]);
    assert!(log.segments[0].load().unwrap().is_some());

    // After a restart it is scanned once.
    let end = log.close().unwrap();
    let (log, _) = open(&disk, clean(end.0));
    read_one(&log, 0).unwrap();
    evict_all(&log);
    assert!(log.segments[0].load().unwrap().is_some());
}

#[test]
fn an_evicted_segment_is_read_without_a_free_descriptor() {
    let (disk, log) = filled();
    evict_all(&log);
    disk.set_exhausted(Some(SimFault::NoDescriptors));
    assert_eq!(read_one(&log, 10).unwrap().end, Some(Offset(12)));
}
