//! Stores the ids of the broker's incarnations in its log directory, so that the controllers can tell an older
//! copy of the directory from a start that was interrupted.
//!
//! Each start appends its id *before* it registers. So whichever incarnation has registered last, the directory on
//! which it ran lists it, and no earlier copy does. Once a start has seen its own registration, the earlier ids
//! are of no use, and are dropped.

use std::path::{Path, PathBuf};

use minikafka_model::IncarnationId;
use minikafka_storage::{Disk, DiskOp, FileWrite, LogError};

use crate::checked_line;
use crate::io_error::io_error;

/// The name makes it a checkpoint, for which a full disk has reserved space.
const FILE_NAME: &str = "minikafka-incarnation-checkpoint";
/// The most ids in the file. Each start that finds no controller adds one.
const MAX_IDS: usize = 1024;
/// The size of a file with that many ids, rounded up.
const MAX_BYTES: usize = 32 << 10;

/// The file, with a cache of its content.
#[derive(Debug)]
pub(crate) struct IncarnationFile {
    path: PathBuf,
    /// What the file lists, oldest first.
    stored: Vec<IncarnationId>,
    /// Whether the file was damaged at this start, so that the earlier incarnations are unknown.
    was_damaged: bool,
    /// This process's incarnation, if it is stored.
    own: Option<IncarnationId>,
}

impl IncarnationFile {
    /// Reads the file from the log directory `dir`. A missing file lists no ids.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<IncarnationFile, LogError> {
        let path = dir.join(FILE_NAME);
        let stored = if disk.exists(&path).map_err(io_error(DiskOp::List, dir))? {
            checked_line::read_up_to(disk, &path, MAX_BYTES)?.and_then(|line| decode(&line))
        } else {
            Some(Vec::new())
        };
        Ok(IncarnationFile {
            path,
            was_damaged: stored.is_none(),
            stored: stored.unwrap_or_default(),
            own: None,
        })
    }

    /// The ids to register with, or `None` if the file was damaged.
    pub(crate) fn stored(&self) -> Option<Vec<IncarnationId>> {
        if self.was_damaged { None } else { Some(self.stored.clone()) }
    }

    /// Adds the id of this process.
    pub(crate) fn append(&mut self, disk: &dyn Disk, own: IncarnationId) -> Result<(), LogError> {
        // Without the earlier ids, an interrupted start would make the directory look like an older copy.
        if self.was_damaged {
            return Ok(());
        }

        let mut ids = self.stored.clone();
        if ids.len() == MAX_IDS {
            // The first is the last one that is known to have registered.
            ids.remove(1);
        }
        ids.push(own);
        self.write(disk, ids)?;
        self.own = Some(own);
        Ok(())
    }

    /// Drops the ids before this process's, once that has registered as `registered`.
    pub(crate) fn confirm(&mut self, disk: &dyn Disk, registered: IncarnationId) -> Result<(), LogError> {
        let is_obsolete = self.was_damaged || (self.own == Some(registered) && self.stored.len() > 1);
        if is_obsolete { self.write(disk, vec![registered]) } else { Ok(()) }
    }

    fn write(&mut self, disk: &dyn Disk, ids: Vec<IncarnationId>) -> Result<(), LogError> {
        let line = Vec::from_iter(ids.iter().map(ToString::to_string)).join(" ");
        FileWrite { path: self.path.clone(), bytes: checked_line::encode(&line) }.run(disk)?;
        self.stored = ids;
        Ok(())
    }
}

fn decode(line: &str) -> Option<Vec<IncarnationId>> {
    line.split(' ').map(|id| id.parse().ok().map(IncarnationId)).collect()
}

#[cfg(test)]
mod tests {
    use minikafka_model::Uuid;
    use minikafka_storage::{SimDisk, SimFault};

    use super::*;

    const DIR: &str = "/data";

    fn id(number: u128) -> IncarnationId {
        IncarnationId(Uuid(number))
    }

    fn start(disk: &SimDisk, number: u128) -> IncarnationFile {
        let mut file = IncarnationFile::read(disk, Path::new(DIR)).unwrap();
        file.append(disk, id(number)).unwrap();
        file
    }

    fn new_disk() -> SimDisk {
        let disk = SimDisk::new();
        disk.create_dir(Path::new(DIR)).unwrap();
        disk
    }

    #[test]
    fn the_last_registered_id_outlasts_any_number_of_failed_starts() {
        let disk = new_disk();
        start(&disk, 1);
        start(&disk, 2).confirm(&disk, id(2)).unwrap();
        assert_eq!(start(&disk, 3).stored(), Some(vec![id(2), id(3)]));

        let mut file = start(&disk, 4);
        (5..MAX_IDS as u128 + 10).for_each(|number| file.append(&disk, id(number)).unwrap());
        let stored = start(&disk, 9999).stored().unwrap();
        assert_eq!((stored.len(), stored[0], stored[MAX_IDS - 1]), (MAX_IDS, id(2), id(9999)));
    }

    #[test]
    fn a_full_disk_keeps_the_earlier_id() {
        let disk = new_disk();
        start(&disk, 1);
        let mut file = IncarnationFile::read(&disk, Path::new(DIR)).unwrap();
        disk.set_exhausted(Some(SimFault::NoSpace));
        assert!(file.append(&disk, id(2)).is_err());
        disk.set_exhausted(None);

        file.confirm(&disk, id(2)).unwrap();
        assert_eq!(start(&disk, 3).stored(), Some(vec![id(1), id(3)]));
    }

    #[test]
    fn a_damaged_file_is_no_evidence_until_a_start_has_registered() {
        let disk = new_disk();
        let path = start(&disk, 1).path;
        disk.flip_bit(&path, 5, 0).unwrap();
        assert_eq!(start(&disk, 2).stored(), None);

        let mut file = start(&disk, 3);
        assert_eq!(file.stored(), None);
        file.confirm(&disk, id(3)).unwrap();
        assert_eq!(start(&disk, 4).stored(), Some(vec![id(3), id(4)]));
    }
}
