//! Invariants about the leader epochs and broker epochs of one partition. They hold under any fault.

use std::collections::BTreeMap;

use minikafka_metadata::Image;
use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch};
use minikafka_replication::Replica;

use crate::broker::Broker;
use crate::context::{Checked, FollowerEvent};

#[derive(Default)]
pub(super) struct Fencing {
    leaders: BTreeMap<LeaderEpoch, (BrokerId, Option<BrokerEpoch>)>,
    /// The newest incarnation of each follower that has fetched in a leader epoch.
    fetched: BTreeMap<(LeaderEpoch, BrokerId), BrokerEpoch>,
}

impl Fencing {
    pub(super) fn elected(&mut self, broker: &Broker, epoch: LeaderEpoch, replica: &Replica) -> Checked {
        let process = (broker.id, broker.epoch());
        let first = *self.leaders.entry(epoch).or_insert(process);
        ensure!(first == process, "two processes lead epoch {epoch}: {first:?} and {process:?}");
        // Writes, locks and coordinators outlive an epoch only if nobody else can have led in between.
        for kept in (replica.leader_since().unwrap_or(epoch).0..epoch.0).map(LeaderEpoch) {
            ensure!(
                self.leaders.get(&kept) == Some(&process),
                "the leadership spans epoch {kept}, which it did not lead"
            );
        }
        // Otherwise it cannot tell a follower where the previous epoch ends (KAFKA-7415).
        let recorded = replica.writable_log().is_none_or(|log| log.last_epoch() == Some(epoch));
        ensure!(recorded, "the leader's epoch history lacks its own epoch {epoch}");
        // A follower may have truncated or lost its log since it fetched in an earlier epoch.
        for (follower, progress) in replica.status().followers {
            let founded = progress.acknowledged.is_none() || self.fetched.contains_key(&(epoch, follower));
            ensure!(
                founded,
                "the leader counts on broker {follower}, which has not fetched in epoch {epoch}"
            );
        }
        Ok(())
    }

    /// Records move only between replicas that are in the same leader epoch (KIP-320).
    pub(super) fn follower_event(&mut self, event: FollowerEvent, replica: &Replica) -> Checked {
        let Some((_, own)) = replica.leader() else { return Ok(()) };
        match event {
            FollowerEvent::Served { follower, broker_epoch, leader_epoch } => {
                ensure!(
                    leader_epoch == own,
                    "the leader of epoch {own} served a fetch of epoch {leader_epoch}"
                );
                let newest = self.fetched.entry((own, follower)).or_insert(broker_epoch);
                *newest = broker_epoch.max(*newest);
            }
            FollowerEvent::Applied(epoch) => {
                ensure!(epoch == own, "a follower in epoch {own} applied a response of epoch {epoch}");
            }
        }
        Ok(())
    }

    /// A follower is proposed for the ISR only for what its registered incarnation has fetched (KIP-903).
    pub(super) fn proposed(&self, follower: BrokerId, replica: &Replica, image: &Image) -> Checked {
        let Some((_, epoch)) = replica.leader() else { return Ok(()) };
        let fetched = self.fetched.get(&(epoch, follower)).copied();
        let registered = image.broker(follower).map(|it| it.epoch);
        ensure!(
            fetched >= registered,
            "broker {follower} is proposed as {registered:?}, but fetched as {fetched:?}"
        );
        Ok(())
    }
}
