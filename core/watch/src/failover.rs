//! What remains after nodes leave. The lab's predictions and the safe-to-stop check share these rules.

use crate::Partition;

/// The number of voters that a quorum of this size needs.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

impl Partition {
    /// Chooses a new leader among the live replicas as the controller will, after the others have left the ISR.
    pub fn successor(&self, is_live: impl Fn(i32) -> bool) -> Option<i32> {
        let first_of =
            |set: &[i32]| self.replicas.iter().copied().find(|id| is_live(*id) && set.contains(id));
        first_of(&self.isr).or(first_of(&self.elr)).or(first_of(&self.replicas).filter(|_| self.unclean))
    }

    /// Whether the ISR is large enough for writes with `acks=all`.
    pub fn has_min_isr(&self) -> bool {
        self.isr.len() >= self.min_isr
    }
}
