//! Sequences of faults that independent random choices would rarely produce.

use std::time::Duration;

use minikafka_model::{BrokerId, TopicPartition};

use super::{Action, Injector};
use crate::admin::{self, ARCHIVE, EVENTS};
use crate::checker::MAX_STALENESS;
use crate::client::Client;
use crate::context::Checked;
use crate::coverage::Fault;
use crate::message::Node;
use crate::setup::{Power, ms};

impl Injector {
    /// A topic's first partition with its leader and followers, if all of them are undisturbed.
    pub(super) fn roles(&self, topic: &str) -> Option<(TopicPartition, BrokerId, Vec<Node>)> {
        let image = self.cluster.image();
        let (at, state) = image.partitions().find(|(at, _)| Some(at.topic) == image.topic_id(topic))?;
        let leader = state.leader?;
        let followers = state.replicas.iter().filter(|id| **id != leader).map(|id| Node::Broker(*id));
        let undisturbed = state.replicas.iter().all(|id| self.is_undisturbed(Node::Broker(*id)));
        undisturbed.then(|| (at, leader, self.cx.shuffled(followers)))
    }

    fn any_roles(&self) -> Option<(Node, Vec<Node>)> {
        let (_, leader, followers) = self.roles(self.cx.pick(&[ARCHIVE, EVENTS]))?;
        Some((Node::Broker(leader), followers))
    }

    /// Stops or kills every node, and starts them in random order.
    pub(super) fn restart_cluster(&mut self, controller_delay: Duration) -> Checked<bool> {
        if !self.all_may_become_unreliable() {
            return Ok(false);
        }
        for node in self.processes() {
            let delay = if matches!(node, Node::Controller(_)) { controller_delay } else { Duration::ZERO };
            let downtime = delay + self.cx.millis(500..1500);
            if self.cx.chance(70) {
                self.restart(node, downtime)?;
            } else if self.is_undisturbed(node) {
                self.cluster.kill(node);
                self.after(downtime, Action::Start(node));
            }
            self.wait(self.cx.millis(0..100))?;
        }
        self.wait(controller_delay).map(|()| true)
    }

    /// The restarted leader must recognise the retries of all batches that it has appended.
    pub(super) fn restart_leader_with_writes_in_flight(&mut self) -> Checked<bool> {
        let Some((leader, followers)) = self.any_roles() else { return Ok(false) };
        followers.into_iter().for_each(|follower| self.pause(follower, ms(3500)));
        self.wait(ms(1600))?;
        self.restart(leader, ms(100))
    }

    /// Only the ELR keeps the leader from returning with a shorter log and truncating the others (KIP-966).
    pub(super) fn power_off_last_replica(&mut self) -> Checked<bool> {
        let roles = self.any_roles().filter(|_| self.cx.setup.power == Power::FailsInStorms);
        let Some((_, followers)) = roles else { return Ok(false) };
        followers.into_iter().for_each(|follower| self.pause(follower, self.cx.millis(2000..4500)));
        self.wait(ms(1600))?;
        self.impair_broker(Fault::BrokerPowerLoss)
    }

    /// On an idle partition the progress of the follower's previous incarnation still looks sufficient.
    pub(super) fn restart_follower_while_cut_off(&mut self) -> Checked<bool> {
        let Some((leader, followers)) = self.any_roles() else { return Ok(false) };
        for (_, client) in &mut self.cluster.clients {
            if let Client::Producer(producer) = client {
                producer.idle_until = self.cx.now().after(ms(3000));
            }
        }
        self.wait(ms(600))?;
        self.cut(vec![(followers[0], leader)], ms(2500));
        self.restart(followers[0], ms(100))
    }

    /// Leads to divergent logs, or to an unclean election where the topic allows one.
    pub(super) fn lose_leader_with_lagging_followers(&mut self) -> Checked<bool> {
        let Some((leader, followers)) = self.any_roles() else { return Ok(false) };
        for follower in followers {
            self.cut(vec![(leader, follower)], ms(4000));
            self.wait(self.cx.millis(0..2500))?;
        }
        self.isolate(leader, |_| true, ms(2500));
        Ok(true)
    }

    /// A broker that misses the change must not delete records by the old setting.
    pub(super) fn raise_retention_while_cut_off(&mut self) -> Checked<bool> {
        let retention = MAX_STALENESS + ms(1000);
        self.recover()?;
        self.cluster.submit(admin::set_config(EVENTS, "retention.ms", retention.as_millis() as i64))?;
        self.wait(ms(300))?;
        let Some((_, leader, _)) = self.roles(EVENTS) else { return Ok(false) };
        let outage = retention + ms(2000);
        self.isolate(Node::Broker(leader), |peer| matches!(peer, Node::Controller(_)), outage);
        self.cluster.submit(admin::set_config(EVENTS, "retention.ms", -1))?;
        self.wait(retention).map(|()| true)
    }
}
