//! A producer's own minimum ISR (`require.min.insync.replicas`), which it sends with each write.
//!
//! A producer cannot keep that promise by checking the topic's settings:
//!
//! 1. Followers 2 and 3 leave the ISR. The topic's minimum is 2, so the producer's write is refused.
//! 2. Someone lowers the minimum to 1.
//! 3. The producer's next retry arrives before its next lookup, and is acknowledged with one copy.
//!
//! So the leader checks the requirement, before the append and again before it reports success. It decides
//! only the response to that write. The high watermark, the ISR and elections follow the topic's minimum.

use crate::leader::Leader;
use crate::outcome::Written;
use crate::state::ReplicaState;

impl Leader {
    /// Whether a write with `acks=all` must be refused, by the topic's minimum or by the producer's.
    pub(crate) fn is_isr_too_small(&self, replica: &ReplicaState, required_isr: usize) -> bool {
        self.is_under_min_isr(replica) || self.isr.committed().len() < required_isr
    }

    /// Whether a batch below the high watermark is on as many in-sync replicas as its producer requires.
    ///
    /// The ISR may have shrunk since the append, and that may be what has committed the batch. A member has
    /// everything below the high watermark, unless it has reported otherwise after losing a part of its log.
    pub(crate) fn has_required_copies(&self, written: Written, required_isr: usize) -> bool {
        let reported_end = |member| self.followers.get(member)?.acknowledged;
        let members = self.isr.committed().iter();
        let holders =
            members.filter(|member| reported_end(*member).is_none_or(|end| end > written.last_offset));
        holders.take(required_isr).count() == required_isr
    }
}
