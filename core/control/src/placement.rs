//! Replica placement for new partitions, like Kafka's `StripedReplicaPlacer`.
//!
//! Each partition takes one broker from each rack in turn, and the next partition starts one rack and one
//! broker further. This spreads leaders and replicas evenly and gives consecutive partitions different
//! replica lists.

use std::collections::BTreeMap;

use minikafka_model::BrokerId;

use crate::rng::SeededRng;

/// A broker that may get a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub broker: BrokerId,
    /// Its rack. All brokers without a rack count as one rack.
    pub rack: Option<String>,
    /// A fenced broker is taken after the unfenced brokers of its rack, and never as the first replica.
    pub fenced: bool,
}

/// A placement failure, with Kafka's message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// No broker can lead.
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    AllFenced,
    /// The replication factor exceeds the number of brokers.
    #[error(
        "The target replication factor of {wanted} cannot be reached because only {registered} broker(s) are \
         registered or some brokers have all their log directories cordoned."
    )]
    TooFewBrokers {
        /// The replication factor.
        wanted: usize,
        /// Brokers that could take a replica.
        registered: usize,
    },
    /// The replication factor is 0.
    #[error("Invalid replication factor {0}: the replication factor must be positive.")]
    NotPositive(usize),
}

/// Returns the replica lists of `count` new partitions. The first broker of each is unfenced.
///
/// # Errors
/// Returns an error if the replication factor is 0 or exceeds the number of brokers, or if all are fenced.
pub fn place(
    candidates: &[Candidate],
    count: usize,
    replication_factor: usize,
    rng: &mut SeededRng,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    if replication_factor == 0 {
        return Err(PlacementError::NotPositive(replication_factor));
    }
    let unfenced = candidates.iter().filter(|candidate| !candidate.fenced).count();
    if unfenced == 0 {
        return Err(PlacementError::AllFenced);
    }
    if replication_factor > candidates.len() {
        return Err(PlacementError::TooFewBrokers {
            wanted: replication_factor,
            registered: candidates.len(),
        });
    }

    let mut racks = Racks::new(candidates, rng);
    let mut partitions = Vec::with_capacity(count);
    for round in 0..count {
        let pattern_would_repeat = round > 0 && round % unfenced == 0;
        if pattern_would_repeat {
            racks.shuffle(rng);
        }
        partitions.push(racks.next_partition(round, replication_factor));
    }
    Ok(partitions)
}

/// The fenced or the unfenced brokers of one rack. A *round* places one partition, and takes each broker at
/// most once.
#[derive(Debug, Default)]
struct Ring {
    brokers: Vec<BrokerId>,
    /// The index of the broker that is taken first in the current round.
    start: usize,
    /// How many brokers the current round has taken.
    taken: usize,
    /// The last round that has used this ring.
    round: usize,
}

impl Ring {
    /// Takes the next broker, or returns `None` if this round has taken them all. A new round starts one
    /// broker further than the last.
    fn next(&mut self, round: usize) -> Option<BrokerId> {
        if self.brokers.is_empty() {
            return None;
        }
        if self.round != round {
            self.round = round;
            self.taken = 0;
            self.start = (self.start + 1) % self.brokers.len();
        }

        if self.taken == self.brokers.len() {
            return None;
        }
        let broker = self.brokers[(self.start + self.taken) % self.brokers.len()];
        self.taken += 1;
        Some(broker)
    }
}

#[derive(Debug, Default)]
struct Rack {
    unfenced: Ring,
    fenced: Ring,
}

/// The candidates, grouped by rack, with the position at which placement continues.
#[derive(Debug)]
struct Racks {
    racks: Vec<Rack>,
    /// The index of the rack at which the next partition starts, modulo the number of racks.
    start: usize,
}

impl Racks {
    /// Groups the brokers by rack, and picks a random start among the racks and within each.
    fn new(candidates: &[Candidate], rng: &mut SeededRng) -> Racks {
        let mut sorted: Vec<&Candidate> = candidates.iter().collect();
        sorted.sort_by_key(|candidate| candidate.broker);
        let mut racks: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
        for candidate in sorted {
            let rack = racks.entry(candidate.rack.as_deref()).or_default();
            let ring = if candidate.fenced { &mut rack.fenced } else { &mut rack.unfenced };
            ring.brokers.push(candidate.broker);
        }

        let mut racks: Vec<Rack> = racks.into_values().collect();
        for rack in &mut racks {
            rack.unfenced.start = rng.below(rack.unfenced.brokers.len());
            rack.fenced.start = rng.below(rack.fenced.brokers.len());
        }
        let start = rng.below(racks.len());
        Racks { racks, start }
    }

    /// Reorders racks and brokers. Otherwise the pattern would repeat after one partition per unfenced
    /// broker.
    fn shuffle(&mut self, rng: &mut SeededRng) {
        rng.shuffle(&mut self.racks);
        for rack in &mut self.racks {
            rng.shuffle(&mut rack.unfenced.brokers);
            rng.shuffle(&mut rack.fenced.brokers);
        }
    }

    /// Chooses the replicas of one partition. The caller has checked that there are enough brokers, and an
    /// unfenced one among them.
    fn next_partition(&mut self, round: usize, replication_factor: usize) -> Vec<BrokerId> {
        let racks = self.racks.len();
        let start = self.start % racks;
        self.start = start + 1;
        let mut replicas = Vec::with_capacity(replication_factor);

        // The leader comes from the first rack that has an unfenced broker.
        let mut rack_to_skip = None;
        for step in 0..racks {
            let index = (start + step) % racks;
            if let Some(broker) = self.racks[index].unfenced.next(round) {
                replicas.push(broker);
                rack_to_skip = Some(index);
                break;
            }
        }

        // The racks provide the followers in turn. The leader's rack has had its first turn already.
        let mut index = start;
        while replicas.len() < replication_factor {
            let rack = &mut self.racks[index];
            if rack_to_skip == Some(index) {
                rack_to_skip = None;
            } else if let Some(unfenced) = rack.unfenced.next(round) {
                replicas.push(unfenced);
            } else if let Some(fenced) = rack.fenced.next(round) {
                replicas.push(fenced);
            }
            index = (index + 1) % racks;
        }
        replicas
    }
}

#[cfg(test)]
#[path = "placement_tests.rs"]
mod tests;
