//! The gRPC service for brokers (`cluster.proto`). Commands are queued for the Raft thread; reads of
//! published state are served directly.
//!
//! The RPC handlers are at the end of the file. They report a refusal as a Kafka error code in the response's
//! `status`, and fail with a gRPC error only for a fault that a test has injected.
//!
//! The handlers run on the network thread, so they keep running while the Raft thread is *stalled*, usually
//! by a hung disk. The published state may then still say that this controller leads, although the other
//! voters have elected a new leader. `Shared::may_be_left_behind` detects this case, and the handlers respond
//! with NOT_CONTROLLER so that the broker tries another controller.

use std::sync::Arc;
use std::time::Duration;

use minikafka_control::{Command, Response as ControlResponse};
use minikafka_metadata::check_release;
use minikafka_model::{
    BrokerEpoch, BrokerId, ControllerId, DirectoryId, ErrorCode, MetadataOffset, Mono, Term, WallMs,
};
use minikafka_node::{Direction, FaultKind, Shutdown, WarningLimiter};
use minikafka_proto::cluster::admin_response;
use minikafka_proto::cluster::cluster_server::Cluster;
use minikafka_proto::{
    LAST_CHECKSUM_HEADER, LAST_TERM_HEADER, PROTOCOL_LEVEL, REQUEST_ID_HEADER, cluster as wire,
    decode_founding, encode_founding,
};
use minikafka_quorum::{Claimant, CommandError, Cursor};
use minikafka_raft::{RoleName, VoterChange, VoterStatus};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::admin_codec::{self, Operation};
use crate::peers::MAX_REFUSALS_LOGGED;
use crate::shared::{Contact, Reply, Shared, Work, WorkQueue};
use crate::{cluster_codec as codec, feed_stream};

/// The timeout of a command whose caller sets none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// The upper bound on a command's timeout.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);
/// How long an admin response waits for brokers to apply the change: about 100 times the usual delay.
const PROPAGATION_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a waiting command checks that the Raft thread still runs.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The most metadata chunks that wait to be sent to one broker.
const FEED_QUEUE_CAPACITY: usize = 16;
/// Kafka's value for a time, an offset, a producer id or an epoch that is not known.
const UNKNOWN: i64 = -1;

/// Serves requests from brokers.
#[derive(Debug, Clone)]
pub(crate) struct ClusterService {
    shared: Arc<Shared>,
    queue: WorkQueue,
    shutdown: Shutdown,
    refusals: Arc<WarningLimiter>,
}

/// The validated sender of a request.
struct Caller {
    broker: BrokerId,
    directory: DirectoryId,
}

/// The status of a request that has failed.
type ErrorStatus = wire::Status;

impl ClusterService {
    pub(crate) fn new(shared: Arc<Shared>, queue: WorkQueue, shutdown: Shutdown) -> ClusterService {
        ClusterService {
            shared,
            queue,
            shutdown,
            refusals: Arc::new(WarningLimiter::new(MAX_REFUSALS_LOGGED, 1)),
        }
    }

    /// Builds a response status, which always includes the active controller if it is known.
    fn status(&self, code: ErrorCode, message: impl Into<String>) -> wire::Status {
        let published = self.shared.published.load();
        let leader = published.quorum.leader;
        wire::Status {
            error_code: code.code().into(),
            message: message.into(),
            active_controller: leader.map(|id| id.0),
            active_endpoint: leader.map(|id| self.shared.addresses.endpoint(id)).unwrap_or_default(),
            term: published.quorum.term.0,
            ..wire::Status::default()
        }
    }

    fn ok_status(&self) -> Option<wire::Status> {
        Some(self.status(ErrorCode::None, ""))
    }

    /// Validates the sender of any request but a heartbeat. See [`Self::check_caller_as`].
    fn check_caller(&self, caller: Option<&wire::Caller>) -> Result<Caller, ErrorStatus> {
        self.check_caller_as(Claimant::Node, caller)
    }

    /// Checks that the caller runs a recent release, and has this controller's protocol level, cluster id and
    /// founding. The error message gives the values of both sides.
    ///
    /// A cluster is *founded* when its voters all start with empty directories. That can happen twice under
    /// the same cluster id, and the founding tells the two clusters apart. A caller of another founding is
    /// remembered for the diagnostics. `claimant` builds that record from the node id, and says what kind of
    /// node the caller is, for example a broker that sends heartbeats.
    fn check_caller_as(
        &self,
        claimant: fn(i32) -> Claimant,
        caller: Option<&wire::Caller>,
    ) -> Result<Caller, ErrorStatus> {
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
        if let Err(why) = check_release(codec::max_level(Some(caller))) {
            let text = format!("node {them} is too old: {why}");
            self.refusals.warn(&text, &text);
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
        // Unlike other statuses, this one does not name the active controller. The caller would follow that
        // redirect to another controller of a cluster to which it does not belong.
        self.shared.check_founding(claimant(them), founding).map_err(|message| wire::Status {
            error_code: ErrorCode::InconsistentClusterId.code().into(),
            message,
            founding: encode_founding(self.shared.identity.founding()),
            ..wire::Status::default()
        })?;
        if founding.is_some() && self.shared.identity.founding().is_none() {
            // The caller belongs to a founded cluster, but this controller has no metadata. It may be about
            // to found a second cluster, which must not handle the request.
            return Err(
                self.not_executed(ErrorCode::NotController, &format!("controller {us} has no metadata yet"))
            );
        }

        let directory =
            codec::directory(&caller.directory_id).map_err(|reason| self.invalid_request(&reason))?;
        Ok(Caller { broker: BrokerId(them), directory })
    }

    fn command_error(&self, CommandError { code, message, not_executed }: CommandError) -> ErrorStatus {
        wire::Status { not_executed, ..self.status(code, message) }
    }

    fn not_executed(&self, code: ErrorCode, cause: &str) -> ErrorStatus {
        self.command_error(CommandError::not_executed(code, cause))
    }

    fn invalid_request(&self, reason: &str) -> ErrorStatus {
        self.status(ErrorCode::InvalidRequest, reason)
    }

    /// Sends a command to the engine and waits for its response.
    async fn execute(&self, command: Command, timeout: Duration) -> Result<ControlResponse, ErrorStatus> {
        self.submit(timeout, |deadline, reply| {
            Work::Command(minikafka_quorum::Request { command, deadline, reply })
        })
        .await
    }

    /// Queues work for the Raft thread, and waits for the outcome. `build_work` receives the deadline and the
    /// reply channel to put into the work item.
    ///
    /// The Raft thread enforces the deadline. Since it cannot do that while it is stalled, the wait also ends
    /// at a stall, provided that there are other voters to which the broker can turn.
    async fn submit(
        &self,
        timeout: Duration,
        build_work: impl FnOnce(Mono, Reply) -> Work,
    ) -> Result<ControlResponse, ErrorStatus> {
        if self.shared.may_be_left_behind() {
            return Err(self.stalled_error());
        }

        let deadline = self.shared.clock.mono().after(timeout.min(MAX_TIMEOUT));
        let (reply, response_receiver) = oneshot::channel();
        let is_queued = self.queue.try_send(build_work(deadline, reply));
        if !is_queued {
            return Err(self
                .not_executed(ErrorCode::RequestTimedOut, "the controller is overloaded or shutting down"));
        }

        let outcome = tokio::select! {
            biased;
            outcome = response_receiver => outcome,
            () = self.wait_for_stall() => {
                let text = format!("controller {} is stalled; the outcome is unknown", self.shared.id);
                return Err(self.status(ErrorCode::NotController, text));
            }
        };
        match outcome {
            Ok(Ok(ControlResponse::Refused(refusal))) => {
                Err(self.status(refusal.code, refusal.message.unwrap_or_default()))
            }
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(self.command_error(error)),
            Err(_) => Err(self
                .status(ErrorCode::NotController, "the controller is shutting down; the outcome is unknown")),
        }
    }

    /// Completes once the Raft thread is stalled and there are other voters, which may elect a new leader.
    async fn wait_for_stall(&self) {
        while !self.shared.may_be_left_behind() {
            tokio::time::sleep(STALL_CHECK_INTERVAL).await;
        }
    }

    /// The error of a controller that is too stalled to begin a request. NOT_CONTROLLER makes the broker try the
    /// next controller.
    fn stalled_error(&self) -> ErrorStatus {
        self.not_executed(ErrorCode::NotController, &format!("controller {} is stalled", self.shared.id))
    }

    /// Applies injected faults to a request (`In`) or a response (`Out`). Fails if one drops the message.
    async fn apply_faults(
        &self,
        kind: FaultKind,
        broker: BrokerId,
        direction: Direction,
    ) -> Result<(), Status> {
        let passed = self.shared.faults.pass_as_controller(kind, broker.0, direction).await;
        passed.map_err(|blocked| Status::unavailable(blocked.to_string()))
    }

    /// Records a heartbeat before it is queued, so that a busy Raft thread does not fence a live broker.
    fn record_contact(&self, caller: &Caller, epoch: i64, applied: Option<MetadataOffset>) {
        let now = self.shared.clock.now();
        self.shared.record_contact(
            caller.broker,
            Contact {
                epoch: BrokerEpoch(epoch),
                term: self.shared.published.load().quorum.term,
                at: now.mono,
                wall: now.wall,
                directory: caller.directory,
                applied,
                caught_up: None,
            },
        );
    }

    /// Logs a response whose type does not match its command, which is a bug, and builds the refusal.
    fn wrong_response(&self, response: &ControlResponse) -> wire::Status {
        tracing::error!("the engine's response does not match the request type: {response:?}");
        self.status(ErrorCode::UnknownServerError, "the controller produced a response of the wrong type")
    }

    /// Registers a broker, and returns its broker epoch.
    async fn handle_registration(&self, request: wire::RegisterBrokerRequest) -> Result<i64, ErrorStatus> {
        let caller = self.check_caller(request.caller.as_ref())?;
        let timeout = timeout_or_default(request.timeout_ms);
        let command = codec::decode_registration(caller.broker, &self.shared.cluster, request)
            .map_err(|reason| self.invalid_request(&reason))?;

        match self.execute(Command::RegisterBroker(command), timeout).await? {
            ControlResponse::Registered(epoch) => Ok(epoch.0),
            other => Err(self.wrong_response(&other)),
        }
    }

    async fn handle_heartbeat(
        &self,
        caller: &Caller,
        request: &wire::HeartbeatRequest,
    ) -> Result<wire::HeartbeatResponse, ErrorStatus> {
        self.record_contact(caller, request.broker_epoch, codec::applied_offset(request));
        let command = codec::decode_heartbeat(caller.broker, request)
            .map_err(|reason| self.invalid_request(&reason))?;

        match self.execute(Command::Heartbeat(command), DEFAULT_TIMEOUT).await? {
            ControlResponse::Heartbeat(reply) => Ok(wire::HeartbeatResponse {
                status: self.ok_status(),
                is_caught_up: reply.caught_up,
                is_fenced: reply.fenced,
                should_shut_down: reply.should_shut_down,
                probe_request: reply.probe_request.map(Into::into),
                registered_epoch: None,
            }),
            other => Err(self.wrong_response(&other)),
        }
    }

    async fn handle_alter_partition(
        &self,
        request: wire::AlterPartitionRequest,
    ) -> Result<Vec<wire::AlterPartitionResult>, ErrorStatus> {
        let caller = self.check_caller(request.caller.as_ref())?;
        let command = codec::decode_alter_partition(caller.broker, request)
            .map_err(|reason| self.invalid_request(&reason))?;

        match self.execute(Command::AlterPartition(command), DEFAULT_TIMEOUT).await? {
            ControlResponse::AlteredPartitions(results) => {
                Ok(results.into_iter().map(codec::encode_altered_partition).collect())
            }
            other => Err(self.wrong_response(&other)),
        }
    }

    /// Reserves a block of producer ids for a broker. Returns the first id and the number of ids.
    async fn allocate_id_block(
        &self,
        request: wire::AllocateProducerIdsRequest,
    ) -> Result<(i64, i32), ErrorStatus> {
        let caller = self.check_caller(request.caller.as_ref())?;
        let epoch = BrokerEpoch(request.broker_epoch);
        let from = minikafka_control::BrokerIdentity { broker: caller.broker, epoch };

        match self.execute(Command::AllocateProducerIds(from), DEFAULT_TIMEOUT).await? {
            ControlResponse::ProducerIds { first, count } => {
                Ok((first.0, i32::try_from(count).unwrap_or(i32::MAX)))
            }
            other => Err(self.wrong_response(&other)),
        }
    }

    /// Executes an admin request. Returns the result and the client's throttle time in milliseconds.
    async fn handle_admin(
        &self,
        request: wire::AdminRequest,
        request_id: Option<u64>,
    ) -> Result<(admin_response::Answer, i32), ErrorStatus> {
        self.check_caller(request.caller.as_ref())?;
        let command = request.command.ok_or_else(|| self.invalid_request("the request has no command"))?;
        let timeout = timeout_or_default(request.timeout_ms);
        let operation = admin_codec::decode_request(command, request_id)
            .map_err(|reason| self.invalid_request(&reason))?;

        let response = match operation {
            Operation::Command(command) => {
                self.execute(admin_codec::on_behalf_of(request.client, command), timeout).await?
            }
            Operation::ChangeVoters(change) => self.change_voters(&change, timeout).await?,
            Operation::DescribeQuorum => {
                return Ok((admin_response::Answer::QuorumState(self.describe_quorum()?), 0));
            }
        };
        let (response, throttle_time_ms) = admin_codec::without_throttle_time(response);

        // Delay the response until the brokers have applied the change. A client that has created a topic may
        // ask any broker about it next, and that broker should already know the topic.
        self.shared.wait_for_brokers_to_apply(PROPAGATION_TIMEOUT).await;

        let response = admin_codec::encode_response(response).map_err(|other| self.wrong_response(&other))?;
        Ok((response, throttle_time_ms))
    }

    /// Adds or removes one voter.
    async fn change_voters(
        &self,
        request: &wire::ChangeVoters,
        timeout: Duration,
    ) -> Result<ControlResponse, ErrorStatus> {
        let id = ControllerId(request.voter_id);
        let requested =
            codec::directory(&request.directory_id).map_err(|reason| self.invalid_request(&reason))?;

        // Admin tools take the voter's directory id from `meta.properties`. On a node that is both broker and
        // controller, that file may hold only the broker's directory id. So if the request names the
        // directory of the broker with this id, it is ignored, and the voter is identified by its node id
        // alone.
        let broker_directory =
            self.shared.contacts.lock().get(&BrokerId(id.0)).map(|contact| contact.directory);
        let directory = if broker_directory == Some(requested) { None } else { Some(requested) };

        let change = if request.remove {
            VoterChange::Remove { id, directory }
        } else {
            VoterChange::Add { id, directory }
        };
        let outcome =
            self.submit(timeout, |deadline, reply| Work::ChangeVoters { change, deadline, reply }).await;

        // If a response was lost, the broker sends the request again, although the change may have been made.
        // The retry then fails with VOTER_NOT_FOUND or DUPLICATE_VOTER, which is reported as a success.
        let is_voter = self.shared.addresses.voters().contains_key(&id);
        let is_done = if request.remove { !is_voter } else { is_voter };
        let repeat_error = if request.remove { ErrorCode::VoterNotFound } else { ErrorCode::DuplicateVoter };
        match outcome {
            Err(refused)
                if request.resent && is_done && refused.error_code == i32::from(repeat_error.code()) =>
            {
                Ok(ControlResponse::ChangedVoters)
            }
            outcome => outcome,
        }
    }

    /// Serves DescribeQuorum from the published state. Only the leader knows the others' progress.
    fn describe_quorum(&self) -> Result<wire::QuorumState, ErrorStatus> {
        let published = self.shared.published.load();
        let now = self.shared.clock.now();
        let quorum = &published.quorum;
        if self.shared.may_be_left_behind() {
            return Err(self.stalled_error());
        }
        if quorum.role != RoleName::Leader {
            return Err(self.status(ErrorCode::NotController, "this controller does not lead the quorum"));
        }

        let timestamp =
            |time: Option<Mono>| time.map_or(UNKNOWN, |time| to_wall_clock(now.wall, now.mono, time).0);
        let describe_controller = |voter: &VoterStatus| {
            let is_self = voter.id == quorum.id;
            wire::QuorumReplica {
                node_id: voter.id.0,
                directory_id: voter.directory.map(|id| codec::id_bytes(id.0)).unwrap_or_default(),
                log_end_offset: if is_self {
                    quorum.log_end.0
                } else {
                    voter.match_end.map_or(UNKNOWN, |end| end.0)
                },
                last_fetch_ms: if is_self { now.wall.0 } else { timestamp(voter.last_contact) },
                last_caught_up_ms: if is_self { now.wall.0 } else { timestamp(voter.last_caught_up) },
                endpoint: self.shared.addresses.endpoint(voter.id),
            }
        };

        // As in Kafka, brokers are listed as observers. A combined node is listed once, as a controller.
        let contacts = self.shared.contacts.lock();
        let mut observers: Vec<_> = quorum.observers.iter().map(describe_controller).collect();
        for (broker, contact) in contacts.iter() {
            let is_registered = published.image.broker(*broker).is_some();
            let mut controllers = quorum.voters.iter().chain(&quorum.observers);
            let is_listed_as_controller = controllers.any(|controller| controller.id.0 == broker.0);
            if is_registered && !is_listed_as_controller {
                observers.push(describe_broker(*broker, contact));
            }
        }

        Ok(wire::QuorumState {
            leader: quorum.id.0,
            term: quorum.term.0,
            high_watermark: quorum.committed.0,
            voters: quorum.voters.iter().map(describe_controller).collect(),
            observers,
        })
    }
}

/// A broker as an observer of the quorum. Its last heartbeat stands in for its last fetch.
fn describe_broker(broker: BrokerId, contact: &Contact) -> wire::QuorumReplica {
    wire::QuorumReplica {
        node_id: broker.0,
        directory_id: codec::id_bytes(contact.directory.0),
        log_end_offset: contact.applied.map_or(0, |applied| applied.0 + 1),
        last_fetch_ms: contact.wall.0,
        last_caught_up_ms: contact.caught_up.map_or(UNKNOWN, |time| time.0),
        endpoint: String::new(),
    }
}

/// The id that a caller gives for itself, or -1 if the request has no caller. It is used to match injected
/// faults before the caller has been validated.
fn unchecked_broker_id(caller: Option<&wire::Caller>) -> BrokerId {
    BrokerId(caller.map_or(-1, |caller| caller.node_id))
}

/// Parses a gRPC header. Returns `None` if it is missing or malformed.
fn header<T: std::str::FromStr, M>(request: &Request<M>, name: &str) -> Option<T> {
    request.metadata().get(name)?.to_str().ok()?.parse().ok()
}

/// Converts the past time `at` to the wall clock, given the present on both clocks.
fn to_wall_clock(wall_now: WallMs, now: Mono, at: Mono) -> WallMs {
    let age_ms = i64::try_from(now.since(at).as_millis()).unwrap_or(0);
    WallMs(wall_now.0 - age_ms)
}

/// The timeout of a request, or [`DEFAULT_TIMEOUT`] if it is zero or negative.
fn timeout_or_default(timeout_ms: i64) -> Duration {
    match u64::try_from(timeout_ms) {
        Ok(millis) if millis > 0 => Duration::from_millis(millis),
        _ => DEFAULT_TIMEOUT,
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn register_broker(
        &self,
        request: Request<wire::RegisterBrokerRequest>,
    ) -> Result<Response<wire::RegisterBrokerResponse>, Status> {
        let request = request.into_inner();
        let broker = unchecked_broker_id(request.caller.as_ref());
        self.apply_faults(FaultKind::Heartbeats, broker, Direction::In).await?;

        let response = match self.handle_registration(request).await {
            Ok(broker_epoch) => wire::RegisterBrokerResponse { status: self.ok_status(), broker_epoch },
            Err(refused) => wire::RegisterBrokerResponse { status: Some(refused), broker_epoch: UNKNOWN },
        };

        self.apply_faults(FaultKind::Heartbeats, broker, Direction::Out).await?;
        Ok(Response::new(response))
    }

    async fn heartbeat(
        &self,
        request: Request<wire::HeartbeatRequest>,
    ) -> Result<Response<wire::HeartbeatResponse>, Status> {
        let request = request.into_inner();
        let broker = unchecked_broker_id(request.caller.as_ref());
        self.apply_faults(FaultKind::Heartbeats, broker, Direction::In).await?;

        let caller =
            self.check_caller_as(|id| Claimant::RunningBroker(BrokerId(id)), request.caller.as_ref());
        let response = match caller {
            Ok(caller) => self.handle_heartbeat(&caller, &request).await.unwrap_or_else(|refused| {
                // Report the broker epoch that is registered for this id. By comparing it with its own, the
                // broker sees whether another process has registered in its place.
                let registered_epoch = self
                    .shared
                    .published
                    .load()
                    .image
                    .broker(broker)
                    .map(|registration| registration.epoch.0);
                wire::HeartbeatResponse { status: Some(refused), registered_epoch, ..Default::default() }
            }),
            // Omit the registered epoch, because the caller may belong to another cluster.
            Err(refused) => wire::HeartbeatResponse { status: Some(refused), ..Default::default() },
        };

        self.apply_faults(FaultKind::Heartbeats, broker, Direction::Out).await?;
        Ok(Response::new(response))
    }

    async fn alter_partition(
        &self,
        request: Request<wire::AlterPartitionRequest>,
    ) -> Result<Response<wire::AlterPartitionResponse>, Status> {
        let request = request.into_inner();
        let broker = unchecked_broker_id(request.caller.as_ref());
        self.apply_faults(FaultKind::Isr, broker, Direction::In).await?;

        let response = match self.handle_alter_partition(request).await {
            Ok(results) => wire::AlterPartitionResponse { status: self.ok_status(), results },
            Err(refused) => wire::AlterPartitionResponse { status: Some(refused), results: Vec::new() },
        };

        self.apply_faults(FaultKind::Isr, broker, Direction::Out).await?;
        Ok(Response::new(response))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<wire::AllocateProducerIdsRequest>,
    ) -> Result<Response<wire::AllocateProducerIdsResponse>, Status> {
        Ok(Response::new(match self.allocate_id_block(request.into_inner()).await {
            Ok((first_id, count)) => {
                wire::AllocateProducerIdsResponse { status: self.ok_status(), first_id, count }
            }
            Err(refused) => {
                wire::AllocateProducerIdsResponse { status: Some(refused), first_id: UNKNOWN, count: 0 }
            }
        }))
    }

    async fn administer(
        &self,
        request: Request<wire::AdminRequest>,
    ) -> Result<Response<wire::AdminResponse>, Status> {
        let request_id = header(&request, REQUEST_ID_HEADER);
        Ok(Response::new(match self.handle_admin(request.into_inner(), request_id).await {
            Ok((response, throttle_time_ms)) => {
                wire::AdminResponse { status: self.ok_status(), throttle_time_ms, answer: Some(response) }
            }
            Err(refused) => wire::AdminResponse { status: Some(refused), ..Default::default() },
        }))
    }

    /// Receives the offset up to which a broker has applied the metadata. The leader records it, because
    /// admin responses are delayed until all brokers have applied their change.
    ///
    /// The request has a second use. A broker that cannot reach the active controller sends it to every
    /// voter, with `unreachable_controller` set. A standby refuses the request, but passes the report to its
    /// engine, which may decide to take over the leadership.
    async fn confirm_metadata(
        &self,
        request: Request<wire::ConfirmMetadataRequest>,
    ) -> Result<Response<wire::ConfirmMetadataResponse>, Status> {
        let request = request.into_inner();
        let status = match self.check_caller(request.caller.as_ref()) {
            Ok(_) if self.shared.may_be_left_behind() => self.stalled_error(),
            Ok(caller) if self.shared.published.load().quorum.role != RoleName::Leader => {
                if let Some(active) = request.unreachable_controller.map(ControllerId) {
                    self.queue.try_send(Work::Unreachable { broker: caller.broker, active });
                }
                self.status(ErrorCode::NotController, "this controller does not lead the quorum")
            }
            Ok(caller) => {
                let offset = MetadataOffset(request.offset);
                let published = self.shared.published.load();
                self.shared.confirmed.send_modify(|confirmed| {
                    confirmed.retain(|id, _| published.image.broker(*id).is_some());
                    confirmed.insert(caller.broker, offset);
                });
                self.status(ErrorCode::None, "")
            }
            Err(refused) => refused,
        };
        Ok(Response::new(wire::ConfirmMetadataResponse { status: Some(status) }))
    }

    type FollowMetadataStream = ReceiverStream<Result<wire::MetadataChunk, Status>>;

    /// Opens a stream of committed metadata, which a standby also serves. A refused caller gets a stream
    /// whose only message is the refusal.
    async fn follow_metadata(
        &self,
        request: Request<wire::FollowMetadataRequest>,
    ) -> Result<Response<Self::FollowMetadataStream>, Status> {
        let message = request.get_ref();
        let (chunks, stream) = mpsc::channel(FEED_QUEUE_CAPACITY);

        match self.check_caller(message.caller.as_ref()) {
            Ok(caller) => {
                let cursor = Cursor {
                    next: MetadataOffset(message.from_offset.max(0)),
                    last_term: header(&request, LAST_TERM_HEADER).map(Term),
                    last_checksum: header(&request, LAST_CHECKSUM_HEADER),
                    opened: self.shared.clock.mono(),
                };

                let shared = Arc::clone(&self.shared);
                let shutdown = self.shutdown.clone();
                tokio::spawn(async move {
                    let feeding = feed_stream::feed(shared, caller.broker, cursor, chunks);
                    tokio::select! { () = feeding => {} () = shutdown.wait() => {} }
                });
            }
            Err(refused) => {
                let body = Some(wire::metadata_chunk::Body::Refused(refused));
                // The channel is new and empty, so the message fits.
                let _fits = chunks.try_send(Ok(wire::MetadataChunk { body }));
            }
        }
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}
