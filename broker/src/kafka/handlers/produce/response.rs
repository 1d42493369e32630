//! Turns the outcomes of a Produce request into its response, and reports the failures.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode, Offset};
use minikafka_replication::{ProduceDone, ProduceRefusal, Written};
use minikafka_wire::produce::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionResponse, ProduceResponse, RecordError, TopicResponse,
};

use super::ProduceHandler;
use super::slot::{Slot, State};
use crate::diagnostics::{Activity, FailedWrite, PendingWrite, WriteTerms};
use crate::error_code::HasErrorCode;
use crate::kafka::cluster_view::ClusterView;
use crate::kafka::reply::{CloseReason, Reply, Responder};
use crate::partition::Partition;
use crate::replica_manager::WriteOutcome;

/// First version with `CurrentLeader` and `NodeEndpoints` (KIP-951).
const SENDS_LEADERS: i16 = 10;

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
pub(super) struct ResponseBuilder {
    pub(super) responder: Responder,
    pub(super) topics: Vec<TopicResponse>,
    pub(super) terms: WriteTerms,
    pub(super) listener: Arc<str>,
    pub(super) activity: Activity,
    pub(super) handler: Arc<ProduceHandler>,
}

impl ResponseBuilder {
    fn partition(&self, slot: Slot) -> PartitionResponse {
        self.report_failure(&slot);
        let response = match slot.state {
            State::Failed(code, message) => failed(code, message),
            State::Ended(outcome) if outcome.code() == ErrorCode::None => partition_response(&outcome, &""),
            State::Ended(outcome) => {
                // Record errors contain the topic name even if the request used an id.
                let hosted = slot.at.and_then(|at| self.handler.replicas.get(at));
                let name =
                    hosted.as_ref().map_or(self.topics[slot.topic].name.as_str(), |hosted| &hosted.topic);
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
            State::Payload(_) | State::Held(_) | State::Waiting(_) => {
                failed(ErrorCode::UnknownServerError, None)
            }
        };
        PartitionResponse { index: slot.index, ..response }
    }

    /// Finishes an acks=0 request. There is no response, so an error is signalled by closing the connection.
    pub(super) fn finish_without_response(&self, slots: &[Slot]) -> Result<Reply, CloseReason> {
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
        let topic = hosted.as_ref().map_or(self.topics[slot.topic].name.as_str(), |hosted| &hosted.topic);
        let failed = FailedWrite { topic, partition: slot.index, hosted: hosted.as_deref(), code };
        self.handler.diagnostics.write_failed(&failed, || slot.state.why());
        if is_final(code) {
            self.activity.write_failed(topic, slot.index, code, || slot.state.why());
        } else if !topic.is_empty() {
            self.activity.write_retried(topic, slot.index, code, self.terms, || slot.state.why());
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

    /// Waits for the in-sync replicas. The connection first polls this in the request's turn and after its last
    /// append. The `timeout` of a batch that expires early counts from then.
    pub(super) async fn wait(self, mut slots: Vec<Slot>, timeout: Duration) -> ProduceResponse {
        let since = self.handler.clock.mono();
        let deadline = since.after(timeout);
        for slot in &mut slots {
            while let State::Waiting(delayed) = &mut slot.state {
                let done = match futures::poll!(&mut delayed.done) {
                    Poll::Ready(done) => done,
                    Poll::Pending => {
                        let _listed = slot.at.and_then(|at| {
                            self.activity.waits(PendingWrite { at, terms: self.terms, since })
                        });
                        (&mut delayed.done).await
                    }
                };
                slot.state = if let (Ok(ProduceDone::ExpiredEarly(written)), Some(at)) = (&done, slot.at) {
                    self.handler.replicas.resume_write(at, delayed, *written, deadline).into()
                } else if let Ok(outcome) = done {
                    State::Ended(WriteOutcome::Waited(outcome))
                } else {
                    // The sender is dropped only when the broker stops.
                    State::Failed(ErrorCode::NotLeaderOrFollower, None)
                };
            }
        }
        self.response(slots)
    }

    pub(super) fn response(mut self, slots: Vec<Slot>) -> ProduceResponse {
        let mut leaders = BTreeMap::new();
        for slot in slots {
            let (topic, at, mut response) = (slot.topic, slot.at, self.partition(slot));
            if self.responder.version >= SENDS_LEADERS
                && response.error_code == ErrorCode::NotLeaderOrFollower.code()
            {
                let view = ClusterView { image: &self.handler.metadata.load(), listener: &self.listener };
                if let Some((leader, epoch)) = at.and_then(|at| view.leader(at)) {
                    response.current_leader = LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 };
                    leaders.entry(leader).or_insert_with(|| endpoint(&view, leader));
                }
            }
            self.topics[topic].partition_responses.push(response);
        }
        // As in Kafka, topics without partitions are omitted.
        self.topics.retain(|topic| !topic.partition_responses.is_empty());
        let node_endpoints = leaders.into_values().flatten().collect();
        ProduceResponse { responses: self.topics, node_endpoints, ..ProduceResponse::default() }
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
