//! Explains the effects of a disk operation that does not return.

use minikafka_model::{BrokerId, ErrorCode};
use minikafka_report::Role;

use crate::explanation::{Cause, Problem, Verdict};
use crate::problems::on_broker;
use crate::view::ClusterView;

impl ClusterView<'_> {
    /// Describes the hung disk operation that has stopped this broker's replica, if there is one.
    pub(crate) fn hung_replica(&self, broker: BrokerId) -> Option<&str> {
        let hung = self.brokers.get(&broker)?.hung_disk.as_ref()?;
        hung.stops_replica.then_some(&hung.reason)
    }

    pub(crate) fn hung_disk_problem(&self, id: BrokerId) -> Option<Problem> {
        let reason = &self.brokers.get(&id)?.hung_disk.as_ref()?.reason;
        Some(on_broker(id, Cause::DiskHung, format!("Broker {id} has a hung disk: {reason}.")))
    }

    /// Detects a leader that a hung disk has stopped, and says whether another replica can take over.
    pub(crate) fn leader_hung(&self) -> Option<Verdict> {
        let partition = self.partition?;
        let leader = partition.leader?;
        let reason = self.hung_replica(leader)?;
        let text = format!("Broker {leader} leads {}, but has a hung disk: {reason}.", self.label());
        let next = if partition.isr.iter().all(|id| self.hung_replica(*id).is_some()) {
            "No healthy replica is in sync, so the partition waits for that disk.".to_owned()
        } else if self.has_quorum() {
            "The controller elects another in-sync replica once one has completed a probe write, and has had no \
             slow disk operation for a minute.".to_owned()
        } else {
            format!("No other leader can be elected: {}.", self.no_quorum_clause())
        };

        // The replica is offline if the broker lost the leadership, and was elected again while its disk
        // still hangs. It then refuses writes at once.
        if self.replica_of(leader).is_some_and(|replica| replica.role == Role::Offline) {
            return Some(Verdict::refused(
                Cause::DiskHung,
                ErrorCode::KafkaStorageError,
                format!("{text} {next}"),
            ));
        }
        let waiting = "Until then a write gets no response, and its producer may time out.";
        Some(Verdict::times_out(Cause::DiskHung, format!("{text} {next} {waiting}")))
    }
}
