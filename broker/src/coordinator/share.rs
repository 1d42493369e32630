//! Runs this broker's part in share groups as a partition leader, and carries its calls to the coordinators.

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
use minikafka_replication::{Isolation, ListOffsetsResult, NotServed, OffsetSpec};
use minikafka_wire::consumer_offsets::SharePartitionState;
use minikafka_wire::embedded;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use super::group::GroupCoordinator;
use super::peers::Peers;
use crate::error_code::HasErrorCode;
use crate::fetcher::FetcherContext;

/// Keeps a call for high watermarks far below the size limit of a message.
const PARTITIONS_PER_CALL: usize = 10_000;
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

type Leader = ShareLeader<oneshot::Sender<ErrorCode>>;
type StateResult = Result<Option<SharePartitionState>, ErrorCode>;

pub(crate) struct SharePartitionManager {
    context: Arc<FetcherContext>,
    groups: Arc<GroupCoordinator>,
    peers: Arc<Peers>,
    /// No other lock is taken while this one is held.
    leader: Mutex<Leader>,
    calls: mpsc::UnboundedSender<StateCall>,
    queued_calls: tokio::sync::Mutex<mpsc::UnboundedReceiver<StateCall>>,
    timer_changed: Notify,
    last_connection: AtomicU64,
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
    pub(crate) fn new(
        context: Arc<FetcherContext>,
        groups: Arc<GroupCoordinator>,
        peers: Arc<Peers>,
    ) -> SharePartitionManager {
        let (config, (calls, queued)) = (&context.settings.config, mpsc::unbounded_channel());
        let max_sessions = config.get(keys::GROUP_SHARE_MAX_SHARE_SESSIONS);
        let leader = Leader::new(max_sessions, config.get(keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS), None);
        SharePartitionManager {
            context,
            groups,
            peers,
            leader: Mutex::new(leader),
            calls,
            queued_calls: queued.into(),
            timer_changed: Notify::new(),
            last_connection: AtomicU64::new(0),
            next_warning: Mutex::default(),
        }
    }

    pub(crate) fn connect(self: &Arc<Self>) -> ShareConnection {
        ShareConnection {
            id: self.last_connection.fetch_add(1, Ordering::Relaxed),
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
        let since = self
            .context
            .replicas
            .get(at)
            .filter(|it| !it.is_suspended())
            .and_then(|it| it.summary().leader_since);
        since.ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Runs one step of the state machine, and delivers its outputs.
    pub(crate) fn update<T>(&self, step: impl FnOnce(&mut Leader, Mono) -> T) -> T {
        let mut leader = self.leader.lock();
        let wake = leader.next_wake();
        let result = step(&mut leader, self.context.clock.mono());
        for output in leader.outputs() {
            match output {
                // Each partition has one call in flight, which bounds the queue.
                ShareOutput::Call(call) => drop(self.calls.send(call)),
                // The client may have disconnected.
                ShareOutput::Complete(request, code) => _ = request.send(code),
            }
        }
        if leader.next_wake() != wake {
            self.timer_changed.notify_one();
        }
        result
    }

    /// Sends calls and runs the timer until the network threads stop.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut queued, mut sent) = (self.queued_calls.lock().await, FuturesUnordered::new());
        loop {
            let wake = self.leader.lock().next_wake().map(|wake| self.context.clock.instant(wake));
            tokio::select! {
                Some(call) = queued.recv() => sent.push(self.start(call)),
                Some(()) = sent.next() => {}
                Some(()) = OptionFuture::from(wake.map(tokio::time::sleep_until)) => self.update(Leader::tick),
                () = self.timer_changed.notified() => {}
            }
        }
    }

    /// A load takes its replica's lock, so it gets its own task.
    fn start(self: &Arc<Self>, call: StateCall) -> BoxFuture<'static, ()> {
        let is_load = call.write.is_none();
        let this = Arc::clone(self);
        let task = async move { this.call(call).await };
        if is_load { self.context.diagnostics.disk.isolate(task).boxed() } else { task.boxed() }
    }

    async fn call(&self, mut call: StateCall) {
        let is_write = call.write.is_some();
        let result = async {
            let (group, at, leader_epoch) = (&*call.group, call.at, call.leader_epoch);
            let request = match call.write.take() {
                Some(state) => StateRequest::Write(state),
                None => {
                    let initial_offset = match self.initial_offset(&call).await {
                        // Only a group without state must wait for a new leader's high watermark.
                        Err(ErrorCode::OffsetNotAvailable) => Offset(-1),
                        found => found?,
                    };
                    StateRequest::Load { leader_epoch, initial_offset }
                }
            };
            let (broker, epoch) = self.coordinator_of(group).ok_or(ErrorCode::CoordinatorNotAvailable)?;
            if broker == self.context.id {
                return self.submit(group.to_owned(), at, epoch, request).await;
            }
            let operation = Operation::ShareState(encode(group, at, epoch, request));
            self.peers
                .send(broker, operation)
                .await
                .ok_or(ErrorCode::NetworkException)
                .and_then(decode_result)
        };
        let mut result = result.await;
        let mut epochs = Vec::new();
        match result {
            Ok(None) => {}
            Ok(Some(_)) => {
                let hosted = self.context.replicas.get(call.at);
                match hosted.and_then(|it| it.lock().replica.epoch_starts(call.leader_epoch)) {
                    Some(starts) => epochs = starts,
                    None => result = Err(ErrorCode::NotLeaderOrFollower),
                }
            }
            Err(code) if code == STATE_TOO_LARGE || (is_write && call.keeps_failing) => {
                self.warn(&call, code);
            }
            Err(code) => {
                tracing::debug!("Share group {:?} cannot load or store {:?}: {code}", call.group, call.at);
            }
        }
        self.update(|leader, now| leader.complete_with(now, &call, result, &epochs));
    }

    fn warn(&self, call: &StateCall, code: ErrorCode) {
        let now = self.context.clock.mono();
        let mut next_warning = self.next_warning.lock();
        let image = self.context.metadata.load();
        let Some(topic) = image.topic_name(call.at.topic).filter(|_| *next_warning <= now) else { return };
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

    fn coordinator_of(&self, group: &str) -> Option<(BrokerId, LeaderEpoch)> {
        let image = self.context.metadata.load();
        let state = image.partition(self.groups.partition_of(group)?)?;
        Some((state.leader?, state.leader_epoch))
    }

    /// Where the group starts if it has no state for the partition.
    async fn initial_offset(&self, call: &StateCall) -> Result<Offset, ErrorCode> {
        let replicas = &self.context.replicas;
        let hosted = replicas.get(call.at).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let look_up = |spec| {
            let replica = &hosted.lock().replica;
            if replica.leader_since() != Some(call.leader_epoch) {
                return ListOffsetsResult::Refused(NotServed::NotLeader);
            }
            replica.list_offsets_with(None, spec, false, Isolation::ReadUncommitted)
        };
        // It comes first, so that no record falls between it and a search that finds nothing.
        let latest = look_up(OffsetSpec::Latest);
        let found = match self.settings(&call.group).start_at {
            StartAt::Latest => ListOffsetsResult::NotFound,
            StartAt::Earliest => look_up(OffsetSpec::Earliest),
            StartAt::Age(age) => {
                let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                look_up(OffsetSpec::AtOrAfter(WallMs(
                    self.context.clock.now().wall.0.saturating_sub(age).max(0),
                )))
            }
        };
        let found = match found {
            ListOffsetsResult::Lookup(lookup) => {
                let found =
                    tokio::task::spawn_blocking(|| lookup.run()).await.or(Err(ErrorCode::NotCoordinator))?;
                found
                    .inspect_err(|it| replicas.read_failed(&hosted, it))
                    .or(Err(ErrorCode::KafkaStorageError))?
            }
            found => found,
        };
        match if matches!(found, ListOffsetsResult::NotFound) { latest } else { found } {
            ListOffsetsResult::At { offset, .. } => Ok(offset),
            failed => Err(failed.code()),
        }
    }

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
            Some(state) => StateRequest::Write(embedded::decode(&state, true).ok()?),
            None => StateRequest::Load {
                leader_epoch: LeaderEpoch(call.leader_epoch),
                initial_offset: Offset(call.initial_offset),
            },
        };
        Some(
            self.submit(call.group_id, at, LeaderEpoch(call.coordinator_epoch), request)
                .map(encode_result)
                .boxed(),
        )
    }

    /// Serves another broker's call as a partition leader.
    pub(crate) fn serve_high_watermarks(&self, call: &HighWatermarks) -> TransactionResult {
        let high_watermark = |at| {
            let hosted = self.context.replicas.get(at)?;
            let replica = &hosted.try_lock()?.replica;
            match replica.list_offsets_with(None, OffsetSpec::Latest, false, Isolation::ReadUncommitted) {
                ListOffsetsResult::At { offset, .. } => Some(offset.0),
                _ => None,
            }
        };
        let offsets =
            call.partitions.iter().map(|key| key.try_into().ok().and_then(high_watermark).unwrap_or(-1));
        TransactionResult { offsets: offsets.collect(), ..TransactionResult::default() }
    }

    /// Returns the high watermarks of those partitions whose leaders respond.
    pub(crate) async fn high_watermarks(
        &self,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> BTreeMap<TopicPartition, Offset> {
        let (image, mut led) = (self.context.metadata.image(), BTreeMap::<_, Vec<_>>::new());
        for (leader, at) in partitions.filter_map(|at| Some((image.partition(at)?.leader?, at))) {
            led.entry(leader).or_default().push(at);
        }
        let mut calls = Vec::new();
        for (leader, partitions) in &led {
            for chunk in partitions.chunks(PARTITIONS_PER_CALL) {
                let call = HighWatermarks { partitions: chunk.iter().map(|at| (*at).into()).collect() };
                let result = match *leader == self.context.id {
                    true => ready(Some(self.serve_high_watermarks(&call))).boxed(),
                    false => self.peers.send(*leader, Operation::HighWatermarks(call)).boxed(),
                };
                calls.push(async move {
                    Vec::from_iter(chunk.iter().zip(result.await.unwrap_or_default().offsets))
                });
            }
        }
        let found = join_all(calls).await.into_iter().flatten();
        found.filter(|(_, offset)| *offset >= 0).map(|(at, offset)| (*at, Offset(offset))).collect()
    }

    pub(crate) fn scrape(&self, scrape: &mut Scrape) {
        let (counts, sessions, partitions) = self.leader.lock().statistics();
        scrape.put(&metric::SHARE_SESSIONS, &[], sessions);
        scrape.put(&metric::SHARE_PARTITIONS, &[], partitions);
        scrape.put(&metric::SHARE_ACQUIRED, &[], counts.acquired);
        scrape.put(&metric::SHARE_LOCKS_EXPIRED, &[], counts.expired);
        scrape.put(&metric::SHARE_DELIVERY_LIMIT, &[], counts.exhausted);
        for (kind, count) in ["gap", "accept", "release", "reject", "renew"].iter().zip(counts.acknowledged) {
            scrape.put(&metric::SHARE_ACKNOWLEDGED, &[kind], count);
        }
    }
}

fn encode_state(state: &SharePartitionState) -> bytes::Bytes {
    embedded::encode(state, 0, true).expect("a window is small and has no strings")
}

fn encode(
    group: &str,
    at: TopicPartition,
    coordinator_epoch: LeaderEpoch,
    request: StateRequest,
) -> ShareState {
    let (group_id, partition) = (group.to_owned(), Some(at.into()));
    let call =
        ShareState { group_id, partition, coordinator_epoch: coordinator_epoch.0, ..ShareState::default() };
    match request {
        StateRequest::Write(state) => ShareState { write: Some(encode_state(&state)), ..call },
        StateRequest::Load { leader_epoch, initial_offset } => {
            ShareState { leader_epoch: leader_epoch.0, initial_offset: initial_offset.0, ..call }
        }
    }
}

fn encode_result(result: StateResult) -> TransactionResult {
    TransactionResult {
        error_codes: vec![result.as_ref().err().map_or(0, |code| code.code().into())],
        share_state: result.ok().flatten().as_ref().map(encode_state),
        ..TransactionResult::default()
    }
}

fn decode_result(result: TransactionResult) -> StateResult {
    let code = result.error_codes.first().and_then(|code| ErrorCode::from_code((*code).try_into().ok()?));
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => {
            let state = result.share_state.map(|bytes| embedded::decode(&bytes, true)).transpose();
            state.or(Err(ErrorCode::CorruptMessage))
        }
        code => Err(code),
    }
}
