//! A voter's durable state. Writes are ordered so that the checkpoint never claims more than the disk holds,
//! and each can be repeated after it failed for lack of space or descriptors.
//!
//! On a full disk, the log is replaced by a snapshot whenever that frees more than 64 KiB. A snapshot that
//! would take more than half of the reserve is postponed for 5 s.

use minikafka_model::{MetadataOffset, WallMs};
use minikafka_raft::{Entry, HardState, RaftLog};

use crate::checkpoint::CheckpointFile;
use crate::error::MetadataLogError;
use crate::metadata_log::MetadataLog;
use crate::snapshot::Snapshot;
use crate::vote_file::{VoteDigest, VoteFile};

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) log: MetadataLog,
    pub(crate) vote: VoteFile,
    pub(crate) checkpoint: CheckpointFile,
}

impl Store {
    pub(crate) fn save_vote(&mut self, state: &HardState) -> Result<(), MetadataLogError> {
        // A follower can learn that a voter set is committed before it has synced that entry.
        if state.voters.as_ref().is_some_and(|set| set.offset >= self.checkpoint.get().synced_end) {
            self.sync()?;
        }
        self.vote.save(state)?;
        self.checkpoint.update(|checkpoint| checkpoint.vote = VoteDigest::of(state))
    }

    pub(crate) fn append(&mut self, entries: &[Entry], now: WallMs) -> Result<(), MetadataLogError> {
        let written = entries.partition_point(|entry| entry.offset < self.log.end());
        self.log.append(&entries[written..], now)
    }

    pub(crate) fn truncate(&mut self, to: MetadataOffset, now: WallMs) -> Result<(), MetadataLogError> {
        self.checkpoint.update(|checkpoint| checkpoint.synced_end = checkpoint.synced_end.min(to))?;
        self.log.truncate(to, now)
    }

    pub(crate) fn sync(&mut self) -> Result<(), MetadataLogError> {
        self.log.sync()?;
        self.checkpoint.update(|checkpoint| checkpoint.synced_end = self.log.end())
    }

    /// Replaces the log by a snapshot.
    pub(crate) fn install(&mut self, snapshot: Snapshot, now: WallMs) -> Result<(), MetadataLogError> {
        let end = snapshot.info.end;
        self.checkpoint.update(|checkpoint| {
            checkpoint.synced_end = checkpoint.synced_end.min(end);
            checkpoint.committed_end = checkpoint.committed_end.min(Some(end));
        })?;
        self.log.replace_by(snapshot, now)?;
        self.sync()
    }
}
