//! The Raft transport: one outgoing stream to each peer, reconnected as needed, and one incoming stream from
//! each. Raft tolerates messages lost to a full queue or a broken connection. A connection closed by the peer
//! is reported immediately, so that followers of a dead leader can start an election without waiting for a
//! timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::Node;
use minikafka_metadata::MAX_LEVEL;
use minikafka_model::ControllerId;
use minikafka_node::{Shutdown, Transport, WarningLimiter};
use minikafka_proto::raft::envelope::Body;
use minikafka_proto::raft::raft_client::RaftClient;
use minikafka_proto::raft::raft_server::Raft;
use minikafka_proto::raft::{Envelope, Hello, Refusal};
use minikafka_proto::{PROTOCOL_LEVEL, Target};
use minikafka_raft::Message;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status, Streaming};

use crate::address_book::Handshake;
use crate::raft_codec;
use crate::shared::{FromPeers, Shared};

/// The capacity of a peer's send queue. When it is full new messages are dropped, and Raft retransmits.
const QUEUE: usize = 256;
/// How soon a broken connection is tried again.
const RECONNECT: Duration = Duration::from_millis(50);
/// How long the first attempt to connect may take.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The response to a ping can queue behind entries or a snapshot on a slow link. A longer timeout would
/// delay reconnecting after a network partition.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between pings on a silent connection.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// The number of different refusals that are logged per period. A refused peer keeps reconnecting.
const MAX_REFUSALS_LOGGED: usize = 16;
/// HTTP/2 windows and frames wide enough for snapshots (measured: small ones cost a fifth and more).
pub(crate) const WINDOW: u32 = 8 << 20;
pub(crate) const FRAME: u32 = 256 << 10;

/// The callback for transport events. Must not block.
pub(crate) type Inbox = Arc<dyn Fn(FromPeers) + Send + Sync>;

/// The outgoing side.
pub(crate) struct Peers {
    shared: Arc<Shared>,
    transport: Transport,
    inbox: Inbox,
    shutdown: Shutdown,
    runtime: Handle,
    queues: BTreeMap<ControllerId, mpsc::Sender<Envelope>>,
}

impl Peers {
    /// The tasks will run on the current runtime.
    pub(crate) fn new(shared: Arc<Shared>, transport: Transport, inbox: Inbox, shutdown: Shutdown) -> Peers {
        Peers { shared, transport, inbox, shutdown, runtime: Handle::current(), queues: BTreeMap::new() }
    }

    /// Keeps one task for each peer in the address book.
    pub(crate) fn update(&mut self) {
        let mut peers = self.shared.addresses.peers();
        peers.remove(&self.shared.id);
        self.queues.retain(|peer, _| peers.remove(peer));
        for peer in peers {
            let (sender, receiver) = mpsc::channel(QUEUE);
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

    /// Queues a message for a peer, or drops it where the peer does not keep up.
    pub(crate) fn send(&self, to: ControllerId, message: &Message) {
        if let Some(queue) = self.queues.get(&to) {
            // A full or closed queue is a lost message.
            let _lost = queue.try_send(raft_codec::encode(message));
        }
    }
}

struct Link {
    shared: Arc<Shared>,
    peer: ControllerId,
    transport: Transport,
    inbox: Inbox,
    receiver: mpsc::Receiver<Envelope>,
}

impl Link {
    async fn run(mut self) {
        let mut last_errors = BTreeMap::new();
        while !self.receiver.is_closed() {
            for endpoint in self.shared.addresses.candidates(self.peer) {
                let Err(why) = self.serve_one_connection(&endpoint).await else {
                    last_errors.clear();
                    break;
                };
                // Once per reason: a peer that is down would fill the log otherwise.
                if last_errors.insert(endpoint, why.clone()).as_ref() != Some(&why) {
                    tracing::info!(
                        "[RaftManager id={}] no connection to controller {}: {why}",
                        self.shared.id,
                        self.peer
                    );
                }
            }
            // Messages queued for the old connection are stale.
            while self.receiver.try_recv().is_ok() {}
            tokio::time::sleep(RECONNECT).await;
        }
    }

    async fn serve_one_connection(&mut self, endpoint: &str) -> Result<(), String> {
        let configure = |endpoint: Endpoint| {
            endpoint
                .http2_keep_alive_interval(KEEPALIVE)
                .keep_alive_timeout(KEEPALIVE_TIMEOUT)
                .keep_alive_while_idle(true)
                .initial_stream_window_size(WINDOW)
                .initial_connection_window_size(2 * WINDOW)
        };
        // TLS adds up to two round trips to that of TCP.
        let limit = if self.transport.is_secure() { 3 * CONNECT_TIMEOUT } else { CONNECT_TIMEOUT };
        let node = Node::Controller(self.peer.to_string());
        let target = Target::new(node, endpoint, &self.shared.cluster, &self.transport, limit);
        let reached = target.or_any_controller().channel(configure, |stream| stream).await;
        let mut client = RaftClient::new(reached.map_err(|error| error.to_string())?.connection);
        let (sender, receiver) = mpsc::channel(QUEUE);
        let hello = Hello {
            cluster_id: self.shared.cluster.0.clone(),
            node_id: self.shared.id.0,
            directory_id: bytes::Bytes::copy_from_slice(&self.shared.picture.load().directory.0.to_bytes()),
            protocol_level: PROTOCOL_LEVEL,
            to: self.peer.0,
            max_feature_level: MAX_LEVEL.into(),
            endpoint: self.shared.endpoint.clone(),
            dynamic_voters: self.shared.addresses.is_dynamic(),
        };
        let hello = Envelope { trace_parent: String::new(), body: Some(Body::Hello(hello)) };
        sender.try_send(hello).map_err(|_| "the stream did not open".to_owned())?;
        let response =
            client.exchange(ReceiverStream::new(receiver)).await.map_err(|e| e.message().to_owned())?;
        let mut refusals = response.into_inner();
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

    /// Validates a handshake. Returns the peer's id and feature level, or an error that names both sides.
    fn check(&self, hello: &Hello) -> Result<(ControllerId, u16), String> {
        let ours = &self.shared;
        let (them, us) = (hello.node_id, ours.id);
        if hello.protocol_level != PROTOCOL_LEVEL {
            let theirs = hello.protocol_level;
            return Err(format!(
                "controller {them} speaks protocol level {theirs}, controller {us} speaks {PROTOCOL_LEVEL}"
            ));
        }
        if hello.cluster_id != ours.cluster.0 {
            return Err(format!(
                "controller {them} belongs to cluster '{}', controller {us} to cluster '{}'",
                hello.cluster_id, ours.cluster
            ));
        }
        if hello.to != us.0 {
            return Err(format!(
                "controller {them} looks for controller {}, but this is controller {us}",
                hello.to
            ));
        }
        let id = ControllerId(them);
        self.check_membership(id, hello)?;
        let max_level = u16::try_from(hello.max_feature_level).unwrap_or(u16::MAX);
        let supported = self.shared.picture.load().image.check_node_level(max_level);
        supported.map_err(|why| format!("controller {them} is too old: {why}"))?;
        Ok((id, max_level))
    }

    /// A controller with static voters may have missed the change that added the peer, unless it leads.
    fn check_membership(&self, peer: ControllerId, hello: &Hello) -> Result<(), String> {
        let us = self.shared.id;
        let addresses = &self.shared.addresses;
        let voters = addresses.voters();
        let other_process = addresses.handshake(peer).filter(|it| it.endpoint != hello.endpoint);
        if let Some(other) = other_process.filter(|_| addresses.is_dynamic()) {
            return Err(format!(
                "controller {peer} is already connected from {:?}; stop that process, or choose another node.id. If \
                 its host has died, that connection ends within a minute",
                other.endpoint
            ));
        }
        if peer != us && voters.contains_key(&peer) {
            return Ok(());
        }
        if peer == us || !hello.dynamic_voters {
            return Err(format!(
                "controller {peer} is not another voter of controller {us} (controller.quorum.voters); to join, it \
                 needs its own node.id, and controller.quorum.bootstrap.servers instead"
            ));
        }
        let picture = self.shared.picture.load();
        // A sole voter is about to lead, unless it waits to be admitted again after damage.
        let leads = picture.quorum.leader == Some(us) || (voters.len() == 1 && picture.blocked.is_none());
        if leads && !addresses.is_dynamic() {
            return Err(format!(
                "controller {peer} cannot join while the voters are static; run `minikafka features kraft.version=1`"
            ));
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl Raft for RaftService {
    type ExchangeStream = ReceiverStream<Result<Refusal, Status>>;

    async fn exchange(
        &self,
        request: Request<Streaming<Envelope>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let mut incoming = request.into_inner();
        let (refusals, outgoing) = mpsc::channel(1);
        let Some(Envelope { body: Some(Body::Hello(hello)), .. }) = incoming.message().await? else {
            return Err(Status::failed_precondition("a Raft stream must begin with a handshake"));
        };
        let (peer, max_level) = self.check(&hello).map_err(|reason| {
            let id = self.shared.id;
            self.refusals.warn(&reason, format_args!("[RaftManager id={id}] refused a connection: {reason}"));
            Status::failed_precondition(reason)
        })?;
        let handshake =
            Handshake { max_level, endpoint: hello.endpoint, dynamic_voters: hello.dynamic_voters };
        let report = self.shared.addresses.record_incoming(peer, handshake);
        let (inbox, shutdown) = (self.inbox.clone(), self.shutdown.clone());
        tokio::spawn(async move {
            let listening = async {
                loop {
                    match incoming.message().await {
                        Ok(Some(envelope)) => match raft_codec::decode(envelope) {
                            Ok(Some(message)) => inbox(FromPeers::Message(peer, message)),
                            Ok(None) => return Some("a second handshake on one stream".to_owned()),
                            Err(error) => return Some(error.to_string()),
                        },
                        // Whether the stream ended or failed, the peer has exited or disconnected.
                        Ok(None) | Err(_) => return None,
                    }
                }
            };
            let ended = tokio::select! { reason = listening => reason, () = shutdown.wait() => None };
            drop(report);
            inbox(FromPeers::Closed(peer));
            if let Some(reason) = ended {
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
