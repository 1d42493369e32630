//! Selects the replica from which a consumer should read (KIP-392).

use minikafka_model::{BrokerId, Mono, Offset};

use crate::replica::Replica;

/// A follower that could serve the consumer. The greatest is chosen, and the fields are compared in order:
/// the longest log, then the most recently caught up, then the highest broker id.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    log_end: Offset,
    caught_up: Option<Mono>,
    broker: BrokerId,
}

impl Replica {
    /// Returns the most complete in-sync follower in the consumer's rack whose log covers `position`. Returns
    /// `None` if there is none, or if this replica is itself in the rack or is not the leader.
    pub fn preferred_read_replica(
        &self,
        position: Offset,
        in_rack: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let (leader, replica) = self.as_leader()?;
        if in_rack(replica.broker_id) {
            return None;
        }

        let members_in_rack = leader.isr.committed().iter().copied().filter(|broker| in_rack(*broker));
        let candidates = members_in_rack.filter_map(|broker| {
            let progress = leader.followers.get(&broker)?;
            let log_start = progress.log_start?;
            let log_end = progress.acknowledged?;
            let covers_position = (log_start..=log_end).contains(&position);
            covers_position.then_some(Candidate { log_end, caught_up: progress.caught_up, broker })
        });
        candidates.max().map(|best| best.broker)
    }
}
