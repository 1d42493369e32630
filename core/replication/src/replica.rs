//! One replica of one partition. It passes each input (a request, a response, metadata or a timer) to its
//! current role, and decides what an error of its log means for the replica.
//!
//! Most inputs are defined beside their rules: [`Replica::produce`] is in `produce.rs`, and so on.

use minikafka_model::{BrokerId, LeaderEpoch, Mono, Offset, SpareCapacity, Ticket, TopicPartition};
use minikafka_storage::{Log, LogError, Reach};

use crate::config::ReplicaConfig;
use crate::damage::Severity;
use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::follower::{Follower, Next};
use crate::leader::Leader;
use crate::outcome::{Bounds, NotServed, ProduceDone};
use crate::state::ReplicaState;

/// One replica of one partition: leader, follower or offline.
///
/// The runtime locks it, calls one method per input, unlocks it and performs the effects in order. A replica
/// starts as a follower without a leader until [`Replica::metadata`] assigns its role.
#[derive(Debug)]
pub struct Replica {
    partition: TopicPartition,
    pub(crate) availability: Availability,
}

/// Whether the replica has a log to work with.
#[derive(Debug)]
pub(crate) enum Availability {
    Online(Box<Online>),
    /// The log could not be opened, or has failed.
    Offline {
        reason: String,
    },
    /// Deleted, or no longer assigned to this broker.
    Removed,
}

/// A replica whose log works.
#[derive(Debug)]
pub(crate) struct Online {
    pub(crate) role: Role,
    pub(crate) state: ReplicaState,
}

#[derive(Debug)]
pub(crate) enum Role {
    Leader(Box<Leader>),
    Follower(Box<Follower>),
}

impl Role {
    pub(crate) fn as_leader(&self) -> Option<&Leader> {
        match self {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) => None,
        }
    }

    pub(crate) fn as_leader_mut(&mut self) -> Option<&mut Leader> {
        match self {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) => None,
        }
    }

    pub(crate) fn as_follower_mut(&mut self) -> Option<&mut Follower> {
        match self {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) => None,
        }
    }
}

impl Replica {
    /// Creates a replica for an open log. `checkpointed` is the high watermark from
    /// `replication-offset-checkpoint`; see [`Log::initial_high_watermark`].
    pub fn new(
        partition: TopicPartition,
        broker_id: BrokerId,
        mut log: Log,
        checkpointed: Option<Offset>,
        config: ReplicaConfig,
    ) -> Replica {
        let high_watermark = log.initial_high_watermark(checkpointed);
        log.forget_stable_transactions(high_watermark);

        let role = Role::Follower(Box::new(Follower::new(None)));
        let state = ReplicaState::new(broker_id, config, log, high_watermark);
        Replica { partition, availability: Availability::Online(Box::new(Online { role, state })) }
    }

    /// A replica whose log could not be opened.
    pub fn offline(partition: TopicPartition, reason: String) -> Replica {
        Replica { partition, availability: Availability::Offline { reason } }
    }

    /// A placeholder for a removed replica. Late requests get NOT_LEADER_OR_FOLLOWER, not a storage error.
    pub fn removed(partition: TopicPartition) -> Replica {
        Replica { partition, availability: Availability::Removed }
    }

    pub fn partition(&self) -> TopicPartition {
        self.partition
    }

    /// Enables a seeded bug.
    #[cfg(feature = "seeded-bugs")]
    pub fn seed_transaction_bug(&mut self, bug: crate::seeded::TransactionBug) {
        if let Some(online) = self.online_mut() {
            online.state.transaction_bug = Some(bug);
        }
    }

    pub(crate) fn online(&self) -> Option<&Online> {
        match &self.availability {
            Availability::Online(online) => Some(online),
            Availability::Offline { .. } | Availability::Removed => None,
        }
    }

    pub(crate) fn online_mut(&mut self) -> Option<&mut Online> {
        match &mut self.availability {
            Availability::Online(online) => Some(online),
            Availability::Offline { .. } | Availability::Removed => None,
        }
    }

    pub(crate) fn state(&self) -> Option<&ReplicaState> {
        self.online().map(|online| &online.state)
    }

    pub(crate) fn as_leader(&self) -> Option<(&Leader, &ReplicaState)> {
        let online = self.online()?;
        Some((online.role.as_leader()?, &online.state))
    }

    /// The error of a replica without a usable log.
    pub(crate) fn unavailable_error(&self) -> NotServed {
        match self.availability {
            Availability::Removed => NotServed::NotLeader,
            Availability::Online(_) | Availability::Offline { .. } => NotServed::Offline,
        }
    }

    /// Runs one input, unless the replica is offline. Lack of space or descriptors fails only the input,
    /// damage makes the log read-only, and any other error takes the replica offline.
    ///
    /// Returns `None` if the input did not run or has failed.
    pub(crate) fn run<T>(
        &mut self,
        out: &mut Vec<Effect>,
        input: impl FnOnce(&mut Role, &mut ReplicaState, &mut Vec<Effect>) -> Result<T, LogError>,
    ) -> Option<T> {
        let Online { role, state } = self.online_mut()?;
        let before = state.bounds();
        let result = input(role, state, out);
        state.wake_consumers_after_change(before, out);

        let error = match result {
            Ok(result) => {
                state.assert_offset_order();
                return Some(result);
            }
            Err(error) => error,
        };

        // A truncation may have stopped halfway, and left the high watermark outside the log.
        state.high_watermark = state.high_watermark.max(state.log.start_offset()).min(state.log.end_offset());

        if error.is_resource_exhaustion() {
            out.push(Effect::LogFailed { error: error.to_string(), reach: Reach::Call });
        } else if error.reach() == Reach::Replica {
            let reason = match &error {
                LogError::Unreadable(damage) => {
                    format!("{error}; {}", state.log.records_after_damage(damage.offset, Offset::ZERO))
                }
                _ => error.to_string(),
            };
            state.mark_damaged(role.as_leader_mut(), reason, Severity::ReadOnly, out);
        } else {
            self.fail(error.to_string(), error.reach(), out);
        }
        None
    }

    /// Runs an input that concerns only a leader. It is ignored if this replica does not lead, because it can
    /// arrive after the leadership has moved on.
    pub(crate) fn run_as_leader(
        &mut self,
        out: &mut Vec<Effect>,
        input: impl FnOnce(&mut Leader, &mut ReplicaState, &mut Vec<Effect>),
    ) {
        self.run(out, |role, state, out| {
            if let Some(leader) = role.as_leader_mut() {
                input(leader, state, out);
            }
            Ok(())
        });
    }

    /// Runs an input from the fetcher, which a leader ignores. After an error, a follower that can still
    /// fetch backs off. Returns the fetcher's next step.
    pub(crate) fn run_as_follower(
        &mut self,
        now: Mono,
        out: &mut Vec<Effect>,
        input: impl FnOnce(&mut Follower, &mut ReplicaState, &mut Vec<Effect>) -> Result<Next, LogError>,
    ) -> Next {
        let next = self.run(out, |role, state, out| match role.as_follower_mut() {
            Some(follower) => input(follower, state, out),
            None => Ok(Next::Ignore),
        });
        if let Some(next) = next {
            return next;
        }

        // The input has failed, or the replica has no log.
        match self.online_mut() {
            Some(Online { role: Role::Follower(follower), state }) => follower.back_off(state, now),
            _ => Next::Stop,
        }
    }

    /// Takes the replica offline: its log, or its log directory, failed. Nothing is ever appended again
    /// (KAFKA-10778).
    pub fn fail(&mut self, reason: String, reach: Reach, out: &mut Vec<Effect>) {
        if let Some(Online { role, state }) = self.online_mut() {
            state.log.fail(&reason);
            role.step_down(state, ProduceDone::Offline, out);
            out.push(Effect::Emit(ReplicaEvent::Offline { reason: reason.clone() }));
            out.push(Effect::LogFailed { error: reason.clone(), reach });
            self.availability = Availability::Offline { reason };
        }
    }

    /// Removes a deleted or unassigned replica. Completes waiting requests and returns the log for deletion.
    pub fn remove(self, out: &mut Vec<Effect>) -> Option<Log> {
        let Availability::Online(online) = self.availability else { return None };
        let Online { mut role, mut state } = *online;
        role.step_down(&mut state, ProduceDone::Deleted, out);
        Some(state.log)
    }

    /// Cancels the waiting request with this ticket. It gets no response.
    pub fn forget(&mut self, ticket: Ticket) {
        if let Some(Online { role, state }) = self.online_mut() {
            if let Some(leader) = role.as_leader_mut() {
                leader.purgatory.remove(ticket);
            }
            state.parked_consumers.retain(|parked| parked.ticket != ticket);
        }
    }

    /// Expires writes and checks for lagging ISR members. Call it at [`Replica::next_wake`].
    pub fn tick(&mut self, now: Mono, out: &mut Vec<Effect>) {
        self.run_as_leader(out, |leader, replica, out| {
            // The high watermark also waits for a follower that is about to join the ISR. If that follower
            // has stopped fetching, only a tick notices that the wait is over.
            leader.maybe_increment_high_watermark(replica, now, out);
            leader.expire_writes(replica, now, out);
            leader.maybe_shrink_isr(replica, now, out);

            if let Some(limit) = replica.config.straggler_wait {
                leader.watched_writes.check(now, limit);
            }
            leader.handle_stragglers(replica, now, out);

            // Memory is released here so that writes do not pay for it. Even an idle leader gets here,
            // because of the ISR check.
            leader.purgatory.release_spare_capacity();
            leader.batch_cache.release_spare_capacity();
        });
    }

    /// When a leader next checks its ISR for lagging members.
    pub fn next_isr_check(&self) -> Option<Mono> {
        self.as_leader().map(|(leader, _)| leader.next_isr_check)
    }

    /// When [`Replica::tick`] next has something to do. `None` unless this replica leads.
    pub fn next_wake(&self) -> Option<Mono> {
        let (leader, _) = self.as_leader()?;
        let timers = [
            Some(leader.next_isr_check),
            leader.purgatory.next_deadline(),
            leader.watched_writes.next_check(),
            leader.holds.next_end(),
        ];
        timers.into_iter().flatten().min()
    }

    /// The log, or `None` if the replica is offline or removed.
    pub fn log(&self) -> Option<&Log> {
        self.state().map(|state| &state.log)
    }

    /// Runs maintenance (rolling, retention, flushing) that changes no offset except the log start. Returns
    /// `None` if it fails or the log must not be changed. `work` receives the log and the high watermark.
    pub fn with_log<T>(
        &mut self,
        out: &mut Vec<Effect>,
        work: impl FnOnce(&mut Log, Offset) -> Result<T, LogError>,
    ) -> Option<T> {
        self.writable_log()?;
        self.run(out, |_, state, _| work(&mut state.log, state.high_watermark))
    }

    /// The log bounds, or `None` when offline.
    pub fn bounds(&self) -> Option<Bounds> {
        self.state().map(ReplicaState::bounds)
    }

    /// Whether this replica has the leader role, even if it cannot write.
    pub fn is_leader(&self) -> bool {
        self.as_leader().is_some()
    }

    /// Whether this replica leads and takes writes. It stays true from one epoch of a leadership to the next,
    /// although writes then [wait](Replica::awaits_epoch_checkpoint) briefly.
    pub fn leads(&self) -> bool {
        let Some((leader, replica)) = self.as_leader() else { return false };
        let led_previous_epoch = leader.since < replica.leader_epoch;
        leader.accepts_writes || (led_previous_epoch && leader.awaits_checkpoint(replica))
    }

    /// The epoch since which this replica has led without a break. As long as this value stays the same, no
    /// other broker has led the partition.
    pub fn leader_since(&self) -> Option<LeaderEpoch> {
        self.as_leader().map(|(leader, _)| leader.since)
    }

    /// Whether this leader holds writes until the runtime has performed [`Effect::WriteEpochs`].
    pub fn awaits_epoch_checkpoint(&self) -> bool {
        self.as_leader().is_some_and(|(leader, replica)| leader.awaits_checkpoint(replica))
    }

    /// The current leader and leader epoch, for `CurrentLeader` in responses (KIP-951).
    pub fn leader(&self) -> Option<(BrokerId, LeaderEpoch)> {
        let Online { role, state } = self.online()?;
        let leader = match role {
            Role::Leader(_) => state.broker_id,
            Role::Follower(follower) => follower.leader?,
        };
        Some((leader, state.leader_epoch))
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    #[test]
    fn removed_and_offline_replicas_return_different_errors() {
        let at = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
        let error_of =
            |replica: Replica| replica.bounds_for_follower(LeaderEpoch(1)).expect_err("it has no log");
        assert_eq!(error_of(Replica::removed(at)), NotServed::NotLeader);
        assert_eq!(error_of(Replica::offline(at, "broken".to_owned())), NotServed::Offline);

        let deletion = Replica::removed(at).delete_records(None, &mut Vec::new());
        assert_eq!(deletion, crate::Deletion::Refused(NotServed::NotLeader));
    }
}
