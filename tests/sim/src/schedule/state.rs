//! What the conditions of a schedule can see.

use std::fmt;

use minikafka_history::RecordId;
use minikafka_log_manager::RepairStage;
use minikafka_metadata::PartitionState;
use minikafka_model::{BrokerId, Offset, TopicPartition};
use minikafka_replication::{Replica, Severity};
use minikafka_report::LossKind;

use crate::admin::{self, ARCHIVE};
use crate::coverage::Event;
use crate::faults::Injector;
use crate::message::Node;
use crate::records;

/// The committed metadata of the partition, and its replicas. A broker that is down reports `None`.
pub struct State<'a>(pub(super) &'a Injector);

fn sorted(brokers: &[BrokerId]) -> Vec<i32> {
    let mut ids: Vec<i32> = brokers.iter().map(|id| id.0).collect();
    ids.sort_unstable();
    ids
}

impl State<'_> {
    /// The leader in the committed metadata.
    pub fn leader(&self) -> Option<i32> {
        self.metadata().leader.map(|id| id.0)
    }

    /// The node id of the active controller.
    pub fn active_controller(&self) -> Option<i32> {
        match self.0.cluster.active_controller()? {
            Node::Controller(id) => Some(id.0),
            Node::Broker(_) | Node::Client(_) => None,
        }
    }

    /// The committed ISR, in ascending order.
    pub fn isr(&self) -> Vec<i32> {
        sorted(&self.metadata().isr)
    }

    /// The assigned replicas, in ascending order.
    pub fn replicas(&self) -> Vec<i32> {
        sorted(&self.metadata().replicas)
    }

    /// Whether the broker's running process is registered and unfenced.
    pub fn is_active(&self, broker: i32) -> bool {
        self.0.cluster.broker(BrokerId(broker)).is_some_and(|it| self.0.cluster.is_active(it))
    }

    /// The broker epoch in the committed metadata, which the broker itself may not know yet.
    pub fn broker_epoch(&self, broker: i32) -> Option<i64> {
        self.0.cluster.image().broker(BrokerId(broker)).map(|it| it.epoch.0)
    }

    /// Whether the broker's replica leads and accepts writes.
    pub fn takes_writes(&self, broker: i32) -> bool {
        self.replica(broker, |it| Some(it.leads())).unwrap_or(false)
    }

    /// Whether the leader waits for the previous directories of too many replicas.
    pub fn awaits_directories(&self) -> bool {
        self.leader().and_then(|leader| self.replica(leader, Replica::awaited_directories)).is_some()
    }

    /// Whether `safe-to-stop` approves.
    pub fn is_safe_to_stop(&self, broker: i32) -> bool {
        self.0.cluster.check_safe_to_stop(BrokerId(broker)).is_ok()
    }

    /// Whether every running replica has applied the partition's committed state.
    pub fn replicas_know_metadata(&self) -> bool {
        self.0.cluster.replicas_know(self.partition())
    }

    /// Whether the leader waits for the controller's decision on this ISR.
    pub fn proposes_isr(&self, isr: &[i32]) -> bool {
        let change = self.leader().and_then(|leader| self.replica(leader, |it| it.status().isr_change));
        change.is_some_and(|(proposed, _)| sorted(&proposed) == isr)
    }

    /// The log end that the leader has recorded for a follower.
    pub fn progress(&self, follower: i32) -> Option<i64> {
        let followers = self.replica(self.leader()?, |it| Some(it.status().followers))?;
        let (_, progress) = followers.iter().find(|(id, _)| id.0 == follower)?;
        progress.acknowledged.map(|offset| offset.0)
    }

    /// A replica's log end offset.
    pub fn log_end(&self, broker: i32) -> Option<i64> {
        self.replica(broker, Replica::bounds).map(|it| it.log_end.0)
    }

    /// Whether a replica's log has a record at this offset.
    pub fn has_record(&self, broker: i32, offset: i64) -> bool {
        let found =
            self.replica(broker, |it| records::read(it.log()?, Offset(offset), Offset(offset + 1)).ok());
        found.is_some_and(|records| records.iter().any(|it| it.offset.0 == offset))
    }

    /// The records in a replica's log, from offset 0 on.
    pub fn records(&self, broker: i32) -> Option<Vec<RecordId>> {
        let found =
            self.replica(broker, |it| records::read(it.log()?, Offset(0), it.bounds()?.log_end).ok())?;
        Some(found.iter().map(|record| record.id).collect())
    }

    /// Whether a broker has reported that committed records may be lost.
    pub fn reports_loss(&self) -> bool {
        self.has_seen(Event::LossReported) || self.losses().any(|kind| kind.may_drop_committed_records())
    }

    /// Whether a broker reports that it leads again after a crash.
    pub fn reports_crash(&self) -> bool {
        self.losses().any(|kind| matches!(kind, LossKind::CrashedLeader { .. }))
    }

    /// A replica's own high watermark.
    pub fn high_watermark(&self, broker: i32) -> Option<i64> {
        self.replica(broker, Replica::bounds).map(|it| it.high_watermark.0)
    }

    /// The damage that a replica has found in its log.
    pub fn damage(&self, broker: i32) -> Option<Severity> {
        self.replica(broker, |it| it.damage().map(|damage| damage.severity))
    }

    /// The stage of a replica's repair, if one is in progress.
    pub fn repair(&self, broker: i32) -> Option<RepairStage> {
        self.0.stage(BrokerId(broker), self.partition())
    }

    /// Whether every running replica has deleted its segments below this offset.
    pub fn is_deleted_below(&self, offset: i64) -> bool {
        self.0.is_deleted(self.partition(), Offset(offset))
    }

    /// Whether the event has occurred in this run.
    pub fn has_seen(&self, event: Event) -> bool {
        self.0.cluster.cx.coverage.borrow().events.contains_key(&event)
    }

    pub(super) fn partition(&self) -> TopicPartition {
        admin::partition(self.0.cluster.image(), ARCHIVE, 0).expect("the topic exists before the first step")
    }

    /// The losses in the histories of the running brokers.
    fn losses(&self) -> impl Iterator<Item = LossKind> {
        let cluster = &self.0.cluster;
        let brokers = cluster.broker_ids.iter().filter_map(|id| cluster.broker(*id));
        let histories = brokers.flat_map(|broker| broker.histories.list(cluster.cx.now(), |_| true));
        histories.flat_map(|history| history.losses).map(|loss| loss.kind)
    }

    fn metadata(&self) -> &PartitionState {
        self.0.cluster.image().partition(self.partition()).expect("the topic has one partition")
    }

    fn replica<T>(&self, broker: i32, read: impl FnOnce(&Replica) -> Option<T>) -> Option<T> {
        let hosted = self.0.cluster.broker(BrokerId(broker))?.rt.get(self.partition())?;
        read(&hosted.replica.borrow())
    }
}

impl fmt::Display for State<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = &self.0.cluster;
        if cluster.image().topic_id(ARCHIVE).is_none() {
            return writeln!(f, "the topic does not exist");
        }
        let PartitionState { leader_epoch, elr, .. } = self.metadata();
        write!(f, "leader {:?} in epoch {leader_epoch}, ", self.leader())?;
        writeln!(f, "replicas {:?}, ISR {:?}, ELR {:?}", self.replicas(), self.isr(), sorted(elr))?;
        for (node, machine) in &cluster.machines {
            let process = match (&machine.process, &machine.paused) {
                (None, _) => "down",
                (_, Some(_)) => "paused",
                _ => "running",
            };
            write!(f, "{node:?}: {process}")?;
            if machine.disk_exhausted {
                write!(f, ", disk full")?;
            }
            if let Node::Broker(BrokerId(id)) = *node
                && let Some(bounds) = self.replica(id, Replica::bounds)
            {
                write!(f, ", log {}..{}", bounds.log_start, bounds.log_end)?;
                write!(f, ", high watermark {}", bounds.high_watermark)?;
                write!(f, ", damage {:?}, repair {:?}", self.damage(id), self.repair(id))?;
            }
            writeln!(f)?;
        }
        writeln!(f, "cut links: {:?}", cluster.network.cut)
    }
}
