use minikafka_model::{BrokerId, Offset};

use crate::Anomaly::{DivergedReplicas, Duplicated, Lost, NeverWritten, ReadThenGone, Reordered};
use crate::{Anomaly, History, RecordId, Report};

fn id(sequence: u32) -> RecordId {
    RecordId { producer: 1, sequence }
}

/// The first `count` records were acknowledged. Five more were sent, with an unknown outcome.
fn acknowledged(count: u32) -> History {
    let mut history = History::new("t-0");
    history.sent(id(count + 4));
    (0..count).for_each(|n| history.acknowledged(Offset(n.into()), id(n)));
    history
}

fn log(history: &mut History, broker: i32, start: i64, sequences: &[u32]) {
    let records = (start..).map(Offset).zip(sequences.iter().copied().map(id));
    history.final_log(BrokerId(broker), Offset(start), records);
}

fn report(history: &History) -> Report {
    let mut report = Report::default();
    history.check(&mut report);
    report
}

fn anomalies(history: &History) -> Vec<(Anomaly, u64)> {
    report(history).anomalies.iter().map(|(kind, findings)| (*kind, findings.count)).collect()
}

#[test]
fn the_final_log_is_checked_against_the_writes() {
    for (start, sequences, expected) in [
        (0, vec![0, 1, 2], vec![]),
        (0, vec![0, 1, 2, 4, 6], vec![]),
        (0, vec![0], vec![(Lost, 2)]),
        (0, vec![0, 1, 3], vec![(Lost, 1)]),
        (3, vec![], vec![(Lost, 3)]),
        (0, vec![0, 1, 2, 1, 2], vec![(Duplicated, 2)]),
        (0, vec![0, 1, 2, 4, 3], vec![(Reordered, 1)]),
        (0, vec![0, 1, 2, 99], vec![(NeverWritten, 1)]),
    ] {
        let mut history = acknowledged(3);
        log(&mut history, 1, start, &sequences);
        assert_eq!(anomalies(&history), expected, "{sequences:?}");
        let report = report(&history);
        assert_eq!((report.acknowledged, report.verified), (3, 3 - report.count(Lost)));
    }
}

#[test]
fn a_producer_without_idempotence_may_duplicate_and_reorder() {
    let mut history = acknowledged(1);
    history.allow_duplicates(1);
    log(&mut history, 1, 0, &[0, 2, 1, 2]);
    assert_eq!(anomalies(&history), []);
}

#[test]
fn a_record_that_was_read_must_stay() {
    let mut history = acknowledged(0);
    history.read(Offset(0), id(0));
    history.read(Offset(1), id(1));
    assert!(!history.has_conflict());
    history.read(Offset(0), id(2));
    assert!(history.has_conflict());
    assert_eq!(history.read_at(Offset(0)), Some(id(2)));
    log(&mut history, 1, 0, &[2]);
    assert_eq!(anomalies(&history), [(ReadThenGone, 2)]);
}

#[test]
fn retention_excuses_only_records_that_had_expired() {
    let mut history = acknowledged(5);
    history.expire_before(Offset(2));
    history.log_start(Offset(2));
    assert_eq!(anomalies(&history), []);
    history.log_start(Offset(3));
    history.expire_before(Offset(4));
    log(&mut history, 1, 4, &[4]);
    log(&mut history, 2, 3, &[3, 4]);
    assert_eq!(anomalies(&history), [(Lost, 1)]);
}

#[test]
fn a_deleted_topic_loses_only_what_was_overwritten() {
    let mut history = acknowledged(3);
    assert_eq!((anomalies(&history), report(&history).verified), (vec![], 0));
    history.read(Offset(3), id(4));
    history.acknowledged(Offset(3), id(3));
    assert_eq!(anomalies(&history), [(Lost, 1)]);
}

#[test]
fn replicas_must_agree() {
    for (start, follower) in [(0, &[0, 1][..]), (0, &[0, 1, 3]), (0, &[0, 1, 2, 3]), (1, &[1, 2])] {
        let mut history = acknowledged(3);
        log(&mut history, 1, 0, &[0, 1, 2]);
        log(&mut history, 2, 0, &[0, 1, 2]);
        log(&mut history, 3, start, follower);
        assert_eq!(anomalies(&history), [(DivergedReplicas, 1)], "{follower:?}");
    }
    let mut history = acknowledged(3);
    log(&mut history, 1, 0, &[0, 1, 2]);
    history.final_log(BrokerId(2), Offset(0), [(Offset(0), id(0)), (Offset(2), id(2))]);
    assert_eq!(anomalies(&history), [(DivergedReplicas, 1)]);
}

#[test]
fn rejected_and_malformed_records_must_not_appear() {
    let mut history = acknowledged(0);
    history.rejected(id(0));
    history.read(Offset(0), id(0));
    history.read(Offset(i64::MAX), RecordId::MALFORMED);
    assert_eq!(anomalies(&history), [(NeverWritten, 2)]);
}

#[test]
fn a_consumer_skips_or_repeats_only_after_a_seek() {
    let mut history = acknowledged(5);
    for n in [0, 1, 3, 3] {
        history.consumed(7, Offset(n.into()), id(n));
    }
    history.seek(7);
    history.consumed(7, Offset(0), id(0));
    assert_eq!(anomalies(&history), [(Reordered, 2)]);
}

#[test]
fn a_report_stays_small() {
    let mut history = acknowledged(10_000);
    log(&mut history, 1, 0, &[0; 5_000]);
    let report = report(&history);
    assert_eq!((report.count(Lost), report.count(Duplicated)), (9_999, 4_999));
    assert_eq!(report.anomalies[&Duplicated].examples.len(), 10);
    assert_eq!(
        report.anomalies[&Lost].examples,
        [
            "t-0: offsets 5000 to 9999 (from record 5000 of producer 1): missing from the final log",
            "t-0: offsets 1 to 4999 (from record 1 of producer 1): overwritten",
        ]
    );
}
