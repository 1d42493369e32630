//! The Raft transport: one outgoing stream to each peer, reconnected as needed, and one incoming stream from
//! each. Raft tolerates messages lost to a full queue or a broken connection. A connection closed by the peer
//! is reported immediately, so that followers of a dead leader can start an election without waiting for a
//! timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ControllerId;
use minikafka_node::{Shutdown, Transport, WarningLimiter};
use minikafka_proto::raft::envelope::Body;
use minikafka_proto::raft::raft_client::RaftClient;
use minikafka_proto::raft::raft_server::Raft;
use minikafka_proto::raft::{Envelope, Refusal};
use minikafka_proto::window::MIN_WINDOW;
use minikafka_proto::{decode_founding, encode_founding};
use minikafka_quorum::Claimant;
use minikafka_raft::Message;
use minikafka_report::Node;
use minikafka_rpc::Target;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status, Streaming};

use crate::address_book::Handshake;
use crate::shared::{FromPeers, Shared};
use crate::{handshake, raft_codec};

/// The capacity of a peer's send queue. When it is full new messages are dropped, and Raft retransmits.
const SEND_QUEUE_CAPACITY: usize = 256;
/// The pause before reconnecting to a peer.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
/// The connect timeout for each round trip. It equals the default timeout of a request between Kafka's
/// voters.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a ping may go without a response before the connection is closed. The response can queue behind
/// entries or a snapshot on a slow link, but a longer timeout would delay reconnecting after a network
/// partition. If a peer's host vanishes without closing its connections, its name is looked up again after
/// [`KEEPALIVE`] plus this timeout: 11 s.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between pings on a silent connection.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// The most distinct refusals that are logged per `WarningLimiter` period. A refused peer keeps reconnecting.
pub(crate) const MAX_REFUSALS_LOGGED: usize = 16;
/// The largest HTTP/2 frame. It is sized for snapshots: small frames slow their transfer by a fifth or more.
pub(crate) const HTTP2_FRAME_BYTES: u32 = 256 << 10;

/// The callback for transport events. Must not block.
pub(crate) type Inbox = Arc<dyn Fn(FromPeers) + Send + Sync>;

/// The outgoing side, through which the Raft thread sends messages without blocking.
pub(crate) struct Peers {
    shared: Arc<Shared>,
    transport: Transport,
    inbox: Inbox,
    shutdown: Shutdown,
    runtime: Handle,
    /// The send queue of each peer. Dropping one stops that peer's [`Link`].
    queues: BTreeMap<ControllerId, mpsc::Sender<Envelope>>,
}

impl Peers {
    /// Creates the outgoing side without any peers. Call it on the tokio runtime that is to run the
    /// connections.
    pub(crate) fn new(shared: Arc<Shared>, transport: Transport, inbox: Inbox, shutdown: Shutdown) -> Peers {
        Peers { shared, transport, inbox, shutdown, runtime: Handle::current(), queues: BTreeMap::new() }
    }

    /// Keeps one task for each peer in the address book.
    pub(crate) fn update(&mut self) {
        let mut peers = self.shared.addresses.peers();
        peers.remove(&self.shared.id);
        self.queues.retain(|peer, _| peers.contains(peer));

        for peer in peers {
            if self.queues.contains_key(&peer) {
                continue;
            }

            let (sender, receiver) = mpsc::channel(SEND_QUEUE_CAPACITY);
            self.queues.insert(peer, sender);
            let link = Link {
                shared: Arc::clone(&self.shared),
                peer,
                transport: self.transport.clone(),
                inbox: self.inbox.clone(),
                receiver,
            };
            let shutdown = self.shutdown.clone();
            self.runtime.spawn(async move {
                tokio::select! { () = link.run() => {} () = shutdown.wait() => {} }
            });
        }
    }

    /// Queues a message for a peer, or drops it if the peer is unknown or does not keep up.
    pub(crate) fn send(&self, to: ControllerId, message: &Message) {
        if let Some(queue) = self.queues.get(&to) {
            let founding = encode_founding(self.shared.identity.founding());
            let _lost = queue.try_send(Envelope { founding, ..raft_codec::encode(message) });
        }
    }
}

/// The task that sends queued messages to one peer.
struct Link {
    shared: Arc<Shared>,
    peer: ControllerId,
    transport: Transport,
    inbox: Inbox,
    receiver: mpsc::Receiver<Envelope>,
}

impl Link {
    /// Tries the peer's possible endpoints in turn, and reconnects until the send queue is dropped.
    async fn run(mut self) {
        let mut last_errors = BTreeMap::new();
        while !self.receiver.is_closed() {
            for endpoint in self.shared.addresses.candidates(self.peer) {
                let Err(why) = self.serve_one_connection(&endpoint).await else {
                    last_errors.clear();
                    break;
                };

                // A repeated error is logged only once. Otherwise a peer that is down would fill the log.
                let previous_error = last_errors.insert(endpoint, why.clone());
                if previous_error.as_ref() != Some(&why) {
                    tracing::info!(
                        "[RaftManager id={}] no connection to controller {}: {why}",
                        self.shared.id,
                        self.peer
                    );
                }
            }

            // Messages queued for the old connection are stale.
            while self.receiver.try_recv().is_ok() {}
            tokio::time::sleep(RECONNECT_BACKOFF).await;
        }
    }

    /// Connects, sends the handshake, and forwards queued messages until the stream ends. Returns `Ok` if the
    /// peer closed it without an error, or the send queue was dropped.
    async fn serve_one_connection(&mut self, endpoint: &str) -> Result<(), String> {
        let configure = |endpoint: Endpoint| {
            endpoint
                .http2_keep_alive_interval(KEEPALIVE)
                .keep_alive_timeout(KEEPALIVE_TIMEOUT)
                .keep_alive_while_idle(true)
                .initial_stream_window_size(MIN_WINDOW)
                .initial_connection_window_size(2 * MIN_WINDOW)
        };
        // TLS adds up to two round trips to that of TCP.
        let timeout = if self.transport.is_secure() { 3 * CONNECT_TIMEOUT } else { CONNECT_TIMEOUT };
        let node = Node::Controller(self.peer.to_string());
        let target = Target::new(node, endpoint, &self.shared.cluster, &self.transport, timeout);
        let reached = target.or_any_controller().channel(configure, |stream| stream).await;
        let mut client = RaftClient::new(reached.map_err(|error| error.to_string())?.connection);

        let (sender, receiver) = mpsc::channel(SEND_QUEUE_CAPACITY);
        sender
            .try_send(handshake::hello(&self.shared, self.peer))
            .map_err(|_| "the stream did not open".to_owned())?;
        let response = client
            .exchange(ReceiverStream::new(receiver))
            .await
            .map_err(|status| status.message().to_owned())?;
        // Only a refusal comes back here. The peer's Raft responses arrive on its own outgoing stream.
        let mut refusals = response.into_inner();

        // The address book lists the peer as connected until this guard is dropped.
        let connected = self.shared.addresses.record_outgoing(self.peer, endpoint);
        (self.inbox)(FromPeers::Opened(self.peer));
        let ended = loop {
            tokio::select! {
                envelope = self.receiver.recv() => match envelope {
                    // The stream's own queue is as long as ours: if it is full the connection is stuck, and
                    // the message is lost.
                    Some(envelope) => { let _lost = sender.try_send(envelope); }
                    None => return Ok(()),
                },
                refusal = refusals.message() => break match refusal {
                    Ok(Some(refusal)) => Err(refusal.reason),
                    Ok(None) => Ok(()),
                    Err(status) => Err(status.message().to_owned()),
                },
            }
        };

        drop(connected);
        (self.inbox)(FromPeers::Closed(self.peer));
        ended
    }
}

/// The incoming side: the gRPC service.
pub(crate) struct RaftService {
    shared: Arc<Shared>,
    refusals: WarningLimiter,
    inbox: Inbox,
    shutdown: Shutdown,
}

impl RaftService {
    pub(crate) fn new(shared: Arc<Shared>, inbox: Inbox, shutdown: Shutdown) -> RaftService {
        let refusals = WarningLimiter::new(MAX_REFUSALS_LOGGED, 1);
        RaftService { shared, refusals, inbox, shutdown }
    }
}

#[tonic::async_trait]
impl Raft for RaftService {
    type ExchangeStream = ReceiverStream<Result<Refusal, Status>>;

    /// Checks the handshake of a peer's stream, and spawns a task that forwards its messages to the Raft
    /// thread. The response stream carries at most one message: why this controller closes it.
    async fn exchange(
        &self,
        request: Request<Streaming<Envelope>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let mut incoming = request.into_inner();
        let (refusals, outgoing) = mpsc::channel(1);
        let Some(Envelope { body: Some(Body::Hello(hello)), founding, .. }) = incoming.message().await?
        else {
            return Err(Status::failed_precondition("a Raft stream must begin with a handshake"));
        };

        let (peer, max_level) =
            handshake::check(&self.shared, &hello, decode_founding(&founding)).map_err(|reason| {
                let id = self.shared.id;
                self.refusals
                    .warn(&reason, format_args!("[RaftManager id={id}] refused a connection: {reason}"));
                Status::failed_precondition(reason)
            })?;

        // The address book keeps the handshake until `connected` is dropped.
        let handshake =
            Handshake { max_level, endpoint: hello.endpoint, dynamic_voters: hello.dynamic_voters };
        let connected = self.shared.addresses.record_incoming(peer, handshake);

        let inbox = self.inbox.clone();
        let shutdown = self.shutdown.clone();
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move {
            let listening = listen(&shared, peer, incoming, &inbox);
            let error = tokio::select! {
                result = listening => result.err(),
                () = shutdown.wait() => None,
            };

            drop(connected);
            inbox(FromPeers::Closed(peer));
            if let Some(reason) = error {
                tracing::warn!(
                    "closing the stream from controller {peer} after an invalid message: {reason}"
                );
                // Sending fails only if the peer has already disconnected.
                let _gone = refusals.send(Ok(Refusal { reason })).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }
}

/// Forwards a peer's messages to the Raft thread until the stream ends. Returns an error if a message is
/// malformed, is a second handshake, or comes from another founding.
async fn listen(
    shared: &Shared,
    peer: ControllerId,
    mut incoming: Streaming<Envelope>,
    inbox: &Inbox,
) -> Result<(), String> {
    while let Ok(Some(envelope)) = incoming.message().await {
        // The founding tells apart two clusters that were started with the same cluster id. It is checked on
        // every message, because a controller that had no metadata at the handshake gets its founding only
        // later.
        let founding = decode_founding(&envelope.founding);
        shared.check_founding(Claimant::Controller(peer), founding)?;

        let message = raft_codec::decode(envelope).map_err(|error| error.to_string())?;
        let message = message.ok_or("a second handshake on one stream")?;
        inbox(FromPeers::Message(peer, founding, message));
    }
    Ok(())
}
