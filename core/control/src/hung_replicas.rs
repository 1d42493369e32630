//! Takes replicas whose disk hangs out of the ISR, and moves their leaderships to healthy in-sync replicas.
//!
//! Brokers list such replicas in every heartbeat. Unlike a damaged replica, a hung one has lost nothing, so it
//! may enter the ELR.

use minikafka_model::{BrokerId, TopicPartition};

use crate::draft::{Draft, Exclusion};
use crate::election::{ElectionKind, PartitionUpdate};
use crate::reason::Reason;
use crate::session::Sessions;

impl Draft<'_> {
    /// Records the report in a heartbeat, and removes the hung members of each ISR in which its sender is healthy.
    ///
    /// The heartbeat proves that the sender has outlived the hang. Otherwise a leader could hand over to a follower
    /// that has just died, and could not lead again when its disk returns.
    pub(crate) fn handle_hung_replicas(
        &mut self,
        sessions: &mut Sessions,
        sender: BrokerId,
        hung: &[TopicPartition],
    ) {
        let is_member =
            |at: &TopicPartition| self.image.partition(*at).is_some_and(|it| it.isr.contains(&sender));
        sessions.set_hung_replicas(sender, hung.iter().copied().filter(is_member).collect());
        let mut partitions = sessions.partitions_with_hung_replicas();
        partitions.retain(|at| is_member(at) && !sessions.is_hung(sender, *at));
        for at in partitions {
            self.remove_hung_replicas(sessions, at);
            // A replica fetches again only after it has recovered, and may join before its next heartbeat.
            sessions.forget_hung_replicas(at);
        }
    }

    fn remove_hung_replicas(&mut self, sessions: &Sessions, at: TopicPartition) {
        let Some(before) = self.image.partition(at) else { return };
        let healthy = before.isr.iter().copied().filter(|id| !sessions.is_hung(*id, at)).collect();
        let planned =
            self.plan(at, PartitionUpdate::isr(healthy), ElectionKind::Online, Exclusion::default());
        let Some(mut change) = planned.filter(|it| it.after.leader.is_some()) else { return };
        // Within an epoch, the high watermark would keep waiting for a follower that was caught up so recently.
        change.after.leader_epoch = before.leader_epoch.next();
        self.commit(at, &change, Reason::DiskHung);
    }
}
