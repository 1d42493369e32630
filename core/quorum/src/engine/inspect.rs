//! What the runtime can read from an engine.
//!
//! An engine is *stalled* while a write waits for disk space or file descriptors. If the quorum has other
//! voters it is then also *detached*, because they can go on without it.

use std::sync::Arc;

use minikafka_control::Control;
use minikafka_metadata::Image;
use minikafka_model::{ClusterId, DirectoryId};
use minikafka_raft::{Raft, RoleName, Status};

use super::interface::Stats;
use super::state::Engine;
use crate::feed::Feed;
use crate::files::FORCE_RECOVERY_FILE;
use crate::metadata_log::MetadataLog;
use crate::recovery::Recovery;

impl<R> Engine<R> {
    /// The Raft state machine. While the engine is stalled it can be ahead of the disk.
    pub fn raft(&self) -> &Raft {
        &self.voter.raft
    }

    /// Raft's status. A stalled voter names no leader, because the others may have elected a new one.
    pub fn status(&self) -> Status {
        let status = self.raft().status();
        if self.is_detached() { Status { role: RoleName::Follower, leader: None, ..status } } else { status }
    }

    /// Explains why this controller takes no part in the quorum, for the causes that Raft's status omits.
    pub fn blocked(&self) -> Option<String> {
        if let Some(stall) = &self.stall {
            return Some(stall.cause.clone());
        }
        if let Some(recovery) = &self.voter.recovery {
            return Some(self.describe_recovery(recovery));
        }

        // An observer is never admitted as a voter, so it waits for nothing.
        let is_observer =
            self.raft().is_caught_up() && !self.raft().voters().contains(&self.directory.config.id);
        let was_damaged = self.voter.store.checkpoint.get().damaged_dir.is_some();
        if was_damaged && !self.raft().is_admitted() && !is_observer {
            return Some(format!(
                "its metadata was damaged, and it waits for a majority of intact voters to admit it again; \
                 without such a majority, see docs/operating/lost-quorum.md ({FORCE_RECOVERY_FILE})"
            ));
        }
        None
    }

    /// Says what a forced recovery waits for, and what the operator can do. Such a recovery rebuilds a lost
    /// quorum from the files of this controller.
    fn describe_recovery(&self, recovery: &Recovery) -> String {
        let marker = self.directory.path(FORCE_RECOVERY_FILE);
        let missing: Vec<_> = recovery.missing(&self.directory).iter().map(|id| id.0).collect();

        if missing.is_empty() && recovery.has_no_metadata {
            format!(
                "forced recovery has no metadata to keep here. Stop all controllers, delete {}, put back the \
                 files of the one with the most metadata, and request the recovery there",
                marker.display()
            )
        } else {
            format!(
                "forced recovery waits until the voters {missing:?} run with an empty metadata log and \
                 without a {FORCE_RECOVERY_FILE} file; to cancel it, delete {} and restart",
                marker.display()
            )
        }
    }

    /// Describes the lack of disk space or file descriptors, if the engine is stalled or is using its disk
    /// space reserve.
    pub fn shortage(&self) -> Option<String> {
        let path = self.directory.config.directory.display();
        match &self.stall {
            Some(stall) => Some(stall.cause.clone()),
            None if self.stats.disk_full => {
                Some(format!("the disk of {path} is full, and its reserve is in use"))
            }
            None => None,
        }
    }

    /// The metadata log.
    pub fn log(&self) -> &MetadataLog {
        &self.voter.store.log
    }

    /// The committed metadata.
    pub fn image(&self) -> &Image {
        &self.voter.committed.image
    }

    /// The committed entries for brokers.
    pub fn feed(&self) -> &Arc<Feed> {
        &self.feed
    }

    /// The state machine that decides commands.
    pub fn control(&self) -> &Control {
        &self.queue.control
    }

    /// Whether this is the active controller.
    pub fn is_active(&self) -> bool {
        self.queue.control.is_active() && !self.is_detached()
    }

    /// The cluster that the directory belongs to.
    pub fn cluster_id(&self) -> &ClusterId {
        self.image().cluster()
    }

    /// The directory id under which the quorum knows this voter. It changes when synced state is lost.
    #[expect(clippy::misnamed_getters, reason = "the quorum knows this directory by the voter id")]
    pub fn directory_id(&self) -> DirectoryId {
        self.voter.store.checkpoint.get().voter_id
    }

    /// Counters and gauges.
    pub fn stats(&self) -> Stats {
        Stats {
            waiting_commands: self.queue.undecided(),
            uncommitted_commands: self.queue.uncommitted(),
            stalled: self.stall.is_some(),
            ..self.stats
        }
    }
}
