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
    /// Does nothing unless a healthy member remains: any other leader could lack records, and the disk may return.
    pub(crate) fn remove_hung_replicas(&mut self, sessions: &Sessions, at: TopicPartition) {
        let Some(before) = self.image.partition(at) else { return };
        let healthy: Vec<BrokerId> =
            before.isr.iter().copied().filter(|id| !sessions.is_hung(*id, at)).collect();
        if healthy.is_empty() || healthy.len() == before.isr.len() {
            return;
        }
        let planned =
            self.plan(at, PartitionUpdate::isr(healthy), ElectionKind::Online, Exclusion::default());
        let Some(mut change) = planned.filter(|it| it.after.leader.is_some()) else { return };
        // Within an epoch, the high watermark would keep waiting for a follower that was caught up so recently.
        change.after.leader_epoch = before.leader_epoch.next();
        self.commit(at, &change, Reason::DiskHung);
    }
}
