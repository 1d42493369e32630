//! The history of an application that turns each input record into output.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use minikafka_model::Offset;

use crate::group::GroupOffsets;

/// Further copies of a record are counted, but their positions are not kept.
const MAX_ORDERED_COPIES: u32 = 64;

/// The input records, numbered from 0, and where they appeared in the output.
#[derive(Debug, Default, Clone)]
pub struct PipelineHistory {
    inputs: Vec<Input>,
    /// The records of each key in the order of the output, by key, destination and partition.
    outputs: BTreeMap<(u32, String), BTreeMap<i32, Vec<u32>>>,
}

#[derive(Debug, Default, Clone)]
struct Input {
    key: u32,
    position: Option<(i32, Offset)>,
    aborted: bool,
    copies: u32,
    dead_letters: u32,
    destinations: BTreeSet<String>,
}

/// What a [`PipelineHistory`] is checked against.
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

/// The numbers of the records with each problem, in ascending order.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct PipelineReport {
    /// Its offset is committed, and it is not [delivered](PipelineHistory::is_delivered).
    pub lost: Vec<u32>,
    /// Its offset is not committed, so the application may still process it.
    pub uncommitted: Vec<u32>,
    /// It is in the output more often than expected.
    pub duplicated: Vec<u32>,
    /// It is out of its key's order, whichever of its copies is counted.
    pub reordered: Vec<u32>,
    /// It belongs to an aborted transaction, and is in the output.
    pub aborted: Vec<u32>,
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

    /// Records where an input record is stored. One that is never acknowledged is never missed.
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

    /// How often a record is in the output, apart from dead letters.
    pub fn copies(&self, number: u32) -> u32 {
        self.inputs.get(number as usize).map_or(0, |input| input.copies)
    }

    /// Whether a record is in the output or in a dead-letter topic.
    pub fn is_output(&self, number: u32) -> bool {
        self.inputs.get(number as usize).is_some_and(|input| input.copies > 0 || input.dead_letters > 0)
    }

    /// The destinations that have all of these records.
    pub fn common_destinations(&self, numbers: Range<u32>) -> BTreeSet<String> {
        let each = numbers.filter_map(|number| Some(self.inputs.get(number as usize)?.destinations.clone()));
        each.reduce(|common, next| &common & &next).unwrap_or_default()
    }

    /// Whether a destination has a record.
    pub fn is_in(&self, number: u32, destination: &str) -> bool {
        self.inputs.get(number as usize).is_some_and(|input| input.destinations.contains(destination))
    }

    /// Whether a record is in all `usual` destinations, or the application has sent it elsewhere instead.
    pub fn is_delivered(&self, number: u32, usual: &BTreeSet<String>) -> bool {
        self.inputs.get(number as usize).is_some_and(|input| {
            let is_incomplete = input.destinations.is_subset(usual) && input.destinations.len() < usual.len();
            input.dead_letters > 0 || (input.copies > 0 && !is_incomplete)
        })
    }

    /// Records the next output of one partition of a destination. A number that was never sent is ignored.
    pub fn output(&mut self, number: u32, destination: &str, partition: i32) {
        let Some(input) = self.inputs.get_mut(number as usize) else { return };
        input.copies = input.copies.saturating_add(1);
        input.destinations.insert(destination.to_owned());
        if input.copies <= MAX_ORDERED_COPIES && !input.aborted {
            self.outputs
                .entry((input.key, destination.to_owned()))
                .or_default()
                .entry(partition)
                .or_default()
                .push(number);
        }
    }

    /// Records that the application gave up on a record, and said so.
    pub fn dead_letter(&mut self, number: u32) {
        if let Some(input) = self.inputs.get_mut(number as usize) {
            input.dead_letters = input.dead_letters.saturating_add(1);
        }
    }

    /// Finds the problems. The output must be complete up to the committed offsets.
    pub fn check(&self, expected: &Expectation<'_>) -> PipelineReport {
        let mut report = PipelineReport::default();
        for (number, input) in (0..).zip(&self.inputs) {
            if input.aborted {
                report.aborted.extend(self.is_output(number).then_some(number));
                continue;
            }
            if input.copies.saturating_add(input.dead_letters) > expected.copies {
                report.duplicated.push(number);
            }
            let Some((partition, offset)) = input.position.filter(|_| expected.records.contains(&number))
            else {
                continue;
            };
            if expected.committed.get(&partition).is_none_or(|committed| *committed <= offset) {
                report.uncommitted.push(number);
            } else if !self.is_delivered(number, expected.destinations) {
                report.lost.push(number);
            }
        }
        let mut reordered = BTreeSet::new();
        for partitions in self.outputs.values() {
            for (index, numbers) in partitions.values().enumerate() {
                // The application may have been stopped between a later record's first attempt and its replay.
                let numbers: Vec<u32> =
                    numbers.iter().copied().filter(|it| *it < expected.records.end).collect();
                if index > 0 && expected.keys_stay_together {
                    reordered.extend(numbers);
                } else {
                    reordered.extend(out_of_order(&numbers));
                }
            }
        }
        report.reordered = reordered.into_iter().collect();
        report
    }
}

/// The numbers outside a longest ascending subsequence. A replay repeats records but keeps such a sequence.
fn out_of_order(numbers: &[u32]) -> BTreeSet<u32> {
    // `tails[n]` indexes the lowest end of an ascending subsequence of length n + 1.
    let (mut tails, mut previous): (Vec<usize>, _) = (Vec::new(), Vec::new());
    for (index, number) in numbers.iter().enumerate() {
        let length = tails.partition_point(|tail| numbers[*tail] < *number);
        previous.push(length.checked_sub(1).map(|before| tails[before]));
        match tails.get_mut(length) {
            Some(tail) => *tail = index,
            None => tails.push(index),
        }
    }
    let ascending = std::iter::successors(tails.last().copied(), |index| previous[*index]);
    &numbers.iter().copied().collect() - &ascending.map(|index| numbers[index]).collect::<BTreeSet<_>>()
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
