//! The history of one partition, and the rules that it must satisfy.
//!
//! A test reports what it observes as it runs: records that were sent, acknowledged or read, and at the end
//! each replica's *final log*. [`History::check`] then looks for acknowledged or read records that have
//! disappeared, for duplicated and reordered records, and for records that nobody wrote.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::{BrokerId, Offset};

use crate::observations::{ACKNOWLEDGED, Entry, IN_FINAL_LOG, Observations, READ, RecordId, TRIMMED_EARLY};
use crate::report::{Anomaly, Report};

/// Everything that was observed about one partition.
///
/// A topic that is deleted and created again needs new histories. Do not call [`final_log`](Self::final_log)
/// on the old ones. Their records are then not reported as missing from a final log, but all other checks
/// still apply.
#[derive(Debug, Default, Clone)]
pub struct History {
    name: String,
    observations: Observations,
    /// The highest sequence that each producer has sent.
    last_sent: BTreeMap<u16, u32>,
    /// The producers whose retries may duplicate and reorder records.
    not_idempotent: BTreeSet<u16>,
    /// The records whose write definitely failed, so no log may hold them.
    rejected: BTreeSet<RecordId>,
    /// The offset that each consumer received last.
    last_consumed: BTreeMap<u32, i64>,
    /// Retention may delete the records below this offset.
    expired_before: i64,
    /// Whether a log start offset has passed `expired_before`.
    trimmed_early: bool,
    /// The first replica whose final log was added, and its end offset.
    leader_log_end: Option<(BrokerId, i64)>,
    /// The lowest start offset among the final logs.
    final_start: Option<i64>,
    /// The anomalies that were detected while observations were recorded. `check` finds the others.
    found_so_far: Report,
}

impl History {
    /// Creates an empty history. `name` identifies the partition in reports.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Declares that a producer is not idempotent, so its retries may duplicate and reorder records.
    pub fn allow_duplicates(&mut self, producer: u16) {
        self.not_idempotent.insert(producer);
    }

    /// Declares that retention may delete the records below `offset`. By default it may delete none.
    pub fn expire_before(&mut self, offset: Offset) {
        self.expired_before = self.expired_before.max(offset.0);
    }

    /// Records that a producer sent this record and all that precede it.
    pub fn sent(&mut self, id: RecordId) {
        let last = self.last_sent.entry(id.producer).or_default();
        *last = id.sequence.max(*last);
    }

    /// Records that a write was acknowledged.
    pub fn acknowledged(&mut self, offset: Offset, id: RecordId) {
        self.observations.add(offset.0, id, ACKNOWLEDGED);
    }

    /// Records that every attempt at a write definitely failed. A timeout is not a rejection.
    pub fn rejected(&mut self, id: RecordId) {
        self.rejected.insert(id);
    }

    /// Records that a record was visible below a high watermark.
    pub fn read(&mut self, offset: Offset, id: RecordId) {
        self.observations.add(offset.0, id, READ);
    }

    /// Like [`read`](Self::read), for a consumer that must receive consecutive offsets.
    pub fn consumed(&mut self, consumer: u32, offset: Offset, id: RecordId) {
        self.read(offset, id);
        if let Some(last) = self.last_consumed.insert(consumer, offset.0)
            && last.checked_add(1) != Some(offset.0)
        {
            let text = format_args!("{}: consumer {consumer} got offset {offset} after {last}", self.name);
            self.found_so_far.add(Anomaly::Reordered, 1, text);
        }
    }

    /// Records that a consumer changed its position on purpose.
    pub fn seek(&mut self, consumer: u32) {
        self.last_consumed.remove(&consumer);
    }

    /// Records a log start offset. Records below it that had not expired count as lost.
    pub fn log_start(&mut self, offset: Offset) {
        if offset.0 > self.expired_before {
            self.trimmed_early = true;
            self.observations.mark(self.expired_before..offset.0, TRIMMED_EARLY);
        }
    }

    /// Adds a replica's log, after writes have stopped and the replica has caught up.
    ///
    /// Add the leader first: its log decides what is lost, and the other replicas are compared with it.
    pub fn final_log(
        &mut self,
        replica: BrokerId,
        start: Offset,
        records: impl IntoIterator<Item = (Offset, RecordId)>,
    ) {
        // Only the first difference is reported.
        let mut difference = None;
        let mut end = start.0;
        for (Offset(offset), id) in records {
            if offset != end {
                difference.get_or_insert_with(|| format!("has offset {offset} where {end} belongs"));
            }
            end = offset.saturating_add(1);

            // Replicas apply retention independently, so this one may still have records that all replicas
            // before it have deleted. Add such records to the final log, and compare the rest with it.
            let is_first_copy = self.final_start.is_none_or(|lowest| offset < lowest);
            let is_same_record = |entry: Entry| entry.has(IN_FINAL_LOG) && entry.id() == id;
            if is_first_copy {
                self.observations.add(offset, id, IN_FINAL_LOG);
            } else if !self.observations.get(offset).is_some_and(is_same_record) {
                difference.get_or_insert_with(|| format!("differs at offset {offset}, where it has {id}"));
            }
        }

        let starts_too_late = start.0 > self.expired_before && Some(start.0) > self.final_start;
        match self.leader_log_end {
            None => {
                self.leader_log_end = Some((replica, end));
                self.log_start(start);
            }
            Some((leader, leader_end)) if leader_end != end => {
                difference.get_or_insert_with(|| format!("ends at {end}, broker {leader} at {leader_end}"));
            }
            Some(_) if starts_too_late => {
                difference.get_or_insert_with(|| format!("lacks unexpired records below offset {start}"));
            }
            Some(_) => {}
        }
        self.final_start = Some(self.final_start.map_or(start.0, |lowest| lowest.min(start.0)));

        if let Some(difference) = difference {
            let text = format_args!("{}: the log of broker {replica} {difference}", self.name);
            self.found_so_far.add(Anomaly::DivergedReplicas, 1, text);
        }
    }

    /// Returns the record that was read at an offset.
    pub fn read_at(&self, offset: Offset) -> Option<RecordId> {
        self.observations.get(offset.0).filter(|entry| entry.has(READ)).map(Entry::id)
    }

    /// Returns whether observations already contradict each other. It is cheap enough to call after every
    /// step, but only [`check`](Self::check) finds all anomalies.
    pub fn has_conflict(&self) -> bool {
        self.trimmed_early
            || !self.found_so_far.anomalies.is_empty()
            || self.observations.replaced().next().is_some()
    }

    /// Adds this history's counts and anomalies to `report`. Takes time linear in the number of records.
    pub fn check(&self, report: &mut Report) {
        report.copy_anomalies(&self.found_so_far);
        self.report_missing_records(report, Anomaly::Lost, ACKNOWLEDGED);
        self.report_missing_records(report, Anomaly::ReadThenGone, READ);
        self.check_order(report);
        for (offset, entry, gone) in self.entries() {
            let id = entry.id();
            if entry.has(ACKNOWLEDGED) {
                report.acknowledged += 1;
                if gone.is_none() && entry.has(READ | IN_FINAL_LOG) {
                    report.verified += 1;
                }
            }
            if !self.was_sent(id) || self.rejected.contains(&id) {
                let reason = if self.was_sent(id) { "was rejected" } else { "nobody sent" };
                let text = format_args!("{}: offset {offset} holds {id}, which {reason}", self.name);
                report.add(Anomaly::NeverWritten, 1, text);
            }
        }
    }

    fn was_sent(&self, id: RecordId) -> bool {
        self.last_sent.get(&id.producer).is_some_and(|last| id.sequence <= *last)
    }

    /// Returns every observed record with its offset. If the record has disappeared although it should still
    /// be in the log, the third element says how. Records that were overwritten come last.
    fn entries(&self) -> impl Iterator<Item = (i64, Entry, Option<&'static str>)> {
        let current = self.observations.current().map(|(offset, entry)| {
            // Offsets from 0 up to the start of the final logs were deleted, so no record is expected there.
            let belongs_in_final_log = self.final_start.is_some_and(|start| !(0..start).contains(&offset));
            let gone = if entry.has(TRIMMED_EARLY) {
                Some("deleted before retention allowed it")
            } else if !entry.has(IN_FINAL_LOG) && belongs_in_final_log {
                Some("missing from the final log")
            } else {
                None
            };
            (offset, entry, gone)
        });
        current
            .chain(self.observations.replaced().map(|(offset, entry)| (offset, entry, Some("overwritten"))))
    }

    /// Reports the missing records that have `flag`, with one example per run of consecutive offsets.
    fn report_missing_records(&self, report: &mut Report, kind: Anomaly, flag: u8) {
        let mut gone = self
            .entries()
            .filter(|(_, entry, _)| entry.has(flag))
            .filter_map(|(offset, entry, gone)| Some((offset, entry.id(), gone?)))
            .peekable();
        while let Some((first, id, reason)) = gone.next() {
            let mut last = first;
            let mut count = 1;
            while let Some((offset, ..)) =
                gone.next_if(|(offset, _, next_reason)| offset.abs_diff(last) <= 1 && *next_reason == reason)
            {
                last = offset;
                count += 1;
            }
            let name = &self.name;
            report.add(kind, count, format_args!("{name}: offsets {first} to {last} (from {id}): {reason}"));
        }
    }

    /// Reports the records of idempotent producers that are duplicated or out of order.
    fn check_order(&self, report: &mut Report) {
        // A bit set of the records seen so far. The key is the producer and `sequence / 64`, and bit
        // `sequence % 64` of the value stands for the record.
        let mut seen: BTreeMap<(u16, u32), u64> = BTreeMap::new();
        let mut highest: BTreeMap<u16, u32> = BTreeMap::new();
        for (offset, entry, gone) in self.entries() {
            let id = entry.id();
            if gone.is_some() || !self.was_sent(id) || self.not_idempotent.contains(&id.producer) {
                continue;
            }

            let word = seen.entry((id.producer, id.sequence / 64)).or_default();
            let bit = 1 << (id.sequence % 64);
            let highest = highest.entry(id.producer).or_default();
            let name = &self.name;
            if *word & bit != 0 {
                report.add(Anomaly::Duplicated, 1, format_args!("{name}: offset {offset} repeats {id}"));
            } else if id.sequence < *highest {
                let text = format_args!("{name}: offset {offset} holds {id}, after its record {highest}");
                report.add(Anomaly::Reordered, 1, text);
            }
            *word |= bit;
            *highest = id.sequence.max(*highest);
        }
    }
}
