//! Records which changes to a data directory are not synced yet, so that a simulated power loss can drop
//! them.
//!
//! The journal tracks two kinds of change:
//!
//! - A file's *tail* is the part that was appended since its last sync. A sync of the file makes it durable.
//! - A *name change* is a creation, removal or rename. A sync of the parent directory makes it durable. To be
//!   able to undo a removal, the journal keeps the removed file under a hard link.
//!
//! A change is recorded before it is made, and a sync before it returns, so the process can be killed at any
//! point. Anything that the journal does not mention counts as durable. Forgetting a change is therefore
//! always safe: a real kernel may also write it back at any time.
//!
//! The `sync_*` methods of this module only mark changes as durable. They do not sync the real disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use minikafka_storage::Disk;
use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use super::{FileId, FileStat, STATE_DIRECTORY, if_found, walk};
use crate::{OsDisk, VolumeSpace};

const FILE: &str = "journal";
/// The journal is rewritten after this many records.
const REWRITE_AFTER: usize = 20_000;
/// How many unsynced name changes are remembered. Older ones count as durable. This bounds the number of
/// removed files that are kept.
const MAX_NAME_CHANGES: usize = 256;
/// A removed file is kept only if it is smaller than the real disk's free space divided by this. All kept
/// files together then take about a sixteenth of that space at most.
const FREE_SPACE_DIVISOR: u64 = 16 * MAX_NAME_CHANGES as u64;

/// A change to the entries of one directory. Paths are relative to the data directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NameChange {
    /// The sequence number of the change. It also names the link that keeps a removed or replaced file.
    pub(super) id: u64,
    pub(super) path: PathBuf,
    pub(super) kind: NameChangeKind,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum NameChangeKind {
    Created,
    Removed,
    Renamed { from: PathBuf, file: FileId },
}

/// One line of the journal, in JSON.
#[derive(Debug, Serialize, Deserialize)]
enum Record {
    /// The bytes of a file from this position on are not synced. `None` means that the whole file is synced.
    Tail(FileId, Option<u64>),
    Name(NameChange),
    /// The changes with these ids have become durable.
    NamesSynced(Vec<u64>),
}

#[derive(Debug)]
pub(super) struct Journal {
    disk: OsDisk,
    directory: PathBuf,
    file: File,
    /// The number of records since the last rewrite.
    appended: usize,
    next_id: u64,
    /// Where the unsynced part of each file begins.
    pub(super) tails: BTreeMap<FileId, u64>,
    /// The unsynced changes to names, oldest first.
    pub(super) names: VecDeque<NameChange>,
}

impl Journal {
    /// Opens the journal and replays it. Changes that an earlier process did not sync are still unsynced.
    pub(super) fn open(disk: &OsDisk, directory: &Path) -> io::Result<Journal> {
        let path = directory.join(STATE_DIRECTORY).join(FILE);
        let mut file = disk.open_with(&path, OFlags::RDWR | OFlags::CREATE | OFlags::APPEND)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let mut journal = Journal {
            disk: disk.clone(),
            directory: directory.to_owned(),
            file,
            appended: 0,
            next_id: 0,
            tails: BTreeMap::new(),
            names: VecDeque::new(),
        };
        // A kill can leave an incomplete line, whose change was never made.
        let lines = bytes.split(|byte| *byte == b'\n');
        lines.filter_map(|line| serde_json::from_slice(line).ok()).for_each(|record| journal.apply(record));
        if journal.rewrite().is_err() {
            journal.clear();
        }
        Ok(journal)
    }

    fn apply(&mut self, record: Record) {
        match record {
            Record::Tail(file, Some(start)) => drop(self.tails.insert(file, start)),
            Record::Tail(file, None) => drop(self.tails.remove(&file)),
            Record::Name(change) => {
                self.next_id = change.id + 1;
                self.names.push_back(change);
            }
            Record::NamesSynced(ids) => self.names.retain(|change| !ids.contains(&change.id)),
        }
    }

    /// Writes a record and applies it. If the write fails, the journal is cleared, so all changes count as
    /// durable.
    fn append(&mut self, record: Record) {
        if self.appended >= REWRITE_AFTER {
            // The old journal stays valid if this fails.
            let _ = self.rewrite();
        }
        self.appended += 1;
        match encode_line(&record).and_then(|line| self.file.write_all(&line)) {
            Ok(()) => self.apply(record),
            Err(_) => self.clear(),
        }
    }

    /// Compacts the journal file to the unsynced name changes, and the tails of the files that still exist.
    fn rewrite(&mut self) -> io::Result<()> {
        self.appended = 0;
        let kept = self.names.iter().filter_map(|change| FileId::at(&self.disk, &self.kept_file(change.id)));
        let mut existing: BTreeSet<FileId> = kept.collect();
        walk(&self.disk, &self.directory, &mut |_, stat| {
            existing.insert(stat.id);
        })?;
        self.tails.retain(|file, _| existing.contains(file));
        let tails = self.tails.iter().map(|(file, start)| Record::Tail(*file, Some(*start)));
        let records = tails.chain(self.names.iter().cloned().map(Record::Name));
        let lines = records.map(|record| encode_line(&record)).collect::<io::Result<Vec<_>>>()?;
        let path = self.directory.join(STATE_DIRECTORY).join(FILE);
        let temporary = path.with_extension("tmp");
        if_found(self.disk.remove_file(&temporary))?;
        let mut file = self
            .disk
            .open_with(&temporary, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::APPEND)?;
        file.write_all(&lines.concat())?;
        self.disk.rename(&temporary, &path)?;
        self.file = file;
        Ok(())
    }

    /// Marks all changes as durable, and deletes the removed files that were kept.
    pub(super) fn clear(&mut self) {
        if let Err(error) = self.file.set_len(0) {
            tracing::error!("cannot truncate the fault journal in {}: {error}", self.directory.display());
        }
        self.tails.clear();
        for change in std::mem::take(&mut self.names) {
            let _ = self.disk.remove_file(&self.kept_file(change.id));
        }
    }

    /// Records where the unsynced part of a file starts, or with `None` that it has none.
    pub(super) fn set_tail(&mut self, file: FileId, start: Option<u64>) {
        if self.tails.get(&file).copied() != start {
            self.append(Record::Tail(file, start));
        }
    }

    /// The link that keeps the file which a change has removed or replaced.
    pub(super) fn kept_file(&self, id: u64) -> PathBuf {
        self.directory.join(STATE_DIRECTORY).join(format!("removed-{id}"))
    }

    pub(super) fn record_creation(&mut self, path: &Path) {
        self.record_name_change(path, NameChangeKind::Created);
    }

    pub(super) fn record_removal(&mut self, path: &Path) {
        self.record_name_change(path, NameChangeKind::Removed);
    }

    /// Records a rename that is about to happen. Only a rename within one directory can be undone. A move to
    /// another directory counts as a sync of both directories.
    pub(super) fn record_rename(&mut self, from: &Path, to: &Path) {
        // Changes are recorded by path, and the paths below a renamed directory become invalid. So mark those
        // changes as durable first.
        self.sync_below(from);
        self.sync_below(to);
        match (FileId::at(&self.disk, from), from.strip_prefix(&self.directory)) {
            (Some(file), Ok(relative)) if from.parent() == to.parent() => {
                self.record_name_change(to, NameChangeKind::Renamed { from: relative.to_owned(), file });
            }
            _ => [from, to].iter().filter_map(|path| path.parent()).for_each(|dir| self.sync_dir(dir)),
        }
    }

    /// Records a change that is about to happen to `path`. A file that is there now is kept under a hard
    /// link, so that the change can be undone.
    fn record_name_change(&mut self, path: &Path, kind: NameChangeKind) {
        let (Ok(relative), Some(parent)) = (path.strip_prefix(&self.directory), path.parent()) else {
            return;
        };
        if self.names.len() >= MAX_NAME_CHANGES {
            let oldest = self.names[0].id;
            self.sync_names(|change| change.id == oldest);
        }
        let id = self.next_id;
        let kept = self.kept_file(id);
        let _ = self.disk.remove_file(&kept);
        if let Ok(old) = FileStat::at(&self.disk, path) {
            let has_space = |space: VolumeSpace| old.len < space.usable / FREE_SPACE_DIVISOR;
            let may_keep = old.is_regular && VolumeSpace::of_file_system(parent).is_ok_and(has_space);
            if !may_keep || self.disk.hard_link(path, &kept).is_err() {
                // The old entry cannot be kept, so this change cannot be undone. Changes are undone in
                // reverse order, so the earlier ones in the same directory, and below `path`, become durable
                // too.
                self.sync_below(path);
                return self.sync_dir(parent);
            }
        }
        self.append(Record::Name(NameChange { id, path: relative.to_owned(), kind }));
    }

    pub(super) fn sync_dir(&mut self, dir: &Path) {
        self.sync_dir_before(dir, u64::MAX);
    }

    /// The id that the next change to a name will get.
    pub(super) fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Marks the name changes in `dir` as durable, if their ids are below `end`.
    pub(super) fn sync_dir_before(&mut self, dir: &Path, end: u64) {
        if let Ok(dir) = dir.strip_prefix(&self.directory) {
            self.sync_names(|change| change.id < end && change.path.parent() == Some(dir));
        }
    }

    /// Marks the name changes at any depth below `dir` as durable.
    fn sync_below(&mut self, dir: &Path) {
        if let Ok(dir) = dir.strip_prefix(&self.directory) {
            self.sync_names(|change| change.path != dir && change.path.starts_with(dir));
        }
    }

    /// Makes the selected changes durable, and deletes the files that were kept for them.
    fn sync_names(&mut self, selected: impl Fn(&NameChange) -> bool) {
        let ids: Vec<u64> = self.names.iter().filter(|change| selected(change)).map(|it| it.id).collect();
        if !ids.is_empty() {
            self.append(Record::NamesSynced(ids.clone()));
            ids.into_iter().for_each(|id| drop(self.disk.remove_file(&self.kept_file(id))));
        }
    }
}

fn encode_line(record: &Record) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(record)?;
    line.push(b'\n');
    Ok(line)
}
