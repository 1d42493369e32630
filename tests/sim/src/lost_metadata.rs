//! Puts older copies of all controllers back. Their history ends at the copy, and so does the checker's.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use minikafka_model::TopicPartition;
use minikafka_storage::SimDisk;

use crate::checker::QuorumChecker;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::context::Checked;
use crate::coverage::Event;
use crate::message::Node;

/// The directories of all controllers at one moment.
pub struct ControllerBackup {
    disks: Vec<(Node, SimDisk)>,
    quorum: QuorumChecker,
}

pub(crate) struct LostMetadata {
    /// The segments that each broker had at the restore.
    segments: BTreeMap<Node, Vec<(PathBuf, u64)>>,
    /// The brokers that have exited because of the loss, and wait for the operator.
    pub(crate) exited: BTreeSet<Node>,
    /// Whether any broker has done so.
    pub(crate) is_found: bool,
}

/// The segments outside deleted partitions, with their sizes.
fn segments(disk: &SimDisk) -> Vec<(PathBuf, u64)> {
    let mut files = disk.files();
    files.retain(|(path, _)| {
        let path = path.to_string_lossy();
        path.ends_with(".log") && !path.contains("-delete/")
    });
    files
}

impl Cluster {
    pub(crate) fn copy_controllers(&self) -> Checked<ControllerBackup> {
        // An entry that is not committed yet would be committed in both histories.
        self.quorum_is_healthy()?;
        let nodes = self.controller_ids.iter().copied().map(Node::Controller);
        Ok(ControllerBackup {
            disks: nodes.map(|node| (node, self.machines[&node].disk.copy())).collect(),
            quorum: self.checker.quorum.clone(),
        })
    }

    /// All nodes must be down.
    pub(crate) fn restore_controllers(&mut self, backup: ControllerBackup) -> Checked {
        ensure!(self.machines.values().all(|it| it.process.is_none()), "a node is still running");
        for (node, disk) in backup.disks {
            self.machine(node).disk = disk;
        }
        let brokers = self.broker_ids.iter().copied().map(Node::Broker);
        self.lost_metadata = Some(LostMetadata {
            segments: brokers.map(|node| (node, segments(&self.machines[&node].disk))).collect(),
            exited: BTreeSet::new(),
            is_found: false,
        });

        let before = self.partitions();
        self.checker.restore_metadata(backup.quorum);
        self.count_survivors();
        let after = self.partitions();

        for (at, client) in &mut self.clients {
            if !before.contains(at) || !after.contains(at) {
                *client = Client::Stopped;
            }
        }
        after.difference(&before).for_each(|at| self.add_clients(*at));
        Ok(())
    }

    /// A broker exits, and says that it has changed no log.
    pub(crate) fn loss_found(&mut self, node: Node, error: &str) -> Checked {
        let Some(lost) = &mut self.lost_metadata else { return Err(format!("the process exits: {error}")) };
        ensure!(lost.segments[&node] == segments(&self.machines[&node].disk), "it changed a log: {error}");
        self.cx.count(Event::MetadataLossFound);
        lost.exited.insert(node);
        lost.is_found = true;
        Ok(())
    }

    fn partitions(&self) -> BTreeSet<TopicPartition> {
        self.image().partitions().map(|(at, _)| at).collect()
    }
}
