//! The state that the application and the tasks of a member share, and offset commits.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use minikafka_model::ErrorCode;
use tokio::sync::watch;

use super::gate::Gate;
use super::session::Session;
use super::subscription::{Subscription, Topics};
use super::workers::Workers;
use crate::config::ClientConfig;
use crate::consumer::{ConsumerRecord, Positions};
use crate::coordinator::{
    CommittedOffset, Coordinator, GroupMetadata, Identity, Offsets, Partitions, Revocations, TopicPartition,
};
use crate::deadline::{one_call, remaining};
use crate::error::Error;
use crate::metrics::Metrics;
use crate::shared::Shared;

/// A handle to a group membership. It is cheap to clone and can be used while the stream is read.
#[derive(Clone)]
pub struct Group(pub(super) Arc<GroupState>);

pub(super) struct GroupState {
    /// Separate from the membership connection, on which a JoinGroup blocks later requests.
    pub(super) coordinator: Coordinator,
    pub(super) positions: Positions,
    pub(super) gate: Gate,
    pub(super) workers: Workers,
    pub(super) session: Session,
    pub(super) revocations: Revocations,
    pub(super) subscription: watch::Sender<Subscription>,
    /// Whether the application has taken the metadata for a transaction.
    uses_transactions: AtomicBool,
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
    pub(super) fn new(shared: &Arc<Shared>, positions: Positions, subscription: Subscription) -> Group {
        let identity =
            Identity { instance_id: non_empty(&shared.config.group_instance_id), ..Identity::default() };
        Group(Arc::new(GroupState {
            coordinator: Coordinator::dedicated(shared),
            workers: Workers::new(positions.clone()),
            positions,
            session: Session::default(),
            revocations: Revocations::default(),
            subscription: watch::Sender::new(subscription),
            uses_transactions: AtomicBool::new(false),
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

    /// Returns a snapshot of the consumer's metrics.
    pub fn metrics(&self) -> Metrics {
        self.0.positions.metrics()
    }

    /// Replaces the subscription. The rebalance that follows commits and revokes the partitions of other topics,
    /// whose records can arrive until then.
    ///
    /// # Errors
    /// There is no topic.
    pub fn subscribe(&self, topics: impl IntoIterator<Item = impl Into<String>>) -> Result<(), Error> {
        self.0.subscription.send_replace(Subscription::named(topics)?);
        Ok(())
    }

    /// Like [`Group::subscribe`], with the topics whose names pass `filter`, except internal topics.
    pub fn subscribe_matching(&self, filter: impl Fn(&str) -> bool + Send + Sync + 'static) {
        self.0.subscription.send_replace(Subscription::Filter(Arc::new(filter)));
    }

    /// Like [`Group::subscribe`], with no topics. The consumer stays a member, and must still be polled.
    pub fn unsubscribe(&self) {
        self.0.subscription.send_replace(Subscription::Names(Topics::new()));
    }

    /// Waits until this member has partitions and has read them all to the end.
    pub async fn caught_up(&self) {
        self.0.positions.caught_up_with(1).await;
    }

    /// Commits the positions after all records that the stream has returned, and returns those offsets.
    /// That includes a record that is still being processed, unless the consumer has been dropped.
    /// With an [`OffsetStore`](crate::OffsetStore), it commits the stored offsets instead, and with
    /// [`PartitionStreams`](crate::PartitionStreams) only finished records.
    ///
    /// # Errors
    /// The commit times out or is rejected. `UNKNOWN_MEMBER_ID` and `ILLEGAL_GENERATION` mean that the
    /// partitions were lost, and that their next owner repeats the records.
    pub async fn commit(&self) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        self.after_other_commits(async {
            // If the stream was dropped, the application may have failed on its last record.
            let includes_current = !self.0.gate.is_dropped() && !self.0.gate.stores_offsets();
            let offsets = if includes_current { self.0.workers.processed() } else { self.processed() };
            self.send_commit(&offsets).await.map(|()| offsets)
        })
        .await
    }

    /// Commits a record and all before it in its partition. If a later record was stored or committed this way,
    /// that one's offset is committed.
    ///
    /// # Errors
    /// [`Error::StaleRecord`], or as [`Group::commit`].
    pub async fn commit_record(&self, record: &ConsumerRecord) -> Result<(), Error> {
        self.after_other_commits(async {
            let offsets =
                Offsets::from([((record.topic.to_string(), record.partition.0), self.store(record)?)]);
            self.0.gate.mark_committed(record);
            self.0.workers.mark_committed(&(record.topic.clone(), record.partition), record.offset);
            self.send_commit(&offsets).await
        })
        .await
    }

    pub(super) fn store(&self, record: &ConsumerRecord) -> Result<CommittedOffset, Error> {
        let place = (record.topic.clone(), record.partition);
        let stored = self.0.positions.store(&place, record.offset, record.leader_epoch);
        self.0.workers.finished.notify_waiters();
        stored.ok_or_else(|| Error::StaleRecord {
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
        self.after_other_commits(async {
            let assigned = self.assigned();
            if let Some((topic, partition)) = offsets.keys().find(|key| !assigned.contains(*key)) {
                let message = format!("{topic}-{partition} is not assigned to this member");
                return Err(Error::local(
                    self.0.coordinator.subject(),
                    ErrorCode::IllegalGeneration,
                    message,
                ));
            }
            // Otherwise the next commit of the stored offsets would undo this one.
            self.0.positions.set_stored(offsets);
            self.send_commit(offsets).await
        })
        .await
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
        self.0.uses_transactions.store(true, Ordering::Relaxed);
        GroupMetadata {
            group: self.0.coordinator.key.clone(),
            member: Some(self.identity().clone()),
            revocations: Some((self.0.revocations.clone(), self.0.revocations.count())),
        }
    }

    /// Moves all assigned partitions back to their committed offsets, to repeat an aborted transaction.
    /// A partition without one returns to the first record that this member has read from it.
    ///
    /// # Errors
    /// The request times out or is rejected. No position has changed.
    pub async fn rewind(&self) -> Result<(), Error> {
        self.after_other_commits(async {
            let assigned = self.assigned();
            let offsets = self.0.coordinator.fetch_offsets(Some(&assigned), true).await?;
            for key in &assigned {
                self.0.positions.rewind(key, offsets.get(key));
            }
            Ok(())
        })
        .await
    }

    /// Runs `call` under the commit lock. The wait for the lock counts towards `default.api.timeout.ms`.
    async fn after_other_commits<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        one_call(async {
            let limit = self.config().default_api_timeout;
            match tokio::time::timeout(remaining(limit), self.0.commit_lock.lock()).await {
                Ok(_lock) => call.await,
                Err(_) => Err(self.0.coordinator.timed_out("waiting for an earlier commit of", limit)),
            }
        })
        .await
    }

    /// Commits the processed records if `enable.auto.commit` is set. The caller holds the commit lock.
    pub(super) async fn auto_commit(&self) -> Result<(), Error> {
        if self.config().enable_auto_commit { self.send_commit(&self.processed()).await } else { Ok(()) }
    }

    fn processed(&self) -> Offsets {
        let GroupState { gate, positions, workers, .. } = &*self.0;
        if gate.stores_offsets() { positions.stored() } else { gate.processed(workers) }
    }

    /// Whether the application is known to commit. One that only follows the end of a topic never does.
    pub(super) fn commits_offsets(&self) -> bool {
        self.config().enable_auto_commit
            || self.0.gate.stores_offsets()
            || self.0.uses_transactions.load(Ordering::Relaxed)
    }

    /// Is ready unless other tasks must run before the next record, which is buffered and would never wait.
    pub(super) fn poll_turn(&self, context: &mut Context<'_>) -> Poll<()> {
        ready!(tokio::task::coop::poll_proceed(context)).made_progress();
        self.0.session.poll_grant(context)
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
        let view = coordinator.shared.metadata_cache.view();
        let topic_id =
            |key: &TopicPartition| self.0.positions.topic_id(key).or_else(|| view.topic(&key.0)?.id);
        let topic_ids = offsets.keys().filter_map(|key| Some((key, topic_id(key)?))).collect();

        let attempt = || async {
            let identity = self.identity().clone();
            if identity.generation.is_none() {
                let reason = self.0.session.expiry().map(|expiry| format!(" ({expiry})")).unwrap_or_default();
                let message = format!("this consumer is no longer a member{reason}");
                return (
                    Err(Error::local(coordinator.subject(), ErrorCode::UnknownMemberId, message)),
                    false,
                );
            }
            let result = coordinator
                .attempt(|connection| coordinator.commit(connection, &identity, offsets, &topic_ids))
                .await;
            let again = result.as_ref().is_err_and(|error| match error.kafka_code() {
                // The next heartbeat returns the new epoch or ends the membership.
                Some(ErrorCode::StaleMemberEpoch) => true,
                Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                    identity.rejoining || *self.identity() != identity
                }
                // The topic was deleted. Retries would delay the rebalance that removes it.
                Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => false,
                _ => error.is_retriable(),
            });
            (result, again)
        };
        coordinator
            .repeat("committing the offsets of", attempt)
            .await
            .inspect_err(|_| self.0.positions.count_error())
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
