//! Counts events for the metrics.

use minikafka_metadata::{Delta, Recovery};
use minikafka_node::Count;

/// The counters of one controller.
#[derive(Debug, Default)]
pub(crate) struct ControllerMetrics {
    /// Elections of a replica that may lack committed records.
    pub(crate) unclean_elections: Count,
    /// Elections from the eligible leader replicas (KIP-966).
    pub(crate) elr_elections: Count,
}

impl ControllerMetrics {
    /// Counts the elections in a committed entry. It is not called for entries replayed after a start.
    pub(crate) fn count_elections(&self, delta: &Delta) {
        for change in delta.partitions.values() {
            let Some(before) = &change.before else { continue };
            let after = &change.after;

            // An unclean election marks the partition as recovering (KIP-704).
            let is_unclean = before.recovery == Recovery::Recovered && after.recovery == Recovery::Recovering;
            if is_unclean {
                self.unclean_elections.one();
            } else if after.leader.is_some_and(|leader| before.elr.contains(&leader)) {
                self.elr_elections.one();
            }
        }
    }
}
