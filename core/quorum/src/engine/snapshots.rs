//! When a controller takes a snapshot of its committed metadata, and how it installs the leader's (KIP-630).
//!
//! Each controller decides for itself, after each sync. A snapshot is due in three cases:
//!
//! - **Size.** The entries since the last one reach `metadata.log.max.record.bytes.between.snapshots`.
//! - **Age.** The first of them was applied `metadata.log.max.snapshot.interval.ms` ago.
//! - **Space.** The disk is full, and the log takes clearly more space than a snapshot does.
//!
//! On a full disk, writes draw on the *reserve*: space that was held back for them (`space.rs`).

use std::time::Duration;

use bytes::Bytes;
use minikafka_metadata::encode_snapshot;
use minikafka_model::{Mono, Now};
use minikafka_raft::{self as raft, RaftLog, SnapshotInfo};
use minikafka_storage::LogError;

use super::state::{Engine, Voter};
use crate::committed::Committed;
use crate::error::{MetadataLogError, QuorumError};
use crate::snapshot::MAX_SNAPSHOT_BYTES;

/// The wait before a failed snapshot is repeated.
const SNAPSHOT_BACKOFF: Duration = Duration::from_secs(5);
/// A log up to this size keeps its segment after a snapshot, because a new one would take as much space.
const DISK_BLOCK_BYTES: u64 = 4096;
/// On a full disk, the log must exceed its snapshot by a quarter of `reserve_bytes` before it is replaced.
const MARGINS_PER_RESERVE: u64 = 4;

impl<R> Engine<R> {
    /// Takes a snapshot if one is due. A lack of space or descriptors only postpones it.
    pub(super) fn maybe_take_snapshot(&mut self, now: Now) -> Result<(), QuorumError> {
        self.note_first_change(now.mono);
        let may_try = self.is_running() && now.mono >= self.snapshot_retry_at;
        let is_due = self.is_due_by_size() || self.is_due_by_age(now.mono) || self.is_due_for_space();
        if !may_try || !is_due {
            return Ok(());
        }

        match self.take_snapshot(now) {
            // The log still has the entries, so the controller carries on.
            Err(error) if error.is_resource_exhaustion() => {
                self.snapshot_retry_at = now.mono.after(SNAPSHOT_BACKOFF);
                self.report("snapshot-postponed", format!("postponed a metadata snapshot: {error}"));
            }
            other => other?,
        }

        // Even a failed attempt may have moved the log start.
        self.step(now, raft::Input::Trimmed { start: self.log().start() });
        Ok(())
    }

    /// Starts the snapshot interval when the first entry after a snapshot has been applied.
    fn note_first_change(&mut self, now: Mono) {
        if !self.has_changes_since_snapshot() {
            self.changed_since = None;
        } else if self.changed_since.is_none() {
            self.changed_since = Some(now);
        }
    }

    fn has_changes_since_snapshot(&self) -> bool {
        self.voter.committed.bytes_since_snapshot > 0
    }

    fn is_due_by_size(&self) -> bool {
        self.voter.committed.bytes_since_snapshot >= self.directory.config.snapshot_bytes
    }

    /// Whether the oldest change that is in no snapshot has reached the snapshot interval. An interval of
    /// zero switches this off. If the interval counted from the last snapshot, a change after a quiet time
    /// would vanish into a snapshot at once, and a broker that restarts could not replay it.
    fn is_due_by_age(&self, now: Mono) -> bool {
        let interval = self.directory.config.snapshot_interval;
        !interval.is_zero() && self.changed_since.is_some_and(|since| now.since(since) >= interval)
    }

    /// Whether the disk is full, and replacing the log would give space back to the reserve. The margin keeps
    /// a small cluster from writing a snapshot after every entry.
    fn is_due_for_space(&self) -> bool {
        let margin = self.directory.config.reserve_bytes / MARGINS_PER_RESERVE;
        self.stats.disk_full
            && self.has_changes_since_snapshot()
            && self.log().size() > self.log().snapshot_size() + margin
    }

    /// Writes a snapshot of the committed image and moves the log start to its end, unless nothing was
    /// applied since the last one. On a full disk it fails rather than take more than half of the reserve.
    pub(super) fn take_snapshot(&mut self, now: Now) -> Result<(), QuorumError> {
        if !self.has_changes_since_snapshot() {
            return Ok(());
        }
        let Voter { store, raft, committed, .. } = &mut self.voter;
        let Some(last) = committed.image.position() else { return Ok(()) };
        let Some(voters) = raft.committed_voters() else { return Ok(()) };
        // A snapshot carries the voters as of its end. Until the log is replayed, Raft may know a later set.
        if voters.offset >= committed.applied {
            return Ok(());
        }

        // A majority of other voters may have committed entries that this voter has not synced yet.
        store.sync()?;
        let image = encode_snapshot(&committed.image);
        if !self.reserve.can_afford(image.len() as u64) {
            let path = self.directory.config.directory.clone();
            let wanted = image.len() as u64;
            return Err(MetadataLogError::from(LogError::OutOfSpace { path, wanted }).into());
        }

        store.log.take_snapshot(committed.applied, last.term, voters, &image, now.wall)?;
        committed.bytes_since_snapshot = 0;
        self.changed_since = None;

        // The snapshot is valid even if the deletion fails, so the brokers' feed starts from it in any case.
        let deleted = self.maybe_delete_active_segment(now);
        self.feed.reset(self.log());
        Ok(deleted?)
    }

    /// After a snapshot, frees the space of the active segment if the log is long or the disk is full. A
    /// short log stays, because a forced recovery can rebuild a damaged snapshot from it.
    fn maybe_delete_active_segment(&mut self, now: Now) -> Result<(), MetadataLogError> {
        let is_long = self.log().size() > self.directory.config.snapshot_bytes.max(DISK_BLOCK_BYTES);
        if is_long || self.stats.disk_full {
            self.voter.store.log.delete_active_segment(now.wall)?;
        }
        Ok(())
    }

    /// Collects a part of the leader's snapshot in memory. A chunk at position 0 restarts the transfer.
    pub(super) fn receive_snapshot_chunk(
        &mut self,
        info: &SnapshotInfo,
        position: u64,
        chunk: &[u8],
    ) -> Result<(), QuorumError> {
        if info.size > MAX_SNAPSHOT_BYTES {
            return Err(QuorumError::SnapshotTooLarge { size: info.size, limit: MAX_SNAPSHOT_BYTES });
        }

        self.voter.incoming_snapshot.truncate(position as usize);
        self.voter.incoming_snapshot.extend_from_slice(chunk);
        Ok(())
    }

    /// Replaces the log, the image and the feed by the received snapshot, and reports the result to Raft. A
    /// corrupt snapshot is fetched again. A snapshot of another cluster or history (`history.rs`) is a fatal
    /// error.
    pub(super) fn install_snapshot(&mut self, now: Now, info: &SnapshotInfo) -> Result<(), QuorumError> {
        // The buffer is kept until the end, because this function runs again if a write lacks space.
        let bytes = Bytes::copy_from_slice(&self.voter.incoming_snapshot);
        let input = if let Some((snapshot, image)) = self.log().verify_snapshot(info, bytes) {
            let committed = Committed::at(self.cluster_id(), image, info.end)?;
            self.check_snapshot(&committed.image)?;

            self.voter.store.install(snapshot, now.wall)?;
            self.voter.committed = committed;
            self.feed.reset(self.log());
            raft::Input::SnapshotInstalled(info.clone())
        } else {
            self.report(
                "snapshot-rejected",
                "the leader's snapshot is not valid; fetching it again".to_owned(),
            );
            raft::Input::SnapshotRejected(info.clone())
        };

        self.voter.incoming_snapshot = Vec::new();
        self.step(now, input);
        Ok(())
    }
}
