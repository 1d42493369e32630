//! Counts events for the metrics.

use minikafka_metadata::{Delta, Recovery};
use minikafka_node::Count;

/// The counters of one controller.
#[derive(Debug, Default)]
pub(crate) struct ControllerMetrics {
    pub(crate) unclean_elections: Count,
    pub(crate) elr_elections: Count,
}

impl ControllerMetrics {
    /// An entry was committed that this process had seen being appended.
    pub(crate) fn committed(&self, delta: &Delta) {
        for change in delta.partitions.values() {
            let (Some(before), after) = (&change.before, &change.after) else { continue };
            if before.recovery == Recovery::Recovered && after.recovery == Recovery::Recovering {
                self.unclean_elections.one();
            } else if after.leader.is_some_and(|leader| before.elr.contains(&leader)) {
                self.elr_elections.one();
            }
        }
    }
}
