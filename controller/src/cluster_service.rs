//! The gRPC service for brokers (`cluster.proto`). Commands are queued for the Raft thread; reads of
//! published state are served directly.

use std::sync::Arc;
use std::time::Duration;

use minikafka_control::{Command, Response as ControlResponse};
use minikafka_model::{
    BrokerEpoch, BrokerId, ControllerId, DirectoryId, ErrorCode, MetadataOffset, Mono, NOT_EXECUTED, Term,
    WallMs,
};
use minikafka_node::{Direction, FaultKind, Shutdown};
use minikafka_proto::cluster as wire;
use minikafka_proto::cluster::admin_response;
use minikafka_proto::cluster::cluster_server::Cluster;
use minikafka_proto::{
    LAST_CHECKSUM_HEADER, LAST_TERM_HEADER, PROTOCOL_LEVEL, REQUEST_ID_HEADER, decode_founding,
    encode_founding,
};
use minikafka_quorum::{Claimant, CommandError, Cursor};
use minikafka_raft::{RoleName, VoterChange, VoterStatus};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::admin_codec::{self, Operation};
use crate::cluster_codec as codec;
use crate::feed_stream;
use crate::shared::{Contact, Reply, Shared, Work, WorkQueue};

/// The timeout of a command whose caller sets none.
const DEFAULT_WAIT: Duration = Duration::from_secs(5);
/// The upper bound on a command's timeout.
const LONGEST_WAIT: Duration = Duration::from_secs(300);
/// How long an admin response waits for brokers to apply the change: about 100 times the usual delay.
const KNOWN_WITHIN: Duration = Duration::from_millis(500);
/// How often a waiting command checks that the Raft thread still runs.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Pieces of the feed that wait to be sent to one broker.
const FEED_QUEUE: usize = 16;

/// Serves requests from brokers.
#[derive(Debug, Clone)]
pub(crate) struct ClusterService {
    shared: Arc<Shared>,
    queue: WorkQueue,
    shutdown: Shutdown,
}

/// The validated sender of a request.
struct Caller {
    broker: BrokerId,
    directory: DirectoryId,
}

type Refused = wire::Status;

impl ClusterService {
    pub(crate) fn new(shared: Arc<Shared>, queue: WorkQueue, shutdown: Shutdown) -> ClusterService {
        ClusterService { shared, queue, shutdown }
    }

    /// Builds a response status, which always includes the active controller if it is known.
    fn status(&self, code: ErrorCode, message: impl Into<String>) -> wire::Status {
        let picture = self.shared.picture.load();
        let leader = picture.quorum.leader;
        wire::Status {
            error_code: code.code().into(),
            message: message.into(),
            active_controller: leader.map(|id| id.0),
            active_endpoint: leader.map(|id| self.shared.addresses.endpoint(id)).unwrap_or_default(),
            term: picture.quorum.term.0,
            ..wire::Status::default()
        }
    }

    fn fine(&self) -> Option<wire::Status> {
        Some(self.status(ErrorCode::None, ""))
    }

    fn welcome(&self, caller: Option<&wire::Caller>) -> Result<Caller, Refused> {
        self.welcome_as(Claimant::Node, caller)
    }

    /// The handshake: level, cluster, founding, ids. A refusal names both sides.
    fn welcome_as(
        &self,
        claimant: fn(i32) -> Claimant,
        caller: Option<&wire::Caller>,
    ) -> Result<Caller, Refused> {
        let us = self.shared.id;
        let Some(caller) = caller else {
            return Err(self.status(ErrorCode::InvalidRequest, "the request does not identify its caller"));
        };
        let them = caller.node_id;
        if caller.protocol_level != PROTOCOL_LEVEL {
            let text = format!(
                "node {them} speaks protocol level {}, controller {us} speaks {PROTOCOL_LEVEL}",
                caller.protocol_level
            );
            return Err(self.status(ErrorCode::UnsupportedVersion, text));
        }
        if caller.cluster_id != self.shared.cluster.0 {
            let text = format!(
                "node {them} belongs to cluster '{}', controller {us} to cluster '{}'",
                caller.cluster_id, self.shared.cluster
            );
            return Err(self.status(ErrorCode::InconsistentClusterId, text));
        }

        let founding = decode_founding(&caller.founding);
        // The refusal names no active controller, which the caller would follow.
        self.shared.check_founding(claimant(them), founding).map_err(|message| wire::Status {
            error_code: ErrorCode::InconsistentClusterId.code().into(),
            message,
            founding: encode_founding(self.shared.identity.founding()),
            ..wire::Status::default()
        })?;
        if founding.is_some() && self.shared.identity.founding().is_none() {
            // It may be about to found a second cluster, which would then handle the request.
            return Err(self.status(
                ErrorCode::NotController,
                format!("controller {us} has no metadata yet; {NOT_EXECUTED}"),
            ));
        }

        let directory = codec::directory(&caller.directory_id).map_err(|bad| self.bad(&bad))?;
        Ok(Caller { broker: BrokerId(them), directory })
    }

    fn bad(&self, what: &str) -> Refused {
        self.status(ErrorCode::InvalidRequest, what)
    }

    /// Sends a command to the engine and waits for its response.
    async fn ask(&self, command: Command, wait: Duration) -> Result<ControlResponse, Refused> {
        self.submit(wait, |deadline, reply| {
            Work::Command(minikafka_quorum::Request { command, deadline, reply })
        })
        .await
    }

    async fn submit(
        &self,
        wait: Duration,
        work: impl FnOnce(Mono, Reply) -> Work,
    ) -> Result<ControlResponse, Refused> {
        if self.shared.may_be_left_behind() {
            return Err(self.stalled(NOT_EXECUTED));
        }

        let deadline = self.shared.clock.mono().after(wait.min(LONGEST_WAIT));
        let (reply, responded) = oneshot::channel();
        if !self.queue.put(work(deadline, reply)) {
            let text = "the controller is overloaded or shutting down; nothing was done";
            return Err(self.status(ErrorCode::RequestTimedOut, text));
        }

        let outcome = tokio::select! {
            biased;
            outcome = responded => outcome,
            () = self.left_behind() => return Err(self.stalled("the outcome is unknown")),
        };
        match outcome {
            Ok(Ok(ControlResponse::Refused(refusal))) => {
                Err(self.status(refusal.code, refusal.message.unwrap_or_default()))
            }
            Ok(Ok(response)) => Ok(response),
            Ok(Err(CommandError { code, message })) => Err(self.status(code, message)),
            Err(_) => Err(self
                .status(ErrorCode::NotController, "the controller is shutting down; the outcome is unknown")),
        }
    }

    async fn left_behind(&self) {
        while !self.shared.may_be_left_behind() {
            tokio::time::sleep(STALL_CHECK_INTERVAL).await;
        }
    }

    /// Sends a broker on to the next controller.
    fn stalled(&self, outcome: &str) -> Refused {
        self.status(ErrorCode::NotController, format!("controller {} is stalled; {outcome}", self.shared.id))
    }

    /// The faults of the lab, on the way in.
    async fn pass(&self, kind: FaultKind, broker: BrokerId, direction: Direction) -> Result<(), Status> {
        let passed = self.shared.faults.pass_as_controller(kind, broker.0, direction).await;
        passed.map_err(|blocked| Status::unavailable(blocked.to_string()))
    }

    /// Notes that a broker is alive, before its heartbeat waits for anything.
    fn note(&self, caller: &Caller, epoch: i64, applied: Option<MetadataOffset>) {
        let now = self.shared.clock.now();
        self.shared.note_contact(
            caller.broker,
            Contact {
                epoch: BrokerEpoch(epoch),
                at: now.mono,
                wall: now.wall,
                directory: caller.directory,
                applied,
                caught_up: None,
            },
        );
    }

    fn unexpected(&self, response: &ControlResponse) -> wire::Status {
        tracing::error!("the engine's response does not match the request type: {response:?}");
        self.status(ErrorCode::UnknownServerError, "the controller produced a response of the wrong type")
    }

    async fn register(&self, it: wire::RegisterBrokerRequest) -> Result<i64, Refused> {
        let caller = self.welcome(it.caller.as_ref())?;
        let wait = wait_of(it.timeout_ms);
        let command = codec::register_broker(caller.broker, &self.shared.cluster, it);
        match self.ask(Command::RegisterBroker(command.map_err(|bad| self.bad(&bad))?), wait).await? {
            ControlResponse::Registered(epoch) => Ok(epoch.0),
            other => Err(self.unexpected(&other)),
        }
    }

    async fn beat(
        &self,
        caller: Result<Caller, Refused>,
        it: &wire::HeartbeatRequest,
    ) -> Result<wire::HeartbeatResponse, Refused> {
        let command = codec::heartbeat(caller?.broker, it).map_err(|bad| self.bad(&bad))?;
        match self.ask(Command::Heartbeat(command), DEFAULT_WAIT).await? {
            ControlResponse::Heartbeat(reply) => Ok(wire::HeartbeatResponse {
                status: self.fine(),
                is_caught_up: reply.caught_up,
                is_fenced: reply.fenced,
                should_shut_down: reply.should_shut_down,
                probe_request: reply.probe_request.map(Into::into),
                registered_epoch: None,
            }),
            other => Err(self.unexpected(&other)),
        }
    }

    async fn alter(
        &self,
        caller: Result<Caller, Refused>,
        it: wire::AlterPartitionRequest,
    ) -> Result<Vec<wire::AlterPartitionResult>, Refused> {
        let command = codec::alter_partition(caller?.broker, it).map_err(|bad| self.bad(&bad))?;
        match self.ask(Command::AlterPartition(command), DEFAULT_WAIT).await? {
            ControlResponse::AlteredPartitions(results) => {
                Ok(results.into_iter().map(codec::altered).collect())
            }
            other => Err(self.unexpected(&other)),
        }
    }

    async fn allocate(&self, it: wire::AllocateProducerIdsRequest) -> Result<(i64, i32), Refused> {
        let caller = self.welcome(it.caller.as_ref())?;
        let epoch = BrokerEpoch(it.broker_epoch);
        let from = minikafka_control::BrokerIdentity { broker: caller.broker, epoch };
        match self.ask(Command::AllocateProducerIds(from), DEFAULT_WAIT).await? {
            ControlResponse::ProducerIds { first, count } => {
                Ok((first.0, i32::try_from(count).unwrap_or(i32::MAX)))
            }
            other => Err(self.unexpected(&other)),
        }
    }

    /// Returns the result and the client's throttle time in milliseconds.
    async fn carry_out(
        &self,
        it: wire::AdminRequest,
        request_id: Option<u64>,
    ) -> Result<(admin_response::Answer, i32), Refused> {
        self.welcome(it.caller.as_ref())?;
        let command = it.command.ok_or_else(|| self.bad("the request has no command"))?;
        let wait = wait_of(it.timeout_ms);
        let response = match admin_codec::command(command, request_id).map_err(|bad| self.bad(&bad))? {
            Operation::Command(command) => {
                self.ask(admin_codec::on_behalf_of(it.client, command), wait).await?
            }
            Operation::ChangeVoters(change) => self.change_voters(&change, wait).await?,
            Operation::DescribeQuorum => return Ok((admin_response::Answer::QuorumState(self.quorum()?), 0)),
        };
        let (response, throttle_time_ms) = admin_codec::without_throttle_time(response);
        // A client that has created a topic may query any broker for it next.
        self.shared.known_everywhere(KNOWN_WITHIN).await;
        Ok((admin_codec::response(response).map_err(|other| self.unexpected(&other))?, throttle_time_ms))
    }

    async fn change_voters(
        &self,
        it: &wire::ChangeVoters,
        wait: Duration,
    ) -> Result<ControlResponse, Refused> {
        let id = ControllerId(it.voter_id);
        let requested = codec::directory(&it.directory_id).map_err(|bad| self.bad(&bad))?;
        // Tools read the id from `meta.properties`, which on a combined node may have only the broker's.
        let of_broker = self.shared.contacts.lock().get(&BrokerId(id.0)).map(|contact| contact.directory);
        let directory = Some(requested).filter(|it| Some(*it) != of_broker);
        let (change, already_done) = match it.remove {
            true => (VoterChange::Remove { id, directory }, ErrorCode::VoterNotFound),
            false => (VoterChange::Add { id, directory }, ErrorCode::DuplicateVoter),
        };
        let outcome =
            self.submit(wait, |deadline, reply| Work::ChangeVoters { change, deadline, reply }).await;
        let is_done = self.shared.addresses.voters().contains_key(&id) != it.remove;
        match outcome {
            Err(refused) if it.resent && is_done && refused.error_code == i32::from(already_done.code()) => {
                Ok(ControlResponse::ChangedVoters)
            }
            outcome => outcome,
        }
    }

    fn quorum(&self) -> Result<wire::QuorumState, Refused> {
        let (picture, now) = (self.shared.picture.load(), self.shared.clock.now());
        let quorum = &picture.quorum;
        if self.shared.may_be_left_behind() {
            return Err(self.stalled(NOT_EXECUTED));
        }
        if quorum.role != RoleName::Leader {
            return Err(self.status(ErrorCode::NotController, "this controller does not lead the quorum"));
        }
        let wall = |at: Option<Mono>| at.map_or(-1, |at| wall_of(now.wall, now.mono, at).0);
        let controller = |voter: &VoterStatus| {
            let own = voter.id == quorum.id;
            wire::QuorumReplica {
                node_id: voter.id.0,
                directory_id: voter.directory.map(|it| it.0.to_bytes().to_vec().into()).unwrap_or_default(),
                log_end_offset: if own { quorum.log_end.0 } else { voter.match_end.map_or(-1, |end| end.0) },
                last_fetch_ms: if own { now.wall.0 } else { wall(voter.last_contact) },
                last_caught_up_ms: if own { now.wall.0 } else { wall(voter.last_caught_up) },
                endpoint: self.shared.addresses.endpoint(voter.id),
            }
        };
        let observer = |(broker, contact): (&BrokerId, &Contact)| wire::QuorumReplica {
            node_id: broker.0,
            directory_id: contact.directory.0.to_bytes().to_vec().into(),
            log_end_offset: contact.applied.map_or(0, |applied| applied.0 + 1),
            last_fetch_ms: contact.wall.0,
            last_caught_up_ms: contact.caught_up.map_or(-1, |at| at.0),
            endpoint: String::new(),
        };
        let contacts = self.shared.contacts.lock();
        let brokers = contacts.iter().filter(|(id, _)| {
            picture.image.broker(**id).is_some() && quorum.observers.iter().all(|it| it.id.0 != id.0)
        });
        Ok(wire::QuorumState {
            leader: quorum.id.0,
            term: quorum.term.0,
            high_watermark: quorum.committed.0,
            voters: quorum.voters.iter().map(controller).collect(),
            observers: quorum.observers.iter().map(controller).chain(brokers.map(observer)).collect(),
        })
    }
}

fn header<T: std::str::FromStr, M>(request: &Request<M>, name: &str) -> Option<T> {
    request.metadata().get(name)?.to_str().ok()?.parse().ok()
}

fn wall_of(wall: WallMs, now: Mono, at: Mono) -> WallMs {
    WallMs(wall.0 - i64::try_from(now.since(at).as_millis()).unwrap_or(0))
}

fn wait_of(millis: i64) -> Duration {
    u64::try_from(millis).ok().filter(|ms| *ms > 0).map_or(DEFAULT_WAIT, Duration::from_millis)
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn register_broker(
        &self,
        request: Request<wire::RegisterBrokerRequest>,
    ) -> Result<Response<wire::RegisterBrokerResponse>, Status> {
        let it = request.into_inner();
        let broker = BrokerId(it.caller.as_ref().map_or(-1, |caller| caller.node_id));
        self.pass(FaultKind::Heartbeats, broker, Direction::In).await?;
        let response = match self.register(it).await {
            Ok(broker_epoch) => wire::RegisterBrokerResponse { status: self.fine(), broker_epoch },
            Err(refused) => wire::RegisterBrokerResponse { status: Some(refused), broker_epoch: -1 },
        };
        self.pass(FaultKind::Heartbeats, broker, Direction::Out).await?;
        Ok(Response::new(response))
    }

    async fn heartbeat(
        &self,
        request: Request<wire::HeartbeatRequest>,
    ) -> Result<Response<wire::HeartbeatResponse>, Status> {
        let it = request.into_inner();
        let broker = BrokerId(it.caller.as_ref().map_or(-1, |caller| caller.node_id));
        self.pass(FaultKind::Heartbeats, broker, Direction::In).await?;
        let caller = self.welcome_as(|id| Claimant::RunningBroker(BrokerId(id)), it.caller.as_ref());
        if let Ok(caller) = &caller {
            let applied = (it.metadata_offset >= 0).then_some(MetadataOffset(it.metadata_offset));
            self.note(caller, it.broker_epoch, applied);
        }
        let is_of_this_cluster = caller.is_ok();
        let registered_epoch = || self.shared.picture.load().image.broker(broker).map(|it| it.epoch.0);
        let response = self.beat(caller, &it).await.unwrap_or_else(|refused| wire::HeartbeatResponse {
            status: Some(refused),
            registered_epoch: registered_epoch().filter(|_| is_of_this_cluster),
            ..wire::HeartbeatResponse::default()
        });
        self.pass(FaultKind::Heartbeats, broker, Direction::Out).await?;
        Ok(Response::new(response))
    }

    async fn alter_partition(
        &self,
        request: Request<wire::AlterPartitionRequest>,
    ) -> Result<Response<wire::AlterPartitionResponse>, Status> {
        let it = request.into_inner();
        let broker = BrokerId(it.caller.as_ref().map_or(-1, |caller| caller.node_id));
        self.pass(FaultKind::Isr, broker, Direction::In).await?;
        let response = match self.alter(self.welcome(it.caller.as_ref()), it).await {
            Ok(results) => wire::AlterPartitionResponse { status: self.fine(), results },
            Err(refused) => wire::AlterPartitionResponse { status: Some(refused), results: Vec::new() },
        };
        self.pass(FaultKind::Isr, broker, Direction::Out).await?;
        Ok(Response::new(response))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<wire::AllocateProducerIdsRequest>,
    ) -> Result<Response<wire::AllocateProducerIdsResponse>, Status> {
        Ok(Response::new(match self.allocate(request.into_inner()).await {
            Ok((first_id, count)) => {
                wire::AllocateProducerIdsResponse { status: self.fine(), first_id, count }
            }
            Err(refused) => {
                wire::AllocateProducerIdsResponse { status: Some(refused), first_id: -1, count: 0 }
            }
        }))
    }

    async fn administer(
        &self,
        request: Request<wire::AdminRequest>,
    ) -> Result<Response<wire::AdminResponse>, Status> {
        let request_id = header(&request, REQUEST_ID_HEADER);
        Ok(Response::new(match self.carry_out(request.into_inner(), request_id).await {
            Ok((response, throttle_time_ms)) => {
                wire::AdminResponse { status: self.fine(), throttle_time_ms, answer: Some(response) }
            }
            Err(refused) => wire::AdminResponse { status: Some(refused), ..Default::default() },
        }))
    }

    async fn confirm_metadata(
        &self,
        request: Request<wire::ConfirmMetadataRequest>,
    ) -> Result<Response<wire::ConfirmMetadataResponse>, Status> {
        let it = request.into_inner();
        let status = match self.welcome(it.caller.as_ref()) {
            Ok(_) if self.shared.may_be_left_behind() => self.stalled(NOT_EXECUTED),
            Ok(caller) if self.shared.picture.load().quorum.role != RoleName::Leader => {
                if let Some(active) = it.unreachable_controller.map(ControllerId) {
                    self.queue.put(Work::Unreachable { broker: caller.broker, active });
                }
                self.status(ErrorCode::NotController, "this controller does not lead the quorum")
            }
            Ok(caller) => {
                let offset = MetadataOffset(it.offset);
                self.shared.confirmed.send_modify(|confirmed| {
                    confirmed.insert(caller.broker, offset);
                });
                self.status(ErrorCode::None, "")
            }
            Err(refused) => refused,
        };
        Ok(Response::new(wire::ConfirmMetadataResponse { status: Some(status) }))
    }

    type FollowMetadataStream = ReceiverStream<Result<wire::MetadataChunk, Status>>;

    async fn follow_metadata(
        &self,
        request: Request<wire::FollowMetadataRequest>,
    ) -> Result<Response<Self::FollowMetadataStream>, Status> {
        let it = request.get_ref();
        let (chunks, stream) = mpsc::channel(FEED_QUEUE);
        match self.welcome(it.caller.as_ref()) {
            Ok(caller) => {
                let cursor = Cursor {
                    next: MetadataOffset(it.from_offset.max(0)),
                    last_term: header(&request, LAST_TERM_HEADER).map(Term),
                    last_checksum: header(&request, LAST_CHECKSUM_HEADER),
                    opened: self.shared.clock.mono(),
                };
                let (shared, shutdown) = (Arc::clone(&self.shared), self.shutdown.clone());
                tokio::spawn(async move {
                    let feeding = feed_stream::feed(shared, caller.broker, cursor, chunks);
                    tokio::select! { () = feeding => {} () = shutdown.wait() => {} }
                });
            }
            Err(refused) => {
                let body = Some(wire::metadata_chunk::Body::Refused(refused));
                // The channel is new and empty.
                let _fits = chunks.try_send(Ok(wire::MetadataChunk { body }));
            }
        }
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}
