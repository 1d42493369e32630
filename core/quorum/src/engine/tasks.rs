//! Performs Raft's effects, and the engine's own writes, strictly in order.
//!
//! Raft relies on that order: the effect that saves a vote precedes the one that sends it. So all writes and
//! effects go through one queue of *tasks*, and none overtakes a task that has failed.
//!
//! | Cause of a failure | What the engine does |
//! |---|---|
//! | No disk space or file descriptors | *Stalls*: Raft gets no input until a retry succeeds |
//! | An entry cannot be read back | Saves its image as a snapshot, and reopens the directory |
//! | Anything else | Returns the error, which stops the node |

use minikafka_metadata::Position;
use minikafka_model::{MetadataOffset, Mono, Now};
use minikafka_raft::{self as raft, Broken, Effect, Entry, Payload, RaftLog};

use super::interface::Output;
use super::state::{Engine, Task, Voter};
use crate::error::QuorumError;
use crate::event::QuorumEvent;

impl<R> Engine<R> {
    /// Gives Raft an input, and queues its effects for [`Engine::run_tasks`].
    pub(super) fn step(&mut self, now: Now, input: raft::Input) {
        debug_assert!(self.voter.recovery.is_none(), "Raft gets no input during a forced recovery");

        let effects = self.voter.raft.step(now.mono, &self.voter.store.log, input);
        self.tasks.extend(effects.into_iter().map(Task::Effect));
    }

    /// Runs the queued tasks, and those that they add, until none is left or the engine stalls. A stall is
    /// not an error. It ends when a later call completes all tasks.
    pub(super) fn run_tasks(&mut self, now: Now) -> Result<(), QuorumError> {
        if self.stall.as_ref().is_some_and(|stall| now.mono < stall.retry_at) {
            return Ok(());
        }

        while let Some(task) = self.tasks.pop_front() {
            match self.run_task(now, &task) {
                Err(error) if error.is_resource_exhaustion() => {
                    self.tasks.push_front(task);
                    self.begin_stall(now.mono, &error);
                    return Ok(());
                }
                Err(QuorumError::Read(error)) => {
                    self.report("read-failed", format!("{error}; verifying the metadata directory"));
                    self.queue.resign();
                    // The other tasks are dropped with the Raft node that requested them. The image in memory
                    // is intact, and a snapshot of it may cover the damaged entry.
                    self.tasks = [Task::Snapshot, Task::Reopen].into();
                }
                other => other?,
            }
        }

        if self.stall.take().is_some() {
            self.report("resumed", "the metadata directory is writable again".to_owned());
        }
        Ok(())
    }

    fn run_task(&mut self, now: Now, task: &Task) -> Result<(), QuorumError> {
        match task {
            Task::Effect(effect) => self.perform(now, effect),
            Task::Sync => self.sync_log(now),
            Task::SaveCommit => self.save_commit(),
            Task::Snapshot => self.take_snapshot(now),
            Task::FinishRecovery => self.finish_recovery(now),
            Task::Reopen => self.reopen(now),
        }
    }

    /// Makes the log durable. Only then does a follower acknowledge its entries, or a leader count its own.
    fn sync_log(&mut self, now: Now) -> Result<(), QuorumError> {
        self.voter.store.sync()?;
        self.voter.needs_sync = false;

        let end = self.log().end();
        let last_term = self.log().last_term();
        self.step(now, raft::Input::Persisted { end, last_term });
        Ok(())
    }

    /// Writes the result of a forced recovery. The [`Task::Reopen`] that follows starts Raft on it.
    fn finish_recovery(&mut self, now: Now) -> Result<(), QuorumError> {
        if let Some(recovery) = &self.voter.recovery {
            let event = recovery.finish(&self.directory, &mut self.voter.store, now.wall)?;
            self.emit(event);
        }
        Ok(())
    }

    /// Rebuilds Raft, the image and the brokers' feed from the files, as a restart would.
    fn reopen(&mut self, now: Now) -> Result<(), QuorumError> {
        debug_assert!(!self.control().is_active(), "a controller resigns before it reopens its directory");

        let mut events = Vec::new();
        let opened = Voter::open(&self.directory, &mut self.rng, now, &mut events);
        // The repairs are reported even if the opening has failed: a retry would not find them again.
        for event in events {
            self.emit(event);
        }

        self.voter = opened?;
        self.feed.reset(self.log());
        Ok(())
    }

    /// Performs one effect of Raft.
    fn perform(&mut self, now: Now, effect: &Effect) -> Result<(), QuorumError> {
        let voter = &mut self.voter;
        match effect {
            Effect::SaveVote(state) => voter.store.save_vote(state)?,
            Effect::Truncate { to } => {
                voter.store.truncate(*to, now.wall)?;
                voter.committed.truncated(*to);
            }
            Effect::Append(entries) => self.append(now, entries)?,
            // Deferred to `Engine::sync`, so that many appends share one sync.
            Effect::Sync => voter.needs_sync = true,
            Effect::Committed { end } => self.apply_committed(now, *end)?,

            Effect::Send { to, message } => {
                self.outputs.push(Output::Send { to: *to, message: message.clone() });
            }
            Effect::Event(event) => self.emit(QuorumEvent::of(self.directory.config.id, event)),

            Effect::RoleChanged { .. } | Effect::Refused { .. } => self.restart_decisions(now.mono),
            // The event queue has already computed the offsets of its entries.
            Effect::Proposed { .. } => {}

            Effect::WriteSnapshot { info, position, chunk } => {
                self.receive_snapshot_chunk(info, *position, chunk)?;
            }
            Effect::InstallSnapshot(info) => self.install_snapshot(now, info)?,

            Effect::Halt(broken) => return Err(halt_error(broken)),
        }
        Ok(())
    }

    /// Writes entries to the log, and keeps them in memory until they are committed.
    fn append(&mut self, now: Now, entries: &[Entry]) -> Result<(), QuorumError> {
        self.voter.store.append(entries, now.wall)?;
        self.voter.committed.appended(entries);

        // An active controller has applied its own decisions already. Raft's no-ops and voter sets take
        // offsets between those, so its image must skip them.
        for entry in entries.iter().filter(|entry| !matches!(entry.payload, Payload::Command(_))) {
            self.queue.control.advance(Position { offset: entry.offset, term: entry.term });
        }
        Ok(())
    }

    /// Applies the entries before `end` to the image, publishes them to the brokers, and releases the
    /// responses that have waited for them.
    fn apply_committed(&mut self, now: Now, end: MetadataOffset) -> Result<(), QuorumError> {
        self.voter.committed.apply(end, &self.voter.store.log, |entry, delta| {
            self.feed.publish(&entry, now.wall);
            self.outputs.push(Output::Applied { entry, delta });
        })?;

        // Release responses only while this controller is still the leader that decided them. The first
        // request of a new leader can replace an uncommitted entry and commit another at the same offset, and
        // Raft reports that commit before the change of role. The waiting responses must then fail, which
        // they do when the change of role is performed.
        if self.queue.was_elected_in(self.raft().term()) {
            self.queue.committed(end);
        }
        self.activate_if_due(now.mono);
        Ok(())
    }

    /// Fails the open commands, and discards the image that has the uncommitted decisions. After a change of
    /// role or a refused proposal, that image may have records that will never be committed. A leader starts
    /// again from the committed image.
    fn restart_decisions(&mut self, now: Mono) {
        self.queue.resign();
        if self.raft().leads() {
            self.queue.elected(self.raft().term());
            self.activate_if_due(now);
        }
    }

    /// Makes a leader the active controller once the committed image has every decision in its log. Before
    /// that it could, say, create a topic that an uncommitted entry already creates.
    ///
    /// The entries of earlier leaders are all committed once an entry of this leader's own term is. A leader
    /// that is activated again after a refused proposal may also have uncommitted decisions of its own in the
    /// log, and waits for those too.
    fn activate_if_due(&mut self, now: Mono) {
        let Voter { raft, committed, .. } = &self.voter;
        let Some(applied) = committed.image.position() else { return };

        let has_committed_in_own_term = raft.leads() && self.queue.awaits_activation(applied.term);
        if has_committed_in_own_term && !committed.has_uncommitted_commands() {
            let last = Position { offset: MetadataOffset(raft.log_end().0 - 1), term: raft.term() };
            self.queue.activate(now, committed.image.clone(), last);
            self.stats.activations += 1;
        }
    }
}

/// The error for a Raft node that has halted. [`Engine::run_tasks`] recovers only from a failed read.
fn halt_error(broken: &Broken) -> QuorumError {
    match broken {
        Broken::Log(error) => QuorumError::Read(error.clone()),
        Broken::CommittedConflict { .. } | Broken::Diverged { .. } => {
            QuorumError::OtherHistory(broken.to_string())
        }
        Broken::TwoLeaders { .. } | Broken::LostCommitted { .. } => QuorumError::Broken(broken.clone()),
    }
}
