//! A lack of space, quota or descriptors never fails a log.

use super::idempotence::{append_next, assert_window};
use super::*;

const FAULTS: [SimFault; 3] = [SimFault::NoSpace, SimFault::Quota, SimFault::NoDescriptors];

fn config() -> LogConfig {
    LogConfig { retention_bytes: Some(1500), preallocate: true, ..small() }
}

/// Everything that a client can observe.
fn observe(log: &Log) -> String {
    let by_time = log.reader().lookup_time(WallMs(EPOCH_MS + 40)).unwrap();
    format!("{:?}", (read_all(log), log.end_offset(), epochs(log), log.producers().entries(), by_time))
}

type Step = fn(&SimDisk, &mut Log) -> Result<(), LogError>;

fn workload() -> Vec<Step> {
    let append: Step = |_, log| append_next(log, 7);
    let mut steps = vec![append; 8];
    steps.push(|_, log| log.next_segment().run().map(|next| log.install_next(next)));
    steps.extend([append; 24]);
    steps.extend::<[Step; 13]>([
        |_, log| log.epoch_checkpoint().run(),
        |_, log| log.sync(),
        |disk, log| {
            let closing = std::mem::replace(log, open(&new_disk(), unclean(0)).0);
            let closed = closing.close();
            let reopen = || open_with(disk, config(), Opening { clean: closed.is_ok(), ..unclean(96) });
            let first_attempt = reopen().map(|opened| *log = opened.0);
            if first_attempt.is_err() {
                *log = reopen()?.0;
            }
            closed.and(first_attempt)
        },
        |disk, log| {
            let _ = disk.lose_file(&Path::new(DIR).join("00000000000000000018.index"));
            log.reader().verify(Offset(20), 1000).map(drop)
        },
        |_, log| log.reader().max_timestamp().map(drop),
        |_, log| log.truncate_to(Offset(60), now()).map(drop),
        append,
        |_, log| log.roll_now(now()),
        |_, log| log.retain(now(), log.end_offset()).map(drop),
        |disk, log| open_with(disk, config(), unclean(0)).map(|opened| *log = opened.0),
        |_, log| log.sync(),
        |_, log| log.truncate_fully_at(Offset(300), now()).map(drop),
        append,
    ]);
    steps
}

#[test]
fn every_operation_can_be_retried_whichever_disk_call_meets_exhaustion() {
    let steps = workload();
    let run = |count: usize| {
        let disk = new_disk();
        let (mut log, _) = open_with(&disk, config(), unclean(0)).unwrap();
        steps[..count].iter().for_each(|step| step(&disk, &mut log).unwrap());
        (disk, log)
    };
    let recovered = |disk: &SimDisk| observe(&open(&disk.copy(), unclean(0)).0);
    let mut retried = 0;
    for (at, step) in steps.iter().enumerate() {
        let before = run(at);
        let after = run(at + 1);
        let calls = after.0.ops() - before.0.ops();
        let before = observe(&before.1);
        let after = observe(&after.1);
        for (nth, fault) in (1..=calls).flat_map(|nth| FAULTS.map(|fault| (nth, fault))) {
            let case = format!("step {at}, {fault:?} at call {nth}");
            let (disk, mut log) = run(at);
            disk.fail_op(nth, fault);
            match step(&disk, &mut log) {
                Ok(()) => {}
                Err(LogError::Io { op: crate::DiskOp::Sync, path, .. }) => {
                    assert_eq!(path.extension().unwrap(), "log", "{case}");
                    assert!(matches!(log.sync(), Err(LogError::Offline { .. })), "{case}");
                    continue;
                }
                Err(error) => {
                    assert!(
                        error.is_resource_exhaustion() && error.reach() == Reach::Call,
                        "{case}: {error}"
                    );
                    assert!(observe(&log) == before && recovered(&disk) == before, "{case}");
                    step(&disk, &mut log).unwrap_or_else(|error| panic!("{case}: {error}"));
                    retried += 1;
                }
            }
            assert!(observe(&log) == after && recovered(&disk) == after, "{case}");
            log.sync().unwrap();
            disk.power_loss(Unsynced::Lost);
            assert!(observe(&open(&disk, unclean(log.end_offset().0)).0) == after, "{case}");
        }
    }
    assert!(retried > 300, "{retried}");
}

#[test]
fn a_log_is_opened_read_and_trimmed_on_a_full_disk() {
    for fault in [SimFault::NoSpace, SimFault::Quota] {
        let disk = new_disk();
        let (mut log, _) = open(&disk, unclean(0));
        (0..5).for_each(|_| append_next(&mut log, 7).unwrap());
        (0..20).for_each(|_| append_next(&mut log, 8).unwrap());
        disk.process_crash();
        disk.set_exhausted(Some(fault));
        let (mut log, _) = open(&disk, unclean(0));
        assert_eq!(read_all(&log).len(), 25);
        assert!(append_next(&mut log, 8).unwrap_err().is_resource_exhaustion());
        log.set_config(LogConfig { retention_ms: Some(1), ..small() });
        log.retain(now(), log.end_offset()).unwrap().removal.run(&disk).unwrap();
        assert_eq!((log.segment_count(), log.start_offset()), (1, Offset(72)));

        disk.set_exhausted(None);
        append_next(&mut log, 8).unwrap();
        log.retain(now(), Offset(0)).unwrap();
        disk.process_crash();
        assert_window(&open(&disk, unclean(0)).0, 7, 5);
    }
}

#[test]
fn appends_need_no_descriptor_until_the_roll() {
    let disk = new_disk();
    let config = LogConfig { index_interval_bytes: 0, ..LogConfig::default() };
    let (mut log, _) = open_with(&disk, config, unclean(0)).unwrap();
    disk.set_exhausted(Some(SimFault::NoDescriptors));
    fill(&mut log, 0, 300, 1);
    assert_eq!(read_all(&log).len(), 300);
    disk.set_exhausted(None);
    log.close().unwrap();
    assert_eq!(disk.content(&Path::new(DIR).join("00000000000000000000.index")).unwrap().len(), 299 * 8);
}

#[test]
fn a_partial_write_that_cannot_be_removed_at_once_is_removed_later() {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    disk.fail_next(SimOp::Write, SimFault::NoSpace);
    disk.fail_next(SimOp::SetLen, SimFault::NoSpace);
    assert!(log.append(&[batch(0, 0, 3, 200)], now()).unwrap_err().is_resource_exhaustion());
    fill(&mut log, 0, 1, 1);
    assert_eq!(open(&disk, unclean(0)).1.torn, None);
}

#[test]
fn with_flush_messages_whatever_is_appended_survives_a_power_loss() {
    let config = LogConfig { flush_messages: Some(1), ..small() };
    for fault in [SimFault::NoSpace, SimFault::NoDescriptors] {
        for nth in 1..60 {
            let disk = new_disk();
            let (mut log, _) = open_with(&disk, config.clone(), unclean(0)).unwrap();
            log.sync().unwrap();
            disk.fail_op(nth, fault);
            // The second batch rolls. A replica acknowledges its log end unless the disk has failed.
            let appended = log.append(&[batch(0, 0, 3, 200), batch(3, 0, 3, 200)], now());
            if appended.and_then(|_| log.sync()).is_err_and(|error| !error.is_resource_exhaustion()) {
                continue;
            }
            disk.power_loss(Unsynced::Lost);
            assert_eq!(open(&disk, unclean(0)).0.end_offset(), log.end_offset(), "{fault:?} at {nth}");
        }
    }
}
