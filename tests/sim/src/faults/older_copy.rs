//! Empties the directory of a stopped broker, or replaces it by an older copy or by a former directory.
//!
//! `rm -r DIR/*` spares the hidden files, among them the clean shutdown marker. Only that marker can reveal a
//! copy. Without it the records are safe only while another replica is eligible, and a missed transaction
//! marker goes unnoticed, as in Kafka.
//!
//! No committed record may be lost. If transactions are compacted, the broker must therefore stop cleanly and
//! keep its hidden files. So must a last leader, and all brokers then start within 1.5 s. A former
//! directory has none of these limits, because the controller recognizes it.
//!
//! Between a copy and its restore, the operator moves replicas, adds partitions, deletes records and topics
//! and changes settings, and disks fill.

use std::path::{Path, PathBuf};

use minikafka_model::BrokerId;
use minikafka_storage::{CLEAN_SHUTDOWN_FILE, META_PROPERTIES, SimDisk};

use super::{Action, Injector};
use crate::context::Checked;
use crate::coverage::{Event, Fault};
use crate::message::Node;
use crate::setup::{DATA_DIR, SESSION, Workload, ms};

/// What is removed from a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removed {
    Everything,
    /// `rm -r DIR/*`.
    VisibleFiles,
    /// `rm -r DIR/*-*`, which also spares `meta.properties`.
    LogsAndCheckpoints,
    /// `rm -r DIR/*/`.
    Logs,
}

impl Removed {
    fn includes(self, file: &Path) -> bool {
        match self {
            Removed::Everything => true,
            Removed::VisibleFiles => !is_hidden(file),
            Removed::LogsAndCheckpoints => !is_hidden(file) && !file.ends_with(META_PROPERTIES),
            Removed::Logs => file.parent() != Some(Path::new(DATA_DIR)),
        }
    }
}

fn is_hidden(file: &Path) -> bool {
    file.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'))
}

fn paths(disk: &SimDisk) -> impl Iterator<Item = PathBuf> + use<> {
    disk.files().into_iter().map(|(path, _)| path)
}

/// Removes some files, and takes the same kinds from a copy.
pub(crate) struct Replacement {
    pub(crate) removed: Removed,
    pub(crate) copy: Option<SimDisk>,
}

impl Replacement {
    fn apply_to(&self, current: &SimDisk) -> SimDisk {
        let result = SimDisk::new();
        let take =
            |from: &SimDisk, path: PathBuf| result.put(&path, &from.content(&path).expect("it is listed"));

        paths(current).filter(|path| !self.removed.includes(path)).for_each(|path| take(current, path));
        if let Some(copy) = &self.copy {
            paths(copy).filter(|path| self.removed.includes(path)).for_each(|path| take(copy, path));
        }
        result
    }
}

impl Injector {
    /// Changes the files of a stopped broker.
    pub(crate) fn replace_files(&mut self, id: BrokerId, replacement: &Replacement) -> Checked {
        let node = Node::Broker(id);
        ensure!(!self.cluster.is_running(node), "broker {id} is running");
        let source = if replacement.copy.is_some() { "an older copy" } else { "nothing" };
        self.cx.log(format_args!("--- {node:?}: {:?} replaced by {source}", replacement.removed));
        self.cx.count(match replacement.removed {
            Removed::Everything => Event::HiddenFilesReplaced,
            _ => Event::HiddenFilesSpared,
        });

        self.mark_impaired(id);
        self.cluster.checker.wiped = Some(id);
        self.destroy(|it| {
            let machine = it.cluster.machine(node);
            machine.disk = replacement.apply_to(&machine.disk);
        })
    }

    /// One broker of a healthy cluster. With ELR, other faults go on while it recovers.
    pub(super) fn replace_directory(&mut self, fault: Fault) -> Checked<bool> {
        let id = self.pick_broker();
        let node = Node::Broker(id);
        let mut replacement = self.prepare_replacement(id, fault)?;
        self.settle()?;

        let must_be_noticed =
            self.cx.workload.compacts && self.cx.workload.has_transactions && fault != Fault::FormerDirectory;
        if replacement.copy.is_some() && !must_be_noticed && self.cx.chance(50) {
            replacement.removed = Removed::Everything;
        }
        // Not for a last leader: its checkpoints would show a tail that no follower has, which needs the
        // operator.
        if replacement.copy.is_none() && self.cx.chance(30) {
            replacement.removed = Removed::Logs;
        }
        if must_be_noticed || replacement.removed == Removed::Logs || self.cx.chance(70) {
            self.stop(node)?;
        } else {
            self.cluster.kill(node);
        }
        self.replace_files(id, &replacement)?;

        self.after(self.duration() / 2, Action::Start(node));
        self.disturb_restored_broker(id, &replacement)?;
        if !self.cx.setup.elr {
            self.recover()?;
        }
        Ok(true)
    }

    /// The broker that stops last, so that no other replica may be eligible. The others keep their logs, and
    /// return within the time for which it waits.
    pub(super) fn replace_last_leaders_directory(&mut self, fault: Fault) -> Checked<bool> {
        let id = self.pick_broker();
        let node = Node::Broker(id);
        let replacement = self.prepare_replacement(id, fault)?;
        self.settle()?;

        let others = self.cx.shuffled(self.cluster.broker_ids.iter().copied().filter(|other| *other != id));
        for other in others.iter().copied().map(Node::Broker) {
            self.work_during_restore()?;
            if self.cx.chance(70) {
                self.cluster.kill(other);
            } else {
                self.stop(other)?;
            }
            self.wait(self.cx.millis(0..self.cx.pick(&[1, 300, 2000])))?;
        }
        self.wait(SESSION + ms(300))?;
        self.stop(node)?;
        let marker = Path::new(DATA_DIR).join(CLEAN_SHUTDOWN_FILE);
        ensure!(self.cluster.machine(node).disk.content(&marker).is_ok(), "{node:?} did not stop cleanly");
        self.replace_files(id, &replacement)?;

        let spread_ms = if fault == Fault::LastLeadersFormerDirectory { 15_000 } else { 1500 };
        for broker in others.into_iter().chain([id]) {
            self.after(self.cx.millis(0..spread_ms), Action::Start(Node::Broker(broker)));
        }
        self.disturb_restored_broker(id, &replacement)?;
        self.recover().map(|()| true)
    }

    /// A copy is taken at once, and the operator then works on.
    fn prepare_replacement(&mut self, id: BrokerId, fault: Fault) -> Checked<Replacement> {
        if matches!(fault, Fault::BrokerEmptied | Fault::LastLeaderEmptied) {
            let removed = self.cx.pick(&[Removed::VisibleFiles, Removed::LogsAndCheckpoints]);
            self.work_after_backup()?;
            return Ok(Replacement { removed, copy: None });
        }

        let copy = self.copy_directory(id)?;
        let is_former = matches!(fault, Fault::FormerDirectory | Fault::LastLeadersFormerDirectory);
        if is_former {
            self.run_on_empty_directory(id)?;
        }
        self.work_after_backup()?;
        let removed = if is_former { Removed::Everything } else { Removed::VisibleFiles };
        Ok(Replacement { removed, copy: Some(copy) })
    }

    /// Copies the directory of a broker that is stopped, cut off or healthy.
    pub(super) fn copy_directory(&mut self, id: BrokerId) -> Checked<SimDisk> {
        let node = Node::Broker(id);
        self.recover()?;
        match self.cx.range(0..3) {
            0 => {
                self.stop(node)?;
                self.after(ms(50), Action::Start(node));
            }
            // As a leader it gathers a tail, which it truncates after the copy.
            1 => {
                self.isolate(node, |_| true, ms(2500));
                self.wait(ms(1000))?;
            }
            _ => {}
        }
        Ok(self.cluster.machine(node).disk.copy())
    }

    /// Waits for the finalization, if there is to be one. The manual allows that only in a healthy cluster.
    pub(super) fn await_upgrade(&mut self) -> Checked {
        self.eventually(|it| {
            let stays_unfinalized = it.cx.workload.upgraded_at == Workload::NEVER;
            ensure!(
                stays_unfinalized || it.cluster.image().tracks_directories(),
                "the upgrade is not finalized"
            );
            Ok(())
        })
    }

    /// Restarts a broker without its disk, and lets it catch up.
    pub(super) fn run_on_empty_directory(&mut self, id: BrokerId) -> Checked {
        self.await_upgrade()?;
        self.settle()?;

        self.stop(Node::Broker(id))?;
        self.replace_files(id, &Replacement { removed: Removed::Everything, copy: None })?;
        self.after(ms(50), Action::Start(Node::Broker(id)));
        self.recover()
    }

    /// While the broker starts, the operator works. It may also run out of space, or crash and be restored
    /// again.
    fn disturb_restored_broker(&mut self, id: BrokerId, replacement: &Replacement) -> Checked {
        let node = Node::Broker(id);
        let is_combined = self.cluster.network.other_role(node).is_some();
        for _ in 0..3 {
            self.work_during_restore()?;
            self.wait(self.cx.millis(0..800))?;
        }
        // Without its controller, the others might not return in time.
        if is_combined || !self.is_undisturbed(node) {
            return Ok(());
        }

        if self.cx.chance(20) {
            self.exhaust(node, Fault::FullDisk);
        } else if self.cx.chance(30) {
            self.cluster.kill(node);
            let has_stale_marker = paths(&self.cluster.machine(node).disk).any(|path| is_hidden(&path));
            if has_stale_marker && replacement.removed != Removed::Everything && self.cx.chance(50) {
                self.replace_files(id, replacement)?;
            }
            self.after(self.cx.millis(50..300), Action::Start(node));
        }
        Ok(())
    }
}
