//! The transaction coordinator: routes requests to the shards of `__transaction_state`, and their markers to
//! the partition leaders.
//!
//! A *shard* is the coordinator of one partition of that topic. `v2` means transaction version 2 (KIP-890),
//! in which a marker raises the producer's epoch.

use std::fmt;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use minikafka_coordinator::ShardConfig;
use minikafka_metadata::{Image, TRANSACTION_TOPIC};
use minikafka_model::batch::Marker;
use minikafka_model::config::{Resolved, keys};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::metric::broker as metric;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, TopicPartition};
use minikafka_node::{Count, Scrape};
use minikafka_transaction::{
    AddMode, Body, EndCause, MarkerWrite, Request, Response, Transaction, TransactionConfig,
    TransactionEvent, TransactionState, Transactions,
};
use parking_lot::RwLock;
use tokio::sync::{Mutex, Notify, mpsc, oneshot};

use super::call::Call;
use super::group::GroupCoordinator;
use super::internal_topic::InternalTopic;
use super::peers::Peers;
use super::runtime::CoordinatorRuntime;
use crate::controller_link::{Forwarder, ProducerIds};
use crate::error_code::HasErrorCode;
use crate::fetcher::FetcherContext;
use crate::replica_manager::AppendResult;

/// How long a state record or a marker may take to commit before its request fails.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request waits for the markers of the previous transaction.
const MAX_HOLD: Duration = Duration::from_secs(1);

/// The metric labels, in the order of [`EndCause`].
const OUTCOMES: [&str; 4] = ["committed", "aborted", "fenced", "timed_out"];

/// Serves the transactional ids whose partitions of `__transaction_state` this broker leads, and writes the
/// markers of any coordinator to the partitions that this broker leads.
pub(crate) struct TransactionCoordinator {
    /// Notified after new metadata has been applied to the replicas.
    pub(crate) metadata_applied: Arc<Notify>,
    pub(super) runtime: Arc<CoordinatorRuntime<Transactions>>,
    pub(super) config: Arc<Resolved>,
    /// How many batches failed because their coordinator did not confirm them.
    pub(super) verification_failures: Count,
    topic: InternalTopic,
    /// Writes the markers for `__consumer_offsets`.
    groups: Arc<GroupCoordinator>,
    peers: Arc<Peers>,
    /// The markers to send. A shard requests a marker under its lock, so a separate task does the sending.
    markers: Mutex<mpsc::UnboundedReceiver<MarkerWrite>>,
    /// How many transactions have ended, for each of the [`OUTCOMES`].
    ended: Arc<[Count; 4]>,
}

impl fmt::Debug for TransactionCoordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionCoordinator").finish_non_exhaustive()
    }
}

impl TransactionCoordinator {
    /// Creates a coordinator without shards. [`TransactionCoordinator::run`] starts them as the metadata
    /// arrives. New transactional ids get their producer ids from `producer_ids`.
    pub(crate) fn new(
        context: &FetcherContext,
        groups: Arc<GroupCoordinator>,
        producer_ids: Arc<ProducerIds>,
        peers: Arc<Peers>,
    ) -> TransactionCoordinator {
        let config = Arc::clone(&context.settings.config);
        let machine = TransactionConfig {
            max_timeout_ms: config.get(keys::TRANSACTION_MAX_TIMEOUT_MS) as i32,
            id_expiration: config.get(keys::TRANSACTIONAL_ID_EXPIRATION_MS),
            max_hold: MAX_HOLD,
            marker_timeout: 2 * WRITE_TIMEOUT,
            producer_ids: Arc::new(move || producer_ids.next()),
        };

        let (marker_sender, markers) = mpsc::unbounded_channel();
        let ended = Arc::<[Count; 4]>::default();
        let ended_counts = Arc::clone(&ended);
        let runtime = Arc::new(CoordinatorRuntime::<Transactions> {
            broker: context.id,
            topic: TRANSACTION_TOPIC,
            // The runtime gives each shard a random `seed`. Only tests enable a `seeded` bug.
            config: ShardConfig { machine, write_timeout: WRITE_TIMEOUT, seed: 0, seeded: None },
            clock: context.clock,
            metadata: Arc::clone(&context.metadata),
            replicas: Arc::clone(&context.replicas),
            on_event: Box::new(move |event| handle_event(event, &marker_sender, &ended_counts)),
            slots: RwLock::default(),
            longest_load_ms: AtomicU64::new(0),
        });

        TransactionCoordinator {
            metadata_applied: Arc::default(),
            runtime,
            topic: InternalTopic::new(
                TRANSACTION_TOPIC,
                // The prefix of the topic's broker configuration keys.
                "transaction.state.log",
                Arc::clone(&config),
                Arc::clone(&context.replicas.diagnostics),
            ),
            config,
            verification_failures: Count::default(),
            groups,
            peers,
            markers: Mutex::new(markers),
            ended,
        }
    }

    /// Sends markers and follows the metadata until the network threads stop.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::spawn(self.runtime.replicas.scheduler.isolate(Arc::clone(&self).send_markers()));
        loop {
            self.metadata_applied.notified().await;
            self.topic.follow_metadata(&self.runtime.metadata.load());
            self.runtime.follow_metadata();
        }
    }

    /// Sends each requested marker to its partition's leader, and reports the result to its shard.
    async fn send_markers(self: Arc<Self>) {
        let mut requested = self.markers.lock().await;
        let mut sent = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(write) = requested.recv() => {
                    let MarkerWrite { at, leader, leader_epoch, marker, v2, .. } = write;
                    let codes = self.call(leader, Call::WriteMarker { at, leader_epoch, marker, v2 });
                    // A marker goes to one partition, so there is one code.
                    sent.push(codes.map(|codes| write.result(codes[0])));
                }
                // `submit` does its work without being awaited, and nothing needs the response.
                Some(result) = sent.next() => drop(self.submit(result.transactional_id, result.body)),
            }
        }
    }

    /// Starts to create the transaction topic unless it exists.
    pub(crate) fn ensure_topic(&self, image: &Image, forwarder: &Forwarder) {
        self.topic.ensure(image, forwarder);
    }

    /// Returns the partition that stores a transactional id, if the topic exists.
    pub(crate) fn partition_of(&self, id: &str) -> Option<TopicPartition> {
        self.runtime.partition_of(id, &self.runtime.metadata.load())
    }

    /// Submits an operation to the id's shard before this function returns. The future only waits for the
    /// result.
    pub(crate) fn submit(
        &self,
        transactional_id: Arc<str>,
        body: Body,
    ) -> impl Future<Output = Result<Response, ErrorCode>> + use<> {
        let at = self.partition_of(&transactional_id).ok_or(ErrorCode::NotCoordinator);
        let request = Request { transactional_id, body };
        let receiver =
            request.validate(&self.runtime.config.machine).and_then(|()| self.runtime.submit(at?, request));
        async move { receiver?.await }
    }

    /// Starts a call to any broker, including this one.
    pub(super) fn call(self: &Arc<Self>, broker: BrokerId, call: Call) -> BoxFuture<'static, Vec<ErrorCode>> {
        if broker == self.runtime.broker { self.serve(call) } else { self.peers.call(broker, call).boxed() }
    }

    /// Runs a call on this broker. The call is queued before this function returns, so the calls for one
    /// partition keep their order. The future only waits for the result.
    pub(crate) fn serve(self: &Arc<Self>, call: Call) -> BoxFuture<'static, Vec<ErrorCode>> {
        let count = call.partition_count();
        match call {
            Call::WriteMarker { at, leader_epoch, marker, v2 } => {
                self.queue_marker(at, leader_epoch, marker, v2).map(|code| vec![code]).boxed()
            }
            Call::AddPartitions {
                transactional_id,
                producer,
                partitions,
                verify_only,
                min_coordinator_epoch,
            } => {
                // The leader either checks that the producer has added the partitions, or adds them for it.
                let mode = if verify_only { AddMode::Verify } else { AddMode::Implicit };
                let body = Body::Add { producer, partitions, mode, min_coordinator_epoch };
                let response = self.submit(transactional_id.into(), body);

                // An error of the call as a whole applies to each partition.
                let codes = response.map(move |result| {
                    result.and_then(Response::codes).unwrap_or_else(|code| vec![code; count])
                });
                codes.boxed()
            }
        }
    }

    /// Appends a marker on its partition's task, so that a slow disk delays no other marker. The future
    /// waits until the marker is committed. It fails with NOT_LEADER_OR_FOLLOWER if the replica is missing or
    /// suspended, or does not lead in `leader_epoch`.
    fn queue_marker(
        self: &Arc<Self>,
        at: TopicPartition,
        leader_epoch: LeaderEpoch,
        marker: Marker,
        v2: bool,
    ) -> impl Future<Output = ErrorCode> + use<> {
        let hosted = self.runtime.replicas.get(at).filter(|it| !it.is_suspended());
        let (sender, appended) = oneshot::channel();

        if let Some(hosted) = &hosted {
            let this = Arc::clone(self);
            let partition = Arc::clone(hosted);
            self.runtime.replicas.enqueue(hosted, move || {
                let may_write = {
                    let locked = partition.lock();
                    let leads_in_epoch =
                        locked.replica.leader().is_some_and(|(_, epoch)| epoch == leader_epoch);
                    // A caller that has given up sends the marker again. Under KIP-98, a late copy would end
                    // the producer's next transaction.
                    leads_in_epoch && !sender.is_closed()
                };
                if may_write {
                    drop(sender.send(this.write_marker(at, marker, v2)));
                }
            });
        }

        // There are two waits: for the partition's task to append the marker, and then for its commit.
        let outcome = async move {
            let hosted = hosted?;
            let committed = hosted.unless_suspended(appended).await?.ok()?;
            Some(committed.await)
        };
        outcome.map(|code| code.unwrap_or(ErrorCode::NotLeaderOrFollower))
    }

    /// Appends a marker to a local partition. The future waits until it is committed.
    pub(crate) fn write_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        v2: bool,
    ) -> BoxFuture<'static, ErrorCode> {
        if marker.producer.0 < 0 || marker.epoch.0 < 0 {
            return ready(ErrorCode::InvalidRequest).boxed();
        }

        match self.runtime.metadata.load().topic_name(at.topic).map(|name| &**name) {
            Some(TRANSACTION_TOPIC) => ready(ErrorCode::InvalidTopicException).boxed(),
            Some(OFFSETS_TOPIC) => self.write_offsets_marker(at, marker, v2),
            _ => match self.runtime.replicas.write_marker(at, marker, v2, WRITE_TIMEOUT) {
                AppendResult::Done(outcome) => ready(outcome.code()).boxed(),
                AppendResult::Held(_) => unreachable!("only batches of clients are held"),
                AppendResult::Waiting(delayed) => delayed
                    .done
                    .map(|done| done.as_ref().map_or(ErrorCode::NotLeaderOrFollower, HasErrorCode::code))
                    .boxed(),
            },
        }
    }

    /// Appends a marker to a partition of `__consumer_offsets`. Only the group coordinator's shard writes to
    /// that partition, so the marker goes through the shard.
    fn write_offsets_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        v2: bool,
    ) -> BoxFuture<'static, ErrorCode> {
        let request = minikafka_group::Request::marker(marker, v2);
        let written = self.groups.submit_checked(at, request, &|replica| replica.check_marker(&marker, v2));

        // The sender of a marker addresses a partition leader, so it gets a leader's error codes.
        let leader_code = |result| match result {
            Ok(()) => ErrorCode::None,
            Err(
                ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress,
            ) => ErrorCode::NotLeaderOrFollower,
            Err(code) => code,
        };
        written.map(leader_code).boxed()
    }

    /// Reads the latest state of a transactional id.
    pub(crate) fn read<T>(&self, id: &str, read: impl FnOnce(&Transaction) -> T) -> Result<T, ErrorCode> {
        let at = self.partition_of(id).ok_or(ErrorCode::NotCoordinator)?;
        self.runtime.inspect(at, |shard| {
            shard.machine()?.get(id).map(read).ok_or(ErrorCode::TransactionalIdNotFound)
        })?
    }

    /// Visits every shard for a client's listing.
    pub(crate) fn list(&self, visit: impl FnMut(&Transactions)) -> Result<(), ErrorCode> {
        self.runtime.list(visit)
    }

    /// Visits the active shards. Returns one code per shard: NONE if it was visited, or else an error.
    pub(crate) fn read_all(&self, visit: impl FnMut(&Transactions)) -> Vec<ErrorCode> {
        self.runtime.read_all(visit)
    }

    /// Reports the metrics of this broker's shards and their transactions.
    pub(crate) fn scrape(&self, scrape: &mut Scrape) {
        let mut ids_by_state = [0_usize; TransactionState::ALL.len()];
        let mut pending_markers = 0;
        self.read_all(|shard| {
            for (_, transaction) in shard.list() {
                ids_by_state[transaction.state as usize] += 1;
                // A prepared transaction lists the partitions whose markers are not written yet.
                if transaction.state.is_prepared() {
                    pending_markers += transaction.partitions.len();
                }
            }
        });

        for (state, count) in TransactionState::ALL.into_iter().zip(ids_by_state) {
            scrape.put(&metric::TRANSACTIONAL_IDS, &[&state.name()], count);
        }
        for (outcome, count) in OUTCOMES.into_iter().zip(&*self.ended) {
            scrape.put(&metric::TRANSACTIONS_ENDED, &[&outcome], count.get());
        }
        scrape.put(&metric::TRANSACTION_MARKERS_PENDING, &[], pending_markers);
        scrape.put(&metric::TRANSACTION_LOAD_TIME, &[], self.runtime.longest_load_ms.load(Ordering::Relaxed));
        scrape.put(&metric::VERIFICATION_FAILURES, &[], self.verification_failures.get());
    }
}

/// Handles a shard's event: queues a marker for sending, or updates the metrics and the log. Transactional
/// ids are quoted, so that they cannot forge a log line.
fn handle_event(event: TransactionEvent, markers: &mpsc::UnboundedSender<MarkerWrite>, ended: &[Count; 4]) {
    match event {
        TransactionEvent::WriteMarker(write) => drop(markers.send(write)),
        TransactionEvent::MarkerDelayed(write, code) => tracing::warn!(
            "Cannot complete the transaction of {:?} yet: its marker for {}-{} on broker {} fails with \
             {code}; retrying",
            write.transactional_id,
            write.topic,
            write.at.partition,
            write.leader
        ),
        TransactionEvent::Ended(id, cause) => {
            ended[cause as usize].one();
            match cause {
                EndCause::Fenced => tracing::info!("Aborting the transaction of {id:?} for a new producer"),
                EndCause::TimedOut => tracing::info!("Aborting the transaction of {id:?} after its timeout"),
                EndCause::Committed | EndCause::Aborted => {}
            }
        }
    }
}
