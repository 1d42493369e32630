//! Predicts the quorum and a partition's leader after nodes leave, for the lab and the safe-to-stop check.

use minikafka_explain::Election;

use crate::Partition;

/// The smallest majority of this many voters: 2 of 3, or 3 of 4.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

impl Partition {
    /// The election that follows once the lost brokers have left the ISR.
    pub fn election(&self) -> Election<'_, i32> {
        Election {
            replicas: &self.replicas,
            isr: &self.isr,
            elr: &self.elr,
            // The last known leader is elected in the same decision that unfences it. It is therefore never
            // live while the partition waits for it, and cannot win here.
            last_known_leader: None,
            unclean: self.unclean,
        }
    }

    /// The winner of [`Partition::election`] if every live replica can append.
    pub fn successor(&self, is_live: impl Fn(i32) -> bool) -> Option<i32> {
        self.election().winner(is_live, |_| true)
    }

    /// Whether the ISR is large enough for writes with `acks=all`.
    pub fn has_min_isr(&self) -> bool {
        self.isr.len() >= self.min_isr
    }
}
