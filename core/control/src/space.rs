//! Moves leadership away from brokers that cannot append, to in-sync replicas that can.
//!
//! Brokers report a shortage of space or file descriptors in their heartbeats. The reports are not metadata, so
//! a newly active controller knows nothing until the next heartbeats.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_model::BrokerId;

use crate::draft::{Draft, Exclusion};
use crate::election::{ElectionKind, PartitionUpdate};
use crate::reason::Reason;
use crate::session::{Sessions, SpaceReport};

/// How long a successor must have reported space while the leader had none. Replicas fill up together, and a
/// broker takes up to a second to notice.
const SETTLE: Duration = Duration::from_millis(1500);

impl Draft<'_> {
    /// Moves each partition that `leader` leads to a replica with space, if it has one in its ISR.
    pub(crate) fn hand_over(&mut self, sessions: &Sessions, leader: BrokerId, shortage: SpaceReport) {
        let is_successor = |report: &SpaceReport| {
            !report.cannot_append
                && report.last.since(report.first.max(shortage.first)) >= SETTLE
                && self.at.now.mono.since(report.last) <= self.config.session_timeout / 2
        };
        let (successors, others): (BTreeSet<_>, BTreeSet<_>) = self
            .image
            .brokers()
            .keys()
            .partition(|id| sessions.space(**id).as_ref().is_some_and(is_successor));
        if successors.is_empty() {
            return;
        }
        let avoided = std::mem::replace(&mut self.avoided_leaders, others);
        let out = Exclusion { leaving: Some(leader), unclean: None };
        for (at, _) in self.partitions_where(|state| {
            state.leader == Some(leader) && state.isr.iter().any(|id| successors.contains(id))
        }) {
            let change = self.plan(at, PartitionUpdate::default(), ElectionKind::Online, out);
            if let Some(change) =
                change.filter(|it| it.after.leader.is_some_and(|id| successors.contains(&id)))
            {
                self.commit(at, &change, Reason::LeaderCannotAppend);
            }
        }
        self.avoided_leaders = avoided;
    }
}
