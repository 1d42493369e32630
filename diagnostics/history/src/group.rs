//! The history of a consumer group that reads one topic from offset 0 and never seeks.

use std::collections::BTreeMap;

use minikafka_model::Offset;

use crate::report::{Anomaly, Report};

/// A group's offsets, by partition index.
pub type GroupOffsets = BTreeMap<i32, Offset>;

/// Stands for a partition without a committed offset, as in Kafka's `OffsetFetch` response.
const NO_OFFSET: i64 = -1;

/// Everything that the members of a group observed. Records may be delivered more than once.
#[derive(Debug, Default, Clone)]
pub struct GroupHistory {
    name: String,
    /// The owner by generation and partition.
    owners: BTreeMap<(i32, i32), String>,
    /// For each partition, the first offset that no member has received.
    unread: GroupOffsets,
    /// For each partition, the highest commit that was acknowledged.
    acknowledged: GroupOffsets,
    /// The anomalies that were found so far.
    found: Report,
}

impl GroupHistory {
    /// Creates an empty history. `name` identifies the group in reports.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Records that a member owns a partition in a classic generation or a KIP-848 member epoch.
    pub fn owns(&mut self, member: &str, generation: i32, partition: i32) {
        if let Some(other) = self.owners.insert((generation, partition), member.to_owned())
            && other != member
        {
            self.report(
                Anomaly::TwoOwners,
                1,
                partition,
                &format!("{other} and {member} own it in generation {generation}"),
            );
        }
    }

    /// Records that a member received a record.
    pub fn consumed(&mut self, partition: i32, offset: Offset) {
        self.check_skipped(partition, offset);
        raise(&mut self.unread, partition, offset.next());
    }

    /// Records that a commit was acknowledged.
    pub fn committed(&mut self, partition: i32, offset: Offset) {
        raise(&mut self.acknowledged, partition, offset);
    }

    /// Returns the highest acknowledged commits.
    pub fn acknowledged(&self) -> GroupOffsets {
        self.acknowledged.clone()
    }

    /// Records a fetch of all offsets. `before` is [`acknowledged`](Self::acknowledged) from before the
    /// request, because later commits need not be visible.
    pub fn fetched(&mut self, before: &GroupOffsets, fetched: &GroupOffsets) {
        for (partition, least) in before {
            let offset = fetched.get(partition).map_or(NO_OFFSET, |offset| offset.0);
            if offset < least.0 {
                self.report(
                    Anomaly::CommitWentBack,
                    1,
                    *partition,
                    &format!("the offset is {offset} after {least} was acknowledged"),
                );
            }
        }
        fetched.iter().for_each(|(partition, offset)| self.check_skipped(*partition, *offset));
    }

    /// Adds this history's anomalies to `report`.
    pub fn check(&self, report: &mut Report) {
        report.copy_anomalies(&self.found);
    }

    /// Reports the records that no member received, if the group has `reached` an offset beyond them. Each
    /// gap is reported once.
    fn check_skipped(&mut self, partition: i32, reached: Offset) {
        let unread = raise(&mut self.unread, partition, reached);
        if reached > unread {
            let text = format!("no member received offsets {unread} to {}", reached.0 - 1);
            self.report(Anomaly::SkippedByGroup, reached.0.abs_diff(unread.0), partition, &text);
        }
    }

    fn report(&mut self, kind: Anomaly, count: u64, partition: i32, text: &str) {
        self.found.add(kind, count, format_args!("group {}, partition {partition}: {text}", self.name));
    }
}

/// Raises a partition's offset to at least `to` and returns its previous value.
fn raise(offsets: &mut GroupOffsets, partition: i32, to: Offset) -> Offset {
    let offset = offsets.entry(partition).or_insert(Offset::ZERO);
    std::mem::replace(offset, to.max(*offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Continues a history in which member `a` has read offsets 0 to 4 in generation 1 and committed 3.
    fn anomalies(then: impl FnOnce(&mut GroupHistory)) -> Vec<(Anomaly, u64)> {
        let mut history = GroupHistory::new("g");
        let mut report = Report::default();
        history.owns("a", 1, 0);
        (0..5).for_each(|offset| history.consumed(0, Offset(offset)));
        history.committed(0, Offset(3));
        then(&mut history);
        history.check(&mut report);
        report.anomalies.iter().map(|(kind, findings)| (*kind, findings.count)).collect()
    }

    fn fetch(offset: Option<i64>) -> Vec<(Anomaly, u64)> {
        anomalies(|history| {
            history.fetched(
                &history.acknowledged(),
                &offset.iter().map(|offset| (0, Offset(*offset))).collect(),
            );
        })
    }

    #[test]
    fn an_acknowledged_commit_must_not_go_back() {
        assert_eq!(fetch(Some(2)), [(Anomaly::CommitWentBack, 1)]);
        assert_eq!(fetch(None), [(Anomaly::CommitWentBack, 1)]);
        assert_eq!(fetch(Some(3)), []);
        assert_eq!(fetch(Some(5)), [], "an unacknowledged commit may take effect");
        let concurrent = anomalies(|history| {
            let before = history.acknowledged();
            history.committed(0, Offset(5));
            history.fetched(&before, &before);
        });
        assert_eq!(concurrent, []);
    }

    #[test]
    fn records_may_be_repeated_but_not_skipped() {
        assert_eq!(anomalies(|history| (3..7).for_each(|offset| history.consumed(0, Offset(offset)))), []);
        assert_eq!(anomalies(|history| history.consumed(0, Offset(7))), [(Anomaly::SkippedByGroup, 2)]);
        assert_eq!(anomalies(|history| history.consumed(1, Offset(1))), [(Anomaly::SkippedByGroup, 1)]);
        assert_eq!(fetch(Some(6)), [(Anomaly::SkippedByGroup, 1)]);
    }

    #[test]
    fn a_partition_has_one_owner_per_generation() {
        assert_eq!(anomalies(|history| history.owns("b", 1, 0)), [(Anomaly::TwoOwners, 1)]);
        for (member, generation, partition) in [("a", 1, 0), ("b", 2, 0), ("b", 1, 1)] {
            assert_eq!(anomalies(|history| history.owns(member, generation, partition)), []);
        }
    }
}
