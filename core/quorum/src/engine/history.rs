//! Keeps this controller from mixing its metadata log with a different log of the same cluster id. Raft
//! assumes that two entries with the same term and offset are equal, so it cannot notice this itself. Such a
//! second *history* arises in two ways:
//!
//! - Whenever all voters start empty, they *found* a cluster. Each such *founding* gets a random id, which
//!   accompanies the messages. A cluster of an older release gets its id later, in an upgrade.
//! - A quorum is restored from a backup without this controller, and uses the same offsets again.

use minikafka_metadata::{Image, contradiction, encode_snapshot};
use minikafka_model::{Founding, MetadataOffset, seeded_bug};
use minikafka_raft::{Message, RaftLog};
use minikafka_storage::DiskOp;

use super::state::Engine;
use crate::error::{At, QuorumError};
use crate::files::{self, REPLACED_DIR};
use crate::seeded::SeededBug;
use crate::snapshot::Snapshot;

impl<R> Engine<R> {
    /// The founding that this controller belongs to. `None` while it is new.
    ///
    /// Until the controller has committed a founding, this is the founding of the leader that sent its first
    /// entries.
    pub fn founding(&self) -> Option<Founding> {
        let source = if self.has_empty_log() { None } else { self.voter.source_founding };
        self.committed_founding().or(source)
    }

    /// The founding of the committed entries. The checkpoint normally takes precedence, because right after a
    /// start the image lacks the entries that have not been replayed yet. The exception is a stored founding
    /// without an id, from an older release: the image may have the entry that has since assigned one.
    fn committed_founding(&self) -> Option<Founding> {
        let stored = self.voter.store.checkpoint.get().founding;
        if stored.is_some_and(Founding::has_id) { stored } else { self.image().founding().or(stored) }
    }

    fn has_empty_log(&self) -> bool {
        self.raft().log_end() == MetadataOffset::ZERO
    }

    /// Returns whether Raft may see a message. Messages from another founding are dropped. Without this
    /// check:
    ///
    /// 1. All voters start without their disks, found a second cluster, and raise its term above the real
    ///    one.
    /// 2. One returns with its disk, and follows the new leader.
    /// 3. Both logs begin with term 1, so it takes the leader's entries for a continuation of its own.
    pub(super) fn admit_message(&mut self, founding: Option<Founding>, message: &Message) -> bool {
        seeded_bug!(self.directory.bug, FoundingsNotCompared => return true);
        if Founding::check(self.founding(), founding).is_err() {
            return false;
        }

        // A new controller joins the founding of the leader that sends it entries.
        if self.has_empty_log() && matches!(message, Message::AppendRequest(_)) {
            self.voter.source_founding = founding;
        }
        true
    }

    /// Stores the commit offset and the founding, for the next start.
    pub(super) fn save_commit(&mut self) -> Result<(), QuorumError> {
        let founding = self.committed_founding();
        let checkpoint = &mut self.voter.store.checkpoint;
        if checkpoint.get().founding != founding {
            checkpoint.update(|checkpoint| checkpoint.founding = founding)?;
        }
        Ok(checkpoint.record_commit(self.voter.committed.applied)?)
    }

    /// Fails if the leader's snapshot cannot follow from what this controller has committed. Raft compares
    /// only terms, and the snapshot is about to replace what may be the last copy of that metadata.
    pub(super) fn check_snapshot(&mut self, snapshot: &Image) -> Result<(), QuorumError> {
        // After a start the image lacks entries that the checkpoint knows to be committed, so they are
        // applied to a copy of it.
        let mut committed = self.voter.committed.clone();
        if let Some(end) = self.voter.store.checkpoint.get().committed_end {
            committed.apply(end.min(self.log().end()), self.log(), |_, _| {})?;
        }

        if let Some(evidence) = contradiction(&committed.image, snapshot) {
            let text = format!(
                "the leader's snapshot contradicts what this controller has committed: it {evidence}"
            );
            return Err(QuorumError::OtherHistory(text));
        }

        // If the snapshot lacks a topic, either the topic was deleted, or the quorum was restored from a
        // backup that predates it. The snapshot does not show which, so a copy of the old metadata is kept.
        // On a full disk no copy is made: the topic was probably deleted to make space, and a failing write
        // would delay that.
        let lacks_topic = committed.image.topics().keys().any(|id| snapshot.topic(*id).is_none());
        if lacks_topic && !self.stats.disk_full {
            self.save_replaced_image(&committed.image)?;
        }
        Ok(())
    }

    /// Saves the image that the leader's snapshot replaces, as a snapshot in [`REPLACED_DIR`]. An operator
    /// can force a recovery from it.
    fn save_replaced_image(&mut self, image: &Image) -> Result<(), QuorumError> {
        let Some((last, voters)) = image.position().zip(self.raft().committed_voters()) else {
            return Ok(());
        };

        let disk = &*self.directory.disk;
        let dir = self.directory.path(REPLACED_DIR);
        disk.create_dir(&dir).at(DiskOp::CreateDir, &dir)?;
        files::sync_dir(disk, &self.directory.config.directory)?;
        Snapshot::new(last.offset.next(), last.term, voters, &encode_snapshot(image)).write(disk, &dir)?;

        let text = format!(
            "the leader's snapshot lacks topics that this controller had, so its metadata is kept in {}. Unless they \
             were deleted on purpose, see \"Two histories\" in docs/operating/lost-quorum.md",
            dir.display()
        );
        self.report("replaced-metadata-kept", text);
        Ok(())
    }
}
