//! How a metadata image reaches one replica.
//!
//! An update is a value instead of a call, so that it can wait in an [`UpdateQueue`] while the replica's disk
//! is slow. The log manager goes on with the other partitions meanwhile, and the replica with its last image.

use std::sync::{Mutex, MutexGuard, PoisonError};

use minikafka_model::{Now, seeded_bug};
use minikafka_replication::SeededBug::ConfigBeforeRole;
use minikafka_replication::{Effect, Replica, ReplicaMetadata};
use minikafka_storage::Log;

use crate::config::SeededBug;
use crate::runtime::Runtime;

/// The state of a replica in one metadata image. It is complete, so it supersedes all earlier updates.
#[derive(Debug)]
pub enum ReplicaUpdate {
    /// The replica is assigned to this broker.
    Assigned(Box<ReplicaMetadata>),
    /// The partition was deleted or reassigned.
    Removal,
}

impl ReplicaUpdate {
    /// Applies the change. Call it under the replica's lock.
    pub fn apply(self, now: Now, replica: &mut Replica, out: &mut Vec<Effect>) {
        match self {
            ReplicaUpdate::Assigned(metadata) => replica.metadata(now, *metadata, out),
            ReplicaUpdate::Removal => drop(take_log(replica, out)),
        }
    }

    /// Only for the seeded bugs: makes a leader act on the new settings before it takes its role.
    fn put_config_first(&mut self) {
        if let ReplicaUpdate::Assigned(metadata) = self {
            metadata.seed_bug(ConfigBeforeRole);
        }
    }
}

/// The update that waits for a stalled replica. A newer one replaces it, so the replica goes from one complete
/// image to another, and never back to an older one.
///
/// The runtime keeps a queue for each replica. After [`Runtime::apply_queued`], it calls
/// [`UpdateQueue::apply_waiting`] and performs the effects, until [`UpdateQueue::try_finish`] succeeds.
#[derive(Debug, Default)]
pub struct UpdateQueue {
    state: Mutex<State>,
    bug: Option<SeededBug>,
}

#[derive(Debug, Default)]
struct State {
    waiting: Option<ReplicaUpdate>,
    /// Whether the runtime has a task for this queue. The task may have taken an update and not yet performed
    /// its effects, so later updates must not bypass the queue even if none is waiting.
    has_task: bool,
    /// Whether the log manager has kept the latest image from the replica.
    is_withheld: bool,
}

impl UpdateQueue {
    /// Enables a seeded bug. It has no effect without the `seeded-bugs` feature.
    pub fn seed_bug(&mut self, bug: SeededBug) {
        self.bug = Some(bug);
    }

    /// Whether every submitted update has been applied, and its effects performed.
    pub fn is_idle(&self) -> bool {
        !self.state().has_task
    }

    /// Applies the waiting update. Call it under the replica's lock.
    pub fn apply_waiting(&self, now: Now, replica: &mut Replica, out: &mut Vec<Effect>) {
        // The queue's lock is released first, because an update may wait for the disk.
        let waiting = self.state().waiting.take();
        if let Some(update) = waiting {
            update.apply(now, replica, out);
        }
    }

    /// Ends the runtime's task. Returns false if another update has arrived, which the task must apply first.
    pub fn try_finish(&self) -> bool {
        let mut state = self.state();
        state.has_task = state.waiting.is_some();
        !state.has_task
    }

    /// Applies an update and returns its effects unperformed, or queues it if the replica is stalled. Only
    /// the holder of the log manager's main lock calls this, so the updates arrive in order.
    pub(crate) fn submit<R: Runtime>(
        &self,
        rt: &R,
        handle: &R::Handle,
        mut update: ReplicaUpdate,
    ) -> Vec<Effect> {
        // A change of role may sync the log, so it waits for a slow disk even if the replica's lock is free.
        if !rt.is_stalled(handle) {
            seeded_bug!(self.bug, ConfigAppliedBeforeRole => update.put_config_first());
            match rt.try_apply(handle, update) {
                Ok(effects) => {
                    self.state().is_withheld = false;
                    return effects;
                }
                Err(unapplied) => update = unapplied,
            }
        }

        if let ReplicaUpdate::Removal = update {
            rt.suspend_removed(handle);
        }

        let mut state = self.state();
        seeded_bug!(self.bug, QueuedRoleMovesBehindConfig => if state.waiting.is_some() { update.put_config_first() });
        let needs_task = !state.has_task;
        *state = State { waiting: Some(update), has_task: true, is_withheld: false };
        drop(state);

        if needs_task {
            rt.apply_queued(handle);
        }
        Vec::new()
    }

    /// Notes that the replica does not get the latest image until the next [`UpdateQueue::submit`].
    pub(crate) fn withhold(&self) {
        self.state().is_withheld = true;
    }

    /// Whether the replica lacks the latest image that the log manager has applied.
    pub(crate) fn is_behind(&self) -> bool {
        let state = self.state();
        state.waiting.is_some() || state.is_withheld
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Shuts the replica down and fails the requests that wait on it. Returns its log if the log is writable.
pub(crate) fn take_log(replica: &mut Replica, out: &mut Vec<Effect>) -> Option<Log> {
    let writable = replica.writable_log().is_some();
    out.push(Effect::FetchStateChanged);

    // Handles of the replica may outlive it, and then find this placeholder.
    let ended = std::mem::replace(replica, Replica::removed(replica.partition()));
    let log = ended.remove(out);
    if writable { log } else { None }
}
