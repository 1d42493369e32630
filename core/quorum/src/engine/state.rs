//! The state of an engine. `engine.rs` and the other files of this directory add the methods, one job each.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use minikafka_model::{ControllerId, Founding, MetadataOffset, Mono, Now};
use minikafka_raft::{Effect, Endpoints, Raft, RaftConfig};
use minikafka_storage::Reserve;
use rand::RngExt;
use rand::rngs::StdRng;

use super::interface::{Output, Stats};
use crate::committed::Committed;
use crate::directory::Directory;
use crate::error::QuorumError;
use crate::event::{ControllerEvent, QuorumEvent};
use crate::event_queue::EventQueue;
use crate::feed::Feed;
use crate::recovery::Recovery;
use crate::store::Store;
use crate::takeover::Takeover;

/// One controller. After its inputs, and at [`Engine::next_wake`], the runtime calls [`Engine::poll`] and
/// [`Engine::sync`] and delivers [`Engine::take_outputs`]. Every error that the engine returns is fatal.
#[derive(Debug)]
pub struct Engine<R> {
    /// The disk and the settings, from which `voter` is opened.
    pub(super) directory: Directory,
    /// Disk space that is held back, so that metadata can still change on a full disk.
    pub(super) reserve: Arc<Reserve>,
    /// The earliest time at which the reserve is resized and restored again.
    pub(super) next_restore: Mono,
    /// The offset of the image for which the size of the reserve was last computed.
    pub(super) sized_at: Option<MetadataOffset>,
    /// The source of new ids, and of the seeds for Raft and for each decision.
    pub(super) rng: StdRng,
    /// Raft, its files and the committed metadata.
    pub(super) voter: Voter,
    /// The commands that wait for a decision or a commit, and the state machine that decides them.
    pub(super) queue: EventQueue<R>,
    /// The committed entries, shared with the streams to the brokers.
    pub(super) feed: Arc<Feed>,
    /// The work to do, in order. Between calls it is empty, except in a stall.
    pub(super) tasks: VecDeque<Task>,
    /// Set while the first task waits for disk space or file descriptors.
    pub(super) stall: Option<Stall>,
    /// The brokers that cannot reach the active controller.
    pub(super) takeover: Takeover,
    /// The feature levels and endpoints of the controllers.
    pub(super) peers: Peers,
    /// The outputs that the runtime has not taken yet, apart from the responses in `queue`.
    pub(super) outputs: Vec<Output<R>>,
    /// When the oldest change that is in no snapshot was applied.
    pub(super) changed_since: Option<Mono>,
    /// The earliest time for the next snapshot, after one has failed for lack of space or descriptors.
    pub(super) snapshot_retry_at: Mono,
    /// When the next poll is expected. A much later poll shows that the process was paused, or has waited for
    /// its disk.
    pub(super) poll_due: Mono,
    /// The counters and `disk_full`. [`Engine::stats`] fills in the other gauges.
    pub(super) stats: Stats,
}

impl<R> Engine<R> {
    /// Whether Raft receives inputs.
    pub(super) fn is_running(&self) -> bool {
        self.stall.is_none() && self.voter.recovery.is_none()
    }

    /// Whether this controller is stalled while other voters can go on. They may have elected a new leader,
    /// so Raft's role cannot be trusted.
    pub(super) fn is_detached(&self) -> bool {
        self.stall.is_some() && !self.is_sole_voter()
    }

    /// Whether this controller is the only voter in the latest voter set, which can differ from the
    /// configured one.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.voter.raft.voters() == [self.directory.config.id].into()
    }

    /// Adds an event to the outputs, and counts it if it reports damage.
    pub(super) fn emit(&mut self, event: QuorumEvent) {
        if event.is_damage() {
            self.stats.damage_found += 1;
        }
        self.outputs.push(Output::Event(ControllerEvent::Quorum(event)));
    }

    /// Emits an event of the kind `quorum_storage`.
    pub(super) fn report(&mut self, reason: &'static str, text: String) {
        self.emit(QuorumEvent::storage(self.directory.config.id, reason, text));
    }
}

/// The state that is rebuilt whenever the directory is opened: at a start, after a failed read, and at the
/// end of a forced recovery.
#[derive(Debug)]
pub(super) struct Voter {
    /// The log, the vote and the checkpoint on disk.
    pub(super) store: Store,
    /// The Raft state machine. It is ahead of `store` and `committed` by the effects that are still queued as
    /// tasks.
    pub(super) raft: Raft,
    /// The metadata image of the committed entries.
    pub(super) committed: Committed,
    /// Set while an operator's forced recovery waits for the other voters.
    pub(super) recovery: Option<Recovery>,
    /// The founding (the identity of the cluster's history) of the leader that sent the first entries. It
    /// keeps the leaders of other foundings out until those entries are committed.
    pub(super) source_founding: Option<Founding>,
    /// The received part of the leader's snapshot.
    pub(super) incoming_snapshot: Vec<u8>,
    /// Whether Raft has requested a sync that [`Engine::sync`] has yet to perform.
    pub(super) needs_sync: bool,
}

impl Voter {
    /// Opens the files, and restores Raft from them. The image starts at the snapshot: later entries are
    /// applied when Raft reports them as committed. Repairs are added to `events`, even if this fails.
    pub(super) fn open(
        directory: &Directory,
        rng: &mut StdRng,
        now: Now,
        events: &mut Vec<QuorumEvent>,
    ) -> Result<Voter, QuorumError> {
        let (store, vote) = directory.open(rng, now.wall, events)?;
        let config = &directory.config;
        let checkpoint = store.checkpoint.get();

        let raft_config = RaftConfig {
            id: config.id,
            directory: checkpoint.voter_id,
            voters: config.voters.clone(),
            timers: config.timers,
            limits: config.limits,
            seed: rng.random(),
        };
        let mut raft = Raft::new(raft_config, vote, &store.log, now.mono)?;

        // A leader that was restored from a backup must not overwrite what this voter has seen committed.
        raft.protect_committed(checkpoint.committed_end.unwrap_or(MetadataOffset::ZERO));
        // Voters that have all lost their logs to damage must not replace the cluster by an empty one.
        if checkpoint.damaged_dir.is_some() {
            raft.forbid_bootstrap();
        }

        let committed = Committed::new(&checkpoint.meta().cluster, &store.log)?;
        let recovery = Recovery::requested(directory, &store)?;
        Ok(Voter {
            store,
            raft,
            committed,
            recovery,
            source_founding: None,
            incoming_snapshot: Vec::new(),
            needs_sync: false,
        })
    }
}

/// A step that can be repeated if it fails for lack of space or descriptors.
#[derive(Debug)]
pub(super) enum Task {
    /// Perform an effect of Raft.
    Effect(Effect),
    /// Make the log durable, and report that to Raft.
    Sync,
    /// Store the commit offset and the founding in the checkpoint.
    SaveCommit,
    /// Save the committed image, before the directory is reopened after a failed read.
    Snapshot,
    /// Replace the log by the snapshot of a forced recovery.
    FinishRecovery,
    /// Verify the directory as a start does, and replace the [`Voter`].
    Reopen,
}

/// A task has failed for lack of space or descriptors.
#[derive(Debug)]
pub(super) struct Stall {
    /// The text for the operator, and for the callers of failed commands.
    pub(super) cause: String,
    /// When the task is repeated.
    pub(super) retry_at: Mono,
}

/// What the runtime has reported about the controllers.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The highest level of `minikafka.version` that each controller supports; `None` while it is not
    /// connected.
    pub(super) levels: BTreeMap<ControllerId, Option<u16>>,
    /// The endpoints in `controller.quorum.voters`.
    pub(super) configured: Endpoints,
    /// The endpoints at which the transport now reaches other controllers, and this controller's own.
    pub(super) connected: Endpoints,
}
