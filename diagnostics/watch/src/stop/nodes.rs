//! Decides which nodes can be relied on to keep the cluster working while another node stops. The reason why
//! a node cannot is called a *doubt*.
//!
//! The metadata is not enough: a killed broker stays in the ISRs until its session expires. So a node counts
//! only if it has just responded, and is also in contact with the active controller.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_report::{AwaitedDirectories, BrokerDiagnostics, ControllerDiagnostics, NodeReport, StopLease};

use crate::{Partition, partition_key};

/// Why a node cannot be relied on. The text follows the node's name, as in "broker 2 does not respond".
pub(super) type Doubt = &'static str;

const SILENT: Doubt = "does not respond";
const STOPPING: Doubt = "is shutting down";
const LEASED: Doubt = "has just been allowed to stop";
const NO_STORAGE: Doubt = "is short of storage";
const OUT_OF_SYNC: Doubt = "is not in sync";
const STRAGGLER: Doubt = "is not in sync, because minikafka.replica.straggler.ms has held it out of the ISR";

/// The nodes that have responded, as the safe-to-stop check sees them.
pub(super) struct Nodes<'a> {
    /// The report of the active controller.
    pub(super) active: &'a ControllerDiagnostics,
    pub(super) voters: BTreeSet<i32>,
    controllers: BTreeMap<i32, &'a ControllerDiagnostics>,
    brokers: BTreeMap<i32, &'a BrokerDiagnostics>,
    /// The brokers that are in a controlled shutdown, according to the metadata.
    shutting_down: &'a [i32],
}

impl<'a> Nodes<'a> {
    /// Indexes the reports by node id. Returns `None` unless a controller is active in the newest term.
    pub(super) fn of(reports: &'a [NodeReport], shutting_down: &'a [i32]) -> Option<Self> {
        let responses = || reports.iter().filter_map(|it| it.response.as_ref().ok());
        let brokers = responses().filter_map(|it| it.broker.as_ref()).map(|it| (it.id.0, it)).collect();
        let controllers: BTreeMap<_, _> =
            responses().filter_map(|it| it.controller.as_ref()).map(|it| (it.id.0, it)).collect();
        // Take the controller with the highest term, and within that term the active one. An active
        // controller of an older term has been deposed.
        let active =
            controllers.values().copied().max_by_key(|it| (it.term, it.active)).filter(|it| it.active)?;

        let voters = active.quorum.voters.iter().map(|id| id.0).collect();
        Some(Self { active, voters, controllers, brokers, shutting_down })
    }

    /// Whether a second controller is active with a different set of voters, so that there are two quorums.
    pub(super) fn has_rival(&self) -> bool {
        self.controllers.values().any(|it| it.rivals(self.active))
    }

    /// The ids of all brokers, voters and observers that the active controller knows.
    pub(super) fn ids(&self) -> BTreeSet<i32> {
        let observers = self.active.quorum.observers.iter().map(|id| id.0);
        let brokers = self.active.brokers.iter().map(|broker| broker.id.0);
        brokers.chain(self.voters.iter().copied()).chain(observers).collect()
    }

    /// Identifies the running process of a node.
    pub(super) fn incarnation(&self, id: i32) -> Option<u32> {
        match self.brokers.get(&id) {
            Some(broker) => Some(broker.service.incarnation),
            None => Some(self.controllers.get(&id)?.quorum.incarnation),
        }
    }

    /// The addresses of the *duplicates* of node `id`: other processes that claim the same id, and are
    /// refused only for as long as the node runs. All controllers are consulted, because the duplicate of a
    /// controller is refused by the other controllers.
    ///
    /// A host that has been replaced, and will still be refused after the stop, is not listed. A newly
    /// elected controller learns of a duplicate broker only at that broker's next attempt to register, within
    /// 2 s.
    pub(super) fn waiting_duplicates(&self, id: i32) -> BTreeSet<&'a str> {
        // The controller may not know yet whether a process is a duplicate, or the restart of a crashed
        // broker. If the registered broker has just responded, it has not crashed.
        let is_registered_and_runs = self.brokers.get(&id).is_some_and(|it| !it.service.registering);
        let reported = self.controllers.values().copied().flat_map(|it| &it.waiting_duplicates);
        reported
            .filter(|duplicate| duplicate.node == id && (is_registered_and_runs || !duplicate.may_be_restart))
            .map(|duplicate| duplicate.address.as_str())
            .collect()
    }

    /// Whether a controller has recently allowed the running process of this node to stop. See `lease.rs`.
    fn has_stop_lease(&self, node: i32) -> bool {
        let lease = StopLease { node, incarnation: self.incarnation(node) };
        self.controllers.values().any(|it| it.stop_leases.contains(&lease))
    }

    fn is_broker_stopping(&self, id: i32) -> bool {
        self.shutting_down.contains(&id) || self.brokers.get(&id).is_some_and(|it| it.service.stopping)
    }

    /// Why a voter cannot be relied on, or `None` if it can.
    pub(super) fn voter_doubt(&self, id: i32) -> Option<Doubt> {
        let Some(voter) = self.controllers.get(&id) else { return Some(SILENT) };
        // Both the active controller and the voter itself must report that the voter is in sync. The active
        // controller may not have noticed yet that the voter has restarted, perhaps with an empty disk.
        let is_in_sync_according_to =
            |reporter: &ControllerDiagnostics| reporter.quorum.in_sync.contains(&voter.id);
        let is_in_sync = voter.term == self.active.term
            && is_in_sync_according_to(self.active)
            && is_in_sync_according_to(voter);
        first_doubt([
            // A node with both roles stops its broker first, so its controller is about to stop too.
            (self.is_broker_stopping(id) || voter.quorum.stopping, STOPPING),
            (voter.shortage.is_some(), NO_STORAGE),
            (!is_in_sync, OUT_OF_SYNC),
            (self.has_stop_lease(id), LEASED),
        ])
    }

    /// Why a broker cannot be relied on, or `None` if it can.
    pub(super) fn broker_doubt(&self, id: i32) -> Option<Doubt> {
        let Some(broker) = self.brokers.get(&id) else { return Some(SILENT) };
        let session = self.active.brokers.iter().find(|it| it.id == broker.id);
        // A heartbeat is recent if no more than half of the session has passed since.
        let heartbeat = session.and_then(|it| it.heard_ms_ago.zip(it.session_left_ms));
        first_doubt([
            (self.is_broker_stopping(id), STOPPING),
            (broker.service.registering, "is starting"),
            (broker.fenced || session.is_none_or(|it| it.fenced), "is fenced"),
            (
                heartbeat.is_none_or(|(age_ms, session_left_ms)| age_ms > session_left_ms),
                "has sent no recent heartbeat",
            ),
            (broker.has_stale_metadata(), "receives no metadata"),
            (broker.shortage.is_some(), NO_STORAGE),
            (broker.hung_disk.is_some(), "has a hung disk"),
            (self.has_stop_lease(id), LEASED),
        ])
    }

    /// Why the replica of `partition` on broker `id` cannot be relied on, or `None` if it can.
    pub(super) fn replica_doubt(&self, partition: &Partition, id: i32) -> Option<Doubt> {
        let key = partition_key(&partition.topic, partition.partition);
        // A replica in the ISR can still be failing: its broker reports it offline, or the leader reports
        // that it lags.
        let mut failing =
            self.replica_brokers(partition).filter_map(|it| it.service.failing_replicas.get(&key));
        let is_in_sync = partition.isr.contains(&id) && !failing.any(|ids| ids.contains(&id));
        // A straggler is a slow follower that the leader has removed from the ISR early, and keeps out for a
        // while.
        let mut stragglers = self.replica_brokers(partition).filter_map(|it| it.service.stragglers.get(&key));
        let is_straggler = stragglers.any(|ids| ids.contains(&id));
        self.broker_doubt(id).or(first_doubt([(is_straggler, STRAGGLER), (!is_in_sync, OUT_OF_SYNC)]))
    }

    /// The highest `min.insync.replicas` that may apply to the partition. Without ELR, each broker may have
    /// its own value, and any of them may become the leader.
    pub(super) fn min_isr(&self, partition: &Partition) -> usize {
        let configured = self
            .replica_brokers(partition)
            .filter_map(|it| it.service.min_isr.get(&partition.topic).copied());
        configured.fold(partition.min_isr, usize::max).min(partition.replicas.len())
    }

    /// The leader's report, if the partition waits because replicas have restarted on new data directories
    /// instead of their previous ones.
    pub(super) fn awaited_directories(&self, partition: &Partition) -> Option<&'a AwaitedDirectories> {
        let leader = self.brokers.get(&partition.leader?)?;
        leader.service.awaited_directories.get(&partition_key(&partition.topic, partition.partition))
    }

    /// The reports of the responding brokers that have a replica of the partition.
    fn replica_brokers(&self, partition: &Partition) -> impl Iterator<Item = &'a BrokerDiagnostics> {
        partition.replicas.iter().filter_map(|id| self.brokers.get(id).copied())
    }
}

/// The first doubt whose condition holds.
fn first_doubt<const N: usize>(checks: [(bool, Doubt); N]) -> Option<Doubt> {
    checks.into_iter().find_map(|(applies, doubt)| applies.then_some(doubt))
}
