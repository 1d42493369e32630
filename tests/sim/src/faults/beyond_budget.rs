//! Faults that exceed the budget, and the operator who unblocks what they leave.
//!
//! Records may be lost here. Still, no node may delete the last copy of one, offsets may be reused only after
//! an unclean election that was needed, and the cluster must recover.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use minikafka_log_manager::{ACCEPT_DATA_LOSS, RepairStage};
use minikafka_model::{BrokerId, TopicPartition};
use minikafka_storage::SimDisk;

use super::damage::is_segment;
use super::{Action, Injector};
use crate::admin::{self, ARCHIVE, EVENTS};
use crate::context::Checked;
use crate::coverage::{Event, Fault};
use crate::message::Node;
use crate::records;
use crate::setup::{DATA_DIR, ms};

/// Two passes of the scrub, after which no damage is undetected.
const SCRUB_TIME: Duration = ms(3500);
/// How long the operator lets a blocked repair wait for other replicas.
const OPERATOR_DELAY: Duration = ms(3000);

impl Injector {
    pub(super) fn exceed_budget(&mut self, fault: Fault) -> Checked<bool> {
        // The history of transactions cannot account for lost records.
        let lossless = fault == Fault::ClusterPowerLoss && self.cx.workload.syncs_every_write;
        if self.cx.workload.has_transactions && !lossless {
            return Ok(false);
        }
        self.settle()?;
        self.cluster.checker.suspend_budget(lossless);
        if fault == Fault::ClusterPowerLoss {
            self.cut_all_power(lossless)?;
        } else {
            self.damage_several(fault == Fault::FaultDuringRepair)?;
        }
        loop {
            self.recover()?;
            self.wait(SCRUB_TIME)?;
            if self.has_recovered().is_ok() {
                break;
            }
        }
        self.cluster.check_survivors()?;
        self.cluster.checker.renew_budget();
        Ok(true)
    }

    /// Runs a fault that destroys data. The nodes are not to blame for what it takes.
    pub(crate) fn destroy(&mut self, fault: impl FnOnce(&mut Injector)) -> Checked {
        self.cluster.check_survivors()?;
        fault(self);
        self.cluster.count_survivors();
        Ok(())
    }

    fn cut_all_power(&mut self, after_crash: bool) -> Checked {
        if after_crash {
            // A process that dies between a write and its sync leaves a tail that only looks durable.
            let node = Node::Broker(self.pick_broker());
            self.cluster.machine(node).crash_at_op = Some(self.cx.range(2..6));
            self.after(ms(300), Action::Kill(node));
            self.after(ms(310), Action::Start(node));
            self.wait(self.cx.millis(320..2500))?;
        }
        self.destroy(|it| it.processes().into_iter().for_each(|node| it.lose_power(node)))?;
        for node in self.processes() {
            self.after(self.duration(), Action::Start(node));
        }
        Ok(())
    }

    /// Damages one replica of a partition and then hits the others, at once or during its repair.
    fn damage_several(&mut self, during_repair: bool) -> Checked {
        let image = self.cluster.image();
        let at = admin::partition(image, self.cx.pick(&[ARCHIVE, ARCHIVE, EVENTS]), 0);
        let Some((at, state)) = at.and_then(|at| Some((at, image.partition(at)?))) else { return Ok(()) };
        let mut replicas = self.cx.shuffled(state.replicas.clone());
        let first = replicas.remove(0);
        self.damage_segment(first, at)?;
        let deadline = self.cx.now().after(SCRUB_TIME);
        while during_repair && self.cx.now() < deadline && self.stage(first, at) != Some(RepairStage::Copying)
        {
            self.wait(ms(2))?;
        }
        for id in replicas.into_iter().chain(self.cx.chance(25).then_some(first)) {
            self.wait(self.cx.millis(0..self.cx.pick(&[1, 1, 10, 200])))?;
            let node = Node::Broker(id);
            match self.cx.range(0..8) {
                0..3 => self.destroy(|it| {
                    it.cluster.kill(node);
                    it.cluster.machine(node).disk = SimDisk::new();
                    it.cluster.checker.expect_wipe(id);
                })?,
                3 => self.destroy(|it| it.lose_power(node))?,
                4 => self.cluster.kill(node),
                5 | 6 => self.damage_segment(id, at)?,
                _ => {}
            }
            if !self.cluster.is_running(node) {
                self.after(self.duration(), Action::Start(node));
            }
        }
        Ok(())
    }

    fn damage_segment(&mut self, id: BrokerId, at: TopicPartition) -> Checked {
        let segments = self.replica_files(id, at).into_iter().filter(is_segment);
        let Some(segment) = self.cx.shuffled(segments).pop() else { return Ok(()) };
        self.cluster.checker.expect_damage(id, at);
        let node = Node::Broker(id);
        let intact = |it: &mut Injector| {
            let content = it.cluster.machine(node).disk.content(&segment.0).unwrap_or_default();
            BTreeSet::from_iter(records::salvage(&content.into()))
        };
        let before = intact(self);
        self.destroy(|it| {
            it.damage_file(node, &segment);
        })?;
        if self.stage(id, at) == Some(RepairStage::Copying) {
            let hit = &before - &intact(self);
            self.cluster.checker.damaged_after_copying(hit.into_iter());
        }
        Ok(())
    }

    pub(crate) fn stage(&self, id: BrokerId, at: TopicPartition) -> Option<RepairStage> {
        Some(self.cluster.broker(id)?.rt.logs.repair_status(at)?.stage)
    }

    /// The last step of "A blocked repair" in `docs/operating/damage.md`, once all nodes are back.
    pub(super) fn accept_data_loss(&mut self) -> Checked {
        if !self.cluster.checker.is_budget_suspended() || self.is_careless || !self.pending.is_empty() {
            self.disturbed_at = self.cx.now();
        }
        let waited = |since| self.cx.now().since(since) > OPERATOR_DELAY;
        let blocked = self.cluster.image().partitions().find_map(|(at, state)| {
            let status = self.cluster.broker(state.leader?)?.rt.logs.repair_status(at)?;
            (status.stage == RepairStage::Blocked && waited(status.since)).then_some((state.leader?, at))
        });
        let Some((id, at)) = blocked.filter(|_| waited(self.disturbed_at)) else { return Ok(()) };
        self.cx.count(Event::DataLossAccepted);
        self.cx.log(format_args!("--- the operator accepts the loss in {}", self.cluster.name(at)));
        self.cluster.checker.accept_loss(at);
        let (node, directory) = (Node::Broker(id), Path::new(DATA_DIR).join(self.cluster.name(at)));
        self.cluster.kill(node);
        self.cluster.machine(node).disk.put(&directory.join(ACCEPT_DATA_LOSS), &[]);
        self.after(ms(50), Action::Start(node));
        Ok(())
    }
}
