//! Applies the controller's decisions: a replica becomes a leader or a follower, or its ISR changes.

use minikafka_model::{LeaderEpoch, Mono, Now, seeded_bug};
use minikafka_storage::LogError;

use crate::config::ReplicaConfig;
use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::follower::{Follower, Next};
use crate::invariant::invariant;
use crate::leader::Leader;
use crate::metadata::{Brokers, PartitionMetadata, Recovery, ReplicaMetadata};
use crate::outcome::{ProduceDone, Written};
use crate::reason::Reason;
use crate::replica::{Replica, Role};
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

/// A follower's fetch generations start at its leader epoch, shifted left by this many bits.
const GENERATION_EPOCH_SHIFT: u32 = 32;

impl Replica {
    /// Applies one metadata image, unless it is older than the current state. The settings and the
    /// registrations are only stored at first. Nothing is committed until the replica also has its role.
    pub fn metadata(&mut self, now: Now, metadata: ReplicaMetadata, out: &mut Vec<Effect>) {
        let ReplicaMetadata { partition, brokers, config, log_config } = metadata;
        self.run(out, |role, replica, out| {
            let is_stale = replica.partition_epoch.is_some_and(|applied| partition.partition_epoch < applied);
            if is_stale {
                return Ok(());
            }

            role.set_config(replica, now.mono, config);
            seeded_bug!(replica.config, ConfigBeforeRole => if let Role::Leader(leader) = role { leader.maybe_increment_high_watermark(replica, now.mono, out) });
            replica.log.set_config(log_config);
            role.set_brokers(replica, now.mono, &brokers);
            role.apply_metadata(replica, now, &partition, out)
        });
    }

    /// Records that the replica was not removed from the partition while its broker was down. If a
    /// reassignment was copying the log to this broker, the copy then continues where it stopped. Call it
    /// before the first metadata.
    pub fn mark_assignment_unbroken(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.starts_assigned = true;
        }
    }

    /// The current leader epoch, if the log is known to have been written under the current assignment.
    /// `None` before the first metadata, or if the replica may have been removed from the partition and added
    /// again since the log was written.
    pub fn assigned_in(&self) -> Option<LeaderEpoch> {
        let replica = self.state()?;
        let is_known = replica.partition_epoch.is_some() && !replica.predates_assignment;
        is_known.then_some(replica.leader_epoch)
    }

    /// Completes [`Effect::WriteEpochs`]: a leader starts accepting writes, and a follower appends its held
    /// batches. Returns the fetcher's next step.
    pub fn epochs_written(&mut self, now: Now, leader_epoch: LeaderEpoch, out: &mut Vec<Effect>) -> Next {
        if self.writable_log().is_none() {
            return Next::Stop;
        }

        // Of the next two calls, only the one for the current role has an effect.
        self.run_as_leader(out, |leader, replica, out| {
            // The checkpoint of an earlier epoch lacks the start of this one.
            if leader_epoch == replica.leader_epoch {
                leader.accepts_writes = true;
                leader.disk_full = None;
                // The high watermark has stood still if this leader first had to compare its log with those
                // of its followers.
                leader.maybe_increment_high_watermark(replica, now.mono, out);
            }
        });
        self.run_as_follower(now.mono, out, |follower, replica, out| {
            follower.append_held(replica, now, leader_epoch, out)
        })
    }

    /// Reports that [`Effect::WriteEpochs`] has failed. A leader rejects writes with `reason` until
    /// [`Replica::retry_epochs`] succeeds. A follower drops the batches that it held, and fetches them again.
    pub fn epochs_not_written(&mut self, now: Mono, reason: String, out: &mut Vec<Effect>) -> Next {
        self.run_as_leader(out, |leader, _, _| {
            // A leader that accepts writes already has the start of its epoch on disk.
            leader.disk_full = if leader.accepts_writes { None } else { Some(reason) };
        });
        self.run_as_follower(now, out, |follower, replica, _| Ok(follower.back_off(replica, now)))
    }

    /// Resumes after [`Replica::epochs_not_written`]: a leader writes the checkpoint again, and a follower
    /// restarts its fetch.
    pub fn retry_epochs(&self, out: &mut Vec<Effect>) {
        let Some(replica) = self.state() else { return };
        if replica.is_read_only() {
            return;
        }

        let retry = if self.is_leader() { replica.write_epochs() } else { Effect::FetchStateChanged };
        out.push(retry);
    }
}

impl Role {
    /// Takes the role that the metadata gives this replica. Within a leader epoch the role stays. A leader
    /// then adopts the assignment and the ISR, and commits what they and the new settings allow.
    ///
    /// A new leader epoch resets the followers' progress even if the leader is unchanged (KAFKA-7164). They
    /// may have truncated what they acknowledged before.
    fn apply_metadata(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        metadata: &PartitionMetadata,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let is_new_epoch = replica.partition_epoch.is_none() || metadata.leader_epoch > replica.leader_epoch;
        let leads = metadata.leader == Some(replica.broker_id);
        replica.has_unclean_leader = metadata.recovery == Recovery::Recovering;
        replica.release.clone_from(&metadata.displacement.release);
        // A release clears it in the metadata, while this leader still has to act on its decision.
        if is_new_epoch {
            let displacement = &metadata.displacement;
            replica.final_log_end = displacement.final_log_end;
            replica.complete_followers =
                displacement.contains(replica.broker_id).then(|| displacement.complete_followers.clone());
        }
        // Either an ISR change has told the controller, or another leader has made the matter moot.
        if metadata.isr.len() > 1 || metadata.leader.is_some_and(|leader| leader != replica.broker_id) {
            replica.has_given_up_records = false;
        }
        if leads && (replica.has_unclean_leader || metadata.displacement.contains(replica.broker_id)) {
            replica.distrust_if_superseded(out);
        }
        replica.apply_assignment(metadata, is_new_epoch);

        if !is_new_epoch {
            if leads && let Some(leader) = self.as_leader_mut() {
                leader.update_assignment_and_isr(replica, now.mono, metadata, out);
            }
            return Ok(());
        }

        if leads {
            self.make_leader(replica, now.mono, metadata, out);
        } else {
            self.step_down(replica, ProduceDone::LeadershipLost, out);
            self.make_follower(replica, now, metadata, out)?;
        }
        out.push(Effect::FetchStateChanged);

        // Records of the previous epoch may still wait for the sync that `flush.messages` requires.
        match replica.awaiting_sync.take() {
            Some(unsynced) if leads => replica.flush_as_leader(unsynced.start, out),
            // A follower syncs them at once, because its first fetch acknowledges its entire log.
            Some(_) => replica.flush(out),
            None => Ok(()),
        }
    }

    /// Becomes the leader with the log as it is. Nothing is truncated: records above the local high watermark
    /// may be committed, because a follower learns the high watermark one fetch late.
    ///
    /// The epoch's start is recorded before it has any records (KAFKA-7415). Otherwise this leader could not
    /// say where the previous epoch ends, and a follower with a longer log would not learn where to truncate.
    fn make_leader(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        metadata: &PartitionMetadata,
        out: &mut Vec<Effect>,
    ) {
        let mut leader = Leader::new(replica, now, metadata);
        if let Some(previous) = self.as_leader_mut()
            && replica.leadership_continues(metadata)
        {
            previous.end_epoch(out);
            leader.inherit(previous);
            // A DeleteRecords request may wait for the follower that was removed.
            replica.wake_all_consumers(out);
        } else {
            self.step_down(replica, ProduceDone::LeadershipLost, out);
        }

        replica.leader_epoch = metadata.leader_epoch;
        // A response to a fetch that this replica sent as a follower must be ignored.
        replica.fetch_generation += 1;
        seeded_bug!(replica.config, ProgressKept => if let Role::Leader(old) = self { leader.followers = old.followers.clone() });

        let records_epoch = !replica.is_read_only();
        seeded_bug!(replica.config, EpochNotAssigned => let records_epoch = false);
        if records_epoch {
            // The checkpoint written below includes the change.
            let _ = replica.log.assign_epoch(metadata.leader_epoch, leader.epoch_start);
        }

        let unclean = metadata.recovery == Recovery::Recovering;
        out.push(Effect::Emit(ReplicaEvent::Election {
            reason: if unclean { Reason::ElectedUnclean } else { Reason::Elected },
            leader_epoch: metadata.leader_epoch,
            partition_epoch: metadata.partition_epoch,
            epoch_start: leader.epoch_start,
            high_watermark: replica.high_watermark,
            isr: metadata.isr.clone(),
            unclean,
            awaits_followers: replica.awaits_followers(),
            is_displaced: replica.is_displaced && replica.is_read_only(),
        }));

        if !replica.is_read_only() {
            out.push(replica.write_epochs());
        }
        leader.maybe_increment_high_watermark(replica, now, out);
        *self = Role::Leader(Box::new(leader));
    }

    /// Starts to follow from the local log end. The log is truncated only where the leader reports a
    /// divergence, never to the local high watermark (KIP-101), which loses acknowledged records:
    ///
    /// 1. Follower 2 copies record `b`. Its next fetch tells leader 1, which commits and acknowledges `b`.
    /// 2. Broker 2 restarts before the response brings it the new high watermark, and truncates `b`.
    /// 3. Broker 1 dies before broker 2 has fetched again. Broker 2 is still in the ISR, and leads
    ///    without `b`.
    fn make_follower(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        metadata: &PartitionMetadata,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        if let Some(follower) = self.as_follower_mut() {
            follower.drop_held(replica);
        }
        seeded_bug!(replica.config, TruncateToHighWatermark => replica.truncate_log(replica.high_watermark, now.wall, out)?);

        let PartitionMetadata { leader, leader_epoch, .. } = *metadata;
        replica.leader_epoch = leader_epoch;
        // The fetch generation tags each request, so that responses to obsolete ones can be ignored. When a
        // replica is repaired or added again, a new `Replica` replaces the old one in a later leader epoch.
        // With the epoch in the high bits, the new one never reuses a generation of the old one, and so
        // cannot accept a response that was meant for it.
        let first_of_epoch = u64::from(leader_epoch.0.unsigned_abs()) << GENERATION_EPOCH_SHIFT;
        replica.fetch_generation = (replica.fetch_generation + 1).max(first_of_epoch);
        *self = Role::Follower(Box::new(Follower::new(leader)));

        let log_end = replica.log.end_offset();
        out.push(Effect::Emit(ReplicaEvent::Following { leader, leader_epoch, log_end }));
        Ok(())
    }

    /// Ends the role's waiting requests; the caller then replaces the role. A leader fails its waiting writes
    /// with `outcome`, because the next leader may not have their records.
    pub(crate) fn step_down(
        &mut self,
        replica: &mut ReplicaState,
        outcome: fn(Written) -> ProduceDone,
        out: &mut Vec<Effect>,
    ) {
        if let Some(leader) = self.as_leader_mut() {
            seeded_bug!(replica.config, AckOnLeadershipLoss => let outcome = ProduceDone::Committed);
            leader.fail_waiting_writes(outcome, out);
            leader.end_epoch(out);
            invariant!("I4", leader.purgatory.len() == 0, "writes still wait on a former leader");
        }
        replica.wake_all_consumers(out);
    }

    /// Stores the topic's settings.
    fn set_config(&mut self, replica: &mut ReplicaState, now: Mono, config: ReplicaConfig) {
        let has_changed = replica.config != config;
        replica.config = config;

        // `minikafka.replica.straggler.ms` may have been set while writes wait for a slow follower.
        if has_changed
            && let Some(leader) = self.as_leader_mut()
            && let Some(last_offset) = leader.purgatory.last_awaiting_commit()
        {
            leader.watch_write(replica, now, last_offset);
        }
    }

    /// Stores the brokers' registrations.
    ///
    /// A leader also adds each follower whose registration has changed to `throttled` until its next fetch,
    /// so that the high watermark does not wait for it unless it is in the ISR. A follower that returns after
    /// a restart or fencing may be delayed by its replication throttle before it fetches. Its earlier
    /// progress would meanwhile make it look as if it were about to join the ISR.
    fn set_brokers(&mut self, replica: &mut ReplicaState, now: Mono, brokers: &Brokers) {
        if let Some(leader) = self.as_leader_mut() {
            leader.record_returned_followers(replica, now, brokers);
            let changed = leader.followers.keys().filter(|id| replica.brokers.get(id) != brokers.get(id));
            leader.throttled.extend(changed);
        }
        replica.brokers.clone_from(brokers);
    }
}

impl ReplicaState {
    /// Whether this leader, which `metadata` names as the leader of a new epoch too, has led without a break.
    /// The epoch rises in that way when a reassignment removes a follower. The leader then keeps its waiting
    /// writes, because failing them would only make their producers store them twice.
    ///
    /// If epochs were skipped, another broker may have led in between and served the same producers and
    /// groups, so the old state cannot be kept.
    fn leadership_continues(&self, metadata: &PartitionMetadata) -> bool {
        let is_next_epoch = metadata.leader_epoch == self.leader_epoch.next();
        seeded_bug!(self.config, EpochBumpResetsLeader => return false);
        seeded_bug!(self.config, LeadershipContinuesOverGap => return !self.is_read_only());
        is_next_epoch && metadata.recovery == Recovery::Recovered && !self.is_read_only()
    }

    /// Stores the assignment and this replica's place in it, and decides whether the log may be left over
    /// from an earlier assignment.
    fn apply_assignment(&mut self, metadata: &PartitionMetadata, is_new_epoch: bool) {
        let may_have_missed_removal = match self.partition_epoch {
            // Removing a replica raises the leader epoch. If partition epochs were skipped as well, this
            // replica may have been removed in one of them and added again since.
            Some(applied) => is_new_epoch && applied.next() < metadata.partition_epoch,
            // This is the first metadata. The replica may have been removed while its broker was down.
            None => !self.starts_assigned,
        };
        let is_being_added = metadata.adding.contains(&self.broker_id);
        if !is_being_added {
            self.predates_assignment = false;
        } else if may_have_missed_removal && !self.log.is_empty() {
            self.predates_assignment = true;
        }

        let is_first_metadata = self.partition_epoch.is_none();
        self.partition_epoch = Some(metadata.partition_epoch);
        self.replicas.clone_from(&metadata.replicas);
        self.adding.clone_from(&metadata.adding);
        self.needed_by_reassignment.clone_from(&metadata.needed_by_reassignment);
        self.all_in_sync = metadata.replicas.iter().all(|id| metadata.isr.contains(id));
        self.in_isr = metadata.isr.contains(&self.broker_id);
        self.clear_doubts_if_in_sync();
        if is_first_metadata {
            self.distrust_copy_without_source(is_being_added);
        }
    }
}
