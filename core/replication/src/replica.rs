//! The replica state machine. Each input is a method, and work for the runtime is returned as effects.

use std::collections::BTreeSet;
use std::ops::Range;

use minikafka_model::{BrokerId, LeaderEpoch, Mono, Now, Offset, PartitionEpoch, Ticket, TopicPartition};

use minikafka_storage::{Log, LogConfig, LogError, Reach};

use crate::follower::Follower;
use crate::leader::Leader;
use crate::read::Plan;
use crate::{
    Bounds, Brokers, ConsumerFetch, ConsumerFetchResult, Divergence, Effect, EpochEndResult, FetchState,
    Fetched, FollowerFetch, FollowerFetchResult, Isolation, IsrProposal, IsrResponse, Late, LeaderBounds,
    ListOffsetsResult, Next, NotServed, OffsetSpec, PartitionMetadata, Produce, ProduceDone, ProduceRefusal,
    Produced, Progress, ReadLimit, ReadPlan, ReplicaConfig, ReplicaDamage, ReplicaEvent, Severity,
    TransactionBug,
};

/// Whether a broker may be in an ISR, by the metadata (KIP-841).
pub(crate) fn eligible(brokers: &Brokers, broker: BrokerId) -> bool {
    brokers.get(&broker).is_some_and(|facts| facts.eligible)
}

/// One replica of one partition: leader, follower or offline.
///
/// The runtime locks it, calls one method per input, unlocks it and performs the effects in order. A replica
/// starts as a follower without a leader until [`Replica::metadata`] assigns its role.
#[derive(Debug)]
pub struct Replica {
    partition: TopicPartition,
    state: State,
}

#[derive(Debug)]
enum State {
    Online(Box<Online>),
    Offline {
        reason: String,
    },
    /// Deleted, or no longer assigned to this broker.
    Removed,
}

/// State shared by the leader and follower roles.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) me: BrokerId,
    pub(crate) config: ReplicaConfig,
    pub(crate) brokers: Brokers,
    pub(crate) replicas: Vec<BrokerId>,
}

/// A replica whose log works.
#[derive(Debug)]
pub(crate) struct Online {
    pub(crate) context: Context,
    pub(crate) log: Log,
    pub(crate) high_watermark: Offset,
    /// Whether a leader leaves the sync for `flush.messages` to the runtime.
    pub(crate) group_commit: bool,
    /// On a leader: the records that wait for the sync that `flush.messages` requires.
    pub(crate) awaiting_sync: Option<Range<Offset>>,
    /// Consumer fetches that wait for the high watermark to pass their position.
    pub(crate) parked_consumers: BTreeSet<(Offset, Ticket)>,
    pub(crate) role: Role,
    /// The newest partition epoch that was applied.
    pub(crate) partition_epoch: Option<PartitionEpoch>,
    /// The current fetch generation of a follower.
    pub(crate) generation: u64,
    pub(crate) damage: Option<ReplicaDamage>,
    /// During a repair: where the committed records of the set-aside log end, and the epoch of the last one.
    pub(crate) set_aside: Option<(LeaderEpoch, Offset)>,
    /// Whether the log may date from before this replica was removed from the partition and added again.
    pub(crate) predates_assignment: bool,
    /// Whether the ISR in the metadata holds every assigned replica.
    pub(crate) all_in_sync: bool,
    pub(crate) transaction_bug: Option<TransactionBug>,
}

#[derive(Debug)]
pub(crate) enum Role {
    Leader(Box<Leader>),
    Follower(Box<Follower>),
}

/// A replica's current role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RoleName {
    /// It leads.
    Leader,
    /// It follows, or waits for a leader.
    Follower,
    /// Its log is not usable.
    Offline,
}

/// A replica's diagnostic state, as shown by `/v1/state`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The role.
    pub role: RoleName,
    /// The log bounds, or `None` when offline.
    pub bounds: Option<Bounds>,
    /// The newest leader epoch applied.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The newest partition epoch applied.
    pub partition_epoch: Option<PartitionEpoch>,
    /// The leader.
    pub leader: Option<BrokerId>,
    /// On a leader: the committed ISR.
    pub isr: Vec<BrokerId>,
    /// On a leader: the effective minimum of the ISR.
    pub min_isr: Option<usize>,
    /// On a leader: the pending ISR change and when it was proposed.
    pub isr_change: Option<(Vec<BrokerId>, Mono)>,
    /// On a leader: its followers.
    pub followers: Vec<(BrokerId, Progress)>,
    /// Whether it is a leader that accepts writes, which requires its epoch's start offset to be on disk.
    pub takes_writes: bool,
    /// On a leader: writes that wait.
    pub waiting_writes: usize,
    /// On a follower: the distance from its log end to the leader's last reported high watermark.
    pub lag: Option<u64>,
    /// On a follower: why it does not fetch.
    pub not_fetching: Option<String>,
    /// Why it is offline.
    pub offline_reason: Option<String>,
    /// On a leader: the storage error, if the last write failed for lack of space.
    pub no_room: Option<String>,
}

impl Replica {
    /// Creates a replica for an open log. `checkpointed` is the high watermark from
    /// `replication-offset-checkpoint`; see [`Log::initial_high_watermark`].
    pub fn new(
        partition: TopicPartition,
        me: BrokerId,
        mut log: Log,
        checkpointed: Option<Offset>,
        config: ReplicaConfig,
    ) -> Replica {
        let high_watermark = log.initial_high_watermark(checkpointed);
        log.forget_stable_transactions(high_watermark);
        let online = Online {
            context: Context { me, config, brokers: Brokers::new(), replicas: Vec::new() },
            log,
            high_watermark,
            group_commit: false,
            awaiting_sync: None,
            parked_consumers: BTreeSet::new(),
            role: Role::Follower(Box::new(Follower::unassigned())),
            partition_epoch: None,
            generation: 0,
            damage: None,
            set_aside: None,
            predates_assignment: false,
            all_in_sync: false,
            transaction_bug: None,
        };
        Replica { partition, state: State::Online(Box::new(online)) }
    }

    /// A replica whose log could not be opened.
    pub fn offline(partition: TopicPartition, reason: String) -> Replica {
        Replica { partition, state: State::Offline { reason } }
    }

    /// A placeholder for a removed replica. Late requests get NOT_LEADER_OR_FOLLOWER, not a storage error.
    pub fn removed(partition: TopicPartition) -> Replica {
        Replica { partition, state: State::Removed }
    }

    /// The partition.
    pub fn partition(&self) -> TopicPartition {
        self.partition
    }

    /// Enables group commit, for a runtime that calls [`Replica::log_synced`]. Without it, an append that
    /// reaches `flush.messages` syncs before it returns.
    #[must_use]
    pub fn with_group_commit(mut self) -> Replica {
        if let State::Online(online) = &mut self.state {
            online.group_commit = true;
        }
        self
    }

    pub(crate) fn online(&self) -> Option<&Online> {
        match &self.state {
            State::Online(online) => Some(online),
            State::Offline { .. } | State::Removed => None,
        }
    }

    pub(crate) fn online_mut(&mut self) -> Option<&mut Online> {
        match &mut self.state {
            State::Online(online) => Some(online),
            State::Offline { .. } | State::Removed => None,
        }
    }

    /// Enables a seeded bug.
    #[cfg(feature = "seeded-bugs")]
    pub fn seed_transaction_bug(&mut self, bug: TransactionBug) {
        if let Some(online) = self.online_mut() {
            online.transaction_bug = Some(bug);
        }
    }

    /// The error that a replica without a usable log returns.
    pub(crate) fn absence(&self) -> NotServed {
        match self.state {
            State::Removed => NotServed::NotLeader,
            State::Online(_) | State::Offline { .. } => NotServed::Offline,
        }
    }

    /// Runs one input on a working replica. Lack of space or descriptors fails only the input, damage
    /// makes the log read-only, and any other error takes the replica offline.
    pub(crate) fn run<T>(
        &mut self,
        out: &mut Vec<Effect>,
        input: impl FnOnce(&mut Online, &mut Vec<Effect>) -> Result<T, LogError>,
    ) -> Option<T> {
        let State::Online(online) = &mut self.state else { return None };
        match input(online, out) {
            Ok(answer) => {
                online.check_offset_order();
                Some(answer)
            }
            Err(error) => {
                // A truncation may have stopped halfway.
                let (start, end) = (online.log.start_offset(), online.log.end_offset());
                online.high_watermark = online.high_watermark.max(start).min(end);
                if error.is_resource_exhaustion() {
                    out.push(Effect::LogFailed { error: error.to_string(), reach: Reach::Call });
                } else if error.reach() == Reach::Replica {
                    online.mark_damaged(error.to_string(), Severity::ReadOnly, out);
                } else {
                    self.fail(error.to_string(), error.reach(), out);
                }
                None
            }
        }
    }

    /// Runs one input from the fetcher. After an error a replica that can still fetch backs off and retries.
    fn run_fetch(
        &mut self,
        now: Mono,
        out: &mut Vec<Effect>,
        input: impl FnOnce(&mut Online, &mut Vec<Effect>) -> Result<Next, LogError>,
    ) -> Next {
        let next = self.run(out, input);
        next.or_else(|| self.run(out, |online, _| Ok(online.back_off(now)))).unwrap_or(Next::Stop)
    }

    /// Takes the replica offline: its log, or its log directory, failed. Nothing is ever appended again
    /// (KAFKA-10778).
    pub fn fail(&mut self, reason: String, reach: Reach, out: &mut Vec<Effect>) {
        if let State::Online(online) = &mut self.state {
            online.log.fail();
            online.step_down(out, ProduceDone::Offline);
            out.push(Effect::Emit(ReplicaEvent::Offline { reason: reason.clone() }));
            out.push(Effect::LogFailed { error: reason.clone(), reach });
            self.state = State::Offline { reason };
        }
    }

    /// Removes a deleted or unassigned replica. Completes waiting requests and returns the log for deletion.
    pub fn remove(mut self, out: &mut Vec<Effect>) -> Option<Log> {
        if let State::Online(online) = &mut self.state {
            online.step_down(out, ProduceDone::Deleted);
        }
        match self.state {
            State::Online(online) => Some(online.log),
            State::Offline { .. } | State::Removed => None,
        }
    }

    /// Applies committed metadata, ignoring anything older than the current state. A new leader epoch resets
    /// the role even if the leader is unchanged (KAFKA-7164).
    pub fn metadata(
        &mut self,
        now: Now,
        facts: &PartitionMetadata,
        brokers: &Brokers,
        out: &mut Vec<Effect>,
    ) {
        let _ = self.run(out, |online, out| online.metadata(now, facts, brokers, out));
    }

    /// The brokers' registrations changed: fenced, unfenced, in controlled shutdown, a new epoch.
    pub fn brokers_changed(&mut self, now: Mono, brokers: &Brokers, out: &mut Vec<Effect>) {
        let _ = self.run(out, |online, out| {
            online.set_brokers(brokers);
            online.raise_high_watermark(now, out);
            online.expand_by_waiting(now, out);
            Ok(())
        });
    }

    /// Applies a new configuration.
    pub fn reconfigure(&mut self, now: Mono, config: ReplicaConfig, out: &mut Vec<Effect>) {
        let _ = self.run(out, |online, out| {
            online.context.config = config;
            online.raise_high_watermark(now, out);
            Ok(())
        });
    }

    /// Replaces the log's settings, also while it is read-only: it may become writable again.
    pub fn set_log_config(&mut self, config: LogConfig) {
        if let Some(online) = self.online_mut() {
            online.log.set_config(config);
        }
    }

    /// Appends a client's batch. Where transactions are in use, call [`Replica::produce_verified`].
    pub fn produce(&mut self, now: Now, produce: Produce, out: &mut Vec<Effect>) -> Produced {
        self.run(out, |online, out| online.produce(now, produce, true, out))
            .unwrap_or_else(|| Produced::Refused(ProduceRefusal::NotServed(self.absence())))
    }

    /// Cancels the waiting request with this ticket. It gets no response.
    pub fn forget(&mut self, ticket: Ticket) {
        if let State::Online(online) = &mut self.state {
            if let Role::Leader(leader) = &mut online.role {
                leader.waiters.remove(ticket);
            }
            online.parked_consumers.retain(|(_, parked)| *parked != ticket);
        }
    }

    /// One partition of a follower's fetch, on the leader.
    pub fn follower_fetch(
        &mut self,
        now: Mono,
        ask: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) -> FollowerFetchResult {
        self.run(out, |online, out| Ok(online.follower_fetch(now, ask, out)))
            .unwrap_or_else(|| FollowerFetchResult::Refused(self.absence()))
    }

    /// One partition of a consumer's fetch.
    pub fn consumer_fetch(&self, ask: &ConsumerFetch) -> ConsumerFetchResult {
        self.consumer_fetch_with(ask, Isolation::ReadUncommitted)
    }

    /// Like [`Replica::consumer_fetch`], at an isolation level.
    pub fn consumer_fetch_with(&self, ask: &ConsumerFetch, isolation: Isolation) -> ConsumerFetchResult {
        self.online().map_or_else(
            || ConsumerFetchResult::Refused(self.absence()),
            |online| online.consumer_fetch(ask, isolation),
        )
    }

    /// Parks a consumer fetch until the high watermark passes `position` or the role changes, signalled by
    /// [`Effect::WakeFetch`]. Returns false if the caller should retry immediately.
    pub fn park(&mut self, ticket: Ticket, position: Offset) -> bool {
        match &mut self.state {
            State::Online(online) => online.park(ticket, position),
            State::Offline { .. } | State::Removed => false,
        }
    }

    /// ListOffsets for one partition. `any_role` lets a follower respond, for debugging.
    pub fn list_offsets(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        any_role: bool,
    ) -> ListOffsetsResult {
        self.list_offsets_with(leader_epoch, spec, any_role, Isolation::ReadUncommitted)
    }

    /// Like [`Replica::list_offsets`], at an isolation level.
    pub fn list_offsets_with(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        any_role: bool,
        isolation: Isolation,
    ) -> ListOffsetsResult {
        self.online().map_or_else(
            || ListOffsetsResult::Refused(self.absence()),
            |online| online.list_offsets(leader_epoch, spec, any_role, isolation),
        )
    }

    /// OffsetForLeaderEpoch for one partition.
    pub fn end_of_epoch(&self, leader_epoch: Option<LeaderEpoch>, epoch: LeaderEpoch) -> EpochEndResult {
        self.online().map_or_else(
            || EpochEndResult::Refused(self.absence()),
            |online| online.end_of_epoch(leader_epoch, epoch),
        )
    }

    /// Returns the log start and end offsets together, for a follower that is out of range.
    pub fn bounds_for_follower(&self, leader_epoch: LeaderEpoch) -> Result<LeaderBounds, NotServed> {
        let online = self.online().ok_or_else(|| self.absence())?;
        online.fence(Some(leader_epoch))?;
        if online.is_read_only() {
            return Err(NotServed::Offline);
        }
        match online.role {
            Role::Leader(_) => {
                Ok(LeaderBounds { log_start: online.log.start_offset(), log_end: online.log.end_offset() })
            }
            Role::Follower(_) => Err(NotServed::NotLeader),
        }
    }

    /// Handles the controller's response to an ISR proposal.
    pub fn isr_answered(
        &mut self,
        now: Mono,
        asked: &IsrProposal,
        answer: IsrResponse,
        out: &mut Vec<Effect>,
    ) {
        let _ = self.run(out, |online, out| {
            online.isr_answered(now, asked, answer, out);
            Ok(())
        });
    }

    /// Expires writes and checks for lagging ISR members. Call it at [`Replica::next_wake`].
    pub fn tick(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let _ = self.run(out, |online, out| {
            online.expire_writes(now, out);
            online.check_isr(now, out);
            Ok(())
        });
    }

    /// When a leader next checks its ISR for lagging members.
    pub fn next_isr_check(&self) -> Option<Mono> {
        match &self.online()?.role {
            Role::Leader(leader) => Some(leader.next_isr_check),
            Role::Follower(_) => None,
        }
    }

    /// When [`Replica::tick`] has something to do.
    pub fn next_wake(&self) -> Option<Mono> {
        match &self.online()?.role {
            Role::Leader(leader) => Some(
                leader
                    .waiters
                    .next_deadline()
                    .map_or(leader.next_isr_check, |at| at.min(leader.next_isr_check)),
            ),
            Role::Follower(_) => None,
        }
    }

    /// Starts a new fetch generation, so earlier responses are ignored. Returns `None` if the replica cannot
    /// fetch. The fetcher calls it when it adds the partition to its session or reconnects.
    pub fn ask(&mut self) -> Option<FetchState> {
        match &mut self.state {
            State::Online(online) => online.restart_fetch(),
            State::Offline { .. } | State::Removed => None,
        }
    }

    /// Applies the leader's fetch response.
    pub fn fetched(&mut self, now: Now, fetched: Fetched, out: &mut Vec<Effect>) -> Next {
        self.run_fetch(now.mono, out, |online, out| online.fetched(now, fetched, out))
    }

    /// Applies the leader's log bounds, requested by [`Next::AskBounds`].
    pub fn leader_bounds(
        &mut self,
        now: Now,
        generation: u64,
        bounds: Result<LeaderBounds, minikafka_model::ErrorCode>,
        out: &mut Vec<Effect>,
    ) -> Next {
        self.run_fetch(now.mono, out, |online, out| online.leader_bounds(now, generation, bounds, out))
    }

    /// Completes [`Effect::WriteEpochs`]: a leader starts accepting writes, and a follower appends its held
    /// batches. Returns the fetcher's next step.
    pub fn epochs_written(&mut self, now: Now, leader_epoch: LeaderEpoch, out: &mut Vec<Effect>) -> Next {
        self.run_fetch(now.mono, out, |online, out| online.epochs_written(now, leader_epoch, out))
    }

    /// The epoch checkpoint could not be written. A leader rejects writes with `reason` until
    /// [`Replica::retry_epochs`] succeeds; a follower drops the batches it held and fetches them again.
    pub fn epochs_not_written(&mut self, now: Mono, reason: String, out: &mut Vec<Effect>) -> Next {
        self.run_fetch(now, out, |online, _| match &mut online.role {
            Role::Leader(leader) => {
                leader.no_room = (!leader.admitted).then_some(reason);
                Ok(Next::Ignore)
            }
            Role::Follower(_) => Ok(online.back_off(now)),
        })
    }

    /// Resumes after [`Replica::epochs_not_written`].
    pub fn retry_epochs(&self, out: &mut Vec<Effect>) {
        let Some(online) = self.online().filter(|online| !online.is_read_only()) else { return };
        match &online.role {
            Role::Leader(_) => out.push(online.write_epochs()),
            Role::Follower(_) => out.push(Effect::AskChanged),
        }
    }

    /// The log, for flushing, checkpoints, retention and rolling; none when offline.
    pub fn log(&self) -> Option<&Log> {
        self.online().map(|online| &online.log)
    }

    /// Runs maintenance (rolling, retention, flushing) that changes no offset except the log start. Returns
    /// `None` if it fails or the log must not be changed.
    pub fn with_log<T>(
        &mut self,
        out: &mut Vec<Effect>,
        work: impl FnOnce(&mut Log, Offset) -> Result<T, LogError>,
    ) -> Option<T> {
        self.writable_log()?;
        self.run(out, |online, _| work(&mut online.log, online.high_watermark))
    }

    /// The log bounds, or `None` when offline.
    pub fn bounds(&self) -> Option<Bounds> {
        self.online().map(Online::bounds)
    }

    /// Whether this replica has the leader role, even if it cannot write.
    pub fn is_leader(&self) -> bool {
        self.online().is_some_and(|online| matches!(online.role, Role::Leader(_)))
    }

    /// Whether this replica leads and takes writes.
    pub fn leads(&self) -> bool {
        self.online().is_some_and(|online| matches!(&online.role, Role::Leader(leader) if leader.admitted))
    }

    /// The current leader and leader epoch, for `CurrentLeader` in responses (KIP-951).
    pub fn leader(&self) -> Option<(BrokerId, LeaderEpoch)> {
        let online = self.online()?;
        match &online.role {
            Role::Leader(leader) => Some((online.context.me, leader.epoch)),
            Role::Follower(follower) => follower.leader.map(|leader| (leader, follower.epoch)),
        }
    }

    /// Explains why a record is not committed. `None` if this replica is no longer the leader.
    pub fn late(&self, now: Mono, last_offset: Offset) -> Option<Late> {
        let online = self.online()?;
        match &online.role {
            Role::Leader(leader) => {
                Some(leader.late(now, last_offset, online.high_watermark, &online.context))
            }
            Role::Follower(_) => None,
        }
    }

    /// Returns the diagnostic state.
    pub fn status(&self) -> ReplicaStatus {
        let mut status = ReplicaStatus {
            role: RoleName::Offline,
            bounds: self.bounds(),
            leader_epoch: None,
            partition_epoch: None,
            leader: self.leader().map(|(leader, _)| leader),
            isr: Vec::new(),
            min_isr: None,
            isr_change: None,
            followers: Vec::new(),
            takes_writes: self.leads(),
            waiting_writes: 0,
            lag: None,
            not_fetching: None,
            offline_reason: None,
            no_room: None,
        };
        match &self.state {
            State::Offline { reason } => status.offline_reason = Some(reason.clone()),
            State::Removed => {
                status.offline_reason = Some("the replica was removed from this broker".to_owned());
            }
            State::Online(online) => {
                status.partition_epoch = online.partition_epoch;
                let damage = online.damage.as_ref().map(|damage| &damage.reason);
                status.offline_reason = damage.filter(|_| online.is_read_only()).cloned();
                match &online.role {
                    Role::Leader(leader) => {
                        status.role = RoleName::Leader;
                        status.leader_epoch = Some(leader.epoch);
                        status.partition_epoch = Some(leader.isr.partition_epoch());
                        status.isr = leader.isr.committed().iter().copied().collect();
                        status.min_isr = Some(leader.needed(&online.context));
                        let wanted = leader.isr.in_flight().then(|| leader.isr.proposed());
                        status.isr_change =
                            wanted.map(|isr| (isr.into_iter().collect(), leader.isr_proposed_at));
                        status.followers = leader.followers();
                        status.waiting_writes = leader.waiters.len();
                        status.no_room.clone_from(&leader.no_room);
                    }
                    Role::Follower(follower) => {
                        status.role = RoleName::Follower;
                        status.leader_epoch = online.partition_epoch.map(|_| follower.epoch);
                        let behind =
                            |mark: Offset| u64::try_from(mark.0 - online.log.end_offset().0).unwrap_or(0);
                        status.lag = follower.leader_high_watermark.map(behind);
                        status.not_fetching = damage
                            .filter(|_| !online.may_fetch())
                            .cloned()
                            .or_else(|| follower.not_fetching());
                    }
                }
            }
        }
        status
    }
}

impl Online {
    pub(crate) fn bounds(&self) -> Bounds {
        Bounds {
            log_start: self.log.start_offset(),
            high_watermark: self.high_watermark,
            log_end: self.log.end_offset(),
        }
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Leader(leader) => leader.epoch,
            Role::Follower(follower) => follower.epoch,
        }
    }

    /// The effect that writes the epoch checkpoint.
    pub(crate) fn write_epochs(&self) -> Effect {
        Effect::WriteEpochs { leader_epoch: self.leader_epoch(), checkpoint: self.log.epoch_checkpoint() }
    }

    pub(crate) fn log_end_offset_for(&self, epoch: LeaderEpoch) -> Option<Divergence> {
        self.log.end_offset_for(epoch).map(|(epoch, end_offset)| Divergence { epoch, end_offset })
    }

    pub(crate) fn plan_read(&self, from: Offset, upto: Offset, limit: ReadLimit) -> ReadPlan {
        ReadPlan(Plan::Log { reader: self.log.reader(), from, upto, limit })
    }

    /// Validates a request's leader epoch (KIP-320).
    pub(crate) fn fence(&self, theirs: Option<LeaderEpoch>) -> Result<(), NotServed> {
        let ours = self.leader_epoch();
        match theirs {
            None => Ok(()),
            Some(theirs) if theirs == ours => Ok(()),
            Some(theirs) if theirs < ours => Err(NotServed::FencedEpoch { ours }),
            Some(_) => Err(NotServed::UnknownEpoch { ours }),
        }
    }

    fn metadata(
        &mut self,
        now: Now,
        facts: &PartitionMetadata,
        brokers: &Brokers,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        self.set_brokers(brokers);
        if self.partition_epoch.is_some_and(|applied| facts.partition_epoch < applied) {
            return Ok(());
        }
        let new_epoch = self.partition_epoch.is_none() || facts.leader_epoch > self.leader_epoch();
        // Removing a replica raises the leader epoch.
        let missed_removal =
            new_epoch && self.partition_epoch.is_none_or(|applied| applied.next() < facts.partition_epoch);
        self.predates_assignment = facts.adding.contains(&self.context.me)
            && (self.predates_assignment || (missed_removal && !self.log.is_empty()));
        self.partition_epoch = Some(facts.partition_epoch);
        self.context.replicas.clone_from(&facts.replicas);
        self.all_in_sync = facts.replicas.iter().all(|id| facts.isr.contains(id));
        let lead = facts.leader == Some(self.context.me);
        if !new_epoch {
            if lead && matches!(self.role, Role::Leader(_)) {
                self.update_leader_metadata(now.mono, facts, out);
            }
            return Ok(());
        }
        self.step_down(out, ProduceDone::LeadershipLost);
        if lead {
            self.generation += 1;
            self.become_leader(now.mono, facts, out);
        } else {
            self.become_follower(now, facts, out)?;
        }
        out.push(Effect::AskChanged);
        // A former leader's first fetch acknowledges the records that it had not synced yet.
        self.awaiting_sync.take().map_or(Ok(()), |range| self.flush(range.start, out))
    }

    /// A follower that returns after a restart or fencing may wait for its own throttle before it fetches, so
    /// its earlier progress must not hold back the high watermark.
    fn set_brokers(&mut self, brokers: &Brokers) {
        if let Role::Leader(leader) = &mut self.role {
            let changed = leader.progress.keys().filter(|id| self.context.brokers.get(id) != brokers.get(id));
            leader.throttled.extend(changed);
        }
        self.context.brokers.clone_from(brokers);
    }

    fn epochs_written(
        &mut self,
        now: Now,
        leader_epoch: LeaderEpoch,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        if self.is_read_only() {
            return Ok(Next::Stop);
        }
        match &mut self.role {
            Role::Leader(leader) => {
                if leader.epoch == leader_epoch {
                    leader.admitted = true;
                    leader.no_room = None;
                }
                Ok(Next::Ignore)
            }
            Role::Follower(_) => self.append_held(now, leader_epoch, out),
        }
    }
}

impl Leader {
    fn followers(&self) -> Vec<(BrokerId, Progress)> {
        let with_samples = |(broker, progress): (&BrokerId, &Progress)| {
            let mut progress = *progress;
            if let Some(acknowledged) = progress.acknowledged {
                progress.caught_up = progress.caught_up.max(self.samples.covered_by(acknowledged));
            }
            (*broker, progress)
        };
        self.progress.iter().map(with_samples).collect()
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    #[test]
    fn removed_and_offline_replicas_return_different_errors() {
        let at = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
        let asked =
            |replica: Replica| replica.bounds_for_follower(LeaderEpoch(1)).expect_err("it has no log");
        assert_eq!(asked(Replica::removed(at)), NotServed::NotLeader);
        assert_eq!(asked(Replica::offline(at, "broken".to_owned())), NotServed::Offline);
    }
}
