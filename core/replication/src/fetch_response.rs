//! The follower's side of a fetch: it appends what the leader sent, and adopts the leader's high watermark.
//!
//! Each request carries a *fetch generation*, a counter that the follower raises whenever the requests in
//! flight become obsolete, as after a truncation, an error or an election. A response from an earlier
//! generation is ignored.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::batch::{Batch, BatchHeader, Replicated, split_batches};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset, seeded_bug};
use minikafka_storage::{LogError, Reach};

use crate::compacted_copy::skips_records;
use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::follower::{FetchResponse, FetchState, Fetched, Follower, Next, Phase, Received};
use crate::invariant::invariant;
use crate::reason::Reason;
use crate::replica::{Online, Replica};
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

/// Initial backoff when the leader has not applied its election yet. Doubles up to
/// `replica.fetch.backoff.ms`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);

impl Replica {
    /// Starts a new fetch generation, so earlier responses are ignored. Returns `None` if the replica cannot
    /// fetch. The fetcher calls this when it adds the partition to its session or reconnects.
    pub fn restart_fetch(&mut self) -> Option<FetchState> {
        let Online { role, state } = self.online_mut()?;
        role.as_follower_mut()?.restart_fetch(state)
    }

    /// Like [`Replica::restart_fetch`], but changes nothing unless the replica follows `leader`. The fetcher
    /// of an earlier leader may connect late, and must not invalidate the fetches to the current leader.
    pub fn restart_fetch_from(&mut self, leader: BrokerId) -> Option<FetchState> {
        let Online { role, state } = self.online_mut()?;
        let follower = role.as_follower_mut()?;
        if follower.leader != Some(leader) {
            return None;
        }
        follower.restart_fetch(state)
    }

    /// Applies the leader's fetch response, and returns what the fetcher does next with this partition.
    pub fn fetched(&mut self, now: Now, fetched: Fetched, out: &mut Vec<Effect>) -> Next {
        self.run_as_follower(now.mono, out, |follower, replica, out| {
            follower.handle_fetch_response(replica, now, fetched, out)
        })
    }
}

impl Follower {
    /// Applies a response only if its request is still current (KAFKA-13207, KAFKA-18991). A response from
    /// the previous leader can arrive after an election, and would add records that the new leader never had.
    fn handle_fetch_response(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        fetched: Fetched,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let Fetched { generation, answer: response } = fetched;
        let is_current = generation == replica.fetch_generation;
        seeded_bug!(replica.config, StaleAnswerApplied => let is_current = true);
        let expects_response = matches!(self.phase, Phase::Fetching) && self.leader.is_some();
        if !is_current || !expects_response {
            return Ok(Next::Ignore);
        }

        match response {
            FetchResponse::Data { records, high_watermark, log_start } => {
                self.reported_error = None;
                self.handle_records(replica, now, records, high_watermark, log_start, out)
            }
            FetchResponse::Diverging(divergence) => {
                self.truncate_to_common_prefix(replica, now, divergence, out)
            }
            FetchResponse::Error(code) => Ok(self.handle_fetch_error(replica, now.mono, code, out)),
        }
    }

    /// Appends the valid batches of a response, and backs off if an invalid one follows them.
    /// `high_watermark` and `log_start` are the leader's.
    fn handle_records(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        records: Vec<Bytes>,
        high_watermark: Offset,
        log_start: Offset,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        replica.drop_unverifiable_tail(log_start, now.wall, out)?;

        let (batches, invalid) = valid_prefix(replica, records);
        let all_are_valid = invalid.is_none();
        if let Some(event) = invalid {
            out.push(Effect::Emit(event));
        }

        if replica.log.end_offset() < high_watermark {
            replica.continue_copy(self.leader.expect("a leader has responded"))?;
        }
        if replica.may_miss_markers() && skips_records(replica.log.end_offset(), &batches) {
            replica.start_copy_again(log_start, now.wall, out)?;
            return Ok(self.fetch_again(replica));
        }

        let next = self.append(replica, now, Received { batches, high_watermark, log_start }, out)?;
        Ok(if all_are_valid { next } else { self.back_off(replica, now.mono) })
    }

    /// Appends up to the first batch of a new epoch, and holds the rest until `leader-epoch-checkpoint` has
    /// that epoch. After a crash, the checkpoint then covers every record that the log has.
    fn append(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        mut received: Received,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let last_epoch = replica.log.last_epoch();
        let has_known_epoch = |batch: &Batch<Replicated>| batch.header().leader_epoch <= last_epoch;
        let appendable = received.batches.iter().take_while(|batch| has_known_epoch(batch)).count();
        let batches: Vec<Batch<Replicated>> = received.batches.drain(..appendable).collect();

        let previous_end = replica.log.end_offset();
        let result = replica.log.append_fetched(&batches, received.high_watermark, now.wall);
        self.cannot_append = result.as_ref().is_err_and(LogError::is_resource_exhaustion);
        let appended = match result {
            Ok(appended) => appended,
            // Only this append has failed, as on a full disk. The log stays usable, so the fetch is retried.
            Err(error) if error.reach() == Reach::Call => {
                let reason = error.to_string();
                let log_end = replica.log.end_offset();
                out.push(Effect::Emit(ReplicaEvent::BadReplicaData { reason, at: log_end }));
                seeded_bug!(replica.config, FailedAppendIgnoresOffsets => return Ok(self.back_off(replica, now.mono)));

                // If the first batch begins below the leader's log start, the failed append may have
                // restarted this log at that batch's base offset, which lowers the log end. The batch was not
                // appended, so restore the previous end.
                if log_end < previous_end {
                    replica.restart_log_at(previous_end, now.wall, out)?;
                }

                // A higher log start lets segments be deleted, which is what frees a full disk.
                self.adopt_leader_offsets(replica, &received, out)?;
                return Ok(self.back_off(replica, now.mono));
            }
            Err(error) => return Err(error),
        };

        let sync_from = replica.after_append(appended, out);
        if sync_from.is_some() {
            replica.flush(out)?;
        }
        self.adopt_leader_offsets(replica, &received, out)?;

        let Some(new_epoch) = received.batches.front().and_then(|batch| batch.header().leader_epoch) else {
            // No batch is left over, so the next fetch can start at the new log end.
            return Ok(self.fetch_state(replica).map_or(Next::Stop, Next::Fetch));
        };

        invariant!("I8", new_epoch <= replica.leader_epoch, "a batch of the future leader epoch {new_epoch}");
        // `write_epochs` builds its own checkpoint, so the one that `assign_epoch` returns is not needed.
        let _ = replica.log.assign_epoch(new_epoch, replica.log.end_offset());
        out.push(replica.write_epochs());
        self.phase = Phase::Held(received);
        Ok(Next::Held)
    }

    /// Appends the held batches once their epoch is checkpointed, unless the state has changed since.
    pub(crate) fn append_held(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        leader_epoch: LeaderEpoch,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        if leader_epoch != replica.leader_epoch {
            return Ok(Next::Ignore);
        }
        let Some(received) = self.take_held() else { return Ok(Next::Ignore) };

        Ok(match self.append(replica, now, received, out)? {
            // Pipelined responses that arrived in the meantime were dropped, so fetch them again.
            Next::Fetch(_) => self.fetch_again(replica),
            other => other,
        })
    }

    /// Adopts the leader's high watermark, capped at the local log end, and its log start offset.
    ///
    /// The leader commits a record when this follower's *next* fetch arrives, so a follower's high watermark
    /// is at least one round trip old. Records above it may well be committed.
    fn adopt_leader_offsets(
        &mut self,
        replica: &mut ReplicaState,
        received: &Received,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        self.leader_high_watermark = Some(received.high_watermark);
        let committed = received.high_watermark.min(replica.log.end_offset());
        replica.high_watermark = replica.high_watermark.max(committed);
        replica.log.forget_stable_transactions(replica.high_watermark);
        if replica.log.end_offset() >= received.high_watermark {
            replica.finish_copy()?;
        }

        let log_start = received.log_start.min(replica.high_watermark);
        if log_start > replica.log.start_offset() {
            let checkpoint = replica.log.advance_start(log_start)?;
            out.extend(checkpoint.map(Effect::SaveEpochs));
        }

        replica.assert_offset_order();
        replica.wake_consumers_below_high_watermark(out);
        Ok(())
    }

    /// Decides how to go on after the leader has refused a fetch. The fetch generation ends, so responses
    /// that are still in flight are ignored.
    fn handle_fetch_error(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        code: ErrorCode,
        out: &mut Vec<Effect>,
    ) -> Next {
        let leader = self.leader.expect("a leader has responded");
        let leader_epoch = replica.leader_epoch;
        let event =
            |reason| Effect::Emit(ReplicaEvent::fetch_error(code, reason, Some(leader), leader_epoch));

        match code {
            // The leader's log bounds will show whether this log ends above or below them.
            ErrorCode::OffsetOutOfRange => {
                self.phase = Phase::ListingOffsets;
                replica.fetch_generation += 1;
                Next::RequestBounds { leader, leader_epoch, generation: replica.fetch_generation }
            }
            // This follower's leader epoch is stale, so retries are futile until newer metadata arrives.
            ErrorCode::FencedLeaderEpoch => {
                self.phase = Phase::Fenced;
                replica.fetch_generation += 1;
                out.push(event(Reason::Fenced));
                Next::Stop
            }
            // Brokers apply the same metadata a few milliseconds apart. Kafka's one-second backoff would
            // delay every acks=all write after an election.
            ErrorCode::UnknownLeaderEpoch | ErrorCode::NotLeaderOrFollower => {
                let delay = INITIAL_BACKOFF * 2_u32.saturating_pow(self.early_fetches);
                self.early_fetches = self.early_fetches.saturating_add(1);
                out.push(event(Reason::TooEarly));
                self.fetch_after(replica, now, delay.min(replica.config.fetch_backoff))
            }
            _ => {
                self.leader_storage_error = code == ErrorCode::KafkaStorageError;
                // Report each error only once in a row. A leader that waits for other replicas refuses every
                // fetch, perhaps for days.
                if self.reported_error.replace(code) != Some(code) {
                    out.push(event(Reason::AskedAgain));
                }
                self.back_off(replica, now)
            }
        }
    }
}

/// Returns the valid batches at the start of a response, and an event if an invalid one follows. Valid
/// batches are complete and in order, and their epochs neither decrease nor exceed the leader's
/// (KAFKA-18723).
///
/// Gaps between offsets are accepted under any cleanup policy, because the topic may have been compacted
/// earlier. A gap cannot mean that records were lost on the way: the leader checks the gaps in its own log,
/// and the follower applies every response of a fetch generation in order.
fn valid_prefix(
    replica: &ReplicaState,
    records: Vec<Bytes>,
) -> (VecDeque<Batch<Replicated>>, Option<ReplicaEvent>) {
    let mut valid = VecDeque::new();
    let mut log_end = replica.log.end_offset();
    let mut last_epoch = replica.log.last_epoch();

    for bytes in records.into_iter().flat_map(split_batches) {
        // After a full truncation the log may start inside a batch. Accept that entire batch.
        let may_overlap = valid.is_empty() && replica.log.is_empty();
        let parsed = bytes.and_then(Batch::from_leader).map_err(|error| error.to_string());
        let checked = parsed.and_then(|batch| {
            check_offsets(batch.header(), log_end, may_overlap)?;
            check_epoch(batch.header(), last_epoch, replica.leader_epoch)?;
            Ok(batch)
        });

        match checked {
            Ok(batch) => {
                log_end = batch.header().next_offset();
                last_epoch = batch.header().leader_epoch;
                valid.push_back(batch);
            }
            Err(reason) => return (valid, Some(ReplicaEvent::BadReplicaData { reason, at: log_end })),
        }
    }
    (valid, None)
}

/// Checks that a batch starts at or after the log end. With `may_overlap`, only its last record must lie at
/// or after the log end.
fn check_offsets(batch: &BatchHeader, log_end: Offset, may_overlap: bool) -> Result<(), String> {
    if batch.base_offset >= log_end || (may_overlap && batch.last_offset() >= log_end) {
        return Ok(());
    }
    Err(format!("the batch starts at {}, below the log end", batch.base_offset))
}

/// Checks that a batch's epoch lies between that of the `last` batch, if any, and the `current` leader epoch.
fn check_epoch(batch: &BatchHeader, last: Option<LeaderEpoch>, current: LeaderEpoch) -> Result<(), String> {
    match batch.leader_epoch {
        None => Err("the batch has no leader epoch".to_owned()),
        Some(epoch) if Some(epoch) < last || epoch > current => {
            Err(format!("the batch has the unexpected leader epoch {epoch}"))
        }
        Some(_) => Ok(()),
    }
}
