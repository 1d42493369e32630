//! The history of a share group that reads one topic from its start.
//!
//! A record is *settled* once the leader has confirmed that a member accepted or rejected it.

use std::collections::BTreeMap;
use std::ops::Range;

use minikafka_model::{LeaderEpoch, Mono, Offset};

use crate::report::{Anomaly, Report};

/// A partition and an offset.
type Position = (i32, Offset);

/// What the members observed about one record.
#[derive(Debug, Default, Clone)]
struct RecordHistory {
    /// The highest delivery count that a member has seen.
    highest_count: i16,
    /// Whether a member has tried to accept or reject the record.
    is_settling: bool,
    /// The leader epoch and the time of the first confirmed acceptance or rejection.
    settled: Option<(LeaderEpoch, Mono)>,
    /// For each delivery, the leader epoch and the period in which its lock was certainly valid.
    locks: Vec<(LeaderEpoch, Range<Mono>)>,
}

/// Everything that the members of a share group observed.
#[derive(Debug, Default, Clone)]
pub struct ShareHistory {
    records: BTreeMap<Position, RecordHistory>,
    /// The anomalies that were found so far.
    found: Report,
}

impl ShareHistory {
    /// Records that `leader` delivered a record with the delivery count `count`, for a fetch that was sent at
    /// `requested`.
    ///
    /// Delivering a settled record is an anomaly, with two exceptions: the fetch was not sent after the
    /// confirmation, or the leader is older than the one that confirmed. As in Kafka, a deposed leader may
    /// deliver what its successor has settled.
    pub fn delivered(&mut self, at: Position, count: i16, leader: LeaderEpoch, requested: Mono) {
        let record_history = self.records.entry(at).or_default();
        record_history.highest_count = record_history.highest_count.max(count);
        if let Some((epoch, _)) =
            record_history.settled.filter(|(epoch, time)| *epoch <= leader && *time < requested)
        {
            let text = format!("leader epoch {leader} delivered it after epoch {epoch} had confirmed it");
            self.report(Anomaly::Redelivered, at, &text);
        }
    }

    /// Records the period in which the lock of one delivery was certainly valid.
    pub fn locked(&mut self, at: Position, leader: LeaderEpoch, period: Range<Mono>) {
        let locks = &mut self.records.entry(at).or_default().locks;
        let overlaps = |other: &Range<Mono>| period.start.max(other.start) < period.end.min(other.end);
        let is_shared = locks.iter().any(|(epoch, other)| *epoch == leader && overlaps(other));
        locks.reserve_exact(1);
        locks.push((leader, period));
        if is_shared {
            self.report(Anomaly::TwoLocks, at, &format!("two members held it in leader epoch {leader}"));
        }
    }

    /// Records that an acceptance or a rejection is about to be sent.
    pub fn settling(&mut self, at: Position) {
        self.records.entry(at).or_default().is_settling = true;
    }

    /// Records that a leader has confirmed an acceptance or a rejection.
    pub fn settled(&mut self, at: Position, leader: LeaderEpoch, now: Mono) {
        self.records.entry(at).or_default().settled.get_or_insert((leader, now));
    }

    /// Records that the group's start offset has passed a record. That is correct only if a member has tried
    /// to settle the record, or the record has reached the delivery limit.
    ///
    /// Members do not see a delivery whose response is lost. So `min_count`, the delivery count that a member
    /// must have seen, is the limit minus the number of responses that the test may lose in a row.
    pub fn passed(&mut self, at: Position, min_count: i16) {
        let (count, is_settling) =
            self.records.get(&at).map_or((0, false), |it| (it.highest_count, it.is_settling));
        if !is_settling && count < min_count {
            self.report(Anomaly::SkippedByGroup, at, &format!("it was archived after {count} deliveries"));
        }
    }

    /// Adds this history's anomalies to `report`.
    pub fn check(&self, report: &mut Report) {
        report.copy_anomalies(&self.found);
    }

    fn report(&mut self, kind: Anomaly, at: Position, text: &str) {
        let (partition, offset) = at;
        self.found.add(kind, 1, format_args!("share group, partition {partition}, offset {offset}: {text}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: Position = (0, Offset(7));

    /// Continues a history in which the record was delivered in epoch 2, and locked from 10 to 20.
    fn anomalies(then: impl FnOnce(&mut ShareHistory)) -> Vec<Anomaly> {
        let mut history = ShareHistory::default();
        let mut report = Report::default();
        history.delivered(AT, 1, LeaderEpoch(2), Mono(5));
        history.locked(AT, LeaderEpoch(2), Mono(10)..Mono(20));
        then(&mut history);
        history.check(&mut report);
        report.anomalies.into_keys().collect()
    }

    #[test]
    fn locks_may_overlap_only_across_leader_epochs() {
        let lock = |epoch, from| anomalies(|it| it.locked(AT, LeaderEpoch(epoch), Mono(from)..Mono(30)));
        assert_eq!(lock(2, 19), [Anomaly::TwoLocks]);
        assert_eq!([lock(2, 20), lock(3, 19)], [[], []]);
    }

    #[test]
    fn only_a_deposed_leader_or_an_earlier_fetch_may_deliver_a_settled_record() {
        let deliver = |epoch, requested| {
            anomalies(|history| {
                history.settled(AT, LeaderEpoch(2), Mono(25));
                history.delivered(AT, 2, LeaderEpoch(epoch), Mono(requested));
            })
        };
        assert_eq!([deliver(2, 26), deliver(3, 26)], [[Anomaly::Redelivered]; 2]);
        assert_eq!([deliver(1, 26), deliver(2, 24)], [[], []]);
    }

    #[test]
    fn a_record_is_passed_only_if_it_was_settled_or_reached_the_limit() {
        assert_eq!(anomalies(|it| it.passed(AT, 2)), [Anomaly::SkippedByGroup]);
        assert_eq!(anomalies(|it| it.passed((0, Offset(8)), 1)), [Anomaly::SkippedByGroup]);
        assert_eq!(anomalies(|it| it.passed(AT, 1)), []);
        let settled = anomalies(|history| {
            history.settling(AT);
            history.passed(AT, 2);
        });
        assert_eq!(settled, []);
    }
}
