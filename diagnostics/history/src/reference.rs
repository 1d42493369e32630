//! The baseline for a fault test: the outputs that an application makes of each input record when nothing
//! fails. A run with faults is compared with it, to find lost and duplicated outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::outputs::Outputs;
use crate::pipeline::PipelineHistory;

/// The outputs of runs without faults, on the same input and from the same state.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
#[serde(default)]
pub struct Reference {
    /// The outputs of each input record, by its number.
    records: BTreeMap<u32, Outputs>,
    /// The records on which at least two runs agree.
    confirmed: BTreeSet<u32>,
    /// Whether outputs contain something like a time, which differs from run to run.
    contents_vary: bool,
    /// Whether the keys of the outputs differ from run to run too.
    keys_vary: bool,
    /// The outputs to expect of a record that no run has covered. Set only if all covered records have had
    /// the same numbers of outputs.
    usual: Option<Outputs>,
}

/// Two runs without faults made different outputs of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disagreement {
    pub number: u32,
    pub earlier: Outputs,
    pub later: Outputs,
}

impl Reference {
    /// Adds the outputs of the acknowledged records in `numbers` from one run. If the counts for a record
    /// differ from those of an earlier run, this adds nothing and returns the disagreement.
    pub fn add(&mut self, run: &PipelineHistory, numbers: Range<u32>) -> Result<(), Disagreement> {
        for (number, later) in run.acknowledged_in(numbers.clone()) {
            if let Some(earlier) = self.records.get(&number).filter(|it| !it.has_same_counts(later)) {
                return Err(Disagreement { number, earlier: earlier.clone(), later: later.clone() });
            }
        }
        for (number, outputs) in run.acknowledged_in(numbers) {
            if let Some(earlier) = self.records.insert(number, outputs.clone()) {
                self.confirmed.insert(number);
                self.contents_vary |= earlier != *outputs;
                self.keys_vary |= !earlier.has_same_keys(outputs);
            }
        }

        // Checksums that differ even without faults cannot be compared.
        if self.contents_vary {
            self.records.values_mut().for_each(Outputs::forget_contents);
        }
        if self.keys_vary {
            self.records.values_mut().for_each(Outputs::forget_keys);
        }

        let is_usual =
            |first: &&Outputs| self.records.values().all(|it| it.has_same_counts(first) && it.fulfil(first));
        self.usual = self.records.values().next().filter(is_usual).cloned();
        Ok(())
    }

    /// The outputs that a record should have. A difference from them proves a mistake only if the record [is
    /// confirmed](Self::is_confirmed).
    pub fn expected(&self, number: u32) -> Option<&Outputs> {
        self.records.get(&number).or(self.usual.as_ref())
    }

    /// Whether at least two runs agree on the outputs of a record.
    pub fn is_confirmed(&self, number: u32) -> bool {
        self.confirmed.contains(&number)
    }

    pub fn first_confirmed(&self) -> Option<u32> {
        self.confirmed.first().copied()
    }

    /// Whether every record has had the same numbers of outputs in the same destinations.
    pub fn is_uniform(&self) -> bool {
        self.usual.is_some()
    }

    /// Whether some records have had more outputs than others.
    pub fn totals_vary(&self) -> bool {
        self.records.values().map(Outputs::total).collect::<BTreeSet<_>>().len() > 1
    }

    /// Whether some record has several outputs that can only be counted, because their contents differ
    /// between runs. The outputs `a, a` then pass for `a, b`, although `b` is lost.
    pub fn compares_only_counts(&self) -> bool {
        self.contents_vary && self.records.values().any(Outputs::has_alike_copies)
    }

    /// Forgets the records outside `numbers`.
    pub fn limited_to(mut self, numbers: &Range<u32>) -> Self {
        self.records.retain(|number, _| numbers.contains(number));
        self.confirmed.retain(|number| numbers.contains(number));
        self
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::Offset;

    use super::*;
    use crate::outputs::Checksums;
    use crate::pipeline::Comparison;

    /// Builds a run from `text`. Each word is an input record, and each letter one of its outputs. `a` and
    /// `A` have the same key but different values, and `-` stands for no output.
    fn run(text: &str) -> PipelineHistory {
        let mut history = PipelineHistory::default();
        for word in text.split(' ') {
            let number = history.sent(0, false);
            history.acknowledged(number, 0, Offset(number.into()));
            word.bytes().filter(|it| *it != b'-').for_each(|it| {
                history.output_of(
                    number,
                    "out",
                    0,
                    Checksums { key: it.to_ascii_lowercase().into(), key_and_value: it.into() },
                );
            });
        }
        history
    }

    #[test]
    fn each_record_is_compared_with_its_own_outputs_without_faults() {
        for (what, first, second, faulty, lost_duplicated_unknown) in [
            ("a split", "a abc", "a abc", "a abc", [0, 0, 0]),
            ("a part of a fan-out is lost", "abc abc", "abc abc", "abc ac", [1, 0, 0]),
            ("one of equal copies is lost", "aa aa", "aa aa", "aa a", [1, 0, 0]),
            ("a repeated part hides a lost one", "abc", "abc", "aab", [1, 0, 0]),
            ("the same, under one key", "aA", "aA", "aa", [1, 0, 0]),
            ("contents that vary", "abc", "def", "ggh", [0, 0, 0]),
            ("only the values vary", "abc", "ABC", "aAb", [1, 0, 0]),
            ("a replay", "a ab", "a ab", "aa ab", [0, 1, 0]),
            ("a filter", "a - a", "a - a", "a - -", [1, 0, 0]),
            ("beyond uniform runs", "a a", "a a", "a a a -", [1, 0, 0]),
            ("beyond other runs", "a ab", "a ab", "a ab a", [0, 0, 1]),
        ] {
            let mut reference = Reference::default();
            reference.add(&run(first), 0..9).unwrap();
            assert_eq!(reference.first_confirmed(), None);
            reference.add(&run(second), 0..9).unwrap();
            assert!(reference.is_confirmed(0) && !reference.is_confirmed(3));
            let committed = &[(0, Offset(9))].into();
            let comparison = Comparison { records: 0..9, committed, keys_stay_together: false };
            let found = run(faulty).compare(&comparison, |number| reference.expected(number));
            assert_eq!(
                [found.lost, found.duplicated, found.unknown].map(|it| it.len()),
                lost_duplicated_unknown,
                "{what}"
            );
        }
    }

    #[test]
    fn runs_that_disagree_confirm_nothing() {
        for other in ["a -", "a aa"] {
            let mut reference = Reference::default();
            reference.add(&run("a a"), 0..2).unwrap();
            assert_eq!(reference.add(&run(other), 0..2).unwrap_err().number, 1);
            assert_eq!(reference.first_confirmed(), None);
        }
    }
}
