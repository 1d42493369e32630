//! What a log gives back to a full disk.

use super::*;

const SEGMENT: u64 = 100_000;

fn preallocating() -> LogConfig {
    LogConfig { preallocate: true, segment_bytes: SEGMENT as u32, ..small() }
}

#[test]
fn only_the_active_segment_keeps_its_preallocation() {
    let disk = new_disk();
    let (mut log, _) = open_with(&disk, preallocating(), unclean(0)).unwrap();
    for round in 0..6 {
        fill(&mut log, 0, 1, 10);
        // The active segment was preallocated under the earlier setting.
        log.set_config(LogConfig { preallocate: round != 3, ..preallocating() });
        log.roll_now(now()).unwrap();
    }
    assert_eq!(disk.used() / SEGMENT, 1);

    log.install_next(log.next_segment().run().unwrap());
    assert_eq!(disk.used() / SEGMENT, 2);
    log.release_preallocation();
    assert_eq!(disk.used() / SEGMENT, 0);
    fill(&mut log, 0, 1, 10);
    log.roll_now(now()).unwrap();
    assert_eq!(read_all(&log).len(), 7);
}

#[test]
fn a_start_frees_what_closed_segments_hold_beyond_their_end() {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    fill(&mut log, 0, 20, 100);
    log.segments.iter().rev().skip(1).for_each(|segment| segment.log.allocate(SEGMENT).unwrap());
    let end = log.close().unwrap();
    assert!(disk.used() > 2 * SEGMENT);
    assert_eq!(read_all(&open(&disk, clean(end.0)).0).len(), 20);
    assert!(disk.used() < SEGMENT);
}

#[test]
fn deleting_below_the_start_ignores_retention_and_includes_the_active_segment() {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    fill(&mut log, 0, 20, 100);
    log.set_config(LogConfig { retention_ms: Some(0), retention_bytes: Some(0), ..small() });
    let bases: Vec<Offset> = log.segments.iter().map(|segment| segment.base).collect();
    let last = bases[bases.len() - 1];
    for (start, first) in
        [(Offset(1), bases[0]), (bases[1].plus(1), bases[1]), (Offset(59), last), (Offset(60), Offset(60))]
    {
        let _ = log.advance_start(start).unwrap();
        assert_eq!(log.has_segments_below_start(), first > log.first_segment());
        log.delete_below_start(now()).unwrap().removal.run(&disk).unwrap();
        assert_eq!((log.first_segment(), log.start_offset()), (first, start));
    }
    assert!(log.size() == 0 && !log.has_segments_below_start());
    assert_eq!(open(&disk, unclean(0)).0.end_offset(), Offset(60));
}
