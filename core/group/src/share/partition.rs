//! One share group's state on the leader of one partition, and its exchange with the coordinator.
//!
//! An acknowledgement changes the window at once, and is confirmed when the coordinator has committed that
//! window or a later one. One call is in flight at a time, so the changes of many members share a write. A
//! failed write is repeated and never rolled back, because it may have committed. Only a window that is too
//! large is not sent again: its acknowledgements fail, and deliveries go on, which makes it smaller.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use minikafka_coordinator::SeededBug;
use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition, seeded_bug};
use minikafka_wire::consumer_offsets::SharePartitionState;

use super::acknowledgements::Acknowledgements;
use super::offsets::STATE_TOO_LARGE;
use super::settings::ShareSettings;
use super::window::{ShareCounts, Window};

/// The delay before a failed call is repeated. It doubles with each failure.
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// A call to the group's coordinator. Pass its result to [`ShareLeader::complete`](super::ShareLeader).
#[derive(Debug, Clone)]
pub struct StateCall {
    /// Unique on this broker.
    pub id: u64,
    /// The share group.
    pub group: Arc<str>,
    /// The partition.
    pub at: TopicPartition,
    /// The epoch since which this broker has led it without a gap.
    pub leader_epoch: LeaderEpoch,
    /// The state to write, or `None` to load it.
    pub write: Option<SharePartitionState>,
    /// Whether so many calls in a row have failed that another failure is worth a warning.
    pub keeps_failing: bool,
}

/// Something for the runtime to send. `W` identifies a waiting request.
#[derive(Debug)]
pub enum ShareOutput<W> {
    /// Calls the coordinator.
    Call(StateCall),
    /// The result of an acknowledgement, or NONE for a parked fetch that should read again.
    Complete(W, ErrorCode),
}

/// What the partitions of a broker share.
#[derive(Debug)]
pub(super) struct Shared<W> {
    pub(super) outputs: Vec<ShareOutput<W>>,
    pub(super) counts: ShareCounts,
    /// How long an acknowledgement waits for its write.
    pub(super) write_timeout: Duration,
    pub(super) seeded: Option<SeededBug>,
    pub(super) last_call: u64,
}

#[derive(Debug)]
enum Link {
    Idle,
    Calling {
        id: u64,
        written: Option<i64>,
        deadline: Mono,
    },
    BackingOff {
        until: Mono,
    },
    /// A later leader has loaded the state.
    Fenced,
}

#[derive(Debug)]
struct Waiter<W> {
    sequence: i64,
    deadline: Mono,
    request: W,
}

#[derive(Debug)]
pub(super) struct SharePartition<W> {
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) settings: ShareSettings,
    /// `None` until the state has been loaded.
    pub(super) window: Option<Window>,
    /// Whether the state was loaded after the last session added the partition. Before that member joined,
    /// the group may have been empty and its offsets reset.
    is_current: bool,
    state_epoch: i64,
    /// The highest sequence that the coordinator has committed.
    committed: i64,
    /// The highest sequence that it has refused as too large.
    refused: i64,
    link: Link,
    /// Loads and writes take turns when both are due, so that neither can hold up the other.
    last_call_was_write: bool,
    backoff: Duration,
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
            is_current: false,
            state_epoch: -1,
            committed: 0,
            refused: 0,
            link: Link::Idle,
            last_call_was_write: false,
            backoff: MIN_BACKOFF,
            waiters: VecDeque::new(),
            record_bytes: None,
        }
    }

    /// The window, if fetches may acquire from it.
    pub(super) fn serving(&self) -> Option<&Window> {
        self.window.as_ref().filter(|_| self.is_current)
    }

    pub(super) fn position(&self) -> Option<Offset> {
        self.serving()?.position(&self.settings)
    }

    /// Checks the epoch since which the replica has led. If that has changed, the state is loaded again,
    /// because another broker may have led in between.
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
        let is_deposed = leader_epoch < self.leader_epoch || matches!(self.link, Link::Fenced);
        if is_deposed { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) }
    }

    /// Whether dropping it would lose no lock and no change that can be stored.
    pub(super) fn is_idle(&self) -> bool {
        self.unstored().is_none() && self.window.as_ref().and_then(Window::next_expiry).is_none()
    }

    fn unstored(&self) -> Option<&Window> {
        self.window.as_ref().filter(|it| it.sequence > self.committed.max(self.refused))
    }

    /// Loads the state again before the next fetch.
    pub(super) fn revalidate(&mut self) {
        self.is_current = false;
        if matches!(self.link, Link::Calling { written: None, .. } | Link::BackingOff { .. }) {
            self.link = Link::Idle;
        }
    }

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
        let committed = self.committed;
        seeded_bug!(shared.seeded, ShareConfirmBeforeWrite => let committed = i64::MAX);
        match applied {
            Ok(sequence) if sequence > committed && sequence == self.refused => {
                shared.outputs.push(ShareOutput::Complete(request, STATE_TOO_LARGE));
            }
            Ok(sequence) if sequence > committed => {
                let deadline = now.after(shared.write_timeout);
                self.waiters.push_back(Waiter { sequence, deadline, request });
            }
            _ => {
                shared.outputs.push(ShareOutput::Complete(request, applied.err().unwrap_or(ErrorCode::None)));
            }
        }
    }

    pub(super) fn expire_locks(&mut self, now: Mono, counts: &mut ShareCounts) {
        if let Some(window) = &mut self.window {
            let expired = window.release_where(|lock| lock.expires <= now, &self.settings, counts);
            counts.expired += expired;
        }
    }

    /// Handles the result of a call, which has the state after a load.
    pub(super) fn complete(
        &mut self,
        now: Mono,
        call_id: u64,
        result: Result<Option<SharePartitionState>, ErrorCode>,
        epochs: &[(LeaderEpoch, Offset)],
        shared: &mut Shared<W>,
    ) {
        let written = match self.link {
            Link::Calling { id, written, .. } if id == call_id => written,
            _ => return,
        };
        self.link = Link::Idle;
        let backoff = std::mem::replace(&mut self.backoff, MIN_BACKOFF);
        match (result, written) {
            (Ok(_), Some(sequence)) => {
                self.committed = sequence;
                self.complete_waiters(sequence, ErrorCode::None, shared);
            }
            (Err(STATE_TOO_LARGE), Some(sequence)) => {
                self.refused = sequence;
                self.complete_waiters(sequence, STATE_TOO_LARGE, shared);
            }
            (Ok(Some(state)), None) => {
                if self.window.is_none() || state.state_epoch != self.state_epoch {
                    self.unload(ErrorCode::InvalidRecordState, shared);
                    self.window.insert(Window::restore(&state)).truncate_to_divergence(epochs);
                    self.refused = 0;
                    self.state_epoch = state.state_epoch;
                    self.committed = state.sequence;
                }
                self.is_current = true;
            }
            (Err(ErrorCode::FencedStateEpoch), _) => self.unload(ErrorCode::InvalidRecordState, shared),
            (Err(ErrorCode::FencedLeaderEpoch), _) => {
                self.unload(ErrorCode::NotLeaderOrFollower, shared);
                self.link = Link::Fenced;
            }
            (Err(_) | Ok(None), _) => {
                self.link = Link::BackingOff { until: now.after(backoff) };
                self.backoff = MAX_BACKOFF.min(backoff * 2);
            }
        }
    }

    fn complete_waiters(&mut self, sequence: i64, code: ErrorCode, shared: &mut Shared<W>) {
        while let Some(waiter) = self.waiters.pop_front_if(|it| it.sequence <= sequence) {
            shared.outputs.push(ShareOutput::Complete(waiter.request, code));
        }
    }

    /// Drops the window with its locks, and fails the waiting acknowledgements.
    fn unload(&mut self, code: ErrorCode, shared: &mut Shared<W>) {
        self.window = None;
        self.is_current = false;
        shared.outputs.extend(self.waiters.drain(..).map(|it| ShareOutput::Complete(it.request, code)));
    }

    /// Times out waits and starts the next call. Returns when it must run again.
    pub(super) fn drive(
        &mut self,
        now: Mono,
        group: &Arc<str>,
        at: TopicPartition,
        is_fetched: bool,
        shared: &mut Shared<W>,
    ) -> Option<Mono> {
        while let Some(waiter) = self.waiters.pop_front_if(|it| it.deadline <= now) {
            shared.outputs.push(ShareOutput::Complete(waiter.request, ErrorCode::CoordinatorNotAvailable));
        }
        if self.link_deadline().is_some_and(|deadline| deadline <= now) {
            self.link = Link::Idle;
        }
        let must_load = is_fetched && !self.is_current;
        let changed = self.unstored().filter(|_| !(must_load && self.last_call_was_write));
        if matches!(self.link, Link::Idle) && (must_load || changed.is_some()) {
            let write = changed.map(|window| {
                let (start_offset, ranges) = window.snapshot();
                SharePartitionState {
                    state_epoch: self.state_epoch,
                    leader_epoch: self.leader_epoch.0,
                    sequence: window.sequence,
                    start_offset: start_offset.0,
                    ranges,
                    last_fetched_epoch: window.last_fetched_epoch.map_or(-1, |it| it.0),
                }
            });
            self.last_call_was_write = write.is_some();
            let keeps_failing = self.backoff == MAX_BACKOFF;
            shared.last_call += 1;
            let id = shared.last_call;
            let written = write.as_ref().map(|it| it.sequence);
            self.link = Link::Calling { id, written, deadline: now.after(shared.write_timeout) };
            let group = Arc::clone(group);
            let leader_epoch = self.leader_epoch;
            shared.outputs.push(ShareOutput::Call(StateCall {
                id,
                group,
                at,
                leader_epoch,
                write,
                keeps_failing,
            }));
        }
        let expiry = self.window.as_ref().and_then(Window::next_expiry);
        [expiry, self.link_deadline(), self.waiters.front().map(|it| it.deadline)].into_iter().flatten().min()
    }

    fn link_deadline(&self) -> Option<Mono> {
        match self.link {
            Link::Calling { deadline, .. } | Link::BackingOff { until: deadline } => Some(deadline),
            Link::Idle | Link::Fenced => None,
        }
    }
}
