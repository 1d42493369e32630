//! The Raft transport: one outgoing stream to each voter, reconnected as needed, and one incoming stream from
//! each. Raft tolerates messages lost to a full queue or a broken connection. A connection closed by the peer
//! is reported immediately, so that followers of a dead leader can start an election without waiting for a
//! timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::Node;
use minikafka_metadata::MAX_LEVEL;
use minikafka_model::{ClusterId, ControllerId, DirectoryId};
use minikafka_node::{Shutdown, Transport, WarningLimiter};
use minikafka_proto::raft::envelope::Body;
use minikafka_proto::raft::raft_client::RaftClient;
use minikafka_proto::raft::raft_server::Raft;
use minikafka_proto::raft::{Envelope, Hello, Refusal};
use minikafka_proto::{PROTOCOL_LEVEL, Target};
use minikafka_raft::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status, Streaming};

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

/// This node's identity, for the handshake.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    pub(crate) cluster: ClusterId,
    pub(crate) id: ControllerId,
    pub(crate) directory: DirectoryId,
}

/// The outgoing side.
#[derive(Debug)]
pub(crate) struct Peers {
    queues: BTreeMap<ControllerId, mpsc::Sender<Envelope>>,
}

impl Peers {
    /// Starts one task for each peer on the current runtime. `endpoints` are `host:port`.
    pub(crate) fn start(
        identity: &Identity,
        endpoints: &BTreeMap<ControllerId, String>,
        transport: &Transport,
        inbox: &Inbox,
        shutdown: &Shutdown,
    ) -> Peers {
        let mut queues = BTreeMap::new();
        for (&peer, endpoint) in endpoints.iter().filter(|(peer, _)| **peer != identity.id) {
            let (sender, receiver) = mpsc::channel(QUEUE);
            queues.insert(peer, sender);
            let link = Link {
                identity: identity.clone(),
                peer,
                endpoint: endpoint.clone(),
                transport: transport.clone(),
                inbox: inbox.clone(),
                receiver,
            };
            let shutdown = shutdown.clone();
            tokio::spawn(async move {
                tokio::select! { () = link.run() => {} () = shutdown.wait() => {} }
            });
        }
        Peers { queues }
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
    identity: Identity,
    peer: ControllerId,
    endpoint: String,
    transport: Transport,
    inbox: Inbox,
    receiver: mpsc::Receiver<Envelope>,
}

impl Link {
    async fn run(mut self) {
        let mut events = String::new();
        loop {
            match self.serve_one_connection().await {
                Ok(()) => events.clear(),
                Err(why) => {
                    // Once per reason: a peer that is down would fill the log otherwise.
                    if why != events {
                        tracing::info!(
                            "[RaftManager id={}] no connection to controller {}: {why}",
                            self.identity.id,
                            self.peer
                        );
                        events = why;
                    }
                }
            }
            // Messages queued for the old connection are stale.
            while self.receiver.try_recv().is_ok() {}
            tokio::time::sleep(RECONNECT).await;
        }
    }

    async fn serve_one_connection(&mut self) -> Result<(), String> {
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
        let target = Target::new(node, &self.endpoint, &self.identity.cluster, &self.transport, limit);
        let reached = target.or_any_controller().channel(configure, |stream| stream).await;
        let mut client = RaftClient::new(reached.map_err(|error| error.to_string())?.connection);
        let (sender, receiver) = mpsc::channel(QUEUE);
        let hello = Hello {
            cluster_id: self.identity.cluster.0.clone(),
            node_id: self.identity.id.0,
            directory_id: bytes::Bytes::copy_from_slice(&self.identity.directory.0.to_bytes()),
            protocol_level: PROTOCOL_LEVEL,
            to: self.peer.0,
            max_feature_level: MAX_LEVEL.into(),
        };
        let hello = Envelope { trace_parent: String::new(), body: Some(Body::Hello(hello)) };
        sender.try_send(hello).map_err(|_| "the stream did not open".to_owned())?;
        let response =
            client.exchange(ReceiverStream::new(receiver)).await.map_err(|e| e.message().to_owned())?;
        let mut refusals = response.into_inner();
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
        (self.inbox)(FromPeers::Closed(self.peer));
        ended
    }
}

/// The incoming side: the gRPC service.
pub(crate) struct RaftService {
    identity: Identity,
    shared: Arc<Shared>,
    refusals: WarningLimiter,
    inbox: Inbox,
    shutdown: Shutdown,
}

impl RaftService {
    pub(crate) fn new(
        identity: Identity,
        shared: Arc<Shared>,
        inbox: Inbox,
        shutdown: Shutdown,
    ) -> RaftService {
        let refusals = WarningLimiter::new(MAX_REFUSALS_LOGGED, 1);
        RaftService { identity, shared, refusals, inbox, shutdown }
    }

    /// Validates a handshake. Returns the peer's id and feature level, or an error that names both sides.
    fn check(&self, hello: &Hello) -> Result<(ControllerId, u16), String> {
        let ours = &self.identity;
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
        if id == us || !self.shared.endpoints.contains_key(&id) {
            return Err(format!(
                "controller {them} is not another voter of controller {us} (controller.quorum.voters)"
            ));
        }
        let max_level = u16::try_from(hello.max_feature_level).unwrap_or(u16::MAX);
        let supported = self.shared.picture.load().image.check_node_level(max_level);
        supported.map_err(|why| format!("controller {them} is too old: {why}"))?;
        Ok((id, max_level))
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
            let id = self.identity.id;
            self.refusals.warn(&reason, format_args!("[RaftManager id={id}] refused a connection: {reason}"));
            Status::failed_precondition(reason)
        })?;
        let report = self.shared.voter_levels.report(peer, max_level);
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
