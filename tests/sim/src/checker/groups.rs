//! Invariants of the group coordinator, as its clients see it.

use std::collections::BTreeMap;

use minikafka_model::{LeaderEpoch, Mono};

use crate::context::{Checked, GroupObservation};

/// The owners of one partition in one group.
#[derive(Default)]
struct Owners {
    /// The end of each confirmed ownership, by client and start.
    periods: BTreeMap<(u16, Mono), Mono>,
    by_generation: BTreeMap<i32, u16>,
}

#[derive(Default)]
pub(super) struct GroupChecker {
    /// The highest offset that the coordinator of each epoch has acknowledged or returned.
    offsets: BTreeMap<LeaderEpoch, i64>,
    owners: BTreeMap<(&'static str, String), Owners>,
}

impl GroupChecker {
    /// Checks a response from the coordinator of `epoch`. Like Kafka's, a `deposed` coordinator answers
    /// heartbeats and reads from its old state until it learns of its successor.
    pub(super) fn observe(
        &mut self,
        client: u16,
        group: &'static str,
        epoch: LeaderEpoch,
        deposed: bool,
        seen: GroupObservation,
    ) -> Checked {
        match seen {
            GroupObservation::Committed(offset) | GroupObservation::Fetched(offset) => {
                let known = self.offsets.range(..=epoch).map(|(_, it)| *it).max().unwrap_or(-1);
                ensure!(offset >= known, "the committed offset went back from {known} to {offset}");
                self.offsets.insert(epoch, offset);
            }
            GroupObservation::Owned { since, until, generation } => {
                for (topic, since) in since {
                    let owners = self.owners.entry((group, topic.clone())).or_default();
                    // A group that changes its type while it is empty counts from the start again.
                    let first = *owners.by_generation.entry(generation).or_insert(client);
                    ensure!(
                        first == client || group == "mixed",
                        "{topic} has two owners in generation {generation} of group {group}"
                    );
                    if !deposed {
                        owners.periods.insert((client, since), until);
                        let rival = owners
                            .periods
                            .iter()
                            .find(|((id, from), to)| *id != client && *from < until && since < **to);
                        ensure!(rival.is_none(), "{topic} has a second owner in group {group}: {rival:?}");
                    }
                }
            }
        }
        Ok(())
    }
}
