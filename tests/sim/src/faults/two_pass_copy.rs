//! Moves nodes to other disks in the usual two passes: one while they run, and one after a clean stop. The
//! second pass overwrites and adds files, and removes none.
//!
//! No file is missing, so any number of nodes may move at once. Each log must open exactly as its original
//! does, and none may count as damaged.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::{BrokerId, Offset, WallMs};
use minikafka_storage::{
    AbortedTransaction, CLEAN_SHUTDOWN_FILE, Disk, Log, LogConfig, LogDirectory, LogError, PartitionDir,
    ReadLimit, SimDisk,
};

use super::{Action, Injector};
use crate::context::Checked;
use crate::coverage::Event;
use crate::message::Node;
use crate::setup::{DATA_DIR, ms};

/// What a log serves.
#[derive(PartialEq)]
struct Served {
    start: Offset,
    end: Offset,
    batches: Bytes,
    aborted: Vec<AbortedTransaction>,
}

fn served(log: &Log) -> Result<Served, LogError> {
    let (reader, start, end) = (log.reader(), log.start_offset(), log.end_offset());
    let (mut next, mut batches, mut aborted) = (start, Vec::new(), Vec::new());
    while next < end {
        let read = reader.read(next, ReadLimit { max_bytes: 1 << 20, upto: end, at_least_one: true })?;
        aborted.extend(reader.aborted_transactions(&read)?);
        batches.extend_from_slice(&read.records);
        next = read.end.unwrap_or(end);
    }
    Ok(Served { start, end, batches: batches.into(), aborted })
}

/// Runs `cp -a FROM/. TO`.
pub(crate) fn copy_files(from: &SimDisk, to: &SimDisk) {
    for (path, _) in from.files() {
        to.put(&path, &from.content(&path).expect("it is listed"));
    }
}

/// Opens the logs on a copy of a broker's disk.
fn open_logs(id: BrokerId, disk: &SimDisk, now: WallMs) -> Checked<BTreeMap<String, Checked<Served>>> {
    let disk: Arc<dyn Disk> = Arc::new(disk.copy());
    let (directory, contents) =
        LogDirectory::open(&disk, Path::new(DATA_DIR), None, id.0).map_err(|it| it.to_string())?;
    let open = |dir: &PartitionDir| served(&directory.open_partition(dir, LogConfig::default(), now)?.0);
    let logs = contents.partitions.iter();
    Ok(logs.map(|dir| (dir.path.display().to_string(), open(dir).map_err(|it| it.to_string()))).collect())
}

impl Injector {
    pub(super) fn copy_in_two_passes(&mut self) -> Checked<bool> {
        self.settle()?;
        let mut nodes = self.cx.shuffled(self.processes());
        nodes.truncate(self.cx.range(1..nodes.len() as u64 + 1) as usize);
        // Brokers need the controllers to hand their partitions over.
        nodes.sort_by_key(|node| matches!(node, Node::Controller(_)));

        if let Node::Broker(id) = nodes[0] {
            self.prepare_leftovers(id)?;
        }
        let roles = nodes.iter().flat_map(|node| self.cluster.roles(*node));
        let first_passes = Vec::from_iter(roles.map(|role| (role, self.cluster.machines[&role].disk.copy())));
        self.work_after_backup()?;
        self.settle()?;

        for node in &nodes {
            self.stop(*node)?;
        }
        for (role, first_pass) in first_passes {
            self.finish_copy(role, &first_pass)?;
        }
        for node in nodes {
            self.after(self.cx.millis(0..1500), Action::Start(node));
        }
        self.recover().map(|()| true)
    }

    /// Lets the first pass find a tail that the broker then truncates, or a repair that then ends.
    fn prepare_leftovers(&mut self, id: BrokerId) -> Checked {
        let node = Node::Broker(id);
        match self.cx.range(0..3) {
            0 => {
                self.isolate(node, |_| true, ms(2500));
                self.wait(ms(1500))
            }
            1 => {
                self.mark_impaired(id);
                self.damage_replica(id)?;
                if !self.cluster.is_running(node) {
                    self.perform(Action::Start(node))?;
                }

                let deadline = self.cx.now().after(ms(3000));
                let is_copying = |it: &Injector| {
                    let files = it.cluster.machines[&node].disk.files();
                    files.iter().any(|(path, _)| path.to_string_lossy().contains("-damaged/"))
                };
                while self.cx.now() < deadline && !is_copying(self) {
                    self.wait(ms(20))?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Copies the disk of a stopped node over `first_pass`, and gives the node the result.
    pub(crate) fn finish_copy(&mut self, node: Node, first_pass: &SimDisk) -> Checked {
        ensure!(!self.cluster.is_running(node), "{node:?} is running");
        self.cx.log(format_args!("--- {node:?} moves to a copy that was made in two passes"));
        let copy = first_pass.copy();
        let original = std::mem::replace(&mut self.cluster.machine(node).disk, copy.clone());
        copy_files(&original, &copy);

        let Node::Broker(id) = node else { return Ok(()) };
        let marker = Path::new(DATA_DIR).join(CLEAN_SHUTDOWN_FILE);
        ensure!(original.content(&marker).is_ok(), "{node:?} did not stop cleanly");
        if copy.files().iter().any(|(path, _)| {
            path.extension().is_some_and(|it| it == "log") && original.content(path).is_err()
        }) {
            self.cx.count(Event::SegmentLeftOver);
        }

        let now = self.cx.clocks().wall;
        let copied = open_logs(id, &copy, now)?;
        for (name, expected) in open_logs(id, &original, now)? {
            let problem = match (&copied[&name], &expected) {
                (Err(error), _) => error.clone(),
                (Ok(copy), Ok(original)) if copy.aborted != original.aborted => {
                    let extra = copy.aborted.iter().find(|it| !original.aborted.contains(it));
                    let missing = original.aborted.iter().find(|it| !copy.aborted.contains(it));
                    format!("it has the extra abort {extra:?}, and lacks {missing:?}")
                }
                _ => "it serves other records".to_owned(),
            };
            ensure!(
                copied[&name] == expected,
                "the copy of {name} on {node:?} differs from its original: {problem}"
            );
        }
        Ok(())
    }
}
