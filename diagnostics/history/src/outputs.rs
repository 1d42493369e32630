//! The outputs that an application under test has produced from one input record.
//!
//! A fault test compares the outputs of a run with those of a run without faults. For that it does not keep
//! the output records, but only their number and their checksums in each destination.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

/// The most distinct checksums that are kept for one record in one destination. Further outputs are only
/// counted.
const MAX_CONTENTS: usize = 256;

/// The outputs of one input record. A destination is a topic, or the empty name for results that are in no
/// topic.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outputs {
    pub(crate) destinations: BTreeMap<String, Copies>,
    /// How often the record was sent to a dead-letter topic.
    pub(crate) dead_letters: u32,
}

/// The outputs of one input record in one destination.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Copies {
    count: u32,
    /// The distinct checksums over key and value.
    contents: BTreeSet<u32>,
    /// The distinct checksums over the key alone.
    keys: BTreeSet<u32>,
}

/// The checksums that tell the outputs of one record apart. The key has a separate checksum, which stays the
/// same from run to run even if the value contains a timestamp.
#[derive(Debug, Default, Clone, Copy)]
pub struct Checksums {
    pub key: u32,
    pub key_and_value: u32,
}

impl Outputs {
    pub(crate) fn add(&mut self, destination: &str, checksums: Checksums) {
        let copies = self.destinations.entry(destination.to_owned()).or_default();
        copies.count = copies.count.saturating_add(1);
        if copies.contents.len() < MAX_CONTENTS {
            copies.contents.insert(checksums.key_and_value);
            copies.keys.insert(checksums.key);
        }
    }

    /// The number of outputs, apart from dead letters.
    pub fn copies(&self) -> u32 {
        self.destinations.values().fold(0, |sum, it| sum.saturating_add(it.count))
    }

    /// The number of outputs and dead letters.
    pub fn total(&self) -> u32 {
        self.copies().saturating_add(self.dead_letters)
    }

    /// The destinations that have fewer outputs, or fewer distinct ones, than `expected`. For example, `a, a`
    /// falls short of `a, b`.
    pub fn shortfalls<'a>(&self, expected: &'a Outputs) -> impl Iterator<Item = &'a str> {
        let is_short = |(name, expected): &(&String, &Copies)| {
            let found = self.destinations.get(*name);
            found.is_none_or(|found| {
                found.count < expected.count
                    || found.contents.len() < expected.contents.len()
                    || found.keys.len() < expected.keys.len()
            })
        };
        expected.destinations.iter().filter(is_short).map(|(name, _)| name.as_str())
    }

    /// Whether these outputs show that the input record was not lost. True if all of `expected` is there.
    /// Also true if the application has diverted the record: it has produced more dead letters than expected,
    /// or has written to a destination that `expected` lacks, such as an error topic.
    pub fn fulfil(&self, expected: &Outputs) -> bool {
        let is_diverted = self.dead_letters > expected.dead_letters
            || self.destinations.keys().any(|it| !expected.destinations.contains_key(it));
        is_diverted
            || (self.shortfalls(expected).next().is_none() && self.dead_letters == expected.dead_letters)
    }

    pub(crate) fn has_same_counts(&self, other: &Outputs) -> bool {
        self.dead_letters == other.dead_letters && self.counts().eq(other.counts())
    }

    fn counts(&self) -> impl Iterator<Item = (&str, u32)> {
        self.destinations.iter().map(|(name, it)| (name.as_str(), it.count))
    }

    pub(crate) fn has_same_keys(&self, other: &Outputs) -> bool {
        self.destinations.values().map(|it| &it.keys).eq(other.destinations.values().map(|it| &it.keys))
    }

    /// Whether a destination has several outputs that the checksums do not tell apart, that is, more outputs
    /// than distinct checksums.
    pub(crate) fn has_alike_copies(&self) -> bool {
        self.destinations.values().any(|outputs| {
            // Both sets may have been cleared, but a single output is never ambiguous.
            let distinct = outputs.contents.len().max(outputs.keys.len()).max(1);
            outputs.count as usize > distinct
        })
    }

    /// Drops the checksums of the keys, so that comparisons ignore them.
    pub(crate) fn forget_keys(&mut self) {
        self.destinations.values_mut().for_each(|it| it.keys.clear());
    }

    /// Drops the checksums over key and value, so that comparisons ignore them.
    pub(crate) fn forget_contents(&mut self) {
        self.destinations.values_mut().for_each(|it| it.contents.clear());
    }
}

impl fmt::Display for Outputs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dead_letters = (self.dead_letters > 0).then_some(("a dead-letter topic", self.dead_letters));
        let parts = self.counts().chain(dead_letters).map(|(name, count)| {
            let name = if name.is_empty() { "the results" } else { name };
            format!("{count} {} in {name}", if count == 1 { "output" } else { "outputs" })
        });
        match self.total() {
            0 => f.write_str("no output"),
            _ => f.write_str(&parts.collect::<Vec<_>>().join(" and ")),
        }
    }
}
