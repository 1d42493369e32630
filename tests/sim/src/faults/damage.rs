//! Faults that destroy data: power loss, damaged files and wiped disks.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, split_batches};
use minikafka_model::{BrokerId, Offset, TopicPartition};
use minikafka_storage::{META_PROPERTIES, SimDisk, Unsynced};

use super::{Action, Injector};
use crate::admin::ARCHIVE;
use crate::context::Checked;
use crate::coverage::{Event, Fault};
use crate::message::Node;
use crate::setup::{DATA_DIR, Power, SESSION, ms};

/// A file and its size.
pub(super) type File = (PathBuf, u64);

pub(super) fn is_segment((path, _): &File) -> bool {
    path.extension().is_some_and(|it| it == "log")
}

/// The batches of a segment, each with its position.
fn batches(disk: &SimDisk, path: &Path) -> impl Iterator<Item = (u64, Bytes)> + use<> {
    let batches = split_batches(disk.content(path).unwrap_or_default().into()).flatten();
    batches.scan(0, |end, batch| Some((std::mem::replace(end, *end + batch.len() as u64), batch)))
}

fn is_in_base_offset(disk: &SimDisk, path: &Path, position: u64) -> bool {
    batches(disk, path).any(|(start, _)| (start..start + 8).contains(&position))
}

impl Injector {
    pub(super) fn lose_power(&mut self, node: Node) {
        if matches!(node, Node::Broker(id) if self.cluster.broker(id).is_some_and(|it| it.is_in_mid_sync())) {
            self.cx.count(Event::PowerLossInMidSync);
        }
        self.cluster.kill(node);
        self.cluster.roles(node).into_iter().for_each(|role| self.lose_unsynced(role));
    }

    fn lose_unsynced(&mut self, node: Node) {
        let seed = self.cx.random() as u64;
        let mut unsynced = self.cx.pick(&[Unsynced::Lost, Unsynced::Torn(seed)]);
        if self.cx.workload.has_operator && matches!(node, Node::Broker(_)) && self.cx.chance(50) {
            unsynced = Unsynced::Reordered(seed);
        }
        self.cluster.machine(node).disk.power_loss(unsynced);
    }

    pub(super) fn lose_power_everywhere(&mut self) -> Checked {
        self.wait(ms(1000))?;
        self.cluster.checker.exceed_budget();
        for node in self.cluster.broker_ids.clone().into_iter().map(Node::Broker) {
            self.count(Fault::BrokerPowerLoss);
            self.lose_power(node);
            self.after(self.duration(), Action::Start(node));
        }
        self.recover()
    }

    /// Ends a process, by SIGTERM or SIGKILL.
    fn take_down(&mut self, node: Node) -> Checked {
        if self.cx.chance(60) {
            self.cluster.terminate(node)?;
            self.wait(ms(700))?;
        }
        self.cluster.kill(node);
        Ok(())
    }

    /// Waits until earlier faults can no longer expire a session or shrink an ISR.
    pub(super) fn settle(&mut self) -> Checked {
        self.recover()?;
        self.wait(SESSION)?;
        self.recover()
    }

    pub(super) fn impair_broker(&mut self, fault: Fault) -> Checked<bool> {
        let overlapping = self.cx.setup.power == Power::FailsInStorms
            && (self.cx.setup.elr || fault == Fault::BrokerPowerLoss);
        let mut id = self.pick_broker();
        if !overlapping {
            self.settle()?;
        } else if fault == Fault::BrokerPowerLoss {
            // The leader with the smallest ISR has the most to lose.
            let leaders =
                self.cluster.image().partitions().filter_map(|(_, it)| Some((it.isr.len(), it.leader?)));
            id = leaders.min().map_or(id, |(_, leader)| leader);
        } else {
            self.recover()?;
        }
        let node = Node::Broker(id);
        if !self.is_undisturbed(node) || self.unreliable.iter().any(|other| *other != id) {
            return Ok(false);
        }
        if fault == Fault::BrokerReplaced && self.cluster.network.other_role(node).is_some() {
            return Ok(false);
        }
        if overlapping && !self.cx.setup.elr {
            self.cluster.checker.exceed_budget();
        }
        self.mark_impaired(id);
        let mut injected = true;
        match fault {
            Fault::BrokerPowerLoss => self.lose_power(node),
            Fault::BrokerWipe => {
                self.take_down(node)?;
                self.cluster.machine(node).disk = SimDisk::new();
                self.cluster.checker.wiped = Some(id);
            }
            Fault::BrokerReplaced => {
                self.cluster.replace(id)?;
                if self.cx.chance(50) {
                    // This breaks its metadata stream, so it runs for a while before it learns of its successor.
                    self.isolate(node, |peer| matches!(peer, Node::Controller(_)), ms(600));
                }
                self.after(self.cx.millis(1000..6000), Action::WakeReplaced);
            }
            _ => injected = self.damage_replica(id)?,
        }
        if !self.cluster.is_running(node) {
            self.after(self.duration() / 2, Action::Start(node));
        }
        if !overlapping {
            self.recover()?;
        }
        Ok(injected)
    }

    pub(crate) fn mark_impaired(&mut self, id: BrokerId) {
        self.unreliable.insert(id);
        if self.cluster.checker.impaired.replace(id).is_none() {
            self.scrub_passes_needed = 0;
        }
    }

    fn expect_damage(&mut self, id: BrokerId, at: TopicPartition) {
        self.cluster.checker.expect_damage(id, at);
        self.await_scrub(id);
    }

    /// Lets a complete pass of the broker's scrub precede the recovery.
    pub(super) fn await_scrub(&mut self, id: BrokerId) {
        self.scrub_passes_needed = self.cluster.broker(id).map_or(0, |it| it.rt.logs.scrub_passes()) + 2;
    }

    pub(super) fn replica_files(&self, id: BrokerId, at: TopicPartition) -> Vec<File> {
        let directory = Path::new(DATA_DIR).join(self.cluster.name(at));
        let files = self.cluster.machines[&Node::Broker(id)].disk.files();
        files.into_iter().filter(|(path, size)| path.starts_with(&directory) && *size > 0).collect()
    }

    pub(super) fn damage_replica(&mut self, id: BrokerId) -> Checked<bool> {
        let (node, running) = (Node::Broker(id), self.cx.chance(35));
        if !running {
            self.take_down(node)?;
        }
        let segments_only = running || self.cx.chance(60);
        let files = self
            .cluster
            .image()
            .partitions()
            .flat_map(|(at, _)| self.replica_files(id, at).into_iter().map(move |file| (at, file)));
        let Some((at, file)) =
            self.cx.shuffled(files.filter(|(_, file)| !segments_only || is_segment(file))).pop()
        else {
            return Ok(false);
        };
        self.expect_damage(id, at);
        Ok(self.damage_file(node, &file))
    }

    /// Flips a bit. The file of a stopped node may also be shortened or deleted.
    pub(super) fn damage_file(&self, node: Node, (path, size): &File) -> bool {
        let (disk, position) = (&self.cluster.machines[&node].disk, self.cx.range(0..*size));
        let (what, result) = match self.cx.range(u64::from(self.cluster.is_running(node)) * 2..4) {
            0 => ("deleted", disk.lose_file(path)),
            1 => ("shortened", disk.cut_file(path, position)),
            // No checksum covers a base offset, so a batch that moves within a gap cannot be detected.
            _ if self.cx.workload.compacts && is_in_base_offset(disk, path, position) => return false,
            _ => ("flipped a bit of", disk.flip_bit(path, position as usize, self.cx.range(0..8) as u32)),
        };
        self.cx.log(format_args!("--- {node:?}: {what} {} (byte {position} of {size})", path.display()));
        result.is_ok()
    }

    /// Flips the lowest bit of one byte of the batch that starts at `offset`.
    pub(crate) fn damage_batch(
        &mut self,
        id: BrokerId,
        at: TopicPartition,
        offset: Offset,
        byte: usize,
    ) -> Checked {
        let disk = self.cluster.machine(Node::Broker(id)).disk.clone();
        let is_target = |batch: &Bytes| BatchHeader::parse(batch).is_ok_and(|it| it.base_offset == offset);
        let found = self.replica_files(id, at).into_iter().filter(is_segment).find_map(|(path, _)| {
            batches(&disk, &path).find(|(_, batch)| is_target(batch)).map(|(start, _)| (path, start))
        });
        let (path, start) = found.ok_or_else(|| format!("broker {id} has no batch at offset {offset}"))?;
        self.mark_impaired(id);
        self.expect_damage(id, at);
        self.destroy(|_| disk.flip_bit(&path, start as usize + byte, 0).expect("the file was just read"))
    }

    /// Damages a leader while its followers are down. It must keep every segment until they are back.
    pub(super) fn damage_last_replica(&mut self) -> Checked<bool> {
        // Compaction replaces segments until the damage is found.
        if self.cx.workload.compacts {
            return Ok(false);
        }
        self.settle()?;
        let Some((at, leader, followers)) = self.roles(ARCHIVE) else { return Ok(false) };
        let segments =
            |it: &Injector| it.replica_files(leader, at).into_iter().filter(is_segment).collect::<Vec<_>>();
        let (node, before) = (Node::Broker(leader), segments(self));
        // The followers must already have the segment, or nothing could repair it.
        let [oldest, _, _, ..] = &before[..] else { return Ok(false) };
        for follower in followers {
            self.restart(follower, ms(4500))?;
        }
        self.wait(ms(500))?;
        if self.cluster.image().partition(at).is_none_or(|state| state.isr != [leader]) {
            return Ok(false);
        }
        self.mark_impaired(leader);
        self.expect_damage(leader, at);
        self.damage_file(node, oldest);
        self.wait(ms(1800))?;
        if self.cx.chance(50) {
            self.restart(node, ms(100))?;
        }
        self.wait(ms(2000))?;
        let after = segments(self);
        for (path, size) in &before {
            let kept = after.iter().any(|it| it.0 == *path && it.1 >= *size);
            ensure!(kept, "broker {leader}, the last eligible replica, discarded data of {}", path.display());
        }
        self.recover().map(|()| true)
    }

    pub(super) fn impair_controller(&mut self, fault: Fault) -> Checked<bool> {
        let id = self.cx.pick(&self.cluster.controller_ids);
        let (node, sole) = (Node::Controller(id), self.cluster.controller_ids.len() == 1);
        let is_combined = self.cx.workload.is_combined;
        if is_combined && fault == Fault::ControllerPowerLoss {
            // The broker would lose data too, which is `BrokerPowerLoss`.
            return Ok(false);
        }
        if !self.is_undisturbed(node) || !self.may_become_unreliable(node) {
            return Ok(false);
        }
        let can_be_spared = self.cluster.checker.quorum.voter_set.ids().len() >= 3;
        let can_recover = can_be_spared || (sole && fault != Fault::ControllerWipe);
        let mut injected = true;
        if fault == Fault::ControllerPowerLoss {
            self.lose_power(node);
        } else if self.cluster.quorum_is_healthy().is_err() || !can_recover {
            return Ok(false);
        } else {
            self.take_down(node)?;
            self.has_impaired_controller = true;
            self.cluster.checker.quorum.damaged.insert(id);
            let machine = self.cluster.machine(node);
            machine.backup = sole.then(|| machine.disk.copy());
            if fault == Fault::ControllerWipe {
                machine.disk = SimDisk::new();
            } else {
                let mut files = machine.disk.files();
                let segments_only = self.cx.chance(40);
                // A node whose identity is damaged needs an operator.
                files.retain(|it| {
                    it.1 > 0 && !it.0.ends_with(META_PROPERTIES) && (!segments_only || is_segment(it))
                });
                injected = self.cx.shuffled(files).pop().is_some_and(|file| self.damage_file(node, &file));
            }
        }
        self.after(self.duration(), Action::Start(node));
        Ok(injected)
    }
}
