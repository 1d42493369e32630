//! What consumers receive from a log with empty batches.

use minikafka_model::batch::{Batch, Marker, empty_batch};
use minikafka_model::{ProducerEpoch, ProducerId};

use super::compaction::{busy_log, compact_fully, compact_to_the_end, log_of, new_log};
use super::*;
use crate::log::consumer_read::MAX_SKIPPED_BATCHES;
use crate::testing::header;

fn limit(log: &Log, max_bytes: usize) -> ReadLimit {
    ReadLimit { max_bytes, upto: log.end_offset(), at_least_one: true }
}

/// The base offset and the record count of each batch.
fn consume(log: &Log, from: i64, limit: ReadLimit) -> (Vec<(i64, i32)>, ReadStop) {
    let (read, stop) = log.reader().read_for_consumer(Offset(from), limit).unwrap();
    let headers: Vec<_> =
        split_batches(read.records).map(|batch| BatchHeader::parse(&batch.unwrap()).unwrap()).collect();
    assert_eq!(read.end, headers.last().map(BatchHeader::next_offset));
    (headers.iter().map(|header| (header.base_offset.0, header.count)).collect(), stop)
}

fn append_empty(log: &mut Log, header: &BatchHeader) {
    log.append(&[Batch::from_leader(empty_batch(header).1).unwrap()], now()).unwrap();
}

/// A log with one batch of one offset per letter: `r` has a record and `e` is empty. `|` rolls.
fn log_like(layout: &str) -> Log {
    let (_, mut log) = new_log();
    log.dir.set_compacted_below(Offset(i64::MAX));
    for letter in layout.chars() {
        let end = log.end_offset().0;
        match letter {
            'r' => drop(log.append(&[batch(end, 0, 1, 10)], now()).unwrap()),
            'e' => append_empty(&mut log, &header(end, 1, None)),
            _ => log.roll_now(now()).unwrap(),
        }
    }
    log
}

#[test]
fn every_read_of_a_compacted_log_starts_with_the_next_records() {
    let (_, mut log) = busy_log();
    compact_fully(&mut log).unwrap();
    let stored: Vec<_> = read_all(&log).iter().map(|batch| BatchHeader::parse(batch).unwrap()).collect();
    assert!(stored.windows(2).any(|pair| pair[0].count + pair[1].count == 0));
    for from in 0..log.end_offset().0 {
        let expected: Vec<_> = stored
            .iter()
            .filter(|header| header.count > 0 && header.last_offset().0 >= from)
            .map(|header| (header.base_offset.0, header.count))
            .collect();
        for max_bytes in [0, 61, 150, 300, 1 << 20] {
            let (batches, _) = consume(&log, from, limit(&log, max_bytes));
            assert!(!batches.is_empty() && expected.starts_with(&batches), "{from} {max_bytes} {batches:?}");
        }
    }
}

#[test]
fn a_read_passes_over_segments_without_records() {
    let log = log_like("re|e|ee|erer|r");
    let all = limit(&log, 1 << 20);
    assert_eq!(consume(&log, 0, all), (vec![(0, 1)], ReadStop::OlderSegment));
    assert_eq!(consume(&log, 1, all), (vec![(6, 1), (8, 1)], ReadStop::OlderSegment));
    assert_eq!(consume(&log, 1, ReadLimit { upto: Offset(9), ..all }), (vec![(6, 1), (8, 1)], ReadStop::End));
    let small = ReadLimit { max_bytes: 61, upto: Offset(9), at_least_one: true };
    assert_eq!(consume(&log, 1, small), (vec![(6, 1)], ReadStop::SizeLimit));
    assert_eq!(consume(&log, 1, ReadLimit { at_least_one: false, ..small }), (vec![], ReadStop::SizeLimit));
}

#[test]
fn only_the_last_readable_batch_is_sent_empty() {
    let log = log_like("ree|e|ee|r");
    let upto = |upto| ReadLimit { upto: Offset(upto), ..limit(&log, 1 << 20) };
    assert_eq!(consume(&log, 0, upto(3)), (vec![(0, 1), (2, 0)], ReadStop::End));
    for from in 1..6 {
        assert_eq!(consume(&log, from, upto(6)), (vec![(5, 0)], ReadStop::EmptyEnd));
    }
    let (_, mut log) = log_of(&["a b", "B"]);
    compact_to_the_end(&mut log);
    assert_eq!(consume(&log, 1, limit(&log, 1)), (vec![(2, 0)], ReadStop::EmptyEnd));
}

#[test]
fn an_expired_marker_at_the_end_is_sent_as_a_marker() {
    let mut log = log_like("re");
    let marker =
        Marker { producer: ProducerId(7), epoch: ProducerEpoch(2), commit: false, coordinator_epoch: 0 };
    let original = marker.to_batch(now()).assign(Offset(2), LeaderEpoch(0), None);
    append_empty(&mut log, original.header());
    assert_eq!(consume(&log, 0, limit(&log, 1 << 20)), (vec![(0, 1), (2, 1)], ReadStop::End));
    let (read, stop) = log.reader().read_for_consumer(Offset(1), limit(&log, 1)).unwrap();
    assert_eq!((read.records, stop), (original.into_bytes(), ReadStop::End));
}

#[test]
fn one_read_passes_over_a_bounded_number_of_batches() {
    let mut log = log_like("");
    log.set_config(LogConfig::default());
    let empty = header(0, 1, None);
    let count = MAX_SKIPPED_BATCHES as i64 + 1000;
    (0..count).for_each(|at| append_empty(&mut log, &BatchHeader { base_offset: Offset(at), ..empty }));
    fill(&mut log, 0, 1, 10);
    let (batches, stop) = consume(&log, 0, limit(&log, 100));
    let [(reached, 0)] = batches[..] else { panic!("{batches:?}") };
    assert_eq!(stop, ReadStop::SizeLimit);
    assert_eq!(consume(&log, reached + 1, limit(&log, 100)), (vec![(count, 3)], ReadStop::End));
}
