//! What a follower knows in one leader epoch, and the requests that it sends.
//!
//! Its rules are in `fetch_response.rs` and `truncation.rs`.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::batch::{Batch, Replicated};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset};

use crate::outcome::Divergence;
use crate::reason::Reason;
use crate::state::ReplicaState;

/// The state from which a follower fetches one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchState {
    /// The leader to send the request to.
    pub leader: BrokerId,
    /// The leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The fetch offset, which is the follower's log end offset.
    pub position: Offset,
    /// The epoch of the follower's last batch; `None` if its log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    pub log_start: Offset,
    /// A repair sets the damaged log aside and fetches a new one. While the new log is behind, this has the
    /// epoch of the old log's last committed record, and the offset after that record.
    pub set_aside: Option<(LeaderEpoch, Offset)>,
    /// See [`Replica::mark_displaced`](crate::Replica::mark_displaced).
    pub is_displaced: bool,
    /// The fetch generation. It rises with every truncation, error, epoch change and reconnect, and responses
    /// from another generation are ignored.
    pub generation: u64,
    /// Whether the follower's last append failed for lack of disk space or file descriptors.
    pub cannot_append: bool,
}

/// A fetch response, tagged with the generation of its request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The generation of the request.
    pub generation: u64,
    /// The leader's response.
    pub answer: FetchResponse,
}

/// The leader's fetch response for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FetchResponse {
    /// Zero or more complete batches in offset order, and the leader's offsets.
    Data {
        /// Buffers of one or more batches each.
        records: Vec<Bytes>,
        /// The leader's high watermark.
        high_watermark: Offset,
        /// The leader's log start.
        log_start: Offset,
    },
    /// The logs diverge.
    Diverging(Divergence),
    Error(ErrorCode),
}

/// A leader's log start and log end, read at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderBounds {
    pub log_start: Offset,
    pub log_end: Offset,
}

/// What a fetcher does with a partition next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Send the next request immediately.
    Fetch(FetchState),
    /// Fetch no earlier than the given time.
    FetchAt(FetchState, Mono),
    /// Batches of a new leader epoch are held back until that epoch is checkpointed. Pause until
    /// [`Replica::epochs_written`](crate::Replica::epochs_written) returns the next step.
    Held,
    /// ListOffsets: request the leader's log bounds and pass them to
    /// [`Replica::leader_bounds`](crate::Replica::leader_bounds).
    RequestBounds {
        /// The leader to send the request to.
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        /// The generation to pass back with the response.
        generation: u64,
    },
    /// Stop fetching until [`Effect::FetchStateChanged`](crate::Effect::FetchStateChanged).
    Stop,
    /// The response was stale or meant for another replica; nothing changes.
    Ignore,
}

/// The follower role of a replica.
#[derive(Debug)]
pub(crate) struct Follower {
    /// The broker to fetch from; `None` while there is no leader.
    pub(crate) leader: Option<BrokerId>,
    pub(crate) phase: Phase,
    /// The last high watermark that the leader reported in this epoch.
    pub(crate) leader_high_watermark: Option<Offset>,
    /// Whether the leader could not read its log for a fetch.
    pub(crate) leader_storage_error: bool,
    /// The last fetch error that was reported as an event. It is not reported again until a fetch succeeds.
    pub(crate) reported_error: Option<ErrorCode>,
    /// The number of fetches rejected because the leader had not applied its epoch yet.
    pub(crate) early_fetches: u32,
    /// Whether the last append failed for lack of disk space or file descriptors.
    pub(crate) cannot_append: bool,
}

/// What a follower is waiting for.
#[derive(Debug)]
pub(crate) enum Phase {
    /// Waiting for a fetch response.
    Fetching,
    /// Batches of a new epoch wait until the epoch's start is on disk.
    Held(Received),
    /// Waiting for the leader's log bounds after OFFSET_OUT_OF_RANGE.
    ListingOffsets,
    /// Waiting for newer metadata after FENCED_LEADER_EPOCH.
    Fenced,
}

/// The batches of a response that are not appended yet, and the leader's offsets.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) batches: VecDeque<Batch<Replicated>>,
    pub(crate) high_watermark: Offset,
    pub(crate) log_start: Offset,
}

impl Follower {
    pub(crate) fn new(leader: Option<BrokerId>) -> Follower {
        Follower {
            leader,
            phase: Phase::Fetching,
            leader_high_watermark: None,
            leader_storage_error: false,
            reported_error: None,
            early_fetches: 0,
            cannot_append: false,
        }
    }

    /// The reason why fetching is stopped, if it is.
    pub(crate) fn not_fetching(&self) -> Option<String> {
        match (&self.phase, self.leader) {
            (_, None) => Some("there is no leader".to_owned()),
            (Phase::Fenced, _) => Some(Reason::Fenced.to_string()),
            (Phase::Fetching | Phase::Held(_) | Phase::ListingOffsets, Some(_)) => None,
        }
    }

    /// The next request in the current generation. It reports the log end and the epoch of the last batch.
    /// `None` if there is no leader.
    pub(crate) fn fetch_state(&self, replica: &ReplicaState) -> Option<FetchState> {
        Some(FetchState {
            leader: self.leader?,
            leader_epoch: replica.leader_epoch,
            position: replica.log.end_offset(),
            last_epoch: replica.log.last_epoch(),
            log_start: replica.log.start_offset(),
            set_aside: replica.set_aside.filter(|(_, end)| *end > replica.log.end_offset()),
            is_displaced: replica.is_displaced,
            generation: replica.fetch_generation,
            cannot_append: self.cannot_append,
        })
    }

    /// Starts a new generation, which invalidates in-flight fetches. `None` if the replica cannot fetch.
    pub(crate) fn restart_fetch(&mut self, replica: &mut ReplicaState) -> Option<FetchState> {
        if self.leader.is_none() || matches!(self.phase, Phase::Fenced) || !replica.may_fetch() {
            return None;
        }

        self.drop_held(replica);
        self.phase = Phase::Fetching;
        replica.fetch_generation += 1;
        self.fetch_state(replica)
    }

    /// Fetches at once, in a new generation.
    pub(crate) fn fetch_again(&mut self, replica: &mut ReplicaState) -> Next {
        self.restart_fetch(replica).map_or(Next::Stop, Next::Fetch)
    }

    /// Fetches after `delay`, in a new generation.
    pub(crate) fn fetch_after(&mut self, replica: &mut ReplicaState, now: Mono, delay: Duration) -> Next {
        self.restart_fetch(replica).map_or(Next::Stop, |fetch| Next::FetchAt(fetch, now.after(delay)))
    }

    /// Delays the next fetch by `replica.fetch.backoff.ms`.
    pub(crate) fn back_off(&mut self, replica: &mut ReplicaState, now: Mono) -> Next {
        self.fetch_after(replica, now, replica.config.fetch_backoff)
    }

    /// Takes the batches that wait for their epoch's checkpoint, and returns to `Phase::Fetching`. Does
    /// nothing unless the phase is `Phase::Held`.
    pub(crate) fn take_held(&mut self) -> Option<Received> {
        match std::mem::replace(&mut self.phase, Phase::Fetching) {
            Phase::Held(received) => Some(received),
            other => {
                self.phase = other;
                None
            }
        }
    }

    /// Discards the held batches and their epoch history entry.
    pub(crate) fn drop_held(&mut self, replica: &mut ReplicaState) {
        let had_batches = self.take_held().is_some();
        if had_batches {
            replica.log.drop_empty_epochs();
        }
    }
}
