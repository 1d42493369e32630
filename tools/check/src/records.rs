//! Tracks, during a run, which input records have output and how far the application has come in each
//! partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use minikafka_client::Offset;
use minikafka_history::{GroupOffsets, PipelineHistory};
use tokio::time::Instant;

use crate::pace::Meter;

/// Tracks which input records have output. Records are identified by their numbers, in the order of feeding.
#[derive(Default)]
pub(crate) struct Records {
    pub(crate) history: PipelineHistory,
    pub(crate) meter: Meter,
    /// The Unix time at which each batch of input was fed, keyed by the number of its first record.
    pub(crate) fed_ms: BTreeMap<u32, u64>,
    /// The records that have appeared in any output.
    seen: BTreeSet<u32>,
    partitions: BTreeMap<i32, Partition>,
    /// Whether the application drops records by design (`--filter`), so that those without output count as
    /// processed too.
    is_filtered: bool,
}

/// The application's progress in one input partition.
#[derive(Default)]
struct Partition {
    /// The acknowledged records after the last one that has output.
    waiting: BTreeSet<u32>,
    /// From the first record that has output to the last.
    output: Option<Range<u32>>,
    /// When a record last got its first output.
    advanced_at: Option<Instant>,
}

impl Records {
    pub(crate) fn new(is_filtered: bool) -> Self {
        Self { is_filtered, ..Self::default() }
    }

    /// Notes that an input record was acknowledged, and now waits for the application.
    pub(crate) fn acknowledged(&mut self, number: u32, partition: i32, offset: Offset) {
        self.history.acknowledged(number, partition, offset);
        self.partitions.entry(partition).or_default().waiting.insert(number);
        // The output may have been read before this acknowledgement, when the record's partition was still
        // unknown. In that case, process that output again now.
        if self.seen.remove(&number) { self.mark_output(number) } else { self.meter.fed(Instant::now()) }
    }

    /// Takes note that a record has output.
    pub(crate) fn mark_output(&mut self, number: u32) {
        let is_new = number < self.history.next_number() && self.seen.insert(number);
        if !is_new {
            return;
        }
        let Some((index, _)) = self.history.position(number) else { return };

        let partition = self.partitions.entry(index).or_default();
        // All records up to this one stop waiting. With `--filter`, the application has dropped the earlier
        // ones on purpose, so they count towards its speed, except before the partition's first output.
        let passed_over = partition.waiting.extract_if(..=number, |_| true).count();
        let finished = if self.is_filtered && partition.output.is_some() { passed_over.max(1) } else { 1 };
        let output = partition.output.get_or_insert(number..number);
        *output = output.start.min(number)..output.end.max(number + 1);
        partition.advanced_at = Some(Instant::now());
        self.meter.finished(Instant::now(), finished, self.waiting() > 0);
    }

    /// With `--filter`, stops waiting for the records below `position`: the application has dropped them.
    pub(crate) fn skip_filtered(&mut self, position: &GroupOffsets) {
        if !self.is_filtered {
            return;
        }
        for partition in self.partitions.values_mut() {
            partition.waiting.retain(|number| !self.history.is_committed(*number, position));
        }
    }

    /// The number of acknowledged records that come after the last record with output in their partition.
    pub(crate) fn waiting(&self) -> u32 {
        self.partitions.values().map(|it| it.waiting.len() as u32).sum()
    }

    /// Whether a partition has waiting input, and no record of it has got its first output since `since`.
    pub(crate) fn is_silent(&self, partition: i32, since: Instant) -> bool {
        self.partitions
            .get(&partition)
            .is_some_and(|it| !it.waiting.is_empty() && it.advanced_at < Some(since))
    }

    pub(crate) fn has_output_from(&self, first: u32) -> bool {
        self.seen.range(first..).next().is_some()
    }

    /// The number of records below `end` that have output.
    pub(crate) fn seen_before(&self, end: u32) -> usize {
        self.seen.len() - self.seen.range(end..).count()
    }

    /// The number of outputs of these records, with all repeats.
    pub(crate) fn outputs_of(&self, numbers: Range<u32>) -> u64 {
        self.history.acknowledged_in(numbers).map(|(_, it)| u64::from(it.total())).sum()
    }

    /// The first record with output of each partition that has one.
    pub(crate) fn first_outputs(&self) -> BTreeMap<i32, u32> {
        self.partitions.iter().filter_map(|(index, it)| Some((*index, it.output.as_ref()?.start))).collect()
    }

    /// For each partition, the offset after the last of these records.
    fn offsets_after(&self, numbers: impl Iterator<Item = u32>) -> GroupOffsets {
        let mut offsets = GroupOffsets::new();
        offsets.extend(
            numbers.filter_map(|it| self.history.position(it)).map(|(index, offset)| (index, offset.next())),
        );
        offsets
    }

    /// The offset after the last acknowledged record, for each input partition.
    pub(crate) fn ends(&self) -> GroupOffsets {
        self.offsets_after(0..self.history.next_number())
    }

    /// Infers the application's position from its output: in each partition, the offset after the last record
    /// with output.
    ///
    /// A filter may drop all records of a partition, whose position would then never advance. So with
    /// `--filter`, every record up to the last one with output in any partition counts as done.
    pub(crate) fn output_position(&self) -> GroupOffsets {
        if self.is_filtered {
            self.offsets_after(0..self.seen.last().map_or(0, |last| last + 1))
        } else {
            self.offsets_after(self.partitions.values().filter_map(|it| Some(it.output.as_ref()?.end - 1)))
        }
    }
}
