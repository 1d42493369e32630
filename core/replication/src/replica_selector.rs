//! Selects the replica from which a consumer should read (KIP-392).

use minikafka_model::{BrokerId, Offset};

use crate::replica::Replica;

impl Replica {
    /// Returns the most complete in-sync follower in the consumer's rack whose log covers `position`. Returns
    /// `None` if there is none, or if this replica is itself in the rack or is not the leader.
    pub fn preferred_read_replica(
        &self,
        position: Offset,
        in_rack: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let (leader, _) = self.as_leader().filter(|(_, replica)| !in_rack(replica.broker_id))?;
        let candidates = leader.isr.committed().iter().filter(|id| in_rack(**id)).filter_map(|id| {
            let progress = leader.followers.get(id)?;
            let (start, end) = progress.log_start.zip(progress.acknowledged)?;
            (start..=end).contains(&position).then_some((end, progress.caught_up, *id))
        });
        candidates.max().map(|(_, _, id)| id)
    }
}
