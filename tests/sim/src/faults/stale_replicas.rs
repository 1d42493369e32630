//! Faults that keep a broker's replicas behind the metadata, and changes of the minimum ISR meanwhile.
//!
//! With a minimum of 1, a committed record may have a single copy. No broker then loses data until the minimum
//! is back at 2 and the cluster has recovered.

use std::time::Duration;

use minikafka_model::{BrokerId, TopicPartition};

use super::{Action, Injector};
use crate::admin::{self, ARCHIVE, EVENTS};
use crate::checker::topic_number;
use crate::context::{Checked, Input, Timer};
use crate::message::Node;
use crate::setup::{MIN_INSYNC_REPLICAS, SESSION, ms};

const MIN_ISR: &str = "min.insync.replicas";
/// Enough changes of a setting to make a controller write a snapshot, unless it writes none at all.
const CHANGES_PER_SNAPSHOT: i64 = 50;

/// Why a replica falls behind, which decides how the changes reach it afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lag {
    /// The process is frozen. The changes wait in its socket, and arrive one by one.
    Frozen,
    /// It also loses its metadata stream, and usually gets a snapshot.
    FrozenUntilSnapshot,
    /// The broker cannot apply metadata. All changes arrive at once.
    MetadataHeld,
    /// The files of the partition are slow, and perhaps those of others. The changes replace each other in
    /// their queues.
    Stalled,
}

impl Lag {
    const ALL: [Lag; 4] = [Lag::Frozen, Lag::FrozenUntilSnapshot, Lag::MetadataHeld, Lag::Stalled];
}

impl Injector {
    /// Keeps a replica behind for a while, during which the minimum ISR may change.
    pub(super) fn make_replicas_stale(&mut self) -> Checked<bool> {
        let id = self.pick_broker();
        let hosted =
            self.cluster.broker(id).map(|it| self.cx.shuffled(it.rt.replicas.borrow().keys().copied()));
        let Some(at) = hosted.and_then(|all| all.first().copied()) else { return Ok(false) };
        if !self.is_undisturbed(Node::Broker(id)) {
            return Ok(false);
        }

        let lag = self.cx.pick(&Lag::ALL);
        self.fall_behind(id, at, lag, self.duration());
        if self.cx.chance(50) {
            self.change_min_isr()?;
        }
        self.force_snapshot_for(lag).map(|()| true)
    }

    pub(super) fn change_min_isr(&mut self) -> Checked<bool> {
        self.set_min_isr(self.cx.pick(&[ARCHIVE, EVENTS]), self.cx.pick(&[1, 1, 2, 3]), self.duration())
    }

    /// A leader is alone in its ISR with uncommitted records, and falls behind. It must not commit them when it
    /// learns of both its successor and a lower minimum.
    pub(super) fn lower_min_isr_behind_leader(&mut self) -> Checked<bool> {
        let until_fenced = SESSION + ms(500);
        let topic = self.cx.pick(&[ARCHIVE, ARCHIVE, EVENTS]);
        let Some((at, leader, followers)) = self.roles(topic) else { return Ok(false) };
        if !self.all_may_become_unreliable() {
            return Ok(false);
        }
        followers.into_iter().for_each(|follower| self.pause(follower, until_fenced + ms(100)));
        self.wait(until_fenced)?;

        let node = Node::Broker(leader);
        let lag = self.cx.pick(&Lag::ALL);
        if !self.is_undisturbed(node) {
            return Ok(false);
        }
        self.fall_behind(leader, at, lag, until_fenced + self.cx.millis(600..2000));
        if matches!(lag, Lag::MetadataHeld | Lag::Stalled) {
            // The broker runs, so only this gets it fenced.
            self.isolate(node, |peer| matches!(peer, Node::Controller(_)), until_fenced);
        }
        self.wait(until_fenced)?;

        self.set_min_isr(topic, 1, ms(2500))?;
        self.force_snapshot_for(lag).map(|()| true)
    }

    /// A leader shrinks its ISR before it has heard of a higher minimum. It must commit nothing afterwards.
    pub(super) fn raise_min_isr_behind_leader(&mut self) -> Checked<bool> {
        let outage = self.cx.setup.config.lag_time_max * 2;
        let topic = self.cx.pick(&[ARCHIVE, EVENTS]);
        let Some((at, leader, followers)) = self.roles(topic) else { return Ok(false) };
        if !self.all_may_become_unreliable() {
            return Ok(false);
        }

        self.fall_behind(leader, at, self.cx.pick(&[Lag::MetadataHeld, Lag::Stalled]), outage);
        self.cut(vec![(followers[0], Node::Broker(leader))], outage);
        self.set_min_isr(topic, 3, outage)
    }

    /// Puts a minimum of 1 back to 2 once its time is over.
    pub(super) fn restore_min_isr(&mut self) -> Checked {
        if self.cx.now() < self.low_min_isr_until {
            return Ok(());
        }
        for topic in self.topics_with_lowered_min_isr() {
            self.cluster.submit(admin::set_config(topic, MIN_ISR, MIN_INSYNC_REPLICAS as i64))?;
        }
        Ok(())
    }

    pub(super) fn topics_with_lowered_min_isr(&self) -> Vec<&'static str> {
        if !self.cluster.checker.allows_single_copies {
            return Vec::new();
        }
        let image = self.cluster.image();
        let min_isr = |name| topic_number(image, image.topic_id(name)?, MIN_ISR);
        [ARCHIVE, EVENTS].into_iter().filter(|name| min_isr(name) == Some(1)).collect()
    }

    /// Ends a broker's stalls, and gives its replicas the metadata that it has held.
    pub(super) fn catch_up(&mut self, id: BrokerId) -> Checked {
        let node = Node::Broker(id);
        if self.cluster.machines[&node].paused.is_some() {
            self.after(ms(100), Action::CatchUp(id));
            return Ok(());
        }
        if !self.cluster.broker(id).is_some_and(|it| it.has_unapplied_metadata()) {
            return Ok(());
        }
        self.cluster.step(node, Input::Timer(Timer::DiskRecovered))
    }

    /// A minimum of 1 lasts for at least `duration`.
    fn set_min_isr(&mut self, topic: &str, min_isr: i64, duration: Duration) -> Checked<bool> {
        // Changing the minimum clears the ELR.
        if !self.all_may_become_unreliable() {
            return Ok(false);
        }
        if min_isr == 1 {
            self.cluster.checker.allows_single_copies = true;
            self.low_min_isr_until = self.cx.now().after(duration);
        }
        self.cluster.submit(admin::set_config(topic, MIN_ISR, min_isr))
    }

    fn fall_behind(&mut self, id: BrokerId, at: TopicPartition, lag: Lag, duration: Duration) {
        self.cx.log(format_args!("--- broker {id} falls behind: {lag:?}"));
        let node = Node::Broker(id);
        let broker = self.cluster.broker_mut(id).expect("an undisturbed broker runs");
        match lag {
            Lag::Frozen => return self.pause(node, duration),
            Lag::FrozenUntilSnapshot => {
                self.isolate(node, |peer| matches!(peer, Node::Controller(_)), duration);
                return self.pause(node, duration);
            }
            Lag::MetadataHeld => broker.hold_metadata(),
            Lag::Stalled => {
                let hosted = Vec::from_iter(broker.rt.replicas.borrow().keys().copied());
                for stalled in hosted.into_iter().filter(|other| *other == at || self.cx.chance(50)) {
                    broker.rt.stalls.begin(stalled);
                }
            }
        }
        self.after(duration, Action::CatchUp(id));
    }

    fn force_snapshot_for(&mut self, lag: Lag) -> Checked {
        if lag == Lag::FrozenUntilSnapshot {
            for change in 0..CHANGES_PER_SNAPSHOT {
                self.cluster.submit(admin::set_config(ARCHIVE, "file.delete.delay.ms", 300 + change % 2))?;
            }
        }
        Ok(())
    }
}
