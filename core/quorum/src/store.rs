//! A voter's durable state: the log, the vote, and the *checkpoint*, which records how much of both is
//! synced.
//!
//! At a start, anything that the checkpoint claims and the disk lacks counts as damage, which costs the voter
//! its vote. So the checkpoint must never claim too much, wherever a crash falls: it is raised after a sync,
//! and lowered before a removal.
//!
//! The engine can repeat each operation after it has failed for lack of space or descriptors.

use minikafka_model::{MetadataOffset, WallMs};
use minikafka_raft::{Entry, HardState, RaftLog};

use crate::checkpoint::CheckpointFile;
use crate::error::MetadataLogError;
use crate::metadata_log::MetadataLog;
use crate::snapshot::Snapshot;
use crate::vote_file::{VoteDigest, VoteFile};

/// The open files of a voter. Its methods change them in an order that is safe against a crash.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) log: MetadataLog,
    pub(crate) vote: VoteFile,
    pub(crate) checkpoint: CheckpointFile,
}

impl Store {
    /// Makes the term, the vote and the committed voter set durable.
    pub(crate) fn save_vote(&mut self, state: &HardState) -> Result<(), MetadataLogError> {
        // A follower can learn that a voter set is committed before it has synced that entry. The vote file
        // must not name an entry that a crash can still lose.
        if state.voters.as_ref().is_some_and(|set| set.offset >= self.checkpoint.get().synced_end) {
            self.sync()?;
        }

        self.vote.save(state)?;
        self.checkpoint.update(|checkpoint| checkpoint.vote = VoteDigest::of(state))
    }

    /// Appends entries without a sync. It skips those that a failed attempt has already written.
    pub(crate) fn append(&mut self, entries: &[Entry], now: WallMs) -> Result<(), MetadataLogError> {
        let written = entries.partition_point(|entry| entry.offset < self.log.end());
        self.log.append(&entries[written..], now)
    }

    /// Removes the entries from `to` on.
    pub(crate) fn truncate(&mut self, to: MetadataOffset, now: WallMs) -> Result<(), MetadataLogError> {
        self.checkpoint.update(|checkpoint| checkpoint.synced_end = checkpoint.synced_end.min(to))?;
        self.log.truncate(to, now)
    }

    /// Makes the log durable, and then records that in the checkpoint.
    pub(crate) fn sync(&mut self) -> Result<(), MetadataLogError> {
        debug_assert!(
            self.checkpoint.get().synced_end <= self.log.end(),
            "the checkpoint is lowered before entries are removed"
        );

        self.log.sync()?;
        self.checkpoint.update(|checkpoint| checkpoint.synced_end = self.log.end())
    }

    /// Replaces the log by a snapshot.
    pub(crate) fn install(&mut self, snapshot: Snapshot, now: WallMs) -> Result<(), MetadataLogError> {
        // The old log may reach beyond the snapshot, and those entries are removed too.
        let end = snapshot.info.end;
        self.checkpoint.update(|checkpoint| {
            checkpoint.synced_end = checkpoint.synced_end.min(end);
            checkpoint.committed_end = checkpoint.committed_end.min(Some(end));
        })?;

        self.log.replace_by(snapshot, now)?;
        self.sync()
    }
}
