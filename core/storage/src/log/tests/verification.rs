//! Damage is always reported, never served, and leaves the other batches readable.

use std::path::PathBuf;
use std::sync::Mutex;

use super::idempotence::append_next;
use super::*;
use crate::segment::names::SegmentFile;

const BASES: [i64; 3] = [0, 18, 36];
const END: i64 = 48;

fn path(base: i64) -> PathBuf {
    SegmentFile::Log.path(Path::new(DIR), Offset(base))
}

fn closed() -> (SimDisk, Vec<Bytes>) {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    (0..16).for_each(|_| append_next(&mut log, 7).unwrap());
    let batches = read_all(&log);
    log.close().unwrap();
    (disk, batches)
}

fn scrub(reader: &LogReader) -> Result<(), LogError> {
    let mut from = Offset::ZERO;
    while from < reader.end_offset() {
        from = reader.verify(from, 400)?.next;
    }
    Ok(())
}

/// The numbers of the batches that cannot be read. All others must be as they were written.
fn lost(log: &Log, written: &[Bytes]) -> Vec<usize> {
    let limit = ReadLimit { max_bytes: 1000, upto: Offset(END), at_least_one: true };
    let is_lost = |at: &usize| {
        let from = Offset(*at as i64 * 3);
        from >= log.end_offset()
            || match log.reader().read(from, limit) {
                Ok(read) => {
                    assert!(read.end.is_some() && written[*at..].concat().starts_with(&read.records));
                    false
                }
                Err(LogError::Unreadable(_)) => true,
                Err(error) => panic!("batch {at}: {error}"),
            }
    };
    (0..written.len()).filter(is_lost).collect()
}

fn open_damaged(disk: &SimDisk, opening: Opening) -> Log {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Log::open_damaged(&disk, Path::new(DIR), small(), opening).unwrap()
}

/// Opens as after the operator removed the checkpoints to accept the loss.
fn assert_salvageable(disk: &SimDisk) {
    let (log, _) = open(&disk.copy(), Opening { recovery_point: None, ..unclean(0) });
    scrub(&log.reader()).unwrap();
}

#[test]
fn any_flipped_bit_costs_exactly_its_batch() {
    let (intact, written) = closed();
    let size = written[0].len();
    // Every bit of the fields that locate a batch, and one bit of each other byte.
    let bits = || (0..size * 8).filter(|bit| bit / 8 < 27 || bit % 8 == bit / 8 % 8);
    for (batch, bit) in [0, 5, 10, 15].into_iter().flat_map(|at| bits().map(move |bit| (at, bit))) {
        let case = format!("batch {batch}, bit {bit}");
        let disk = intact.copy();
        let (running, _) = open(&disk, clean(END));
        disk.flip_bit(&path(BASES[batch / 6]), batch % 6 * size + bit / 8, bit as u32).unwrap();
        assert_salvageable(&disk);
        for opening in [clean(END), unclean(END)] {
            let disk = disk.copy();
            let log = match open_with(&disk, small(), opening) {
                Ok((log, _)) => log,
                Err(LogError::Damaged { .. }) => open_damaged(&disk, opening),
                Err(error) => panic!("{case}: {error}"),
            };
            assert_eq!(lost(&log, &written), [batch], "{case}, {opening:?}");
        }
        assert!(matches!(scrub(&running.reader()), Err(LogError::Unreadable(_))), "{case}");
        assert_eq!(lost(&running, &written), [batch], "{case}");
        for offset in (0..END).step_by(4) {
            match running.reader().lookup_time(WallMs(EPOCH_MS + offset)) {
                Ok(hit) => assert_eq!(hit.unwrap().offset, Offset(offset), "{case}"),
                Err(error) => {
                    assert!(offset / 3 >= batch as i64 && error.reach() == Reach::Replica, "{case}");
                }
            }
        }
    }
}

#[test]
fn a_shortened_or_missing_segment_is_damage() {
    let (intact, written) = closed();
    let size = written[0].len();
    for (at, base) in BASES.into_iter().enumerate() {
        for len in [None, Some(0), Some(size * 2), Some(size * 2 + 70)] {
            let case = format!("segment {base} cut to {len:?}");
            let disk = intact.copy();
            let (mut running, _) = open(&disk, clean(END));
            len.map_or_else(|| disk.lose_file(&path(base)), |len| disk.cut_file(&path(base), len as u64))
                .unwrap();
            assert_salvageable(&disk);
            for opening in [clean(END), unclean(END)] {
                let disk = disk.copy();
                let reported = || matches!(open_with(&disk, small(), opening), Err(LogError::Damaged { .. }));
                assert!(reported(), "{case}");
                let contents =
                    || Vec::from_iter(disk.files().iter().map(|(path, _)| disk.content(path).unwrap()));
                let before = contents();
                let mut log = open_damaged(&disk, opening);
                let expected = at * 6 + len.unwrap_or(0) / size..(at * 6 + 6).min(16);
                assert_eq!(lost(&log, &written), Vec::from_iter(expected), "{case}");
                assert_eq!(append_next(&mut log, 7).unwrap_err().reach(), Reach::Replica);
                log.assign_epoch(LeaderEpoch(9), log.end_offset()).unwrap().run().unwrap();
                assert!(contents() == before && reported(), "{case}");
            }
            assert!(matches!(scrub(&running.reader()), Err(LogError::Unreadable(_))), "{case}");
            running.roll_now(now()).unwrap();
            append_next(&mut running, 7).unwrap();
            running.sync().unwrap();
            assert_eq!(running.reader().verify(Offset(END), 1).unwrap().next, Offset(END + 3), "{case}");
        }
    }
}

#[test]
fn a_removed_partition_directory_does_not_fail_the_disk() {
    let (disk, _) = closed();
    let (mut log, _) = open(&disk, clean(END));
    disk.remove_dir(Path::new(DIR)).unwrap();
    let checkpoint = log.assign_epoch(LeaderEpoch(9), log.end_offset()).unwrap();
    for outcome in
        [scrub(&log.reader()), checkpoint.run(), log.next_segment().run().map(drop), log.roll_now(now())]
    {
        assert_eq!(outcome.unwrap_err().reach(), Reach::Replica);
    }
}

#[test]
fn a_scrub_that_races_with_changes_raises_no_alarm() {
    let disk = new_disk();
    let config = LogConfig { retention_bytes: Some(3000), ..small() };
    let log = Mutex::new(open_with(&disk, config, unclean(0)).unwrap().0);
    let check = |reader: &LogReader| {
        let outcome = scrub(reader).and_then(|()| reader.max_timestamp());
        assert!(matches!(outcome, Ok(_) | Err(LogError::Truncated)), "{outcome:?}");
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 1..1000 {
                let mut log = log.lock().unwrap();
                let earlier = log.reader();
                let end = log.end_offset();
                match round % 20 {
                    0 => log.truncate_to(Offset(end.0 - 20), now()).unwrap().removal.run(&disk).unwrap(),
                    10 => log.retain(now(), end).unwrap().removal.run(&disk).unwrap(),
                    _ => append_next(&mut log, 7).unwrap(),
                }
                drop(log);
                check(&earlier);
            }
        });
        while !writer.is_finished() {
            let reader = log.lock().unwrap().reader();
            check(&reader);
        }
    });
}
