//! Produce: validates the payloads and `acks` of the request, then appends to each partition independently.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use minikafka_model::acl::Operation;
use minikafka_model::batch::BatchHeader;
use minikafka_model::{BrokerId, ErrorCode, Offset, TopicPartition};
use minikafka_node::Clock;
use minikafka_replication::{Acks, ProduceDone, ProduceRefusal, VerificationGuard, Written};
use minikafka_transaction::Producer;
use minikafka_wire::produce::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionResponse, ProduceRequest, ProduceResponse, RecordError,
    TopicResponse,
};
use tokio::sync::oneshot;

use crate::coordinator::{TransactionCoordinator, TransactionalWrite};
use crate::diagnostics::{Activity, Diagnostics, FailedWrite};
use crate::error_code::HasErrorCode;
use crate::kafka::authorization::Access;
use crate::kafka::batch_budget::BatchBudget;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::{ClusterView, is_internal, topic_key};
use crate::kafka::item_limit::Items;
use crate::kafka::offload::{Offload, TIME_SLICE, Work};
use crate::kafka::payload::{Payload, payload};
use crate::kafka::reply::{CloseReason, Reply, Responder};
use crate::metadata_cache::MetadataCache;
use crate::partition::Partition;
use crate::replica_manager::{ReplicaManager, WriteOutcome, WriteStart};

/// First version with `CurrentLeader` and `NodeEndpoints` (KIP-951).
const SENDS_LEADERS: i16 = 10;
/// First version whose clients handle TRANSACTION_ABORTABLE.
const KNOWS_ABORTABLE: i16 = 11;
/// First version that adds its partitions to the transaction (KIP-890).
const TRANSACTION_V2: i16 = 12;
const BY_ID: i16 = 13;
/// First version that may carry zstd.
const ZSTD: i16 = 7;
/// The most topics and partitions in a request that is handled on a network thread.
const MAX_INLINE_ITEMS: usize = 4096;

/// The components that Produce requests use.
#[derive(Debug)]
pub(crate) struct ProduceHandler {
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) clock: Clock,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) diagnostics: Arc<Diagnostics>,
}

/// The progress of one partition.
struct Slot {
    topic: usize,
    index: i32,
    at: Option<TopicPartition>,
    state: State,
}

enum State {
    /// Passed all checks so far.
    Payload(Bytes, Option<VerificationGuard>),
    Failed(ErrorCode, Option<String>),
    Ended(WriteOutcome),
    Waiting(oneshot::Receiver<ProduceDone>),
}

impl State {
    fn code(&self) -> ErrorCode {
        match self {
            State::Failed(code, _) => *code,
            State::Ended(outcome) => outcome.code(),
            State::Payload(..) | State::Waiting(_) => ErrorCode::None,
        }
    }

    /// Describes the failure for logs and events.
    fn why(&self) -> String {
        match self {
            State::Failed(_, Some(message)) => message.clone(),
            State::Failed(code, None) => reason(*code).to_owned(),
            State::Ended(outcome) => outcome.to_string(),
            State::Payload(..) | State::Waiting(_) => String::new(),
        }
    }
}

/// Describes a validation error that has no message on the wire.
const fn reason(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            "there is no such topic or partition"
        }
        ErrorCode::InvalidTopicException => "clients cannot write to internal topics",
        ErrorCode::TopicAuthorizationFailed => "the client has no Write permission on the topic",
        ErrorCode::InvalidRequiredAcks => "acks must be 0, 1 or -1",
        ErrorCode::InvalidRecord => "the payload is not exactly one v2 record batch",
        ErrorCode::UnsupportedCompressionType => "zstd needs version 7 of Produce",
        ErrorCode::TransactionalIdAuthorizationFailed => {
            "a transactional batch needs a transactional id on which the client has Write"
        }
        ErrorCode::InvalidProducerIdMapping => "the producer id does not belong to the transactional id",
        ErrorCode::InvalidProducerEpoch => "the producer was fenced, or its transaction has ended",
        ErrorCode::TransactionAbortable => "the partition is not part of an ongoing transaction",
        ErrorCode::ConcurrentTransactions => "the producer's previous transaction is still completing",
        ErrorCode::NotLeaderOrFollower => "this broker does not lead the partition, or is stopping",
        ErrorCode::KafkaStorageError => "the replica is offline",
        _ => "the request is invalid",
    }
}

/// Whether a client gives up on a batch after this error. It retries the others, or recovers from them.
const fn is_final(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidTimestamp
            | ErrorCode::InvalidRequiredAcks
            | ErrorCode::InvalidTopicException
            | ErrorCode::UnsupportedCompressionType
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
    )
}

/// Appends the batches. The response waits for the acknowledgements that `acks` requires.
pub(crate) fn handle(
    request: ProduceRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<ProduceHandler>,
) -> Result<Reply, CloseReason> {
    if request.items() <= MAX_INLINE_ITEMS {
        return begin(request, responder, client, access, handler);
    }
    let (client, access, handler) = (client.clone(), access.cloned(), Arc::clone(handler));
    Ok(Reply::Deferred(Box::pin(async move {
        let (offloaded, _permit) = client.offload.start(Work::Request).await;
        Ok(begin(request, responder, &client, access.as_ref(), &handler)?.holding(offloaded))
    })))
}

fn begin(
    request: ProduceRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<ProduceHandler>,
) -> Result<Reply, CloseReason> {
    let (image, listener) = (handler.metadata.image(), &client.listener);
    let view = ClusterView { image: &image, listener };
    let (acks, timeout_ms) = (request.acks, request.timeout_ms);
    let names: Vec<(String, minikafka_model::Uuid)> =
        request.topic_data.iter().map(|topic| (topic.name.clone(), topic.topic_id)).collect();
    let transactional_id = request.transactional_id.clone();
    let slots = validate(request, responder.version, &view, access);
    let idempotent = slots.iter().find_map(|slot| match &slot.state {
        State::Payload(records, _) => Some(BatchHeader::parse(records).ok()?.producer_id.is_some()),
        _ => None,
    });
    let topics = names.iter().map(|(name, id)| view.topic_name(name, *id));
    client.activity.produces(topics, acks, idempotent, transactional_id.as_deref());
    let acks = match acks {
        0 => Some(Acks::None),
        1 => Some(Acks::Leader),
        -1 => Some(Acks::All),
        _ => None,
    };
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let builder = ResponseBuilder {
        responder,
        names,
        listener: Arc::clone(listener),
        activity: client.activity.clone(),
        handler: Arc::clone(handler),
    };
    let size = |slot: &Slot| if let State::Payload(records, _) = &slot.state { records.len() } else { 0 };
    let budget = BatchBudget::new(slots.iter().map(size).sum());
    let mut appends = Appends { slots, next: 0, acks, timeout, budget, builder };
    let Some(id) = transactional_id.filter(|_| acks.is_some()) else { return appends.start(&client.offload) };
    let offload = client.offload.clone();
    Ok(Reply::Deferred(Box::pin(async move {
        verify(&mut appends.slots, id, responder.version, &appends.builder.handler.transactions).await;
        appends.start(&offload)
    })))
}

/// Gives each transactional batch its guard, or fails it.
async fn verify(
    slots: &mut [Slot],
    transactional_id: String,
    version: i16,
    coordinator: &TransactionCoordinator,
) {
    let (mut states, mut producers, mut batches) = (Vec::new(), Vec::new(), Vec::new());
    for slot in slots {
        if let (Some(at), State::Payload(records, _)) = (slot.at, &slot.state)
            && let Ok(header) = BatchHeader::parse(records)
            && header.is_transactional()
        {
            states.push(&mut slot.state);
            producers.push(Producer::new(header.producer_id.map_or(-1, |id| id.0), header.producer_epoch.0));
            batches.push((at, header.base_sequence));
        }
    }
    producers.dedup();
    let guards = if let [producer] = producers[..] {
        let (v2, knows_abortable) = (version >= TRANSACTION_V2, version >= KNOWS_ABORTABLE);
        coordinator
            .verify(TransactionalWrite { transactional_id, producer, batches, v2, knows_abortable })
            .await
    } else {
        vec![Err(ErrorCode::InvalidProducerIdMapping); batches.len()]
    };
    for (state, result) in states.into_iter().zip(guards) {
        match result {
            Err(code) => *state = unverified(code),
            Ok(granted) => {
                if let State::Payload(_, guard) = state {
                    *guard = Some(granted);
                }
            }
        }
    }
}

fn unverified(code: ErrorCode) -> State {
    let (code, message) = match code {
        // Every client retries this code, and keeps its metadata.
        ErrorCode::CoordinatorNotAvailable => {
            (ErrorCode::NotEnoughReplicas, "The transaction coordinator cannot confirm the write yet.")
        }
        ErrorCode::InvalidTxnState => (code, "Partition was not added to the transaction"),
        _ => return State::Failed(code, None),
    };
    State::Failed(code, Some(message.to_owned()))
}

/// Validates and appends the batches of a request, in order.
struct Appends {
    slots: Vec<Slot>,
    /// The slots before this one are done.
    next: usize,
    acks: Option<Acks>,
    timeout: Duration,
    budget: BatchBudget,
    builder: ResponseBuilder,
}

impl Appends {
    /// Appends what is cheap, and leaves the network thread for the rest.
    fn start(mut self, offload: &Offload) -> Result<Reply, CloseReason> {
        if self.append_for_one_slice(true) {
            return self.finish();
        }
        let offload = offload.clone();
        Ok(Reply::Deferred(Box::pin(async move {
            loop {
                // Other connections get their turn between two batches.
                let (offloaded, _permit) = offload.start(Work::Codec).await;
                if self.append_for_one_slice(false) {
                    return Ok(self.finish()?.holding(offloaded));
                }
            }
        })))
    }

    /// Returns whether all slots are done.
    fn append_for_one_slice(&mut self, inline: bool) -> bool {
        let started = Instant::now();
        while self.append_next(inline) && self.next < self.slots.len() && started.elapsed() < TIME_SLICE {}
        self.next == self.slots.len()
    }

    /// Returns false if there is no next slot, or if its batch is too expensive to validate `inline`.
    fn append_next(&mut self, inline: bool) -> bool {
        let (Some(slot), handler) = (self.slots.get_mut(self.next), &self.builder.handler) else {
            return false;
        };
        if let State::Payload(records, guard) = &mut slot.state {
            slot.state = match (self.acks, slot.at.and_then(|at| handler.replicas.get(at))) {
                (None, _) => State::Failed(ErrorCode::InvalidRequiredAcks, None),
                (_, None) => State::Ended(WriteOutcome::NotHosted),
                (Some(acks), Some(hosted)) => {
                    let (batch, rules) = (std::mem::take(records), hosted.settings().rules);
                    let validated = if inline {
                        match self.budget.check_inline(batch, &rules, handler.clock.wall()) {
                            Ok(validated) => Ok(validated),
                            Err(batch) => {
                                *records = batch;
                                return false;
                            }
                        }
                    } else {
                        self.budget.check(batch, &rules, handler.clock.wall())
                    };
                    let write =
                        |batch| handler.replicas.write_verified(&hosted, batch, acks, self.timeout, *guard);
                    match validated.map(write) {
                        Ok(WriteStart::Done(outcome)) => State::Ended(outcome),
                        Ok(WriteStart::Waiting(waiting)) => State::Waiting(waiting),
                        Err(over) => State::Failed(ErrorCode::MessageTooLarge, Some(over.to_string())),
                    }
                }
            };
        }
        self.next += 1;
        true
    }

    fn finish(self) -> Result<Reply, CloseReason> {
        let Appends { slots, acks, builder, .. } = self;
        let responder = builder.responder;
        if acks == Some(Acks::None) {
            return builder.finish_without_response(&slots);
        }
        if slots.iter().any(|slot| matches!(slot.state, State::Waiting(_))) {
            return Ok(responder.later(builder.wait(slots)));
        }
        let done = slots.into_iter().map(|slot| builder.ended(slot)).collect();
        responder.now(&builder.response(done))
    }
}

/// Runs the checks that need no replica, in Kafka's order.
fn validate(
    request: ProduceRequest,
    version: i16,
    view: &ClusterView<'_>,
    access: Option<&Access>,
) -> Vec<Slot> {
    let mut slots = Vec::new();
    let mut scan =
        TransactionScan { known_id: request.transactional_id.is_some(), open: true, refused: None };
    for (topic, data) in request.topic_data.into_iter().enumerate() {
        let key = topic_key(version >= BY_ID, &data.name, data.topic_id);
        let allowed = access.map_or(Ok(()), |access| access.topic_by_key(Operation::Write, &key));
        for partition in data.partition_data {
            let at = allowed.and_then(|()| view.partition(&key, partition.index));
            let payload = payload(partition.records);
            scan.inspect(&payload);
            let state = match (at, payload) {
                (Err(code), _) => State::Failed(code, None),
                (Ok(_), Payload::Batch(records, header)) => {
                    if version < ZSTD && header.is_unknown_codec() {
                        scan.refuse(ErrorCode::UnknownServerError, None);
                        State::Failed(ErrorCode::UnknownServerError, None)
                    } else if version < ZSTD && header.is_zstd() {
                        State::Failed(ErrorCode::UnsupportedCompressionType, None)
                    } else if view.topic(&key).is_ok_and(|topic| is_internal(&topic.name)) {
                        State::Failed(ErrorCode::InvalidTopicException, None)
                    } else {
                        State::Payload(records, None)
                    }
                }
                (Ok(_), Payload::Invalid) => State::Failed(ErrorCode::InvalidRecord, None),
                (Ok(_), Payload::Corrupt(message) | Payload::Unreadable(message)) => {
                    State::Failed(ErrorCode::CorruptMessage, Some(message))
                }
            };
            slots.push(Slot { topic, index: partition.index, at: at.ok(), state });
        }
    }
    refuse_repeated(&mut slots);
    if let Some((code, message)) = scan.refused {
        slots.iter_mut().for_each(|slot| slot.state = State::Failed(code, message.clone()));
    }
    slots
}

/// Before any other check, Kafka scans the first batch of each payload until it finds a transactional one. An
/// unreadable payload during that scan fails the entire request.
struct TransactionScan {
    known_id: bool,
    /// Whether the scan is still running.
    open: bool,
    refused: Option<(ErrorCode, Option<String>)>,
}

impl TransactionScan {
    fn inspect(&mut self, payload: &Payload) {
        if !self.open {
            return;
        }
        match payload {
            Payload::Unreadable(message) => {
                self.open = false;
                // Overrides errors of earlier partitions, because Kafka scans before it checks them.
                self.refused = Some((ErrorCode::CorruptMessage, Some(message.clone())));
            }
            Payload::Batch(_, header) if header.is_transactional() => {
                self.open = false;
                if !self.known_id {
                    self.refused = Some((ErrorCode::TransactionalIdAuthorizationFailed, None));
                }
            }
            Payload::Batch(..) | Payload::Invalid | Payload::Corrupt(_) => {}
        }
    }

    /// Fails the entire request, unless it has already failed.
    fn refuse(&mut self, code: ErrorCode, message: Option<String>) {
        self.refused.get_or_insert((code, message));
    }
}

/// Rejects all entries of a partition that appears twice. Kafka silently drops the earlier records instead.
fn refuse_repeated(slots: &mut [Slot]) {
    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<TopicPartition> =
        slots.iter().filter_map(|slot| slot.at).filter(|at| !seen.insert(*at)).collect();
    for slot in slots.iter_mut().filter(|slot| slot.at.is_some_and(|at| repeated.contains(&at))) {
        let message = "The same partition appears more than once in this request.".to_owned();
        slot.state = State::Failed(ErrorCode::InvalidRecord, Some(message));
    }
}

fn failed(code: ErrorCode, message: Option<String>) -> PartitionResponse {
    PartitionResponse {
        error_code: code.code(),
        base_offset: -1,
        error_message: message,
        ..PartitionResponse::default()
    }
}

fn written(code: ErrorCode, written: &Written) -> PartitionResponse {
    PartitionResponse {
        error_code: code.code(),
        base_offset: written.base_offset.0,
        log_append_time_ms: written.log_append_time.map_or(-1, |time| time.0),
        log_start_offset: written.log_start_offset.0,
        ..PartitionResponse::default()
    }
}

fn partition_response(outcome: &WriteOutcome, partition: &dyn Display) -> PartitionResponse {
    let code = outcome.code();
    match outcome {
        WriteOutcome::Written(it) => written(code, it),
        WriteOutcome::Waited(done) => written(code, &done.written()),
        WriteOutcome::NotHosted | WriteOutcome::TransactionRefused(_) => failed(code, None),
        WriteOutcome::Refused(refusal) => match refusal {
            ProduceRefusal::NotEnoughReplicas(few) => failed(code, Some(few.to_string())),
            ProduceRefusal::Batch(refusal) => PartitionResponse {
                record_errors: refusal.record_errors(partition).into_iter().map(record_error).collect(),
                error_message: refusal.error_message(partition),
                ..failed(code, None)
            },
            ProduceRefusal::Producer { log_start_offset, .. } => {
                with_log_start(failed(code, None), *log_start_offset)
            }
            ProduceRefusal::NotWritten { why } => failed(code, Some(why.clone())),
            ProduceRefusal::NotServed(_) | ProduceRefusal::LargerThanSegment { .. } => failed(code, None),
        },
    }
}

fn with_log_start(response: PartitionResponse, log_start: Offset) -> PartitionResponse {
    PartitionResponse { log_start_offset: log_start.0, ..response }
}

fn record_error((index, message): (i32, String)) -> RecordError {
    RecordError { batch_index: index, batch_index_error_message: Some(message) }
}

/// Builds the response.
struct ResponseBuilder {
    responder: Responder,
    names: Vec<(String, minikafka_model::Uuid)>,
    listener: Arc<str>,
    activity: Activity,
    handler: Arc<ProduceHandler>,
}

impl ResponseBuilder {
    fn ended(&self, slot: Slot) -> (usize, Option<TopicPartition>, PartitionResponse) {
        self.report_failure(&slot);
        let response = match slot.state {
            State::Failed(code, message) => failed(code, message),
            State::Ended(outcome) => {
                // Record errors contain the topic name even if the request used an id.
                let hosted = slot.at.and_then(|at| self.handler.replicas.get(at));
                let name = hosted.as_ref().map_or(self.names[slot.topic].0.as_str(), |hosted| &hosted.topic);
                let mut response = partition_response(&outcome, &format_args!("{name}-{}", slot.index));
                if let Some(hosted) = &hosted {
                    response.error_message = self.explained(hosted, &outcome, response.error_message);
                }
                match (&outcome, hosted.as_ref().and_then(|hosted| hosted.lock().replica.bounds())) {
                    // Errors found inside a batch include the log start offset.
                    (WriteOutcome::Refused(ProduceRefusal::Batch(refusal)), Some(bounds))
                        if refusal.shows_log_start() =>
                    {
                        with_log_start(response, bounds.log_start)
                    }
                    _ => response,
                }
            }
            State::Payload(..) | State::Waiting(_) => failed(ErrorCode::UnknownServerError, None),
        };
        (slot.topic, slot.at, PartitionResponse { index: slot.index, ..response })
    }

    /// Finishes an acks=0 request. There is no response, so an error is signalled by closing the connection.
    fn finish_without_response(&self, slots: &[Slot]) -> Result<Reply, CloseReason> {
        let Some(slot) = slots.iter().find(|slot| slot.state.code() != ErrorCode::None) else {
            return Ok(Reply::Nothing);
        };
        self.report_failure(slot);
        Err(CloseReason::AcksZero(format!("partition {}: {}", slot.index, slot.state.code())))
    }

    fn report_failure(&self, slot: &Slot) {
        let code = slot.state.code();
        if code == ErrorCode::None {
            return;
        }
        // Events contain the topic name even if the request used an id.
        let hosted = slot.at.and_then(|at| self.handler.replicas.get(at));
        let topic = hosted.as_ref().map_or(self.names[slot.topic].0.as_str(), |hosted| &hosted.topic);
        let failed = FailedWrite { topic, partition: slot.index, hosted: hosted.as_deref(), code };
        self.handler.diagnostics.write_failed(&failed, || slot.state.why());
        if is_final(code) {
            self.activity.write_failed(topic, slot.index, code, || slot.state.why());
        }
    }

    /// Names the lagging replicas in a timeout. Timeouts and NOT_ENOUGH_REPLICAS also mention unreachable
    /// controllers, because the ISR cannot change without them.
    fn explained(
        &self,
        hosted: &Partition,
        outcome: &WriteOutcome,
        message: Option<String>,
    ) -> Option<String> {
        let message = match outcome {
            WriteOutcome::Waited(ProduceDone::TimedOut(written)) => {
                let now = self.handler.clock.mono();
                let late = hosted.lock().replica.explain_uncommitted(now, written.last_offset);
                late.map(|late| format!("Not committed in time: {late}."))
            }
            WriteOutcome::Refused(ProduceRefusal::NotEnoughReplicas(_)) => message,
            _ => return message,
        };
        let silent = self.handler.diagnostics.silent_controllers().map(|silent| format!(" {silent}"));
        message.map(|message| message + &silent.unwrap_or_default())
    }

    async fn wait(self, slots: Vec<Slot>) -> ProduceResponse {
        let mut done = Vec::with_capacity(slots.len());
        for mut slot in slots {
            if let State::Waiting(waiting) = slot.state {
                slot.state = match waiting.await {
                    Ok(outcome) => State::Ended(WriteOutcome::Waited(outcome)),
                    // The sender is dropped only when the broker stops.
                    Err(_) => State::Failed(ErrorCode::NotLeaderOrFollower, None),
                };
            }
            done.push(self.ended(slot));
        }
        self.response(done)
    }

    fn response(&self, done: Vec<(usize, Option<TopicPartition>, PartitionResponse)>) -> ProduceResponse {
        let image = self.handler.metadata.load();
        let view = ClusterView { image: &image, listener: &self.listener };
        let mut responses: Vec<TopicResponse> = self
            .names
            .iter()
            .map(|(name, id)| TopicResponse {
                name: name.clone(),
                topic_id: *id,
                partition_responses: Vec::new(),
            })
            .collect();
        // A duplicate topic gets a single response entry.
        let mut places = BTreeMap::new();
        let place: Vec<usize> =
            self.names.iter().enumerate().map(|(at, name)| *places.entry(name).or_insert(at)).collect();
        let (mut leaders, mut seen) = (BTreeSet::new(), BTreeSet::new());
        for (topic, at, mut response) in done {
            // So does a duplicate partition, to which nothing was written.
            if !seen.insert((place[topic], response.index)) {
                continue;
            }
            if self.responder.version >= SENDS_LEADERS
                && response.error_code == ErrorCode::NotLeaderOrFollower.code()
                && let Some((leader, epoch)) = at.and_then(|at| view.leader(at))
            {
                response.current_leader = LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 };
                leaders.insert(leader);
            }
            responses[place[topic]].partition_responses.push(response);
        }
        // As in Kafka, topics without partitions are omitted.
        responses.retain(|topic| !topic.partition_responses.is_empty());
        let node_endpoints = leaders.into_iter().filter_map(|id| endpoint(&view, id)).collect();
        ProduceResponse { responses, node_endpoints, ..ProduceResponse::default() }
    }
}

fn endpoint(view: &ClusterView<'_>, id: BrokerId) -> Option<NodeEndpoint> {
    let (broker, at) = view.endpoint(id)?;
    Some(NodeEndpoint {
        node_id: id.0,
        host: at.host.clone(),
        port: i32::from(at.port),
        rack: broker.rack.clone(),
    })
}
