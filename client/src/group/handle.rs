//! The state that the application and the tasks of a member share, and offset commits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minikafka_model::ErrorCode;

use super::gate::Gate;
use crate::config::ClientConfig;
use crate::consumer::{ConsumerRecord, Positions};
use crate::coordinator::{
    CommittedOffset, Coordinator, GroupMetadata, Identity, Offsets, Partitions, TopicPartition,
};
use crate::error::Error;
use crate::shared::Shared;

/// A handle to a group membership. It is cheap to clone and can be used while the stream is read.
#[derive(Clone)]
pub struct Group(pub(super) Arc<GroupState>);

pub(super) struct GroupState {
    /// Separate from the membership connection, on which a JoinGroup blocks later requests.
    pub(super) coordinator: Coordinator,
    pub(super) positions: Positions,
    pub(super) gate: Gate,
    /// Held during a commit and while partitions are removed. This keeps commits in order, and prevents a
    /// retry in a later generation from overwriting the offset of the next owner.
    pub(super) commit_lock: tokio::sync::Mutex<()>,
    identity: Mutex<Identity>,
}

/// Converts an unset config to `None`.
pub(super) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

impl Group {
    pub(super) fn new(shared: &Arc<Shared>, positions: Positions) -> Group {
        let identity =
            Identity { instance_id: non_empty(&shared.config.group_instance_id), ..Identity::default() };
        Group(Arc::new(GroupState {
            coordinator: Coordinator::dedicated(shared),
            positions,
            gate: Gate::default(),
            commit_lock: tokio::sync::Mutex::new(()),
            identity: Mutex::new(identity),
        }))
    }

    /// Returns the member id, while this consumer is a member.
    pub fn member_id(&self) -> Option<String> {
        let identity = self.identity();
        identity.generation.map(|_| identity.member_id.clone())
    }

    /// Returns a handle to list, seek and pause the assigned partitions. Do not assign partitions with it.
    pub fn positions(&self) -> Positions {
        self.0.positions.clone()
    }

    /// Waits until this member has partitions and has read them all to the end.
    pub async fn caught_up(&self) {
        self.0.positions.caught_up_with(1).await;
    }

    /// Commits the positions after all records that the stream has returned, and returns those offsets.
    /// That includes a record that is still being processed, unless the consumer has been dropped.
    /// With an [`OffsetStore`](crate::OffsetStore), it commits the stored offsets instead.
    ///
    /// # Errors
    /// The commit times out or is rejected. `UNKNOWN_MEMBER_ID` and `ILLEGAL_GENERATION` mean that the
    /// partitions were lost, and that their next owner repeats the records.
    pub async fn commit(&self) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let _lock = self.0.commit_lock.lock().await;
        let offsets = self.0.gate.delivered(&self.0.positions);
        self.send_commit(&offsets).await.map(|()| offsets)
    }

    /// Commits a record and all before it in its partition. If a later record was stored or committed this way,
    /// that one's offset is committed.
    ///
    /// # Errors
    /// [`Error::StaleRecord`], or as [`Group::commit`].
    pub async fn commit_record(&self, record: &ConsumerRecord) -> Result<(), Error> {
        let _lock = self.0.commit_lock.lock().await;
        let offsets = Offsets::from([((record.topic.to_string(), record.partition.0), self.store(record)?)]);
        self.0.gate.mark_committed(record);
        self.send_commit(&offsets).await
    }

    pub(super) fn store(&self, record: &ConsumerRecord) -> Result<CommittedOffset, Error> {
        let place = (record.topic.clone(), record.partition);
        self.0.positions.store(&place, record.offset, record.leader_epoch).ok_or_else(|| Error::StaleRecord {
            topic: record.topic.to_string(),
            partition: record.partition.0,
            offset: record.offset.0,
        })
    }

    /// Commits the given offsets. Each is the offset of the next record to process.
    ///
    /// # Errors
    /// As [`Group::commit`]. Nothing is committed if a partition is not assigned to this member.
    pub async fn commit_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let _lock = self.0.commit_lock.lock().await;
        let assigned = self.assigned();
        if let Some((topic, partition)) = offsets.keys().find(|key| !assigned.contains(*key)) {
            let message = format!("{topic}-{partition} is not assigned to this member");
            return Err(Error::local(self.0.coordinator.subject(), ErrorCode::IllegalGeneration, message));
        }
        // Otherwise the next commit of the stored offsets would undo this one.
        self.0.positions.set_stored(offsets);
        self.send_commit(offsets).await
    }

    /// Fetches the committed offsets of the whole group, after pending commits have completed.
    ///
    /// # Errors
    /// The request times out or is rejected.
    pub async fn committed(&self) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        self.0.coordinator.fetch_offsets(None, true).await
    }

    /// Returns the current membership, for a transaction's offsets.
    ///
    /// Take it when the stream has returned the transaction's first record, before the next poll. If one of
    /// the partitions then moves to another member, the offsets are rejected.
    pub fn metadata(&self) -> GroupMetadata {
        GroupMetadata { group: self.0.coordinator.key.clone(), member: Some(self.identity().clone()) }
    }

    /// Moves all assigned partitions back to their committed offsets, to repeat an aborted transaction.
    /// `auto.offset.reset` applies to a partition without one.
    ///
    /// # Errors
    /// The request times out or is rejected. No position has changed.
    pub async fn rewind(&self) -> Result<(), Error> {
        let _lock = self.0.commit_lock.lock().await;
        let assigned = self.assigned();
        let offsets = self.0.coordinator.fetch_offsets(Some(&assigned), true).await?;
        for key in &assigned {
            self.0.positions.assign_committed(key, offsets.get(key), self.config().auto_offset_reset);
        }
        Ok(())
    }

    /// Commits the processed records if `enable.auto.commit` is set.
    pub(super) async fn auto_commit(&self) -> Result<(), Error> {
        if !self.config().enable_auto_commit {
            return Ok(());
        }
        let _lock = self.0.commit_lock.lock().await;
        self.send_commit(&self.0.gate.processed(&self.0.positions)).await
    }

    pub(super) fn config(&self) -> &ClientConfig {
        &self.0.coordinator.shared.config
    }

    pub(super) fn assigned(&self) -> Partitions {
        self.0.positions.assigned().into_iter().collect()
    }

    pub(super) fn identity(&self) -> MutexGuard<'_, Identity> {
        self.0.identity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn send_commit(&self, offsets: &Offsets) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let coordinator = &self.0.coordinator;
        let attempt = || async {
            let identity = self.identity().clone();
            if identity.generation.is_none() {
                let message = "this consumer is no longer a member";
                return (
                    Err(Error::local(coordinator.subject(), ErrorCode::UnknownMemberId, message)),
                    false,
                );
            }
            let result =
                coordinator.attempt(|connection| coordinator.commit(connection, &identity, offsets)).await;
            let again = result.as_ref().is_err_and(|error| match error.kafka_code() {
                // The next heartbeat returns the new epoch or ends the membership.
                Some(ErrorCode::StaleMemberEpoch) => true,
                Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                    identity.rejoining || *self.identity() != identity
                }
                // The topic was deleted. Retries would delay the rebalance that removes it.
                Some(ErrorCode::UnknownTopicOrPartition) => false,
                _ => error.is_retriable(),
            });
            (result, again)
        };
        coordinator.repeat("committing the offsets of", attempt).await
    }
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group")
            .field("id", &self.0.coordinator.key)
            .field("member_id", &self.member_id())
            .finish_non_exhaustive()
    }
}
