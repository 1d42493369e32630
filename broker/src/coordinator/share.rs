//! The partition leader's side of share groups (KIP-932).
//!
//! The [`ShareLeader`] state machine tracks which records each group has acquired and acknowledged. That
//! state is stored by the group's coordinator in `__consumer_offsets`, so the state machine emits *calls*
//! that load or write it. This module sends those calls, to the local coordinator or over gRPC, and serves
//! the same calls from other brokers.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use minikafka_group::share::{
    STATE_TOO_LARGE, ShareLeader, ShareOutput, ShareSettings, StartAt, StateCall, StateRequest,
};
use minikafka_group::{Body, Caller};
use minikafka_model::config::keys;
use minikafka_model::metric::broker as metric;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition, WallMs};
use minikafka_node::Scrape;
use minikafka_proto::replica::transaction_call::Operation;
use minikafka_proto::replica::{HighWatermarks, ShareState, TransactionResult};
use minikafka_replication::{Isolation, ListOffsetsResult, NotServed, OffsetSpec, Replica};
use minikafka_wire::consumer_offsets::SharePartitionState;
use minikafka_wire::embedded;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use super::group::GroupCoordinator;
use super::peers::Peers;
use crate::error_code::HasErrorCode;
use crate::fetcher::FetcherContext;

/// The maximum number of partitions in one HighWatermarks call. It keeps the call far below the message size
/// limit.
const PARTITIONS_PER_CALL: usize = 10_000;

/// The minimum time between two warnings that a state cannot be stored.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The placeholder, in calls and results, for an offset that the partition leader does not know.
const UNKNOWN_OFFSET: Offset = Offset(-1);

/// The encoding of a share partition's state in a call. It is the one that `__consumer_offsets` uses: version
/// 0, with the protocol's flexible encoding.
const STATE_VERSION: i16 = 0;
const STATE_IS_FLEXIBLE: bool = true;

type Leader = ShareLeader<oneshot::Sender<ErrorCode>>;

/// The coordinator's response: the state after a load, and `None` after a write.
type StateResult = Result<Option<SharePartitionState>, ErrorCode>;

/// Drives the state machine that hands the records of this broker's partitions to share groups.
pub(crate) struct SharePartitionManager {
    context: Arc<FetcherContext>,
    groups: Arc<GroupCoordinator>,
    peers: Arc<Peers>,
    /// The state machine. No other lock is taken while this one is held.
    leader: Mutex<Leader>,
    /// Queues the state machine's calls to the coordinators.
    calls: mpsc::UnboundedSender<StateCall>,
    /// The other end of `calls`, which [`SharePartitionManager::run`] keeps locked.
    queued_calls: tokio::sync::Mutex<mpsc::UnboundedReceiver<StateCall>>,
    /// Notified when the state machine's next wake-up time changes.
    timer_changed: Notify,
    /// The id of the next [`ShareConnection`].
    next_connection_id: AtomicU64,
    /// The earliest time for another warning that a state cannot be stored.
    next_warning: Mutex<Mono>,
}

impl fmt::Debug for SharePartitionManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharePartitionManager").finish_non_exhaustive()
    }
}

/// A connection that may have share sessions. Dropping it closes them, which releases their records.
#[derive(Debug)]
pub(crate) struct ShareConnection {
    pub(crate) id: u64,
    manager: Arc<SharePartitionManager>,
}

impl Drop for ShareConnection {
    fn drop(&mut self) {
        self.manager.update(|leader, now| leader.disconnect(now, self.id));
    }
}

impl SharePartitionManager {
    /// Creates a manager without sessions. [`SharePartitionManager::run`] must run for its calls and timers.
    pub(crate) fn new(
        context: Arc<FetcherContext>,
        groups: Arc<GroupCoordinator>,
        peers: Arc<Peers>,
    ) -> SharePartitionManager {
        let config = &context.settings.config;
        let max_sessions = config.get(keys::GROUP_SHARE_MAX_SHARE_SESSIONS);
        // `None` enables no seeded bug. Only tests enable one, to show that they find it.
        let leader = Leader::new(max_sessions, config.get(keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS), None);

        let (calls, queued) = mpsc::unbounded_channel();
        SharePartitionManager {
            context,
            groups,
            peers,
            leader: Mutex::new(leader),
            calls,
            queued_calls: queued.into(),
            timer_changed: Notify::new(),
            next_connection_id: AtomicU64::new(0),
            next_warning: Mutex::default(),
        }
    }

    /// Gives a client's connection the id under which it opens share sessions.
    pub(crate) fn connect(self: &Arc<Self>) -> ShareConnection {
        ShareConnection {
            id: self.next_connection_id.fetch_add(1, Ordering::Relaxed),
            manager: Arc::clone(self),
        }
    }

    pub(crate) fn broker(&self) -> BrokerId {
        self.context.id
    }

    pub(crate) fn settings(&self, group: &str) -> ShareSettings {
        self.groups.config().share_settings(group, &self.context.metadata.load())
    }

    /// Returns the epoch since which this broker has led a partition without a gap.
    pub(crate) fn leader_since(&self, at: TopicPartition) -> Result<LeaderEpoch, ErrorCode> {
        let hosted = self.context.replicas.get(at).filter(|hosted| !hosted.is_suspended());
        hosted.and_then(|hosted| hosted.summary().leader_since).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Runs one step of the state machine, and delivers its outputs.
    pub(crate) fn update<T>(&self, step: impl FnOnce(&mut Leader, Mono) -> T) -> T {
        let mut leader = self.leader.lock();
        let previous_wake = leader.next_wake();
        let result = step(&mut leader, self.context.clock.mono());

        for output in leader.outputs() {
            match output {
                // Each partition has one call in flight, which bounds the queue.
                ShareOutput::Call(call) => drop(self.calls.send(call)),
                // The client may have disconnected.
                ShareOutput::Complete(request, code) => _ = request.send(code),
            }
        }

        if leader.next_wake() != previous_wake {
            self.timer_changed.notify_one();
        }
        result
    }

    /// Sends calls and runs the timer until the network threads stop.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut queued = self.queued_calls.lock().await;
        let mut in_flight = FuturesUnordered::new();
        loop {
            let wake = self.leader.lock().next_wake().map(|wake| self.context.clock.instant(wake));
            let timer = OptionFuture::from(wake.map(tokio::time::sleep_until));
            tokio::select! {
                Some(call) = queued.recv() => in_flight.push(self.start_call(call)),
                Some(()) = in_flight.next() => {}
                Some(()) = timer => self.update(Leader::tick),
                () = self.timer_changed.notified() => {}
            }
        }
    }

    /// Returns a future that performs a call to a coordinator. A load takes its replica's lock and may thus
    /// wait for the disk, so it gets its own task.
    fn start_call(self: &Arc<Self>, call: StateCall) -> BoxFuture<'static, ()> {
        let is_load = call.write.is_none();
        let this = Arc::clone(self);
        let task = async move { this.call(call).await };
        if is_load { self.context.replicas.scheduler.isolate(task).boxed() } else { task.boxed() }
    }

    /// Loads or stores a partition's state at the coordinator, and gives the state machine the result.
    async fn call(&self, mut call: StateCall) {
        let is_write = call.write.is_some();
        let mut result = self.send_to_coordinator(&mut call).await;

        // A loaded state is checked against the log's leader epochs, to notice an unclean election.
        let mut epochs = Vec::new();
        match result {
            Ok(None) => {}
            Ok(Some(_)) => {
                let hosted = self.context.replicas.get(call.at);
                match hosted.and_then(|hosted| hosted.lock().replica.epoch_starts(call.leader_epoch)) {
                    Some(starts) => epochs = starts,
                    None => result = Err(ErrorCode::NotLeaderOrFollower),
                }
            }
            Err(code) if code == STATE_TOO_LARGE || (is_write && call.keeps_failing) => {
                self.warn_store_failed(&call, code);
            }
            Err(code) => {
                tracing::debug!("Share group {:?} cannot load or store {:?}: {code}", call.group, call.at);
            }
        }

        self.update(|leader, now| leader.complete_with(now, &call, result, &epochs));
    }

    /// Sends a call to the group's coordinator, which may be this broker. Leaves `call.write` empty.
    async fn send_to_coordinator(&self, call: &mut StateCall) -> StateResult {
        let request = match call.write.take() {
            Some(state) => StateRequest::Write(state),
            None => {
                let initial_offset = match self.initial_offset(call).await {
                    // A new leader does not know its high watermark yet. The load goes ahead, because only a
                    // group without state needs the offset.
                    Err(ErrorCode::OffsetNotAvailable) => UNKNOWN_OFFSET,
                    found => found?,
                };
                StateRequest::Load { leader_epoch: call.leader_epoch, initial_offset }
            }
        };

        let group = &*call.group;
        let (coordinator, coordinator_epoch) =
            self.coordinator_of(group).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        if coordinator == self.context.id {
            return self.submit(group.to_owned(), call.at, coordinator_epoch, request).await;
        }

        let operation = Operation::ShareState(encode_call(group, call.at, coordinator_epoch, request));
        let result = self.peers.send(coordinator, operation).await.ok_or(ErrorCode::NetworkException)?;
        decode_result(result)
    }

    /// Warns that a group's state cannot be stored, at most once in each [`WARNING_INTERVAL`].
    fn warn_store_failed(&self, call: &StateCall, code: ErrorCode) {
        let now = self.context.clock.mono();
        let mut next_warning = self.next_warning.lock();
        if now < *next_warning {
            return;
        }

        // The topic may have been deleted.
        let image = self.context.metadata.load();
        let Some(topic) = image.topic_name(call.at.topic) else { return };
        *next_warning = now.after(WARNING_INTERVAL);

        let reason = match code {
            STATE_TOO_LARGE => "it is too large. Raise segment.bytes and max.message.bytes of \
                                __consumer_offsets to 1 MiB"
                .to_owned(),
            _ => {
                format!("{code}. Retrying; check the group's coordinator with `minikafka explain --cluster`")
            }
        };
        let StateCall { group, at, .. } = call;
        tracing::warn!(
            "Share group {group:?} cannot store its state of {topic}-{}: {reason}",
            at.partition.0
        );
    }

    /// Returns the leader and the leader epoch of the partition of `__consumer_offsets` that stores a group.
    fn coordinator_of(&self, group: &str) -> Option<(BrokerId, LeaderEpoch)> {
        let image = self.context.metadata.load();
        let state = image.partition(self.groups.partition_of(group)?)?;
        Some((state.leader?, state.leader_epoch))
    }

    /// Returns the offset at which the group starts if the coordinator has no state for the partition.
    async fn initial_offset(&self, call: &StateCall) -> Result<Offset, ErrorCode> {
        let replicas = &self.context.replicas;
        let hosted = replicas.get(call.at).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let look_up = |spec| {
            let replica = &hosted.lock().replica;
            if replica.leader_since() != Some(call.leader_epoch) {
                return ListOffsetsResult::Refused(NotServed::NotLeader);
            }
            list_offset(replica, spec)
        };

        // The group starts at the latest offset if a search finds nothing. That offset is read before the
        // search, or the group would skip a record that is written between the two.
        let latest = look_up(OffsetSpec::Latest);
        let found = match self.settings(&call.group).start_at {
            StartAt::Latest => ListOffsetsResult::NotFound,
            StartAt::Earliest => look_up(OffsetSpec::Earliest),
            StartAt::Age(age) => {
                let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                let earliest_time = self.context.clock.now().wall.0.saturating_sub(age).max(0);
                look_up(OffsetSpec::AtOrAfter(WallMs(earliest_time)))
            }
        };

        // A search that has to read the log runs without the replica's lock.
        let found = match found {
            ListOffsetsResult::Lookup(lookup) => match tokio::task::spawn_blocking(|| lookup.run()).await {
                Ok(Ok(found)) => found,
                Ok(Err(error)) => {
                    replicas.read_failed(&hosted, &error);
                    return Err(ErrorCode::KafkaStorageError);
                }
                // The search's thread has panicked, or was cancelled by a shutdown.
                Err(_) => return Err(ErrorCode::NotCoordinator),
            },
            found => found,
        };

        let start = if matches!(found, ListOffsetsResult::NotFound) { latest } else { found };
        match start {
            ListOffsetsResult::At { offset, .. } => Ok(offset),
            failed => Err(failed.code()),
        }
    }

    /// Runs a load or a write on this broker's group coordinator. The future only waits for the result.
    /// `coordinator_epoch` is the leader epoch of the group's partition of `__consumer_offsets`, as the
    /// caller knows it.
    fn submit(
        &self,
        group: String,
        at: TopicPartition,
        coordinator_epoch: LeaderEpoch,
        request: StateRequest,
    ) -> impl Future<Output = StateResult> + use<> {
        self.groups.submit(group, Caller::broker(), Body::ShareState { at, coordinator_epoch, request })
    }

    /// Serves another broker's call as the coordinator. Returns `None` if it is malformed.
    pub(crate) fn serve_state(&self, call: ShareState) -> Option<BoxFuture<'static, TransactionResult>> {
        let at = call.partition.as_ref()?.try_into().ok()?;
        let request = match call.write {
            Some(state) => StateRequest::Write(embedded::decode(&state, STATE_IS_FLEXIBLE).ok()?),
            None => StateRequest::Load {
                leader_epoch: LeaderEpoch(call.leader_epoch),
                initial_offset: Offset(call.initial_offset),
            },
        };

        let result = self.submit(call.group_id, at, LeaderEpoch(call.coordinator_epoch), request);
        Some(result.map(encode_result).boxed())
    }

    /// Serves a coordinator's call as a partition leader: returns the high watermark of each partition, or
    /// [`UNKNOWN_OFFSET`] if this broker does not know it. The call does not wait for a slow disk.
    pub(crate) fn serve_high_watermarks(&self, call: &HighWatermarks) -> TransactionResult {
        let high_watermark = |at| {
            let hosted = self.context.replicas.get(at)?;
            let replica = &hosted.try_lock()?.replica;
            match list_offset(replica, OffsetSpec::Latest) {
                ListOffsetsResult::At { offset, .. } => Some(offset),
                _ => None,
            }
        };

        let offsets = call.partitions.iter().map(|key| {
            let at = key.try_into().ok();
            at.and_then(high_watermark).unwrap_or(UNKNOWN_OFFSET).0
        });
        TransactionResult { offsets: offsets.collect(), ..TransactionResult::default() }
    }

    /// Returns the high watermarks of those partitions whose leaders respond.
    pub(crate) async fn high_watermarks(
        &self,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> BTreeMap<TopicPartition, Offset> {
        let image = self.context.metadata.image();
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for at in partitions {
            if let Some(leader) = image.partition(at).and_then(|state| state.leader) {
                by_leader.entry(leader).or_default().push(at);
            }
        }

        let mut calls = Vec::new();
        for (leader, partitions) in &by_leader {
            for chunk in partitions.chunks(PARTITIONS_PER_CALL) {
                let call = HighWatermarks { partitions: chunk.iter().map(|at| (*at).into()).collect() };
                let result = if *leader == self.context.id {
                    ready(Some(self.serve_high_watermarks(&call))).boxed()
                } else {
                    self.peers.send(*leader, Operation::HighWatermarks(call)).boxed()
                };
                calls.push(async move {
                    // A failed call has no offsets, so its partitions are left out.
                    let offsets = result.await.unwrap_or_default().offsets;
                    Vec::from_iter(chunk.iter().zip(offsets))
                });
            }
        }

        let found = join_all(calls).await.into_iter().flatten();
        // A negative offset is `UNKNOWN_OFFSET`.
        found.filter(|(_, offset)| *offset >= 0).map(|(at, offset)| (*at, Offset(offset))).collect()
    }

    /// Reports the metrics of the share sessions and share partitions on this broker.
    pub(crate) fn scrape(&self, scrape: &mut Scrape) {
        let (counts, sessions, partitions) = self.leader.lock().statistics();
        scrape.put(&metric::SHARE_SESSIONS, &[], sessions);
        scrape.put(&metric::SHARE_PARTITIONS, &[], partitions);
        scrape.put(&metric::SHARE_ACQUIRED, &[], counts.acquired);
        scrape.put(&metric::SHARE_LOCKS_EXPIRED, &[], counts.expired);
        scrape.put(&metric::SHARE_DELIVERY_LIMIT, &[], counts.exhausted);
        // The counts are in the order of Kafka's acknowledgement types, 0 to 4.
        for (kind, count) in ["gap", "accept", "release", "reject", "renew"].iter().zip(counts.acknowledged) {
            scrape.put(&metric::SHARE_ACKNOWLEDGED, &[kind], count);
        }
    }
}

/// Looks up an offset as a `read_uncommitted` consumer does at the leader, in any leader epoch.
fn list_offset(replica: &Replica, spec: OffsetSpec) -> ListOffsetsResult {
    let follower_may_serve = false;
    replica.list_offsets(None, spec, follower_may_serve, Isolation::ReadUncommitted)
}

fn encode_state(state: &SharePartitionState) -> bytes::Bytes {
    embedded::encode(state, STATE_VERSION, STATE_IS_FLEXIBLE).expect("a window is small and has no strings")
}

/// Returns the gRPC form of a load or a write.
fn encode_call(
    group: &str,
    at: TopicPartition,
    coordinator_epoch: LeaderEpoch,
    request: StateRequest,
) -> ShareState {
    let call = ShareState {
        group_id: group.to_owned(),
        partition: Some(at.into()),
        coordinator_epoch: coordinator_epoch.0,
        ..ShareState::default()
    };
    match request {
        StateRequest::Write(state) => ShareState { write: Some(encode_state(&state)), ..call },
        StateRequest::Load { leader_epoch, initial_offset } => {
            ShareState { leader_epoch: leader_epoch.0, initial_offset: initial_offset.0, ..call }
        }
    }
}

/// Returns the gRPC form of the result of a load or a write.
fn encode_result(result: StateResult) -> TransactionResult {
    let (code, share_state) = match result {
        Ok(state) => (ErrorCode::None, state.as_ref().map(encode_state)),
        Err(code) => (code, None),
    };
    TransactionResult { error_codes: vec![code.code().into()], share_state, ..TransactionResult::default() }
}

/// Reads a coordinator's result. A missing or unknown error code counts as UNKNOWN_SERVER_ERROR.
fn decode_result(result: TransactionResult) -> StateResult {
    let code = result.error_codes.first().and_then(|code| ErrorCode::from_code((*code).try_into().ok()?));
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => {
            let state =
                result.share_state.map(|bytes| embedded::decode(&bytes, STATE_IS_FLEXIBLE)).transpose();
            state.or(Err(ErrorCode::CorruptMessage))
        }
        code => Err(code),
    }
}
