//! Sizes and shared reads near the log end.

use super::*;

fn one_segment(batches: usize) -> (Log, SimDisk) {
    let disk = new_disk();
    let (mut log, _) = open_with(&disk, LogConfig::default(), unclean(0)).unwrap();
    fill(&mut log, 0, batches, 10);
    (log, disk)
}

fn below(upto: i64) -> ReadLimit {
    ReadLimit { max_bytes: 1 << 20, upto: Offset(upto), at_least_one: true }
}

/// The parts of a shared read, after comparing them with an ordinary one.
fn shared(log: &Log, from: i64, upto: i64, cache: &TailCache) -> Option<Vec<Bytes>> {
    let parts = log.reader().read_tail(Offset(from), below(upto), cache).unwrap()?;
    let parts = Vec::from_iter(parts.into_iter().map(|it| it.records));
    assert_eq!(parts.concat(), log.reader().read(Offset(from), below(upto)).unwrap().records);
    Some(parts)
}

#[test]
fn a_size_is_that_of_the_read_and_needs_no_disk_for_the_newest_batches() {
    let reader = one_segment(400).0.reader();
    for (from, upto, is_recent) in [(0, 30, false), (4, 1200, false), (900, 1200, true), (901, 1196, true)] {
        let size = reader.read(Offset(from), below(upto)).unwrap().records.len();
        assert_eq!(reader.size_of(Offset(from)..Offset(upto)).unwrap(), size);
        assert_eq!(reader.recent_size(Offset(from)..Offset(upto)), is_recent.then_some(size));
    }
}

#[test]
fn readers_share_the_bytes_that_they_have_in_common() {
    let (log, _) = one_segment(4);
    let cache = TailCache::default();
    let first = shared(&log, 0, 9, &cache).unwrap();
    let second = shared(&log, 4, 12, &cache).unwrap();
    assert_eq!((second.len(), second[0].as_ptr_range().end), (2, first[0].as_ptr_range().end));
    assert!(shared(&log, 0, 6, &cache).is_some(), "a lower last stable offset");
    let small = ReadLimit { max_bytes: first[0].len() - 1, ..below(9) };
    assert_eq!(log.reader().read_tail(Offset(0), small, &cache).unwrap(), None);
}

#[test]
fn truncated_records_are_not_served_from_the_cache() {
    let (mut log, _) = one_segment(4);
    let cache = TailCache::default();
    let old = shared(&log, 6, 12, &cache).unwrap();
    let reader = log.reader();
    log.truncate_to(Offset(6), now()).unwrap();
    fill(&mut log, 1, 2, 10);
    assert_ne!(shared(&log, 6, 12, &cache).unwrap(), old);
    assert!(matches!(reader.read_tail(Offset(6), below(12), &cache), Err(LogError::Truncated)));
}

#[test]
fn a_damaged_batch_is_never_shared() {
    let (log, disk) = one_segment(2);
    let last_byte = log.newest().size() as usize - 1;
    disk.flip_bit(&log.newest().path, last_byte, 0).unwrap();
    let cache = TailCache::default();
    assert_eq!([0, 3].map(|from| shared(&log, from, 6, &cache)), [None, None]);
    assert!(shared(&log, 0, 3, &cache).is_some());
}
