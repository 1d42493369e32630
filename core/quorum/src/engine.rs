//! Runs one controller: passes inputs to Raft and to the event queue, and proposes what the queue decides.
//!
//! The runtime (`controller/src/raft_thread.rs`, or the simulator) calls the engine in rounds:
//!
//! ```text
//! handle, handle, ...  Messages go to Raft. Commands wait in the event queue.
//! poll                 Timers run. The commands are decided, and their entries appended.
//! take_outputs         The entries go to the followers, which sync while the leader does.
//! sync                 The entries become durable together. A snapshot may follow.
//! take_outputs         Acknowledgements go out, and the responses to committed commands.
//! ```
//!
//! Raft writes nothing itself. `step` queues its effects as tasks, and `run_tasks` performs them in order
//! (`engine/tasks.rs`). The engine is *running* while Raft gets inputs. It gets none in two states:
//!
//! - In a *stall*, a write waits for disk space or file descriptors (`engine/space.rs`).
//! - In a *forced recovery*, an operator restarts a lost quorum from this controller (`recovery.rs`).

mod history;
mod inspect;
mod interface;
mod invariant;
mod pauses;
mod snapshots;
mod space;
mod state;
mod tasks;
mod voters;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use minikafka_control::Control;
use minikafka_metadata::Position;
use minikafka_model::{BrokerEpoch, BrokerId, ControllerId, Mono, Now, Ticket, seeded_bug};
use minikafka_raft as raft;
use minikafka_storage::{Disk, Reserve};
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::config::EngineConfig;
use crate::directory::Directory;
use crate::error::QuorumError;
use crate::event::{ControllerEvent, QuorumEvent};
use crate::event_queue::{EventQueue, Request};
use crate::recovery::Recovery;
use crate::seeded::SeededBug;
use crate::takeover::Takeover;
pub use interface::{Input, Output, Stats};
pub use pauses::Pulse;
pub use state::Engine;
use state::{Peers, Task, Voter};

/// How often a forced recovery probes the other voters.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

impl<R> Engine<R> {
    /// Opens the metadata directory, formatting it if it is new. `seed` must differ at each start.
    ///
    /// # Errors
    /// The directory does not match the configuration, a sole voter is damaged, or the disk fails.
    pub fn open(
        disk: &Arc<dyn Disk>,
        config: EngineConfig,
        seed: u128,
        now: Now,
    ) -> Result<Self, QuorumError> {
        Engine::start(Directory { disk: Arc::clone(disk), config, bug: None }, seed, now)
    }

    /// Creates the disk space reserve (`engine/space.rs`), opens the directory and builds the engine.
    fn start(mut directory: Directory, seed: u128, now: Now) -> Result<Self, QuorumError> {
        // All writes go through the reserve's disk, which gives up reserved space when the real one is full.
        let bytes = directory.config.reserve_bytes;
        seeded_bug!(directory.bug, NoReserve => let bytes = 0);
        let reserve = Reserve::for_metadata(directory.disk, &directory.config.directory, bytes);
        directory.disk = reserve.disk();

        // The generator takes 32 bytes, so it gets the seed twice.
        let mut rng = StdRng::from_seed(std::array::from_fn(|index| seed.to_le_bytes()[index % 16]));
        let mut events = Vec::new();
        let voter = Voter::open(&directory, &mut rng, now, &mut events)?;

        let config = &directory.config;
        let control = Control::new(config.control.clone());
        let mut engine = Engine {
            queue: EventQueue::new(control, config.limits.uncommitted_bytes),
            directory,
            reserve,
            next_restore: now.mono,
            sized_at: None,
            rng,
            voter,
            feed: Arc::default(),
            tasks: VecDeque::new(),
            stall: None,
            takeover: Takeover::default(),
            peers: Peers::default(),
            outputs: Vec::new(),
            changed_since: None,
            snapshot_retry_at: now.mono,
            poll_due: now.mono,
            stats: Stats::default(),
        };

        engine.feed.reset(engine.log());
        for event in events {
            engine.emit(event);
        }
        engine.resize_reserve();
        engine.restore_reserve(now.mono);
        Ok(engine)
    }

    /// Handles one input. A command is only queued, and [`Engine::poll`] decides it.
    ///
    /// # Errors
    /// The disk fails or an invariant is broken.
    pub fn handle(&mut self, now: Now, input: Input<R>) -> Result<(), QuorumError> {
        match input {
            Input::Message { from, founding, message } => {
                if !self.admit_message(founding, &message) {
                    return Ok(());
                }
                self.pass_to_raft(now, raft::Input::Message { from, message })
            }
            Input::PeerOpened(peer) => self.pass_to_raft(now, raft::Input::PeerOpened(peer)),
            Input::PeerClosed(peer) => self.pass_to_raft(now, raft::Input::PeerClosed(peer)),
            Input::TransferLeadership => self.pass_to_raft(now, raft::Input::TransferLeadership { to: None }),
            Input::Unreachable { broker, active } => self.maybe_take_over(now, broker, active),
            Input::ChangeVoters { change, deadline, reply } => {
                self.change_voters(now, change, deadline, reply)
            }
            Input::Command(request) => {
                self.enqueue(request);
                Ok(())
            }
        }
    }

    /// Gives Raft an input, and performs the effects. A stalled engine drops the input, as a network may.
    /// During a forced recovery, messages go to the recovery instead, and all other inputs are dropped.
    fn pass_to_raft(&mut self, now: Now, input: raft::Input) -> Result<(), QuorumError> {
        if self.stall.is_none() {
            match (&mut self.voter.recovery, input) {
                (Some(recovery), raft::Input::Message { from, message }) => recovery.receive(from, &message),
                (Some(_), _) => {}
                (None, input) => self.step(now, input),
            }
        }
        self.run_tasks(now)
    }

    /// Queues a command. A stalled engine can commit nothing, so it responds at once.
    fn enqueue(&mut self, request: Request<R>) {
        if let Some(stall) = &self.stall {
            let outcome = self.stalled_outcome(&request.command, &stall.cause);
            self.queue.replies.push((request.reply, outcome));
        } else {
            self.queue.push(request);
        }
    }

    /// Counts a broker's report that it cannot reach the active controller, and campaigns against that
    /// controller once enough brokers agree (`takeover.rs`).
    fn maybe_take_over(
        &mut self,
        now: Now,
        broker: BrokerId,
        active: ControllerId,
    ) -> Result<(), QuorumError> {
        let Voter { raft, committed, .. } = &self.voter;
        let can_win = self.is_running() && raft.is_admitted() && raft.is_caught_up();
        let follows_reported_controller = !raft.leads() && raft.leader() == Some(active);
        if !can_win || !follows_reported_controller {
            return Ok(());
        }

        self.takeover.record(now.mono, raft.term(), broker);
        let own_id = self.directory.config.id;
        let unfenced = committed.image.brokers().values().filter(|known| !known.fenced).map(|known| known.id);
        let standbys_ahead = raft.voters().iter().filter(|id| **id != active && **id < own_id).count();
        if !self.takeover.is_due(now.mono, unfenced, standbys_ahead as u32) {
            return Ok(());
        }

        self.emit(QuorumEvent::takeover(own_id, active, &self.takeover.reporters()));
        self.pass_to_raft(now, raft::Input::TakeOver)
    }

    /// Records the arrival of a heartbeat, so that a busy or stalled controller fences no live broker.
    pub fn broker_contact(&mut self, arrived: Mono, broker: BrokerId, epoch: BrokerEpoch) {
        self.queue.control.contact(arrived, broker, epoch);
    }

    /// Fences this incarnation of a broker at the next poll, if this controller is active.
    pub fn broker_crashed(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        self.queue.control.broker_crashed(broker, epoch);
    }

    /// Runs the timers and decides the waiting commands.
    ///
    /// # Errors
    /// The disk fails or an invariant is broken.
    pub fn poll(&mut self, now: Now) -> Result<(), QuorumError> {
        self.renew_sessions_after_pause(now.mono);
        self.poll_recovery(now.mono);
        self.poll_voters(now)?;

        if self.is_running() && self.raft().deadline() <= now.mono {
            self.step(now, raft::Input::Tick);
        }
        self.run_tasks(now)?;

        self.queue.expire(now.mono);
        if self.is_active() && self.is_running() && self.raft().accepts_proposals().is_ok() {
            self.decide_and_propose(now)?;
        }

        self.publish_feed_completeness(now.mono);
        self.expect_next_poll(now.mono);
        Ok(())
    }

    /// Decides the periodic tasks and the waiting commands, and appends their entries as one proposal.
    fn decide_and_propose(&mut self, now: Now) -> Result<(), QuorumError> {
        self.assert_decisions_match_log();

        let next = Position { offset: self.raft().log_end(), term: self.raft().term() };
        let batch = self.queue.decide(now, next, self.raft().committed(), &self.feed, &mut self.rng);
        self.outputs.extend(batch.events.into_iter().map(ControllerEvent::Control).map(Output::Event));

        if !batch.entries.is_empty() {
            self.step(now, raft::Input::Propose { ticket: Ticket::ZERO, payloads: batch.entries });
            self.run_tasks(now)?;
        }
        Ok(())
    }

    /// Tells the feed, from which brokers read the committed entries, the last time at which it certainly had
    /// all of them. Only an active controller knows such a time: while a majority followed it, no other
    /// controller could commit.
    ///
    /// The feed needs this when a broker asks for an offset beyond its end. If the feed was complete after
    /// that request arrived, the quorum has lost metadata. Otherwise this controller may only be lagging.
    fn publish_feed_completeness(&self, now: Mono) {
        let is_serving = self.is_active() && self.is_running();
        let complete_at = if is_serving { self.raft().leadership_confirmed_at(now) } else { None };
        self.feed.set_complete_at(complete_at);
    }

    /// Advances a forced recovery: probes the other voters until all have reported an empty log, and then
    /// queues its completion. A controller without any metadata to recover never completes it.
    fn poll_recovery(&mut self, now: Mono) {
        let directory = self.directory_id();
        let Some(recovery) = &mut self.voter.recovery else { return };
        if self.stall.is_some() || now < recovery.next_probe {
            return;
        }
        recovery.next_probe = now.after(PROBE_INTERVAL);

        let others_are_empty = recovery.missing(&self.directory).is_empty();
        if others_are_empty && !recovery.has_no_metadata {
            self.tasks.extend([Task::FinishRecovery, Task::Reopen]);
            return;
        }

        let config = &self.directory.config;
        let others = config.voters.iter().filter(|id| **id != config.id);
        self.outputs.extend(others.map(|&to| Output::Send { to, message: Recovery::probe(directory) }));
    }

    /// Whether appended entries wait for [`Engine::sync`].
    pub fn needs_sync(&self) -> bool {
        self.voter.needs_sync && self.is_running()
    }

    /// Makes the appended entries durable, and writes a snapshot if one is due.
    ///
    /// # Errors
    /// The disk fails or an invariant is broken.
    pub fn sync(&mut self, now: Now) -> Result<(), QuorumError> {
        while self.needs_sync() {
            self.tasks.push_back(Task::Sync);
            self.run_tasks(now)?;
        }

        self.maybe_take_snapshot(now)?;

        if self.is_running() {
            self.tasks.push_back(Task::SaveCommit);
        }
        self.run_tasks(now)?;

        self.restore_reserve(now.mono);
        self.assert_round_is_complete();
        Ok(())
    }

    /// Fails the open commands and syncs the log, for a clean stop.
    ///
    /// # Errors
    /// The disk fails.
    pub fn close(&mut self) -> Result<(), QuorumError> {
        self.queue.resign();
        if self.stall.is_some() {
            return Ok(());
        }

        let store = &mut self.voter.store;
        match store.sync().and_then(|()| store.checkpoint.sync()).map_err(QuorumError::from) {
            // Whatever this voter has acknowledged was synced before, so a full disk need not fail the stop.
            Err(error) if error.is_resource_exhaustion() => Ok(()),
            other => other,
        }
    }

    /// Takes the outputs that have accumulated.
    pub fn take_outputs(&mut self) -> Vec<Output<R>> {
        self.outputs.extend(self.queue.replies.drain(..).map(|(to, outcome)| Output::Reply { to, outcome }));
        std::mem::take(&mut self.outputs)
    }

    /// The latest time for the next [`Engine::poll`]. It can be in the past.
    pub fn next_wake(&self) -> Mono {
        let next = match (&self.stall, &self.voter.recovery) {
            (Some(stall), _) => stall.retry_at,
            (None, Some(recovery)) => recovery.next_probe,
            (None, None) => {
                // Do not wake up for commands that Raft would refuse, or the runtime would spin.
                let can_propose = self.raft().accepts_proposals().is_ok();
                let decision = if can_propose { self.queue.next_decision() } else { None };
                decision.into_iter().chain(self.queue.next_deadline()).fold(self.raft().deadline(), Mono::min)
            }
        };

        if self.reserve.is_complete() { next } else { next.min(self.next_restore) }
    }
}

#[cfg(feature = "seeded-bugs")]
impl<R> Engine<R> {
    /// Opens an engine with a planted bug.
    ///
    /// # Errors
    /// As [`Engine::open`].
    pub fn open_with_bug(
        disk: &Arc<dyn Disk>,
        config: EngineConfig,
        seed: u128,
        now: Now,
        bug: SeededBug,
    ) -> Result<Self, QuorumError> {
        Engine::start(Directory { disk: Arc::clone(disk), config, bug: Some(bug) }, seed, now)
    }

    /// Plants a bug in Raft until the directory is next opened.
    pub fn plant_raft(&mut self, bug: raft::SeededBug) {
        self.voter.raft.plant(bug);
    }
}
