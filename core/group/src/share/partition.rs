//! One share group's state on the leader of one partition, and its exchange with the coordinator.
//!
//! The *window* has the state of each record in flight: available, locked by a member, or *settled* (never to
//! be delivered again). The leader keeps it in memory, and the group's coordinator stores it. The window's
//! *sequence* rises with every change that must be stored. A *call* to the coordinator either loads the
//! window, or writes all of it. `leader.rs` runs [`SharePartition::drive`] after each change, which starts
//! the next call.
//!
//! An acknowledgement changes the window at once, and is confirmed when the coordinator has committed that
//! window or a later one. One call is in flight at a time, so the changes of many members share a write.
//!
//! A failed write is repeated and never rolled back, because it may have committed. The exception is a window
//! that the coordinator refuses as too large. Its acknowledgements fail, and it is not sent again until it
//! has changed. Deliveries go on meanwhile, so the window shrinks as its records are settled.
//!
//! ```text
//! Member a acknowledges   sequence 5   The write of 5 starts.
//! Members b and c do      sequence 7   They wait, because a call is in flight.
//! 5 is committed                       a is confirmed, and the write of 7 starts.
//! 7 is committed                       b and c are confirmed.
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use minikafka_coordinator::SeededBug;
use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition, seeded_bug};
use minikafka_wire::consumer_offsets::SharePartitionState;

use super::acknowledgements::Acknowledgements;
use super::acquisition::{Acquisition, FetchLimits};
use super::fetched::LogBatch;
use super::offsets::STATE_TOO_LARGE;
use super::record_state::Lock;
use super::settings::ShareSettings;
use super::window::{ShareCounts, Window};

/// The delay before a failed call is repeated. It doubles with each failure.
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// A call to the group's coordinator. Pass its result to [`ShareLeader::complete`](super::ShareLeader).
#[derive(Debug, Clone)]
pub struct StateCall {
    /// The id of the call, which is unique on this broker.
    pub id: u64,
    /// The share group.
    pub group: Arc<str>,
    /// The partition.
    pub at: TopicPartition,
    /// The epoch since which this broker has led the partition without a gap.
    pub leader_epoch: LeaderEpoch,
    /// The state to write, or `None` to load it.
    pub write: Option<SharePartitionState>,
    /// Whether so many calls in a row have failed that another failure is worth a warning.
    pub keeps_failing: bool,
}

/// A message for the runtime to send. `W` identifies a waiting request.
#[derive(Debug)]
pub enum ShareOutput<W> {
    /// Calls the coordinator.
    Call(StateCall),
    /// The result of an acknowledgement, or NONE for a parked fetch that should read again.
    Complete(W, ErrorCode),
}

/// The state that all `SharePartition`s of a broker have in common.
#[derive(Debug)]
pub(super) struct Shared<W> {
    pub(super) outputs: Vec<ShareOutput<W>>,
    pub(super) counts: ShareCounts,
    /// How long an acknowledgement waits for its write.
    pub(super) write_timeout: Duration,
    pub(super) seeded: Option<SeededBug>,
    /// The id of the latest call.
    pub(super) last_call: u64,
}

impl<W> Shared<W> {
    pub(super) fn complete(&mut self, request: W, code: ErrorCode) {
        self.outputs.push(ShareOutput::Complete(request, code));
    }
}

/// The state of the exchange with the coordinator.
#[derive(Debug)]
enum CallState {
    /// A call may start.
    Idle,
    /// A call is in flight.
    Calling {
        id: u64,
        /// The sequence that the call writes, or `None` for a load.
        written: Option<i64>,
        /// When the call times out.
        deadline: Mono,
    },
    /// The last call failed.
    BackingOff { until: Mono },
    /// A later leader has loaded the state. There are no more calls in this leadership.
    Fenced,
}

/// An acknowledgement that is applied to the window, and waits to be stored.
#[derive(Debug)]
struct Waiter<W> {
    /// The window's sequence after the acknowledgement was applied.
    sequence: i64,
    /// When the request times out. Its change may still be stored afterwards.
    deadline: Mono,
    request: W,
}

/// One share group's state in one partition that this broker leads. `W` identifies a waiting request.
#[derive(Debug)]
pub(super) struct SharePartition<W> {
    /// The epoch since which this broker has led the partition without a gap.
    pub(super) leader_epoch: LeaderEpoch,
    /// The group's settings as of the last request.
    settings: ShareSettings,
    /// The records in flight, or `None` until the state has been loaded.
    pub(super) window: Option<Window>,
    /// Whether the state has been loaded since a session last added this partition. Fetches get no records
    /// until then: the group may have been empty before that member joined, and an administrator may have
    /// reset its offsets, which would make the window stale.
    is_validated: bool,
    /// The coordinator's epoch for the state that the window was loaded from. It changes when the group's
    /// offsets are reset, after which the coordinator refuses writes with the old one.
    state_epoch: i64,
    /// The highest sequence that the coordinator has committed.
    committed_sequence: i64,
    /// The highest sequence that the coordinator has refused as too large.
    refused_sequence: i64,
    call_state: CallState,
    /// Whether the last call was a write. Loads and writes take turns when both are due, so that neither can
    /// hold up the other.
    last_call_was_write: bool,
    /// How long the next failure delays the following call.
    backoff: Duration,
    /// The acknowledgements that wait to be stored, in the order of their sequences and deadlines.
    waiters: VecDeque<Waiter<W>>,
    /// The mean size of the records last read, which decides how much to read next.
    pub(super) record_bytes: Option<usize>,
}

impl<W> SharePartition<W> {
    pub(super) fn new(leader_epoch: LeaderEpoch, settings: ShareSettings) -> SharePartition<W> {
        SharePartition {
            leader_epoch,
            settings,
            window: None,
            is_validated: false,
            state_epoch: -1,
            committed_sequence: 0,
            refused_sequence: 0,
            call_state: CallState::Idle,
            last_call_was_write: false,
            backoff: MIN_BACKOFF,
            waiters: VecDeque::new(),
            record_bytes: None,
        }
    }

    /// The first offset that a fetch may acquire, or `None` if it must wait for a load or for space.
    pub(super) fn position(&self) -> Option<Offset> {
        if self.is_validated { self.window.as_ref()?.position(&self.settings) } else { None }
    }

    /// Adopts the settings, and checks that this broker still leads. If `leader_epoch` has risen, the state
    /// is loaded again, because another broker may have led in between.
    pub(super) fn lead(
        &mut self,
        leader_epoch: LeaderEpoch,
        settings: &ShareSettings,
        shared: &mut Shared<W>,
    ) -> Result<(), ErrorCode> {
        if leader_epoch > self.leader_epoch {
            self.unload(ErrorCode::NotLeaderOrFollower, shared);
            *self = SharePartition::new(leader_epoch, *settings);
        }
        self.settings = *settings;

        let is_deposed = leader_epoch < self.leader_epoch || matches!(self.call_state, CallState::Fenced);
        if is_deposed { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) }
    }

    /// Whether dropping this state would lose no lock and no change that can be stored.
    pub(super) fn is_idle(&self) -> bool {
        self.window_to_store().is_none() && self.window.as_ref().and_then(Window::next_expiry).is_none()
    }

    /// The window, if it has a change that the coordinator has neither committed nor refused.
    fn window_to_store(&self) -> Option<&Window> {
        self.window
            .as_ref()
            .filter(|window| window.sequence > self.committed_sequence.max(self.refused_sequence))
    }

    /// Makes the partition load its state again before the next fetch, in case the group's offsets were
    /// reset.
    ///
    /// The partition delivers nothing until that load is committed, so deliveries pause while the coordinator
    /// cannot write. This is called when a session adds the partition. A member that reuses its session
    /// therefore causes no load, and after a reset it reads from the old offsets until an acknowledgement
    /// fails.
    pub(super) fn revalidate(&mut self) {
        self.is_validated = false;
        // A load in flight may have read the state before a reset, so its response will be ignored and a new
        // load starts. A backoff is cut short, so that the new load starts at once.
        if matches!(self.call_state, CallState::Calling { written: None, .. } | CallState::BackingOff { .. })
        {
            self.call_state = CallState::Idle;
        }
    }

    /// Locks available records of `batches`, which were read at `from`. Locks none while a load is due.
    pub(super) fn acquire(
        &mut self,
        now: Mono,
        member: &Arc<str>,
        from: Offset,
        batches: &[LogBatch],
        limits: FetchLimits,
    ) -> Acquisition {
        let window = match &mut self.window {
            Some(window) if self.is_validated => window,
            _ => return Acquisition::default(),
        };

        let offsets: i64 = batches.iter().map(|batch| batch.offsets.end.since(batch.offsets.start)).sum();
        let bytes: usize = batches.iter().map(|batch| batch.bytes.len()).sum();
        self.record_bytes = bytes.checked_div(offsets as usize);

        let lock = Lock { member: Arc::clone(member), expires: now.after(self.settings.lock_duration) };
        window.acquire(&lock, from, batches, limits, &self.settings)
    }

    /// Applies a member's acknowledgements, and completes `request` once the resulting window is stored. If
    /// it were confirmed earlier, the next leader could deliver a record that is known to be accepted.
    pub(super) fn acknowledge(
        &mut self,
        now: Mono,
        member: &str,
        acknowledgements: &Acknowledgements,
        request: W,
        shared: &mut Shared<W>,
    ) {
        let applied = self.window.as_mut().ok_or(ErrorCode::InvalidRecordState).and_then(|window| {
            window.acknowledge(now, member, acknowledgements, &self.settings, &mut shared.counts)?;
            Ok(window.sequence)
        });

        let committed = self.committed_sequence;
        seeded_bug!(shared.seeded, ShareConfirmBeforeWrite => let committed = i64::MAX);
        match applied {
            Err(code) => shared.complete(request, code),
            // There is nothing to store, as after a renewal.
            Ok(sequence) if sequence <= committed => shared.complete(request, ErrorCode::None),
            // The coordinator has refused this very window as too large. It will not be sent again, so the
            // request would only time out.
            Ok(sequence) if sequence == self.refused_sequence => shared.complete(request, STATE_TOO_LARGE),
            Ok(sequence) => {
                debug_assert!(
                    self.waiters.back().is_none_or(|last| last.sequence <= sequence),
                    "acknowledgements wait in the order of their sequences"
                );
                let deadline = now.after(shared.write_timeout);
                self.waiters.push_back(Waiter { sequence, deadline, request });
            }
        }
    }

    pub(super) fn release_locks_of(&mut self, member: &Arc<str>, counts: &mut ShareCounts) {
        if let Some(window) = &mut self.window {
            window.release_where(|lock| lock.member == *member, &self.settings, counts);
        }
    }

    pub(super) fn expire_locks(&mut self, now: Mono, counts: &mut ShareCounts) {
        if let Some(window) = &mut self.window {
            let expired = window.release_where(|lock| lock.expires <= now, &self.settings, counts);
            counts.expired += expired;
        }
    }

    /// Handles the coordinator's response: the state for a load, and `None` for a write. The response to an
    /// abandoned call is ignored. `epochs` has the first offset of each leader epoch of the log.
    pub(super) fn complete(
        &mut self,
        now: Mono,
        call_id: u64,
        result: Result<Option<SharePartitionState>, ErrorCode>,
        epochs: &[(LeaderEpoch, Offset)],
        shared: &mut Shared<W>,
    ) {
        let written = match self.call_state {
            CallState::Calling { id, written, .. } if id == call_id => written,
            _ => return,
        };
        self.call_state = CallState::Idle;
        // Reset the backoff. The last arm below, for errors that are retried, doubles it instead.
        let backoff = std::mem::replace(&mut self.backoff, MIN_BACKOFF);

        match (result, written) {
            (Ok(_), Some(sequence)) => {
                debug_assert!(sequence > self.committed_sequence, "each write raises the committed sequence");
                self.committed_sequence = sequence;
                self.complete_waiters(sequence, ErrorCode::None, shared);
            }
            (Err(STATE_TOO_LARGE), Some(sequence)) => {
                self.refused_sequence = sequence;
                self.complete_waiters(sequence, STATE_TOO_LARGE, shared);
            }
            (Ok(Some(state)), None) => self.finish_load(&state, epochs, shared),
            // The offsets were reset or deleted.
            (Err(ErrorCode::FencedStateEpoch), _) => self.unload(ErrorCode::InvalidRecordState, shared),
            (Err(ErrorCode::FencedLeaderEpoch), _) => {
                self.unload(ErrorCode::NotLeaderOrFollower, shared);
                self.call_state = CallState::Fenced;
            }
            (Err(_) | Ok(None), _) => {
                self.call_state = CallState::BackingOff { until: now.after(backoff) };
                self.backoff = MAX_BACKOFF.min(backoff * 2);
            }
        }
    }

    /// Adopts a loaded state, and lets fetches go on. An existing window of the same state epoch is kept,
    /// because it has locks and changes that the stored state lacks. A window of another state epoch is
    /// replaced.
    fn finish_load(
        &mut self,
        state: &SharePartitionState,
        epochs: &[(LeaderEpoch, Offset)],
        shared: &mut Shared<W>,
    ) {
        if self.window.is_none() || state.state_epoch != self.state_epoch {
            self.unload(ErrorCode::InvalidRecordState, shared);

            let mut window = Window::restore(state);
            window.truncate_to_divergence(epochs);
            self.window = Some(window);
            self.refused_sequence = 0;
            self.state_epoch = state.state_epoch;
            self.committed_sequence = state.sequence;
        }
        self.is_validated = true;
    }

    /// Completes the acknowledgements that the write of `sequence` included.
    fn complete_waiters(&mut self, sequence: i64, code: ErrorCode, shared: &mut Shared<W>) {
        while let Some(waiter) = self.waiters.pop_front_if(|waiter| waiter.sequence <= sequence) {
            shared.complete(waiter.request, code);
        }
    }

    /// Drops the window with its locks, and fails the waiting acknowledgements.
    fn unload(&mut self, code: ErrorCode, shared: &mut Shared<W>) {
        self.window = None;
        self.is_validated = false;
        for waiter in self.waiters.drain(..) {
            shared.complete(waiter.request, code);
        }
    }

    /// Fails the acknowledgements that have timed out, and starts the next call if one is due. Returns when
    /// this must run again. `is_fetched` says whether any session fetches the partition.
    pub(super) fn drive(
        &mut self,
        now: Mono,
        group: &Arc<str>,
        at: TopicPartition,
        is_fetched: bool,
        shared: &mut Shared<W>,
    ) -> Option<Mono> {
        while let Some(waiter) = self.waiters.pop_front_if(|waiter| waiter.deadline <= now) {
            shared.complete(waiter.request, ErrorCode::CoordinatorNotAvailable);
        }
        if self.call_deadline().is_some_and(|deadline| deadline <= now) {
            self.call_state = CallState::Idle;
        }

        if matches!(self.call_state, CallState::Idle) {
            let must_load = is_fetched && !self.is_validated;
            let load_goes_first = must_load && self.last_call_was_write;
            let write = if load_goes_first { None } else { self.state_to_write() };
            if must_load || write.is_some() {
                self.start_call(now, group, at, write, shared);
            }
        }

        let lock_expiry = self.window.as_ref().and_then(Window::next_expiry);
        let waiter_deadline = self.waiters.front().map(|waiter| waiter.deadline);
        [lock_expiry, self.call_deadline(), waiter_deadline].into_iter().flatten().min()
    }

    /// The entire window in its stored form, if it has a change to store.
    fn state_to_write(&self) -> Option<SharePartitionState> {
        let window = self.window_to_store()?;
        let (start_offset, ranges) = window.snapshot();
        Some(SharePartitionState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch.0,
            sequence: window.sequence,
            start_offset: start_offset.0,
            ranges,
            last_fetched_epoch: window.last_fetched_epoch.map_or(-1, |epoch| epoch.0),
        })
    }

    /// Starts a call that stores `write`, or that loads the state if `write` is `None`.
    fn start_call(
        &mut self,
        now: Mono,
        group: &Arc<str>,
        at: TopicPartition,
        write: Option<SharePartitionState>,
        shared: &mut Shared<W>,
    ) {
        shared.last_call += 1;
        let id = shared.last_call;
        let written = write.as_ref().map(|state| state.sequence);
        self.call_state = CallState::Calling { id, written, deadline: now.after(shared.write_timeout) };
        self.last_call_was_write = write.is_some();

        shared.outputs.push(ShareOutput::Call(StateCall {
            id,
            group: Arc::clone(group),
            at,
            leader_epoch: self.leader_epoch,
            write,
            keeps_failing: self.backoff == MAX_BACKOFF,
        }));
    }

    /// Checks that the window, the call in flight and the waiting acknowledgements agree.
    pub(super) fn assert_invariants(&self) {
        let Some(window) = &self.window else {
            let is_writing = matches!(self.call_state, CallState::Calling { written: Some(_), .. });
            debug_assert!(!self.is_validated, "only a loaded partition serves fetches");
            debug_assert!(self.waiters.is_empty() && !is_writing, "no wait or write outlives its window");
            return;
        };

        debug_assert!(!matches!(self.call_state, CallState::Fenced), "a fenced leader has no window");
        debug_assert!(
            self.committed_sequence <= window.sequence,
            "the window includes every committed change"
        );
        debug_assert!(
            self.waiters.front().is_none_or(|first| first.sequence > self.committed_sequence),
            "an acknowledgement waits only for an uncommitted change"
        );
    }

    /// When the call in flight times out, or the backoff ends.
    fn call_deadline(&self) -> Option<Mono> {
        match self.call_state {
            CallState::Calling { deadline, .. } | CallState::BackingOff { until: deadline } => Some(deadline),
            CallState::Idle | CallState::Fenced => None,
        }
    }
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use super::super::settings::StartAt;
    use super::*;

    #[test]
    #[should_panic(expected = "a fenced leader has no window")]
    fn a_window_on_a_fenced_leader_is_noticed() {
        let settings = ShareSettings {
            start_at: StartAt::Latest,
            read_committed: false,
            lock_duration: Duration::from_secs(30),
            delivery_limit: 5,
            max_locks: 100,
            may_renew: true,
        };
        let mut partition = SharePartition::<()>::new(LeaderEpoch(0), settings);
        partition.window = Some(Window::restore(&SharePartitionState::default()));
        partition.call_state = CallState::Fenced;
        partition.assert_invariants();
    }
}
