//! What an operator does to a running cluster, besides the changes in `transient`.

use std::rc::Rc;

use minikafka_log_manager::Runtime;
use minikafka_model::{Offset, TopicPartition};
use minikafka_replication::Deletion;

use super::Injector;
use crate::admin::{self, ARCHIVE, EVENTS, PAYMENTS};
use crate::context::{Checked, Input, Timer};
use crate::coverage::Fault;
use crate::message::Node;
use crate::setup::ms;

const MAX_PARTITIONS: usize = 3;

impl Injector {
    /// Makes a few changes that a backup then lacks.
    pub(super) fn work_after_backup(&mut self) -> Checked {
        for _ in 0..self.cx.range(1..5) {
            let change = self.cx.pick(&[
                Fault::Reassignment,
                Fault::Reassignment,
                Fault::MoveAwayAndBack,
                Fault::PartitionAdded,
                Fault::RecordDeletion,
                Fault::TopicDeletion,
                Fault::ConfigChange,
                Fault::ExtremeConfig,
                Fault::FullDisk,
                Fault::DisksFullUntilFreed,
                Fault::Stop,
            ]);
            self.try_fault(change, 1500)?;
        }
        Ok(())
    }

    /// Makes a change while a broker lacks records. A cancelled reassignment could remove the replica that
    /// has them.
    pub(super) fn work_during_restore(&mut self) -> Checked {
        if self.cx.chance(25) {
            let topic = self.cx.pick(&[ARCHIVE, EVENTS]);
            self.cluster.submit(admin::reassign(topic, Some(self.pick_replicas())))?;
        } else if self.cx.chance(40) {
            self.inject(self.cx.pick(&[Fault::PartitionAdded, Fault::RecordDeletion, Fault::TopicDeletion]))?;
        }
        Ok(())
    }

    pub(crate) fn delete_records(&mut self) -> Checked<bool> {
        let Some((at, ..)) = self.roles(EVENTS) else { return Ok(false) };
        let cx = Rc::clone(&self.cx);
        let all = cx.chance(30);
        let below = |committed: u64| (!all).then(|| Offset(cx.range(0..committed + 1) as i64));
        Ok(self.delete_records_of(at, below)?.is_some())
    }

    /// Deletes the records below an offset, which `below` chooses given the high watermark. `None` deletes
    /// all committed records. Returns the new log start, unless the leader refuses.
    pub(crate) fn delete_records_of(
        &mut self,
        at: TopicPartition,
        below: impl FnOnce(u64) -> Option<Offset>,
    ) -> Checked<Option<Offset>> {
        let leader = self.cluster.image().partition(at).and_then(|state| self.cluster.broker(state.leader?));
        let Some((broker, hosted)) = leader.and_then(|it| Some((it, it.rt.get(at)?))) else {
            return Ok(None);
        };
        let (node, deletion) = (
            Node::Broker(broker.id),
            broker.rt.update(&hosted, |replica, out| {
                let committed = replica.bounds().map_or(0, |it| it.high_watermark.0.unsigned_abs());
                replica.delete_records(below(committed), out)
            }),
        );
        let below = if let Deletion::Begun(below) = deletion { Some(below) } else { None };
        below.into_iter().for_each(|below| self.cluster.checker.records_deleted(at, below));
        // The broker performs the effects in its next step.
        self.cluster.step(node, Input::Timer(Timer::Replica(at)))?;
        Ok(below)
    }

    pub(crate) fn add_partition(&mut self) -> Checked<bool> {
        let image = self.cluster.image();
        match image.topic_by_name(EVENTS).map(|topic| topic.partitions.len()) {
            Some(count) if count < MAX_PARTITIONS => self.cluster.submit(admin::add_partition(EVENTS, count)),
            _ => Ok(false),
        }
    }

    /// Sets a key to the lowest or the highest value that it takes.
    pub(super) fn set_extreme_config(&mut self) -> Checked<bool> {
        let max_int = i64::from(i32::MAX);
        let (key, values) = self.cx.pick(&[
            ("index.interval.bytes", [0, max_int]),
            ("segment.index.bytes", [4, 1 << 20]),
            ("segment.jitter.ms", [0, i64::MAX]),
            ("segment.ms", [200, i64::MAX]),
            ("internal.segment.bytes", [256, max_int]),
            ("delete.retention.ms", [0, i64::MAX]),
            ("max.compaction.lag.ms", [1, i64::MAX]),
            ("retention.bytes", [-1, i64::MAX]),
            ("flush.ms", [0, i64::MAX]),
        ]);
        self.cluster.submit(admin::set_config(self.cx.pick(&[ARCHIVE, EVENTS]), key, self.cx.pick(&values)))
    }

    /// Takes a replica from a broker that is down, and gives it back before the broker starts.
    pub(super) fn move_away_and_back(&mut self) -> Checked<bool> {
        let topic =
            if self.cx.workload.has_transactions { PAYMENTS } else { self.cx.pick(&[ARCHIVE, EVENTS]) };
        let Some((at, _, followers)) = self.roles(topic) else { return Ok(false) };
        let Some(state) = self.cluster.image().partition(at).filter(|it| !it.is_reassigning()) else {
            return Ok(false);
        };
        let all = state.replicas.clone();
        let rest: Vec<_> = all.iter().copied().filter(|id| Node::Broker(*id) != followers[0]).collect();
        let absence = self.cx.millis(1000..9000);
        if rest.len() < 2
            || !self.all_may_become_unreliable()
            || !self.restart(followers[0], absence + ms(800))?
        {
            return Ok(false);
        }
        self.wait(ms(300))?;
        self.cluster.submit(admin::reassign(topic, Some(rest)))?;
        self.wait(absence)?;
        self.cluster.submit(admin::reassign(topic, Some(all)))
    }
}
