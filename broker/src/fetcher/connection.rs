//! A fetcher's gRPC stream to a leader, with its timeouts and injected network faults.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::{self, BoxStream, FuturesUnordered, StreamExt};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition};
use minikafka_node::{Blocked, Count, Direction, FaultKind, Faults, IdleTimeout, LazyTimer};
use minikafka_proto::replica::replica_client::ReplicaClient;
use minikafka_proto::replica::{FetchRequest, FetchResponse, Hello, PartitionKey, ReplicaOffsetsRequest};
use minikafka_proto::{Malformed, PROTOCOL_LEVEL, PeerBroker};
use minikafka_replication::{LeaderBounds, SessionRequest};
use minikafka_report::Node;
use minikafka_rpc::{NoRoute, Route, Target};
use prost::Message;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use super::call::{FetchCall, PING_INTERVAL};
use super::inbox::Inbox;
use super::messages::{is_announcement, leader_times, request_message};
use super::state::{Fetcher, FetcherContext};
use crate::faulty_link::FaultyLink;
use crate::fetch_codec::record_bytes;
use crate::grpc_limits::{CONNECTION_WINDOW, FRAME, PEER_TIMEOUT, STREAM_WINDOW};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection is dropped after this long without traffic, because a paused peer leaves TCP open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// A request is lost if its response makes no progress for this long after the fetch wait.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// A response is making progress if this many bytes arrive within [`STALL_TIMEOUT`]. Pings are far smaller.
const MIN_PROGRESS: u64 = 16 << 10;

/// Why a stream ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamEnd {
    /// Not a failure: the thread must stop, has no partitions left, is paused by an injected fault, or needs a
    /// stream with another number of fetches in flight.
    #[error("stopped")]
    Stop,
    /// The metadata lacks the leader's address. If the id is this broker's own, it has no broker epoch yet.
    #[error("no address of broker {0} is known yet")]
    Unknown(i32),
    #[error(transparent)]
    NoRoute(#[from] NoRoute),
    #[error("no partition is ready to fetch")]
    NothingToFetch,
    #[error("could not open a stream to {address}: {why}")]
    Open { address: String, why: String },
    #[error("lost the stream: {0}")]
    Lost(String),
    #[error("the leader sent a malformed response: {0}")]
    Malformed(#[from] Malformed),
}

impl From<Blocked> for StreamEnd {
    fn from(blocked: Blocked) -> StreamEnd {
        StreamEnd::Lost(blocked.to_string())
    }
}

/// An event that wakes the fetch loop.
pub(super) enum Event {
    Response(FetchResponse),
    /// The result of [`LeaderConnection::request_bounds`].
    Bounds {
        partition: TopicPartition,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
    },
    /// The inbox has changed.
    Commands,
    /// A deadline has passed, or the injected faults have changed.
    Timer,
}

/// The last moment at which a response was known to make progress.
struct Progress {
    at: Instant,
    /// The bytes read from the connection until then.
    received: u64,
    /// The bytes of responses among them.
    response_bytes: u64,
}

impl Progress {
    fn now(received: &Count, call: &FetchCall) -> Progress {
        Progress { at: Instant::now(), received: received.get(), response_bytes: call.response_bytes() }
    }

    /// Whether a response frame, or at least `MIN_PROGRESS` bytes of a large frame, arrived since `earlier`.
    fn is_beyond(&self, earlier: &Progress) -> bool {
        self.response_bytes > earlier.response_bytes || self.received - earlier.received >= MIN_PROGRESS
    }
}

/// An open `Fetch` call to one leader, and the other sources of the fetch loop's events.
pub(super) struct LeaderConnection {
    call: FetchCall,
    /// Requests that an injected fault delays.
    outbound: FaultyLink<FetchRequest>,
    /// Responses that an injected fault delays.
    inbound: FaultyLink<FetchResponse>,
    offsets: Arc<OffsetsClient>,
    /// In-flight requests for the leader's log start and end offsets.
    bounds: FuturesUnordered<Pin<Box<dyn Future<Output = Event> + Send>>>,
    /// The changes of the inbox and of the lab's faults.
    changes: BoxStream<'static, Event>,
    timer: LazyTimer,
    /// Bytes read from the thread's connections.
    received: Arc<Count>,
    progress: Progress,
}

impl LeaderConnection {
    /// Connects, and then opens the stream with `first_request`. Gives up as soon as the thread must stop.
    pub(super) async fn open(
        fetcher: &Fetcher,
        first_request: impl FnOnce() -> Option<SessionRequest>,
    ) -> Result<LeaderConnection, StreamEnd> {
        let settings = &fetcher.context.settings;
        let target =
            fetcher.context.target(fetcher.source).transpose().ok_or(StreamEnd::Unknown(fetcher.source.0))?;
        let hello = introduce(fetcher)?;

        // Opening the stream sends the first request, so it is recorded and delayed like any other.
        fetcher.traffic.record_request(fetcher.context.clock.mono());
        let faults = &fetcher.context.faults;
        tokio::select! {
            biased;
            passed = faults.pass(FaultKind::Replication, fetcher.source.0, Direction::Out) => passed?,
            () = fetcher.inbox.stopped() => return Err(StreamEnd::Stop),
        }

        // This fails only now, so that `explain` sees a fetcher that waits, and names the reason.
        let target = target?;
        let address = &target.address;
        let fail = |why: String| StreamEnd::Open { address: address.clone(), why };
        let received = Arc::clone(&fetcher.traffic.received);
        let http2 = FetchCall::settings(fetcher.max_in_flight, settings.replica_fetch_response_max_bytes);
        let watch = |stream| IdleTimeout::new(stream, IDLE_TIMEOUT).counting(Arc::clone(&received));
        let connection = tokio::select! {
            reached = target.http2(&http2, watch) => {
                reached.map_err(|error| fail(error.to_string()))?.connection
            }
            () = fetcher.inbox.stopped() => return Err(StreamEnd::Stop),
        };

        let first = first_request().ok_or(StreamEnd::NothingToFetch)?;
        let first = FetchRequest { hello: Some(hello.clone()), ..request_message(&first) };
        let opened = tokio::select! {
            opened = timeout(PEER_TIMEOUT, FetchCall::open(connection, address, &first)) => opened,
            () = fetcher.inbox.stopped() => return Err(StreamEnd::Stop),
        };
        let call = match opened {
            Ok(Ok(call)) => call,
            Ok(Err(error)) => return Err(fail(error.to_string())),
            Err(_) => return Err(fail(format!("no response within {PEER_TIMEOUT:?}"))),
        };

        let offsets = Arc::new(OffsetsClient { target, hello, channel: Mutex::default() });
        let progress = Progress::now(&received, &call);
        let transmissions = &fetcher.traffic.transmissions;
        fetcher.traffic.expect_message();
        Ok(LeaderConnection {
            call,
            outbound: FaultyLink::new(faults, fetcher.source, Direction::Out).counted_in(transmissions),
            inbound: FaultyLink::new(faults, fetcher.source, Direction::In).counted_in(transmissions),
            offsets,
            bounds: FuturesUnordered::new(),
            changes: changes(fetcher),
            timer: LazyTimer::default(),
            received,
            progress,
        })
    }

    /// Ends a stream that has stalled, that an injected fault has stopped, or whose number of fetches in flight
    /// is outdated. A large response that is still arriving gets more time.
    pub(super) fn check(&mut self, fetcher: &Fetcher) -> Result<(), StreamEnd> {
        if Instant::now() >= self.stall_deadline(fetcher) {
            let progress = Progress::now(&self.received, &self.call);
            if !progress.is_beyond(&self.progress) && !fetcher.traffic.transmissions.any() {
                return Err(StreamEnd::Lost(format!("no response for {STALL_TIMEOUT:?}")));
            }
            self.progress = progress;
        }

        let is_outdated = fetcher.max_in_flight != fetcher.context.max_in_flight.load(Ordering::Relaxed);
        if is_outdated || fetcher.context.faults.fetching_stopped().is_some() {
            return Err(StreamEnd::Stop);
        }
        Ok(())
    }

    /// When to check for a stall. A leader without new records may hold a request for the whole fetch wait.
    fn stall_deadline(&self, fetcher: &Fetcher) -> Instant {
        self.progress.at + fetcher.context.settings.replica_fetch_wait + STALL_TIMEOUT
    }

    /// Sends a request. If an injected fault delays it, `next_event` transmits it later.
    pub(super) fn send(&mut self, fetcher: &Fetcher, request: &SessionRequest) {
        let now = fetcher.context.clock.mono();
        fetcher.traffic.record_request(now);
        fetcher.traffic.times.lock().record_request(now, request.sequence);
        if let Some(request) = self.outbound.pass(request_message(request), Message::encoded_len) {
            self.transmit(fetcher, &request);
        }
    }

    fn transmit(&mut self, fetcher: &Fetcher, request: &FetchRequest) {
        self.call.send(request);
        fetcher.traffic.requests.one();
    }

    /// Requests the leader's log start and end offsets, which a replica needs after OFFSET_OUT_OF_RANGE. They
    /// arrive as [`Event::Bounds`].
    pub(super) fn request_bounds(
        &mut self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        generation: u64,
    ) {
        let bounds = Arc::clone(&self.offsets).list_offsets(partition, leader_epoch);
        self.bounds
            .push(Box::pin(async move { Event::Bounds { partition, generation, bounds: bounds.await } }));
    }

    /// Waits for an event, at most until `wake` or, without one, the stall deadline. Meanwhile it transmits
    /// the requests whose injected delay is over.
    pub(super) async fn next_event(
        &mut self,
        fetcher: &Fetcher,
        wake: Option<Mono>,
    ) -> Result<Event, StreamEnd> {
        let wake = wake.map_or(self.stall_deadline(fetcher), |at| fetcher.context.clock.instant(at));
        if fetcher.max_in_flight > 1 {
            // Let the task that writes the requests run, since it shares this thread. A request acknowledges
            // appended records, so it must not wait until all received responses have been appended.
            tokio::task::yield_now().await;
        }

        let (response, now) = loop {
            let may_receive = !self.inbound.is_full();
            let response = tokio::select! {
                biased;
                Some(change) = self.changes.next() => return Ok(change),
                Some(bounds) = self.bounds.next() => return Ok(bounds),
                request = poll_fn(|context| self.outbound.poll_next(context)) => {
                    self.transmit(fetcher, &request?);
                    continue;
                }
                response = poll_fn(|context| self.inbound.poll_next(context)) => response?,
                received = self.call.message(), if may_receive => {
                    let response = received.map_err(|error| StreamEnd::Lost(error.to_string()))?;
                    fetcher.traffic.expect_message();
                    let Some(response) = self.inbound.pass(response, Message::encoded_len) else { continue };
                    response
                }
                () = poll_fn(|context| self.timer.poll_until(context, wake)) => return Ok(Event::Timer),
            };

            let now = fetcher.context.clock.mono();
            let mut times = fetcher.traffic.times.lock();
            times.record_message(now, response.sequence, response.times.map(leader_times));
            if !is_announcement(&response) {
                times.record_append(record_bytes(&response) as u64);
                break (response, now);
            }
        };

        fetcher.traffic.record_response(now, fetcher.context.settings.replica_fetch_wait);
        self.progress = Progress::now(&self.received, &self.call);
        if response.error_code != 0 {
            return Err(StreamEnd::Lost(format!(
                "refused with {}: {}",
                response.error_code, response.message
            )));
        }
        Ok(Event::Response(response))
    }
}

/// Identifies this broker and thread to the leader. Fails while the broker has no broker epoch.
fn introduce(fetcher: &Fetcher) -> Result<Hello, StreamEnd> {
    let context = &fetcher.context;
    let broker_epoch = context.epoch.get().ok_or(StreamEnd::Unknown(context.id.0))?;
    Ok(Hello::from(&PeerBroker {
        cluster: context.cluster.clone(),
        broker: context.id,
        directory: context.directory,
        broker_epoch,
        protocol_level: PROTOCOL_LEVEL,
        fetcher: u32::try_from(fetcher.index).unwrap_or(u32::MAX),
    }))
}

/// Yields an event whenever the inbox or the injected faults change.
///
/// The stream keeps its wait pending across responses, so the wait is not registered again for each one.
fn changes(fetcher: &Fetcher) -> BoxStream<'static, Event> {
    let sources = (Arc::clone(&fetcher.inbox), Arc::clone(&fetcher.context.faults));
    let next = |(inbox, faults): (Arc<Inbox>, Arc<Faults>)| async move {
        let event = tokio::select! {
            () = inbox.changed() => Event::Commands,
            () = faults.changed() => Event::Timer,
        };
        Some((event, (inbox, faults)))
    };
    stream::unfold(sources, next).boxed()
}

impl FetcherContext {
    /// Describes how to connect to another broker. Returns `None` if that is not registered.
    pub(crate) fn target(&self, id: BrokerId) -> Result<Option<Target>, NoRoute> {
        let image = self.metadata.image();
        let Some(broker) = image.broker(id) else { return Ok(None) };
        let Route { address, transport } =
            Route::to(broker, &self.settings.inter_broker_listener, &self.security)?;
        Ok(Some(Target::new(Node::Broker(id), &address, &self.cluster, &transport, CONNECT_TIMEOUT)))
    }
}

/// Opens a channel to another broker.
pub(crate) async fn connect(target: &Target) -> Result<Channel, String> {
    let configure = |endpoint: Endpoint| {
        endpoint
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PEER_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_frame_size(FRAME)
    };
    let watch = move |stream| IdleTimeout::new(stream, IDLE_TIMEOUT);

    let reached = target.channel(configure, watch).await.map_err(|error| error.to_string())?;
    Ok(reached.connection)
}

/// Requests the leader's log start and end offsets. Such requests are rare, so it connects on first use.
struct OffsetsClient {
    target: Target,
    hello: Hello,
    channel: Mutex<Option<Channel>>,
}

impl OffsetsClient {
    async fn channel(&self) -> Result<Channel, String> {
        let mut channel = self.channel.lock().await;
        match &*channel {
            Some(open) => Ok(open.clone()),
            None => Ok(channel.insert(connect(&self.target).await?).clone()),
        }
    }

    async fn list_offsets(
        self: Arc<Self>,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
    ) -> Result<LeaderBounds, ErrorCode> {
        let mut client = ReplicaClient::new(self.channel().await.map_err(|_| ErrorCode::NetworkException)?);

        let key = PartitionKey::from(partition);
        let mut request = Request::new(ReplicaOffsetsRequest {
            caller: Some(self.hello.clone()),
            topic_id: key.topic_id,
            partition: key.partition,
            current_leader_epoch: leader_epoch.0,
        });
        request.set_timeout(PEER_TIMEOUT);

        match client.list_offsets(request).await.map(tonic::Response::into_inner) {
            Ok(response) if response.error_code == 0 => Ok(LeaderBounds {
                log_start: Offset(response.log_start_offset),
                log_end: Offset(response.log_end_offset),
            }),
            Ok(response) => {
                let code = i16::try_from(response.error_code).ok().and_then(ErrorCode::from_code);
                Err(code.unwrap_or(ErrorCode::UnknownServerError))
            }
            Err(_) => {
                // The next request connects again.
                *self.channel.lock().await = None;
                Err(ErrorCode::NetworkException)
            }
        }
    }
}
