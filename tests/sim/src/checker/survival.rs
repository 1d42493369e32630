//! Beyond the fault budget, checks that no node deletes the last copy of a committed record.
//!
//! Copies in `*-damaged`, `*-stray` and `*.torn` count. This is checked on the topic without retention,
//! unless it is compacted.
//!
//! A record that a fault destroys in the new copy of a repair counts as lost to that fault, because the node
//! has already copied and verified it.

use std::collections::BTreeSet;
use std::ops::Range;

use minikafka_model::Offset;
use minikafka_storage::SimDisk;

use crate::context::Checked;
use crate::records::{self, Record};

/// The committed records of one partition that the faults so far have left on some disk.
pub(super) struct Survivors(Vec<Record>);

/// The intact records in all files of a partition, also those that are set aside.
pub(super) fn on_disks<'a>(name: &str, disks: impl Iterator<Item = &'a SimDisk>) -> BTreeSet<Record> {
    let mut found = BTreeSet::new();
    for disk in disks {
        for (path, _) in disk.files() {
            let directory = path.parent().and_then(|it| it.file_name()?.to_str()).unwrap_or_default();
            let kept = directory.split('.').next() == Some(name) && !directory.ends_with("-delete");
            // A segment whose name did not survive a power loss is lost with it.
            let named = !path.ends_with("prepared.log");
            if kept && named && path.extension().is_some_and(|it| it == "log" || it == "torn") {
                found.extend(records::salvage(&disk.content(&path).unwrap_or_default().into()));
            }
        }
    }
    found
}

impl Survivors {
    pub(super) fn new(committed: impl Iterator<Item = Record>, on_disks: &BTreeSet<Record>) -> Survivors {
        Survivors(committed.filter(|record| on_disks.contains(record)).collect())
    }

    /// A follower with a full disk cannot set aside what it truncates.
    pub(super) fn truncated(&mut self, offsets: Range<Offset>) {
        self.0.retain(|record| !offsets.contains(&record.offset));
    }

    pub(super) fn check(&self, on_disks: &BTreeSet<Record>) -> Checked {
        let deleted = self.0.iter().find(|record| !on_disks.contains(record));
        deleted.map_or(Ok(()), |record| Err(format!("a node deleted the last copy of {record:?}")))
    }
}
