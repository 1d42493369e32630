//! The follower role: builds fetch requests and applies the leader's responses.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::batch::{Batch, BatchHeader, Replicated, split_batches};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset};

use minikafka_storage::{LogError, Reach};

use crate::replica::{Online, Role};
use crate::{Divergence, Effect, PartitionMetadata, Reason, ReplicaEvent, SeededBug};

/// Initial backoff when the leader has not applied its election yet. Doubles up to
/// `replica.fetch.backoff.ms`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);

/// The state from which a follower fetches one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchState {
    /// The leader to send the request to.
    pub leader: BrokerId,
    /// The leader epoch it follows.
    pub leader_epoch: LeaderEpoch,
    /// The fetch offset, which is the follower's log end offset.
    pub position: Offset,
    /// The epoch of its last batch.
    pub last_epoch: Option<LeaderEpoch>,
    /// Its log start.
    pub log_start: Offset,
    /// During a repair: where the committed records of its set-aside log end, and the epoch of the last one.
    pub set_aside: Option<(LeaderEpoch, Offset)>,
    /// Responses from another generation are ignored. Every truncation, error, epoch change and reconnect
    /// increments it.
    pub generation: u64,
    /// Its last append lacked disk space or file descriptors.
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
    /// An error.
    Error(ErrorCode),
}

/// A leader's log start and log end, read at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderBounds {
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
}

/// What a fetcher does with a partition next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Fetch immediately.
    Ask(FetchState),
    /// Fetch no earlier than the given time.
    AskAt(FetchState, Mono),
    /// Pause until [`Replica::epochs_written`](crate::Replica::epochs_written) returns the next step.
    Held,
    /// Request the leader's log bounds (ListOffsets) and pass them to
    /// [`Replica::leader_bounds`](crate::Replica::leader_bounds).
    AskBounds {
        /// The leader to send the request to.
        leader: BrokerId,
        /// The leader epoch.
        leader_epoch: LeaderEpoch,
        /// The generation to pass back with the response.
        generation: u64,
    },
    /// Stop fetching until [`Effect::AskChanged`].
    Stop,
    /// The response was stale or meant for another replica; nothing changes.
    Ignore,
}

/// Follower state for one leader epoch.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) leader: Option<BrokerId>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) state: Fetching,
    /// The last high watermark that the leader reported in this epoch.
    pub(crate) leader_high_watermark: Option<Offset>,
    /// Whether the leader could not read its log for a fetch.
    pub(crate) leader_storage_error: bool,
    /// The number of fetches rejected because the leader had not applied its epoch yet.
    too_early: u32,
    /// The last append lacked disk space or file descriptors.
    cannot_append: bool,
}

#[derive(Debug)]
pub(crate) enum Fetching {
    /// Waiting for a fetch response.
    Asking,
    /// Batches of a new epoch wait until the epoch's start is on disk.
    Held(Received),
    /// Waiting for the leader's log bounds after OFFSET_OUT_OF_RANGE.
    AskingBounds,
    /// Waits for newer metadata.
    Failed { reason: Reason },
}

/// The batches of a response that are not appended yet, and the leader's offsets.
#[derive(Debug)]
pub(crate) struct Received {
    batches: VecDeque<Batch<Replicated>>,
    high_watermark: Offset,
    log_start: Offset,
}

/// Whether compaction has removed records from batches that are to be appended at `end`.
pub(crate) fn skips_records<'a>(
    mut end: Offset,
    batches: impl IntoIterator<Item = &'a Batch<Replicated>>,
) -> bool {
    batches.into_iter().map(Batch::header).any(|header| {
        let expected = std::mem::replace(&mut end, header.next_offset());
        header.base_offset > expected || header.count <= header.last_offset_delta
    })
}

impl Follower {
    /// Before any metadata was applied.
    pub(crate) fn unassigned() -> Follower {
        Follower {
            leader: None,
            epoch: LeaderEpoch::ZERO,
            state: Fetching::Asking,
            leader_high_watermark: None,
            leader_storage_error: false,
            too_early: 0,
            cannot_append: false,
        }
    }

    /// The reason why fetching is stopped, if it is.
    pub(crate) fn not_fetching(&self) -> Option<String> {
        match (&self.state, self.leader) {
            (_, None) => Some("there is no leader".to_owned()),
            (Fetching::Failed { reason }, _) => Some(reason.to_string()),
            (Fetching::Asking | Fetching::Held(_) | Fetching::AskingBounds, Some(_)) => None,
        }
    }
}

impl Online {
    /// Starts following from the local log end in a new leader epoch. The log is truncated only where the
    /// leader reports divergence, never to the local high watermark (KIP-101).
    pub(crate) fn become_follower(
        &mut self,
        now: Now,
        facts: &PartitionMetadata,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        self.drop_held();
        if self.context.config.has(SeededBug::TruncateToHighWatermark) {
            self.cut(self.high_watermark, now.wall, out)?;
        }
        // A repaired or re-added replica starts in a later leader epoch. Numbering by epoch keeps it from
        // accepting a response to its predecessor's fetch.
        self.generation = (self.generation + 1).max(u64::from(facts.leader_epoch.0.unsigned_abs()) << 32);
        let (leader, leader_epoch) = (facts.leader, facts.leader_epoch);
        self.role = Role::Follower(Box::new(Follower {
            leader,
            epoch: leader_epoch,
            state: Fetching::Asking,
            leader_high_watermark: None,
            leader_storage_error: false,
            too_early: 0,
            cannot_append: false,
        }));
        out.push(Effect::Emit(ReplicaEvent::Following {
            leader,
            leader_epoch,
            log_end: self.log.end_offset(),
        }));
        Ok(())
    }

    /// Starts a new generation, which invalidates in-flight fetches. `None` if the replica cannot fetch.
    pub(crate) fn restart_fetch(&mut self) -> Option<FetchState> {
        let Role::Follower(follower) = &self.role else { return None };
        let leader = follower.leader?;
        if matches!(follower.state, Fetching::Failed { .. }) || !self.may_fetch() {
            return None;
        }
        self.drop_held();
        let Role::Follower(follower) = &mut self.role else { return None };
        follower.state = Fetching::Asking;
        self.generation += 1;
        Some(self.fetch_state(leader))
    }

    /// The fetch state in the current generation.
    fn fetch_state(&self, leader: BrokerId) -> FetchState {
        FetchState {
            leader,
            leader_epoch: self.leader_epoch(),
            position: self.log.end_offset(),
            last_epoch: self.log.last_epoch(),
            log_start: self.log.start_offset(),
            set_aside: self.set_aside.filter(|(_, end)| *end > self.log.end_offset()),
            generation: self.generation,
            cannot_append: matches!(&self.role, Role::Follower(follower) if follower.cannot_append),
        }
    }

    fn next_ask(&self) -> Next {
        match &self.role {
            Role::Follower(follower) => {
                follower.leader.map_or(Next::Stop, |leader| Next::Ask(self.fetch_state(leader)))
            }
            Role::Leader(_) => Next::Stop,
        }
    }

    /// Delays the next fetch by `replica.fetch.backoff.ms`.
    pub(crate) fn back_off(&mut self, now: Mono) -> Next {
        self.ask_after(now, self.context.config.fetch_backoff)
    }

    fn ask_after(&mut self, now: Mono, pause: Duration) -> Next {
        match self.restart_fetch() {
            Some(ask) => Next::AskAt(ask, now.after(pause)),
            None => Next::Stop,
        }
    }

    /// Applies a fetch response if its generation is current. The generation covers offset and epoch, and is
    /// checked under the same lock as the resulting change (KAFKA-13207, KAFKA-18991).
    pub(crate) fn fetched(
        &mut self,
        now: Now,
        fetched: Fetched,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let Role::Follower(follower) = &self.role else { return Ok(Next::Ignore) };
        let current =
            fetched.generation == self.generation || self.context.config.has(SeededBug::StaleAnswerApplied);
        if !current || !matches!(follower.state, Fetching::Asking) || follower.leader.is_none() {
            return Ok(Next::Ignore);
        }
        match fetched.answer {
            FetchResponse::Data { records, high_watermark, log_start } => {
                self.drop_unverifiable(log_start, now.wall, out)?;
                let (batches, bad) = self.usable(records, out);
                if self.predates_assignment && skips_records(self.log.end_offset(), &batches) {
                    return self.discard_old_log(now.wall, log_start, out);
                }
                let next = self.append(now, Received { batches, high_watermark, log_start }, out)?;
                Ok(if bad { self.back_off(now.mono) } else { next })
            }
            FetchResponse::Diverging(divergence) => self.truncate_to_common(now, divergence, out),
            FetchResponse::Error(code) => Ok(self.fetch_error(now.mono, code, out)),
        }
    }

    /// Returns the valid prefix of a response: complete, ordered batches with correct CRCs, whose epochs
    /// neither decrease nor exceed the leader's (KAFKA-18723).
    ///
    /// Gaps are accepted under any cleanup policy, because the topic may have been compacted earlier. The
    /// leader checks them against its extent, and no response of a generation is skipped.
    fn usable(&self, records: Vec<Bytes>, out: &mut Vec<Effect>) -> (VecDeque<Batch<Replicated>>, bool) {
        let mut usable = VecDeque::new();
        let mut expected = self.log.end_offset();
        let mut epoch = self.log.last_epoch();
        for bytes in records.into_iter().flat_map(split_batches) {
            let batch = match bytes.and_then(Batch::from_leader) {
                Ok(batch) => batch,
                Err(error) => {
                    out.push(Effect::Emit(ReplicaEvent::BadReplicaData {
                        reason: error.to_string(),
                        at: expected,
                    }));
                    return (usable, true);
                }
            };
            // After a full truncation the log may start inside a batch. Accept that entire batch.
            let may_overlap = usable.is_empty() && self.log.is_empty();
            if let Some(reason) = self.unfit(batch.header(), expected, epoch, may_overlap) {
                out.push(Effect::Emit(ReplicaEvent::BadReplicaData { reason, at: expected }));
                return (usable, true);
            }
            expected = batch.header().next_offset();
            epoch = batch.header().leader_epoch;
            usable.push_back(batch);
        }
        (usable, false)
    }

    /// Returns the reason why a batch cannot be appended next, if any.
    fn unfit(
        &self,
        header: &BatchHeader,
        expected: Offset,
        newest: Option<LeaderEpoch>,
        may_overlap: bool,
    ) -> Option<String> {
        let base = header.base_offset;
        let overlaps = may_overlap && base < expected && header.last_offset() >= expected;
        if base < expected && !overlaps {
            return Some(format!("the batch starts at {base}, below the log end"));
        }
        match header.leader_epoch {
            None => Some("the batch has no leader epoch".to_owned()),
            Some(epoch) if Some(epoch) < newest || epoch > self.leader_epoch() => {
                Some(format!("the batch has the unexpected leader epoch {epoch}"))
            }
            Some(_) => None,
        }
    }

    /// Appends up to the first batch of an epoch that is not in the history, and holds the rest until that is
    /// on disk.
    fn append(&mut self, now: Now, mut received: Received, out: &mut Vec<Effect>) -> Result<Next, LogError> {
        let known = self.log.last_epoch();
        let ready = received.batches.iter().take_while(|batch| batch.header().leader_epoch <= known).count();
        let ready: Vec<Batch<Replicated>> = received.batches.drain(..ready).collect();
        let end = self.log.end_offset();
        let outcome = self.log.append_fetched(&ready, received.high_watermark, now.wall);
        if let Role::Follower(follower) = &mut self.role {
            follower.cannot_append = outcome.as_ref().is_err_and(LogError::is_resource_exhaustion);
        }
        match outcome {
            Ok(appended) => self.after_append(appended, out)?,
            Err(error) if error.reach() == Reach::Call => {
                let (reason, at) = (error.to_string(), self.log.end_offset());
                out.push(Effect::Emit(ReplicaEvent::BadReplicaData { reason, at }));
                if !self.context.config.has(SeededBug::FailedAppendIgnoresOffsets) {
                    // The log was restarted at the base of a batch that spans the leader's log start.
                    if at < end {
                        self.restart_log_at(end, now.wall, out)?;
                    }
                    // The leader's log start is what frees a full disk.
                    self.adopt_marks(received.high_watermark, received.log_start, out)?;
                }
                return Ok(self.back_off(now.mono));
            }
            Err(error) => return Err(error),
        }
        self.adopt_marks(received.high_watermark, received.log_start, out)?;
        let Some(epoch) = received.batches.front().and_then(|batch| batch.header().leader_epoch) else {
            return Ok(self.next_ask());
        };
        // This effect's checkpoint includes the change.
        let _ = self.log.assign_epoch(epoch, self.log.end_offset());
        out.push(self.write_epochs());
        if let Role::Follower(follower) = &mut self.role {
            follower.state = Fetching::Held(received);
        }
        Ok(Next::Held)
    }

    /// Discards the held batches and their epoch history entry.
    pub(crate) fn drop_held(&mut self) {
        if let Role::Follower(follower) = &mut self.role
            && matches!(follower.state, Fetching::Held(_))
        {
            follower.state = Fetching::Asking;
            self.log.drop_empty_epochs();
        }
    }

    /// Adopts the leader's high watermark, capped at the local log end, and its log start offset.
    fn adopt_marks(
        &mut self,
        high_watermark: Offset,
        log_start: Offset,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        if let Role::Follower(follower) = &mut self.role {
            follower.leader_high_watermark = Some(high_watermark);
        }
        self.high_watermark = self.high_watermark.max(high_watermark.min(self.log.end_offset()));
        self.log.forget_stable_transactions(self.high_watermark);
        let log_start = log_start.min(self.high_watermark);
        if log_start > self.log.start_offset() {
            out.extend(self.log.advance_start(log_start)?.map(Effect::SaveEpochs));
        }
        self.check_offset_order();
        self.wake_consumers_below_high_watermark(out);
        Ok(())
    }

    /// Appends the held batches once their epoch is checkpointed, unless the state has changed since.
    pub(crate) fn append_held(
        &mut self,
        now: Now,
        leader_epoch: LeaderEpoch,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let Role::Follower(follower) = &mut self.role else { return Ok(Next::Ignore) };
        if follower.epoch != leader_epoch || !matches!(follower.state, Fetching::Held(_)) {
            return Ok(Next::Ignore);
        }
        let Fetching::Held(received) = std::mem::replace(&mut follower.state, Fetching::Asking) else {
            return Ok(Next::Ignore);
        };
        let next = self.append(now, received, out)?;
        // Pipelined responses that arrived in the meantime were dropped, so fetch them again.
        Ok(if matches!(next, Next::Ask(_)) {
            self.restart_fetch().map_or(Next::Stop, Next::Ask)
        } else {
            next
        })
    }

    /// Chooses the next step after a fetch error.
    fn fetch_error(&mut self, now: Mono, code: ErrorCode, out: &mut Vec<Effect>) -> Next {
        let Role::Follower(follower) = &mut self.role else { return Next::Ignore };
        let (Some(leader), leader_epoch) = (follower.leader, follower.epoch) else { return Next::Stop };
        match code {
            ErrorCode::OffsetOutOfRange => {
                follower.state = Fetching::AskingBounds;
                self.generation += 1;
                Next::AskBounds { leader, leader_epoch, generation: self.generation }
            }
            ErrorCode::FencedLeaderEpoch => {
                let reason = Reason::Fenced;
                follower.state = Fetching::Failed { reason };
                self.generation += 1;
                out.push(Effect::Emit(ReplicaEvent::fetch_error(code, reason, Some(leader), leader_epoch)));
                Next::Stop
            }
            // Brokers apply the same metadata a few milliseconds apart. Kafka's one-second backoff would
            // delay every acks=all write after an election.
            ErrorCode::UnknownLeaderEpoch | ErrorCode::NotLeaderOrFollower => {
                let pause = INITIAL_BACKOFF * 2_u32.saturating_pow(follower.too_early);
                follower.too_early = follower.too_early.saturating_add(1);
                let reason = Reason::TooEarly;
                out.push(Effect::Emit(ReplicaEvent::fetch_error(code, reason, Some(leader), leader_epoch)));
                self.ask_after(now, pause.min(self.context.config.fetch_backoff))
            }
            _ => {
                follower.leader_storage_error = code == ErrorCode::KafkaStorageError;
                let reason = Reason::AskedAgain;
                out.push(Effect::Emit(ReplicaEvent::fetch_error(code, reason, Some(leader), leader_epoch)));
                self.back_off(now)
            }
        }
    }
}
