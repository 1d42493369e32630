//! `quorum-checkpoint`: a record of what this voter has synced, against which the other files are verified.
//!
//! A log that has lost its last entries still looks valid, and so does an old copy of the vote file. To
//! detect both, the checkpoint stores the log's synced end and a digest of the vote. It is updated after the
//! log or the vote file has been synced, and before the voter sends its acknowledgement or vote.
//!
//! The file has two slots that normally hold the same line, `<CRC-32 in hex> <JSON>`. An update overwrites
//! one slot, syncs, and then copies the line to the other. So a crash leaves at least one slot intact, and
//! an update needs neither a new block nor a file descriptor.
//!
//! A controller directory of format version 1 has no `quorum-checkpoint`, so the first start after an upgrade
//! can only compare the files with each other. It misses a log that lost a few complete batches, and a
//! plausible but wrong vote. An incomplete last batch counts as a torn tail on a sole voter and as damage
//! otherwise.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::{ClusterId, DirectoryId, Founding, MetadataOffset};
use minikafka_raft::HardState;
use minikafka_storage::{Disk, DiskOp, File, MetaProperties, OpenMode};
use serde::{Deserialize, Serialize};

use crate::error::{At, MetadataLogError};
use crate::files;
use crate::vote_file::VoteDigest;

/// The name of the checkpoint file.
pub const CHECKPOINT_FILE: &str = "quorum-checkpoint";
/// The format version of a slot's JSON.
const VERSION: u16 = 1;
/// The size of each of the two slots.
const SLOT_BYTES: usize = 4096;

/// The content of one slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    version: u16,
    /// Increases with each update. Its lowest bit is the slot that the update writes first.
    sequence: u64,
    /// This and the next two fields repeat `meta.properties`, which has no checksum of its own.
    cluster_id: String,
    node_id: i32,
    directory_id: DirectoryId,
    /// The directory id in the quorum. It can differ from `directory_id` in a broker's directory.
    pub(crate) voter_id: DirectoryId,
    /// Every entry below this offset is durable, in the log or in a snapshot.
    pub(crate) synced_end: MetadataOffset,
    /// Every entry below this offset is durable and committed. `None` if an older release wrote the file
    /// last.
    pub(crate) committed_end: Option<MetadataOffset>,
    /// The *founding* of the committed entries: the identity that a cluster gets when it is created, which
    /// tells it from another cluster with the same cluster id. It is stored here so that it survives damage
    /// to the log.
    pub(crate) founding: Option<Founding>,
    /// A summary of the vote file as it was last synced.
    pub(crate) vote: VoteDigest,
    /// The `N` of the directory `metadata-damaged.N` to which this voter last moved damaged files, if any.
    pub(crate) damaged_dir: Option<u32>,
    /// Whether the directory is being formatted. After a crash, the next start finishes the formatting.
    pub(crate) formatting: bool,
}

impl Checkpoint {
    /// The checkpoint of a voter that has synced nothing.
    pub(crate) fn new(meta: MetaProperties) -> Checkpoint {
        Checkpoint {
            version: VERSION,
            sequence: 0,
            cluster_id: meta.cluster.0,
            node_id: meta.node,
            directory_id: meta.directory,
            voter_id: meta.directory,
            synced_end: MetadataOffset::ZERO,
            committed_end: None,
            founding: None,
            vote: VoteDigest::of(&HardState::default()),
            damaged_dir: None,
            formatting: false,
        }
    }

    /// Returns the content that `meta.properties` must have.
    pub(crate) fn meta(&self) -> MetaProperties {
        let cluster = ClusterId(self.cluster_id.clone());
        MetaProperties { cluster, node: self.node_id, directory: self.directory_id }
    }

    /// Reads the newest intact slot; `None` if there is no file.
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Checkpoint>, MetadataLogError> {
        let path = directory.join(CHECKPOINT_FILE);
        let Some(bytes) = files::read(disk, &path)? else { return Ok(None) };

        // A torn slot is skipped. One that is intact but not understood is an error.
        let mut slots = Vec::new();
        for json in bytes.chunks(SLOT_BYTES).take(2).filter_map(verified_json) {
            let slot = serde_json::from_str::<Checkpoint>(json).ok().filter(|slot| slot.version == VERSION);
            slots.push(
                slot.ok_or_else(|| MetadataLogError::unsupported(&path, "written by a newer version"))?,
            );
        }

        // `record_commit` raises the commit offset in one slot, without a new sequence number.
        let newest = slots.into_iter().max_by_key(|slot| (slot.sequence, slot.committed_end));
        newest.map(Some).ok_or_else(|| MetadataLogError::damaged(&path, "no slot matches its checksum"))
    }

    /// The byte position of the slot that the update to this sequence number writes first, and syncs.
    fn synced_slot(&self) -> u64 {
        if self.sequence.is_multiple_of(2) { 0 } else { SLOT_BYTES as u64 }
    }

    /// The byte position of the other slot. The next update overwrites this one first, so that a torn write
    /// never hits the only durable copy.
    fn unsynced_slot(&self) -> u64 {
        SLOT_BYTES as u64 - self.synced_slot()
    }

    /// Encodes the checkpoint as the line of a slot. `path` is used only in errors.
    fn line(&self, path: &Path) -> Result<Vec<u8>, MetadataLogError> {
        let json = serde_json::to_string(self).map_err(|error| MetadataLogError::unsupported(path, error))?;
        let line = format!("{:08x} {json}\n", crc32fast::hash(json.as_bytes()));
        if line.len() > SLOT_BYTES {
            return Err(MetadataLogError::unsupported(path, "the cluster id is too long"));
        }
        Ok(line.into_bytes())
    }
}

/// Returns the JSON in a slot's first line, if it matches its checksum. The rest of the slot is padding or
/// left over from longer lines.
fn verified_json(slot: &[u8]) -> Option<&str> {
    let line = slot.split(|byte| *byte == b'\n').next()?;
    let (checksum, json) = str::from_utf8(line).ok()?.split_once(' ')?;
    let is_intact = u32::from_str_radix(checksum, 16) == Ok(crc32fast::hash(json.as_bytes()));
    if is_intact { Some(json) } else { None }
}

/// The open checkpoint file.
#[derive(Debug)]
pub(crate) struct CheckpointFile {
    path: PathBuf,
    file: Arc<dyn File>,
    /// The newest content. It is durable, except for a commit offset from `record_commit`.
    current: Checkpoint,
}

impl CheckpointFile {
    /// Creates or atomically replaces the file.
    pub(crate) fn create(
        disk: &dyn Disk,
        directory: &Path,
        current: Checkpoint,
    ) -> Result<CheckpointFile, MetadataLogError> {
        let path = directory.join(CHECKPOINT_FILE);
        let mut slot = current.line(&path)?;
        slot.resize(SLOT_BYTES, b' ');
        files::replace(disk, &path, &slot.repeat(2))?;

        let file = disk.open(&path, OpenMode::ReadWrite).at(DiskOp::Open, &path)?;
        Ok(CheckpointFile { path, file, current })
    }

    pub(crate) fn get(&self) -> &Checkpoint {
        &self.current
    }

    /// Changes the checkpoint durably.
    pub(crate) fn update(&mut self, change: impl FnOnce(&mut Checkpoint)) -> Result<(), MetadataLogError> {
        let mut next = self.current.clone();
        change(&mut next);
        if next == self.current {
            return Ok(());
        }

        next.sequence += 1;
        let line = next.line(&self.path)?;
        self.file.write_at(&line, next.synced_slot()).at(DiskOp::Write, &self.path)?;
        self.file.sync().at(DiskOp::Sync, &self.path)?;
        self.current = next;

        // The second copy guards against later damage to the first, and needs no sync of its own.
        self.file.write_at(&line, self.current.unsynced_slot()).at(DiskOp::Write, &self.path)
    }

    /// Raises the commit offset without a sync, so a power failure before the next update can lose the new
    /// value. It is written to the slot that the last update did not sync. If that write is torn, the other
    /// slot is still intact.
    pub(crate) fn record_commit(&mut self, end: MetadataOffset) -> Result<(), MetadataLogError> {
        // A majority of other voters can commit entries that this voter has not synced.
        let committed_end = Some(end.min(self.current.synced_end));
        if committed_end <= self.current.committed_end {
            return Ok(());
        }

        let next = Checkpoint { committed_end, ..self.current.clone() };
        self.file.write_at(&next.line(&self.path)?, next.unsynced_slot()).at(DiskOp::Write, &self.path)?;
        self.current = next;
        Ok(())
    }

    /// Makes the second copy of the last update durable too.
    pub(crate) fn sync(&self) -> Result<(), MetadataLogError> {
        self.file.sync().at(DiskOp::Sync, &self.path)
    }
}
