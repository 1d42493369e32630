//! The follower side of a replication stream.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use minikafka_node::{Count, Direction, FaultKind, IdleTimeout, Transport, net};
use minikafka_proto::channel::connect_with;
use minikafka_proto::replica::replica_client::ReplicaClient;
use minikafka_proto::replica::{
    FetchRequest, FetchResponse, Hello, PartitionData, PartitionKey, ReplicaOffsetsRequest,
};
use minikafka_proto::{Malformed, PROTOCOL_LEVEL, PeerBroker};
use minikafka_replication::{Effect, FetchLimits, FetchState, Fetched, FollowerSession, LeaderBounds, Next};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use super::call::FetchResponses;
use super::inbox::Command;
use super::messages::{decode_partition, message};
use super::state::Fetcher;
use super::throttle::ThrottleQueue;
use crate::grpc_limits::{CONNECTION_WINDOW, FRAME, PEER_TIMEOUT, STREAM_WINDOW};
use crate::partition::Partition;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A quiet leader is pinged after this, so that a healthy connection always carries bytes.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// A connection without traffic for this long is dead: a paused process leaves TCP open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// A request is lost if its response makes no progress for this long after the fetch wait.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes within [`STALL_TIMEOUT`] that count as progress of a response. Pings amount to far less.
const MIN_PROGRESS: u64 = 16 << 10;
/// Capacity of the outgoing request queue.
const REQUESTS: usize = 4;

/// Why a stream ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamEnd {
    #[error("stopped")]
    Stop,
    #[error("no address of broker {0} is known yet")]
    Unknown(i32),
    #[error("no partition is ready to fetch")]
    NothingToFetch,
    #[error("could not open a stream to {address}: {why}")]
    Open { address: String, why: String },
    #[error("lost the stream: {0}")]
    Lost(String),
    #[error("the leader sent a malformed response: {0}")]
    Malformed(#[from] Malformed),
}

type BoundsResult = (TopicPartition, u64, Result<LeaderBounds, ErrorCode>);

/// An open stream.
pub(super) struct LeaderStream {
    client: ReplicaClient<Channel>,
    hello: Hello,
    requests: mpsc::Sender<FetchRequest>,
    responses: FetchResponses,
    session: FollowerSession,
    throttled: ThrottleQueue,
    /// In-flight requests for the leader's log start and end offsets.
    bounds: FuturesUnordered<Pin<Box<dyn Future<Output = BoundsResult> + Send>>>,
    /// Bytes read from the connection.
    received: Arc<Count>,
    /// When a response last made progress, and the value of `received` then.
    progress: (Instant, u64),
    response_count: u64,
}

/// Partitions whose batches wait for an epoch checkpoint, with their effects and the leader's log end offset.
type Held = BTreeMap<TopicPartition, (Arc<Partition>, Vec<Effect>, Offset)>;

impl LeaderStream {
    /// Connects and opens a stream whose first request lists all of the fetcher's partitions.
    pub(super) async fn open(fetcher: &Fetcher) -> Result<LeaderStream, StreamEnd> {
        let settings = &fetcher.context.settings;
        let image = fetcher.context.metadata.image();
        let listener = image
            .broker(fetcher.source)
            .and_then(|broker| broker.listener(&settings.inter_broker_listener))
            .ok_or(StreamEnd::Unknown(fetcher.source.0))?;
        let address = net::host_port(&listener.host, listener.port);
        let broker_epoch = fetcher.context.epoch.get().ok_or(StreamEnd::Unknown(fetcher.context.id.0))?;
        let hello = Hello::from(&PeerBroker {
            cluster: fetcher.context.cluster.clone(),
            broker: fetcher.context.id,
            directory: fetcher.context.directory,
            broker_epoch,
            protocol_level: PROTOCOL_LEVEL,
            fetcher: u32::try_from(fetcher.index).unwrap_or(u32::MAX),
        });
        fetcher.traffic.record_request(fetcher.context.clock.mono());
        // The first request opens the stream.
        pass(fetcher, Direction::Out).await?;
        let fail = |why: String| StreamEnd::Open { address: address.clone(), why };
        let received = Arc::new(Count::default());
        let channel =
            connect(&address, &fetcher.context.transport, Arc::clone(&received)).await.map_err(fail)?;
        let client = ReplicaClient::new(channel.clone());
        let mut session = FollowerSession::new(FetchLimits {
            max_wait: settings.replica_fetch_wait,
            max_bytes: settings.replica_fetch_response_max_bytes,
            max_partition_bytes: settings.replica_fetch_max_bytes,
            max_outstanding: settings.replica_fetch_outstanding,
        });
        let mut throttled = ThrottleQueue::new(Arc::clone(&fetcher.context));
        for at in fetcher.partitions.iter().filter(|at| !throttled.delay(**at)) {
            if let Some(ask) = fetch_position(fetcher, *at) {
                session.add(*at, ask);
            }
        }
        session.set_keep_alive(throttled.next_wake().is_some());
        let (requests, queue) = mpsc::channel(REQUESTS);
        // The leader responds to the call only after reading the first message, so queue it now.
        let Some(first) = session.next_request(fetcher.context.clock.mono()) else {
            return Err(StreamEnd::NothingToFetch);
        };
        let first = FetchRequest { hello: Some(hello.clone()), ..message(&first) };
        requests.try_send(first).map_err(|_| fail("the queue is full".to_owned()))?;
        let opened = tokio::select! {
            opened = timeout(PEER_TIMEOUT, FetchResponses::open(channel, queue)) => opened,
            () = fetcher.inbox.stopped() => return Err(StreamEnd::Stop),
        };
        let responses = match opened {
            Ok(Ok(responses)) => responses,
            Ok(Err(status)) => return Err(fail(status.message().to_owned())),
            Err(_) => return Err(fail(format!("no response within {PEER_TIMEOUT:?}"))),
        };
        Ok(LeaderStream {
            client,
            hello,
            requests,
            responses,
            session,
            throttled,
            bounds: FuturesUnordered::new(),
            progress: (Instant::now(), received.get()),
            received,
            response_count: 0,
        })
    }

    /// Fetches until the stream ends or the thread stops. Also returns the number of responses received.
    pub(super) async fn run(mut self, fetcher: &mut Fetcher) -> (StreamEnd, u64) {
        loop {
            if let Err(end) = self.step(fetcher).await {
                return (end, self.response_count);
            }
        }
    }

    async fn step(&mut self, fetcher: &mut Fetcher) -> Result<(), StreamEnd> {
        if fetcher.context.faults.fetching_stopped().is_some() {
            return Err(StreamEnd::Stop);
        }
        let now = fetcher.context.clock.mono();
        for at in self.throttled.release(now) {
            match fetch_position(fetcher, at) {
                Some(position) => self.session.add(at, position),
                None => self.throttled.remove(at),
            }
        }
        self.session.set_keep_alive(self.throttled.next_wake().is_some());
        while let Some(request) = self.session.next_request(now) {
            fetcher.traffic.record_request(fetcher.context.clock.mono());
            pass(fetcher, Direction::Out).await?;
            self.requests
                .send(message(&request))
                .await
                .map_err(|_| StreamEnd::Lost("the request channel is closed".to_owned()))?;
            fetcher.traffic.requests.one();
        }
        let wake = self.session.next_wake(now).into_iter().chain(self.throttled.next_wake()).min();
        let wake = wake.map(|at| fetcher.context.clock.instant(at));
        let limit = fetcher.context.settings.replica_fetch_wait + STALL_TIMEOUT;
        tokio::select! {
            response = self.responses.message() => match response {
                Ok(Some(response)) => {
                    pass(fetcher, Direction::In).await?;
                    fetcher.traffic.record_response();
                    let started = std::time::Instant::now();
                    let taken = self.take(fetcher, response);
                    fetcher.traffic.busy(started.elapsed());
                    taken?;
                }
                Ok(None) => return Err(StreamEnd::Lost("the leader closed it".to_owned())),
                Err(status) => return Err(StreamEnd::Lost(status.message().to_owned())),
            },
            () = fetcher.inbox.changed() => {
                let (commands, stop) = fetcher.inbox.take();
                if stop {
                    return Err(StreamEnd::Stop);
                }
                self.commands(fetcher, &commands);
                if fetcher.partitions.is_empty() {
                    return Err(StreamEnd::Stop);
                }
            }
            Some((at, generation, bounds)) = self.bounds.next() => {
                self.on_bounds(fetcher, at, generation, bounds);
            }
            () = sleep_until(wake.unwrap_or(self.progress.0 + limit)) => {}
            () = fetcher.context.faults.changed() => {}
        }
        if self.progress.0.elapsed() >= limit {
            if self.received.get() - self.progress.1 < MIN_PROGRESS {
                return Err(StreamEnd::Lost(format!("no response for {STALL_TIMEOUT:?}")));
            }
            self.progress = (Instant::now(), self.received.get());
        }
        Ok(())
    }

    fn commands(&mut self, fetcher: &mut Fetcher, commands: &[Command]) {
        fetcher.apply_commands(commands);
        for command in commands {
            if let Command::Fetch(at) | Command::Remove(at) = command {
                self.throttled.remove(*at);
            }
            match command {
                Command::Fetch(at) if self.throttled.delay(*at) => self.session.remove(*at),
                Command::Fetch(at) => match fetch_position(fetcher, *at) {
                    Some(ask) => self.session.add(*at, ask),
                    None => self.session.remove(*at),
                },
                Command::Remove(at) => self.session.remove(*at),
                Command::Stop => {}
            }
        }
    }

    fn take(&mut self, fetcher: &Fetcher, response: FetchResponse) -> Result<(), StreamEnd> {
        self.progress = (Instant::now(), self.received.get());
        if response.error_code != 0 {
            return Err(StreamEnd::Lost(format!(
                "refused with {}: {}",
                response.error_code, response.message
            )));
        }
        if response.last {
            self.session.answered();
            self.response_count += 1;
        }
        let mut held = Held::new();
        let result = response.partitions.into_iter().try_for_each(|data| {
            let at = data.key()?;
            if held.contains_key(&at) {
                self.append_held(fetcher, std::mem::take(&mut held));
            }
            self.throttled.record(at, data.batches.iter().map(bytes::Bytes::len).sum());
            if self.session.expects(at, data.generation) {
                self.throttled.responded(at);
                self.partition(fetcher, at, data, &mut held)?;
            }
            Ok(())
        });
        self.append_held(fetcher, held);
        result
    }

    /// Writes the epoch checkpoints in parallel. After a failover, thousands of partitions may need one.
    fn append_held(&mut self, fetcher: &Fetcher, held: Held) {
        if held.is_empty() {
            return;
        }
        let (effects, leader_ends): (Vec<_>, BTreeMap<_, _>) =
            held.into_iter().map(|(at, (hosted, effects, end))| ((hosted, effects), (at, end))).unzip();
        fetcher.traffic.start_append(fetcher.context.clock.mono());
        for (at, next) in fetcher.context.replicas.perform_all(effects) {
            self.follow_within_throttle(at, next, leader_ends[&at]);
        }
        fetcher.traffic.appended(fetcher.context.clock.mono());
    }

    fn partition(
        &mut self,
        fetcher: &Fetcher,
        at: TopicPartition,
        mut data: PartitionData,
        held: &mut Held,
    ) -> Result<(), StreamEnd> {
        let context = &fetcher.context;
        let Some(hosted) = context.replicas.get(at) else {
            self.session.remove(at);
            return Ok(());
        };
        let bytes = data.batches.iter().map(|batch| batch.len() as u64).sum();
        fetcher.traffic.bytes.add(bytes);
        context.diagnostics.metrics.replication_in.add(bytes);
        let leader_end = Offset(data.log_end_offset);
        let traced = std::mem::take(&mut data.traced);
        let fetched = Fetched { generation: data.generation, answer: decode_partition(data)? };
        fetcher.traffic.start_append(context.clock.mono());
        if let Some(delay) = context.faults.disk_delay() {
            // An injected disk delay blocks the thread, as a slow disk would.
            std::thread::sleep(delay);
        }
        let now = context.clock.now();
        let (next, effects) =
            context.replicas.input(&hosted, |replica, out| replica.fetched(now, fetched, out));
        if traced.is_empty() && effects.iter().any(|it| matches!(it, Effect::WriteEpochs { .. })) {
            fetcher.traffic.appended(context.clock.mono());
            held.insert(at, (hosted, effects, leader_end));
            return Ok(());
        }
        let next = context.replicas.perform(&hosted, effects).unwrap_or(next);
        fetcher.traffic.appended(context.clock.mono());
        if !traced.is_empty() {
            context.diagnostics.tracer.record_replicated(&hosted, &traced);
        }
        self.follow_within_throttle(at, next, leader_end);
        Ok(())
    }

    fn follow_within_throttle(&mut self, at: TopicPartition, next: Next, leader_end: Offset) {
        // A follower that has reached the log end reports it without delay, in order to join the ISR.
        if matches!(next, Next::Ask(state) if state.position < leader_end) && self.throttled.delay(at) {
            self.session.remove(at);
        } else {
            self.follow(at, next);
        }
    }

    fn follow(&mut self, at: TopicPartition, next: Next) {
        self.session.next(at, next);
        if let Next::AskBounds { leader_epoch, generation, .. } = next {
            let client = self.client.clone();
            let hello = self.hello.clone();
            self.bounds.push(Box::pin(request_bounds(client, hello, at, leader_epoch, generation)));
        }
    }

    fn on_bounds(
        &mut self,
        fetcher: &Fetcher,
        at: TopicPartition,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
    ) {
        let context = &fetcher.context;
        let Some(hosted) = context.replicas.get(at) else { return };
        let now = context.clock.now();
        let (next, effects) = context
            .replicas
            .input(&hosted, |replica, out| replica.leader_bounds(now, generation, bounds, out));
        let next = context.replicas.perform(&hosted, effects).unwrap_or(next);
        self.follow(at, next);
    }
}

/// Returns the replica's fetch position in a new generation, if it still follows this fetcher's source.
fn fetch_position(fetcher: &Fetcher, at: TopicPartition) -> Option<FetchState> {
    let hosted = fetcher.context.replicas.get(at)?;
    let ask = hosted.lock().replica.ask()?;
    (ask.leader == fetcher.source).then_some(ask)
}

async fn pass(fetcher: &Fetcher, direction: Direction) -> Result<(), StreamEnd> {
    tokio::select! {
        passed = fetcher.context.faults.pass(FaultKind::Replication, fetcher.source.0, direction) => {
            passed.map_err(|blocked| StreamEnd::Lost(blocked.to_string()))
        }
        () = fetcher.inbox.stopped() => Err(StreamEnd::Stop),
    }
}

pub(crate) async fn connect(
    address: &str,
    transport: &Transport,
    received: Arc<Count>,
) -> Result<Channel, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| format!("invalid address: {error}"))?
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PEER_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        // The receiver sets the frame size. At the default of 16 KiB, a megabyte takes 64 reads.
        .max_frame_size(FRAME);
    let watch = move |stream| IdleTimeout::new(stream, IDLE_TIMEOUT).counting(received);
    connect_with(endpoint, transport, CONNECT_TIMEOUT, watch).await.map_err(|error| error.to_string())
}

async fn request_bounds(
    mut client: ReplicaClient<Channel>,
    hello: Hello,
    at: TopicPartition,
    leader_epoch: LeaderEpoch,
    generation: u64,
) -> BoundsResult {
    let key = PartitionKey::from(at);
    let mut request = Request::new(ReplicaOffsetsRequest {
        caller: Some(hello),
        topic_id: key.topic_id,
        partition: key.partition,
        current_leader_epoch: leader_epoch.0,
    });
    request.set_timeout(PEER_TIMEOUT);
    let bounds = match client.list_offsets(request).await.map(tonic::Response::into_inner) {
        Ok(response) if response.error_code == 0 => Ok(LeaderBounds {
            log_start: Offset(response.log_start_offset),
            log_end: Offset(response.log_end_offset),
        }),
        Ok(response) => {
            let code = i16::try_from(response.error_code).ok().and_then(ErrorCode::from_code);
            Err(code.unwrap_or(ErrorCode::UnknownServerError))
        }
        Err(_) => Err(ErrorCode::NetworkException),
    };
    (at, generation, bounds)
}
