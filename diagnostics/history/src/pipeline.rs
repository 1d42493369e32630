//! The history of an application that turns each input record into output.
//!
//! A test numbers its input records from 0, and reports each output that it finds together with the number of
//! the input that it was made from. A *destination* is where an output went, usually a topic.
//! [`PipelineHistory::compare`] then finds the inputs whose outputs are lost, duplicated or out of order. An
//! input counts as lost only if the application has committed its offset, because otherwise the application
//! may still process it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use minikafka_model::Offset;
use serde::{Deserialize, Serialize};

use crate::group::GroupOffsets;
use crate::outputs::{Checksums, Outputs};

/// How many outputs of one input record take part in the order check. Further outputs are only counted.
const MAX_ORDERED_COPIES: u32 = 64;

/// For one key in one destination: the input numbers of its outputs, by output partition and in the order in
/// which they were written.
type KeyOrder = BTreeMap<i32, Vec<u32>>;

/// The input records, numbered from 0, and where they appeared in the output.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub struct PipelineHistory {
    inputs: Vec<Input>,
    /// The order of the output, by destination and key.
    orders: BTreeMap<String, BTreeMap<u32, KeyOrder>>,
}

/// One input record, and the outputs that were made from it.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
#[serde(default)]
struct Input {
    key: u32,
    /// The partition and offset, once the write is acknowledged.
    position: Option<(i32, Offset)>,
    aborted: bool,
    outputs: Outputs,
}

/// The part of a [`PipelineHistory`] to compare with the expected outputs.
#[derive(Debug, Clone)]
pub struct Comparison<'a> {
    pub records: Range<u32>,
    /// The application's committed offsets.
    pub committed: &'a GroupOffsets,
    /// Whether a key that is spread over the partitions of one output counts as reordered.
    pub keys_stay_together: bool,
}

/// The input of [`PipelineHistory::check`], which expects the same outputs of every record.
#[derive(Debug, Clone)]
pub struct Expectation<'a> {
    /// The records that must be in the output. Others may be.
    pub records: Range<u32>,
    /// The application's committed offsets.
    pub committed: &'a GroupOffsets,
    /// How many output records the application makes of one input.
    pub copies: u32,
    /// The destinations that the application writes every record to.
    pub destinations: &'a BTreeSet<String>,
    /// Whether a key that is spread over the partitions of one output counts as reordered.
    pub keys_stay_together: bool,
}

/// The numbers of the input records with each problem, in ascending order.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct PipelineReport {
    /// Records whose offset is committed, although some of their output is missing.
    pub lost: Vec<u32>,
    /// Records whose offset is not committed, so the application may still process them.
    pub uncommitted: Vec<u32>,
    /// Records that are in the output more often than expected.
    pub duplicated: Vec<u32>,
    /// Records that are out of order among the records of their key. A record with several copies in the
    /// output is listed only if none of them is in order.
    pub reordered: Vec<u32>,
    /// Records of aborted transactions that are in the output.
    pub aborted: Vec<u32>,
    /// Records whose offset is committed, but whose expected outputs are unknown.
    pub unknown: Vec<u32>,
}

impl PipelineHistory {
    /// Adds an input record, and returns its number.
    pub fn sent(&mut self, key: u32, aborted: bool) -> u32 {
        self.inputs.push(Input { key, aborted, ..Input::default() });
        self.next_number() - 1
    }

    /// The number that the next input record gets.
    pub fn next_number(&self) -> u32 {
        self.inputs.len() as u32
    }

    /// Records where an input record is stored. A record that was never acknowledged cannot count as lost.
    pub fn acknowledged(&mut self, number: u32, partition: i32, offset: Offset) {
        self.inputs[number as usize].position = Some((partition, offset));
    }

    /// The key of an input record.
    pub fn key(&self, number: u32) -> Option<u32> {
        self.inputs.get(number as usize).map(|input| input.key)
    }

    /// The partition and offset of an input record.
    pub fn position(&self, number: u32) -> Option<(i32, Offset)> {
        self.inputs.get(number as usize)?.position
    }

    /// The outputs that were made from an input record.
    pub fn outputs(&self, number: u32) -> Option<&Outputs> {
        self.inputs.get(number as usize).map(|input| &input.outputs)
    }

    /// The number and outputs of each record in `numbers` that was acknowledged and not aborted.
    pub fn acknowledged_in(&self, numbers: Range<u32>) -> impl Iterator<Item = (u32, &Outputs)> {
        let inputs = numbers.map_while(|number| Some((number, self.inputs.get(number as usize)?)));
        inputs
            .filter(|(_, it)| it.position.is_some() && !it.aborted)
            .map(|(number, it)| (number, &it.outputs))
    }

    /// Whether an input record lies below the committed offset of its partition.
    pub fn is_committed(&self, number: u32, committed: &GroupOffsets) -> bool {
        self.position(number).is_some_and(|(partition, offset)| committed.get(&partition) > Some(&offset))
    }

    /// The lowest partition of a destination that has records of a key.
    pub fn partition_of(&self, key: u32, destination: &str) -> Option<i32> {
        self.orders.get(destination)?.get(&key)?.keys().next().copied()
    }

    /// How often a record is in the output, apart from dead letters.
    pub fn copies(&self, number: u32) -> u32 {
        self.inputs.get(number as usize).map_or(0, |input| input.outputs.copies())
    }

    /// Whether a record is in the output or in a dead-letter topic.
    pub fn is_output(&self, number: u32) -> bool {
        self.inputs.get(number as usize).is_some_and(|input| input.outputs.total() > 0)
    }

    /// The destinations that have all of these records.
    pub fn common_destinations(&self, numbers: Range<u32>) -> BTreeSet<String> {
        numbers
            .filter_map(|number| self.outputs(number))
            .map(|outputs| outputs.destinations.keys().cloned().collect::<BTreeSet<_>>())
            .reduce(|common, next| &common & &next)
            .unwrap_or_default()
    }

    /// Whether a destination has a record.
    pub fn is_in(&self, number: u32, destination: &str) -> bool {
        self.inputs
            .get(number as usize)
            .is_some_and(|input| input.outputs.destinations.contains_key(destination))
    }

    /// Whether a record is in all `usual` destinations, or the application has sent it elsewhere instead.
    pub fn is_delivered(&self, number: u32, usual: &BTreeSet<String>) -> bool {
        let mut expected = Outputs::default();
        usual.iter().for_each(|destination| expected.add(destination, Checksums::default()));
        self.outputs(number).is_some_and(|it| it.total() > 0 && it.fulfil(&expected))
    }

    /// Like [`PipelineHistory::output_of`], for outputs that are all alike.
    pub fn output(&mut self, number: u32, destination: &str, partition: i32) {
        self.output_of(number, destination, partition, Checksums::default());
    }

    /// Records the next output of one partition of a destination. A number that was never sent is ignored.
    pub fn output_of(&mut self, number: u32, destination: &str, partition: i32, checksums: Checksums) {
        let Some(input) = self.inputs.get_mut(number as usize) else { return };
        input.outputs.add(destination, checksums);
        if input.outputs.copies() <= MAX_ORDERED_COPIES && !input.aborted {
            let order = self.orders.entry(destination.to_owned()).or_default().entry(input.key).or_default();
            order.entry(partition).or_default().push(number);
        }
    }

    /// Forgets the outputs in a destination that is about to be read again.
    pub fn clear(&mut self, destination: &str) {
        self.orders.remove(destination);
        for input in &mut self.inputs {
            input.outputs.destinations.remove(destination);
        }
    }

    /// Records that the application sent an input record to a dead-letter topic.
    pub fn dead_letter(&mut self, number: u32) {
        if let Some(Input { outputs, .. }) = self.inputs.get_mut(number as usize) {
            outputs.dead_letters = outputs.dead_letters.saturating_add(1);
        }
    }

    /// Like [`PipelineHistory::compare`], for a test without expected outputs for each record. A record
    /// counts as delivered if each expected destination has at least one copy of it.
    pub fn check(&self, expected: &Expectation<'_>) -> PipelineReport {
        let Expectation { records, committed, copies, destinations, keys_stay_together } = expected.clone();
        // Without expected outputs, `compare` lists every committed record as `unknown`. An unknown record
        // that was not delivered is lost.
        let mut report = self.compare(&Comparison { records, committed, keys_stay_together }, |_| None);
        report.lost = report.unknown.drain(..).filter(|it| !self.is_delivered(*it, destinations)).collect();

        let duplicated = (0..).zip(&self.inputs).filter(|(_, it)| !it.aborted && it.outputs.total() > copies);
        PipelineReport { duplicated: duplicated.map(|(number, _)| number).collect(), ..report }
    }

    /// Compares each record's outputs with those that `expected` returns for its number. The output must have
    /// been read completely up to the committed offsets.
    pub fn compare<'a>(
        &self,
        scope: &Comparison<'_>,
        expected: impl Fn(u32) -> Option<&'a Outputs>,
    ) -> PipelineReport {
        let aborted = (0..).zip(&self.inputs).filter(|(_, it)| it.aborted && it.outputs.total() > 0);
        let mut report = PipelineReport {
            aborted: aborted.map(|(number, _)| number).collect(),
            reordered: self.reordered(scope).into_iter().collect(),
            ..PipelineReport::default()
        };

        for (number, outputs) in self.acknowledged_in(scope.records.clone()) {
            let expected = expected(number);
            // A single output is never a duplicate, even if none was expected.
            if expected.is_some_and(|expected| outputs.total() > expected.total().max(1)) {
                report.duplicated.push(number);
            }
            if !self.is_committed(number, scope.committed) {
                report.uncommitted.push(number);
                continue;
            }
            match expected {
                None => report.unknown.push(number),
                Some(expected) if !outputs.fulfil(expected) => report.lost.push(number),
                Some(_) => {}
            }
        }
        report
    }

    /// The records that are out of their key's order in some destination.
    fn reordered(&self, scope: &Comparison<'_>) -> BTreeSet<u32> {
        // Records after the compared range are left out: the application may have been stopped between their
        // first attempt and their replay.
        let is_compared = |number: &u32| *number < scope.records.end && self.position(*number).is_some();
        let mut reordered = BTreeSet::new();
        for partitions in self.orders.values().flat_map(BTreeMap::values) {
            for (index, numbers) in partitions.values().enumerate() {
                let numbers: Vec<u32> = numbers.iter().copied().filter(is_compared).collect();
                // If a key must stay in one partition, its records in all but the first are misplaced.
                let is_extra_partition = index > 0;
                if is_extra_partition && scope.keys_stay_together {
                    reordered.extend(numbers);
                } else {
                    reordered.extend(out_of_order(&numbers));
                }
            }
        }
        reordered
    }
}

/// Returns the numbers that are not part of a longest ascending subsequence of `numbers`.
///
/// This tolerates a replay after a restart: `0 2 3 1 2 3 4` contains `0 1 2 3 4`, so nothing is out of order.
/// In `0 2 3 1 4` the longest such subsequence is `0 2 3 4`, so 1 is out of order.
fn out_of_order(numbers: &[u32]) -> BTreeSet<u32> {
    // `tails[n]` indexes the lowest end of an ascending subsequence of length n + 1.
    let mut tails: Vec<usize> = Vec::new();
    // `previous[i]` indexes the element before `numbers[i]` in the longest subsequence that ends there.
    let mut previous = Vec::new();
    for (index, number) in numbers.iter().enumerate() {
        let length = tails.partition_point(|tail| numbers[*tail] < *number);
        previous.push(length.checked_sub(1).map(|before| tails[before]));
        match tails.get_mut(length) {
            Some(tail) => *tail = index,
            None => tails.push(index),
        }
    }

    let ascending = std::iter::successors(tails.last().copied(), |index| previous[*index]);
    let in_order: BTreeSet<u32> = ascending.map(|index| numbers[index]).collect();
    numbers.iter().copied().filter(|number| !in_order.contains(number)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five records of one key at offsets 0 to 4.
    fn history(output: &[u32]) -> PipelineHistory {
        let mut history = PipelineHistory::default();
        for offset in 0..5 {
            let number = history.sent(0, false);
            history.acknowledged(number, 0, Offset(offset));
        }
        output.iter().for_each(|number| history.output(*number, "out", 0));
        history
    }

    fn check(history: &PipelineHistory, committed: i64) -> PipelineReport {
        let committed = &[(0, Offset(committed))].into();
        history.check(&Expectation {
            records: 0..history.next_number(),
            committed,
            copies: 1,
            destinations: &BTreeSet::new(),
            keys_stay_together: true,
        })
    }

    #[test]
    fn a_missing_record_is_lost_only_below_the_committed_offset() {
        assert_eq!(check(&history(&[0, 1, 2, 3, 4]), 5), PipelineReport::default());
        let report = check(&history(&[0, 2]), 3);
        assert_eq!((report.lost, report.uncommitted), (vec![1], vec![3, 4]));
    }

    #[test]
    fn an_unacknowledged_record_and_a_dead_letter_are_not_lost() {
        let mut history = history(&[0, 1, 2, 4]);
        history.sent(0, false);
        history.dead_letter(3);
        assert_eq!(check(&history, 9), PipelineReport::default());
        history.dead_letter(4);
        assert_eq!(check(&history, 9).duplicated, [4]);
    }

    #[test]
    fn a_record_must_reach_each_usual_destination_or_another_one() {
        let mut history = history(&[0, 1, 2, 3, 4]);
        [0, 1].into_iter().for_each(|number| history.output(number, "audit", 0));
        history.output(2, "errors", 0);
        history.dead_letter(3);
        let usual = history.common_destinations(0..2);
        assert_eq!(usual.len(), 2);
        assert_eq!(
            [0, 2, 3, 4].map(|number| history.is_delivered(number, &usual)),
            [true, true, true, false]
        );
    }

    #[test]
    fn an_aborted_record_must_be_absent() {
        let mut history = history(&[0, 1, 2, 3, 4]);
        let number = history.sent(0, true);
        history.acknowledged(number, 0, Offset(5));
        assert_eq!(check(&history, 9), PipelineReport::default());
        history.output(number, "out", 0);
        assert_eq!(check(&history, 9), PipelineReport { aborted: vec![5], ..PipelineReport::default() });
    }

    #[test]
    fn a_replay_duplicates_but_does_not_reorder() {
        for output in [&[0, 2, 3, 1, 2, 3, 4][..], &[0, 1, 2, 3, 4, 2, 3]] {
            let report = check(&history(output), 5);
            assert_eq!((report.duplicated, report.reordered), (vec![2, 3], vec![]), "{output:?}");
        }
        assert_eq!(check(&history(&[0, 2, 3, 1, 4]), 5).reordered, [1]);
    }

    #[test]
    fn a_key_on_two_partitions_has_no_order() {
        let mut history = history(&[0, 1, 2, 3]);
        history.output(4, "out", 1);
        assert_eq!(check(&history, 5).reordered, [4]);
    }
}
