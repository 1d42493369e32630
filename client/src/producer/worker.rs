//! The per-broker task that sends Produce requests in order and reports their results.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicId, Uuid, WallMs};
use minikafka_wire::produce::{PartitionData, PartitionResponse, ProduceRequest, ProduceResponse, TopicData};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::accumulator::Job;
use super::batch::Batch;
use super::completion::{BatchResponse, Done};
use super::rules::Rules;
use crate::config::Acks;
use crate::connection::{Connection, OwnLane};
use crate::coordinator::TransactionProtocol;
use crate::error::{BrokerError, Error};
use crate::metadata::{ClusterView, LeaderHint, broker_from_wire, node};
use crate::shared::Shared;

/// First version of Produce that names topics by id.
const FIRST_WITH_IDS: i16 = 13;
/// The broker's timeout is shorter by this fraction, so that `REQUEST_TIMED_OUT` arrives before the client
/// times out.
const MARGIN_PART: u32 = 10;
const MAX_MARGIN: Duration = Duration::from_secs(1);

/// A completed request and the leader hints in its response.
pub(crate) type Report = (Done, Vec<LeaderHint>);

/// Serves one broker until the sender is gone.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    rules: Rules,
    lane: Arc<OwnLane>,
    jobs: mpsc::Receiver<Job>,
    reports: mpsc::Sender<Report>,
) {
    let (shared, rules, lane, reports) = (&shared, &rules, &lane, &reports);
    let started = stream::unfold((jobs, None), |(mut jobs, mut last)| async move {
        let job = jobs.recv().await?;
        let broker = job.broker;
        let begun = start(shared, rules, lane, job, &mut last).await;
        Some((begun.map_err(|batches| Done { broker, batches }), (jobs, last)))
    });
    let report = |begun| async move {
        let report = match begun {
            Ok(begun) => finish(begun, rules).await,
            Err(done) => (done, Vec::new()),
        };
        // The sender is gone only when the producer was closed.
        let _ = reports.send(report).await;
    };
    // Responses are awaited concurrently with the next requests.
    started.for_each_concurrent(None, report).await;
}

enum Waiting {
    ResponseSlot(crate::connection::Begun<ProduceRequest>),
    /// With acks=0 there is no response.
    Nothing,
}

struct Begun {
    broker: BrokerId,
    batches: Vec<Batch>,
    /// Batches abandoned before they were sent.
    late: Vec<(Batch, BatchResponse)>,
    waiting: Waiting,
    /// Whether the response identifies topics by id.
    by_id: bool,
}

type NotBegun = Vec<(Batch, BatchResponse)>;

fn all(batches: Vec<Batch>, reported: &BatchResponse) -> NotBegun {
    batches.into_iter().map(|batch| (batch, reported.clone())).collect()
}

async fn start(
    shared: &Shared,
    rules: &Rules,
    lane: &OwnLane,
    job: Job,
    last: &mut Option<Arc<Connection>>,
) -> Result<Begun, NotBegun> {
    let Job { broker, mut batches, deadline } = job;
    let connection = match connect(shared, rules, lane, broker, last).await {
        Ok(connection) => connection,
        Err(error) => return Err(all(batches, &BatchResponse::NotSent(error))),
    };
    // From here on the batches may be stored. Hold back those that were abandoned in the meantime.
    let late = batches.extract_if(.., |batch| !batch.outcome.mark_sent()).collect();
    let mut late = all(late, &BatchResponse::NotSent(Error::Closed));
    if batches.is_empty() {
        return Err(late);
    }
    let with_ids = set_topic_ids(&shared.metadata_cache.view(), &mut batches);
    let version = match version(connection, rules, with_ids) {
        Ok(version) => version,
        Err(error) => {
            late.extend(all(batches, &BatchResponse::NotSent(error)));
            return Err(late);
        }
    };
    let request = match request(rules, &shared.config.transactional_id, &mut batches, deadline) {
        Ok(request) => request,
        Err(reason) => {
            late.extend(all(batches, &BatchResponse::Unsendable(reason)));
            return Err(late);
        }
    };
    let begun = if rules.acks == Acks::None {
        let reported = connection.send_without_response(version, &request, rules.request_timeout).await;
        reported.map(|()| Waiting::Nothing).map_err(BatchResponse::NoAnswer)
    } else {
        connection.begin(version, &request).await.map(Waiting::ResponseSlot).map_err(BatchResponse::NotSent)
    };
    match begun {
        Ok(waiting) => Ok(Begun { broker, batches, late, waiting, by_id: version >= FIRST_WITH_IDS }),
        Err(reported) => {
            late.extend(all(batches, &reported));
            Err(late)
        }
    }
}

/// Returns the connection of the last request, or opens one if that is closed or the broker has moved.
async fn connect<'a>(
    shared: &Shared,
    rules: &Rules,
    lane: &OwnLane,
    broker: BrokerId,
    last: &'a mut Option<Arc<Connection>>,
) -> Result<&'a Connection, Error> {
    if last.as_ref().is_some_and(|connection| connection.is_closed()) {
        // With acks=0, a closed connection is the only sign of a leader change.
        shared.metadata_cache.refresh();
    }
    let is_current = |connection: &mut Arc<Connection>| {
        let view = shared.metadata_cache.view();
        !connection.is_closed()
            && view.brokers.get(&broker).is_some_and(|it| it.address == *connection.address())
    };
    if let Some(connection) = last.take_if(is_current) {
        return Ok(last.insert(connection));
    }
    let connecting = tokio::time::timeout(rules.request_timeout, shared.broker(broker, lane.lane()));
    let connection = Box::pin(connecting).await.map_err(|_| Error::TimedOut {
        what: format!("connecting to broker {broker}"),
        after: rules.request_timeout,
        last: None,
    })??;
    Ok(last.insert(connection))
}

/// Groups the batches by topic and gives each its topic's id. Returns whether all ids are known.
fn set_topic_ids(view: &ClusterView, batches: &mut [Batch]) -> bool {
    batches.sort_by(|a, b| a.topic.cmp(&b.topic));
    for batches in batches.chunk_by_mut(|a, b| a.topic == b.topic) {
        let id = view.topic(&batches[0].topic).and_then(|it| it.id).map_or(Uuid::ZERO, |TopicId(id)| id);
        batches.iter_mut().for_each(|batch| batch.topic_id = id);
    }
    batches.iter().all(|batch| batch.topic_id != Uuid::ZERO)
}

fn version(connection: &Connection, rules: &Rules, with_ids: bool) -> Result<i16, Error> {
    let most = rules.transactions.map_or(i16::MAX, TransactionProtocol::max_produce_version);
    connection.version_of::<ProduceRequest>(if with_ids { most } else { most.min(FIRST_WITH_IDS - 1) })
}

fn request(
    rules: &Rules,
    transactional_id: &str,
    batches: &mut [Batch],
    deadline: Instant,
) -> Result<ProduceRequest, String> {
    let mut topic_data = Vec::new();
    for batches in batches.chunk_by_mut(|a, b| a.topic == b.topic) {
        let mut partition_data = Vec::with_capacity(batches.len());
        for batch in &mut *batches {
            if rules.transactions.is_some() {
                batch.set_transactional();
            }
            let records = Some(batch.encode(rules.compression)?);
            partition_data.push(PartitionData { index: batch.partition.0, records });
        }
        topic_data.push(TopicData {
            name: batches[0].topic.to_string(),
            topic_id: batches[0].topic_id,
            partition_data,
        });
    }
    let timeout = broker_timeout(rules, deadline, Instant::now());
    Ok(ProduceRequest {
        transactional_id: rules.transactions.map(|_| transactional_id.to_owned()),
        acks: rules.acks.code(),
        timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
        topic_data,
    })
}

fn margin(rules: &Rules) -> Duration {
    (rules.request_timeout / MARGIN_PART).min(MAX_MARGIN)
}

/// How long the broker may wait for the ISR. It should respond before the request or delivery times out.
fn broker_timeout(rules: &Rules, deadline: Instant, now: Instant) -> Duration {
    let left = rules.request_timeout.min(deadline.saturating_duration_since(now));
    left.saturating_sub(margin(rules)).max(Duration::from_millis(1))
}

async fn finish(begun: Begun, rules: &Rules) -> Report {
    let Begun { broker, batches, late, waiting, by_id } = begun;
    let (mut done, hints) = match waiting {
        Waiting::Nothing => {
            let stored = BatchResponse::Stored { base: None, append_time: None };
            (Done { broker, batches: all(batches, &stored) }, Vec::new())
        }
        Waiting::ResponseSlot(response) => {
            // Even after the delivery deadline, the response is needed to update the sequences.
            match response.finish(rules.request_timeout + margin(rules)).await {
                Ok(response) => interpret_response(broker, batches, response, by_id),
                Err(error) => {
                    (Done { broker, batches: all(batches, &BatchResponse::NoAnswer(error)) }, Vec::new())
                }
            }
        }
    };
    done.batches.extend(late);
    (done, hints)
}

fn interpret_response(
    broker: BrokerId,
    batches: Vec<Batch>,
    response: ProduceResponse,
    by_id: bool,
) -> Report {
    let ProduceResponse { responses: mut topics, node_endpoints, .. } = response;
    topics.sort_unstable_by(|a, b| (a.topic_id, &a.name).cmp(&(b.topic_id, &b.name)));
    topics.iter_mut().for_each(|topic| topic.partition_responses.sort_unstable_by_key(|it| it.index));
    let find = |batch: &Batch| {
        let key = if by_id { (batch.topic_id, "") } else { (Uuid::ZERO, &*batch.topic) };
        let topic = topics.binary_search_by(|it| (it.topic_id, &*it.name).cmp(&key)).ok()?;
        let partitions = &topics[topic].partition_responses;
        Some(partitions[partitions.binary_search_by_key(&batch.partition.0, |it| it.index).ok()?].clone())
    };
    let mut hints = Vec::new();
    let batches = batches.into_iter().map(|batch| {
        let Some(response) = find(&batch) else { return (batch, BatchResponse::NoAnswer(left_out(broker))) };
        let current = &response.current_leader;
        if let Some(leader) = node(current.leader_id)
            && current.leader_epoch >= 0
        {
            let endpoint = node_endpoints.iter().find(|it| it.node_id == leader.0);
            hints.push(LeaderHint {
                topic: batch.topic.to_string(),
                partition: batch.partition,
                leader,
                epoch: LeaderEpoch(current.leader_epoch),
                broker: endpoint
                    .and_then(|it| broker_from_wire(it.node_id, &it.host, it.port, it.rack.as_deref())),
            });
        }
        (batch, verdict(response))
    });
    (Done { broker, batches: batches.collect() }, hints)
}

fn left_out(broker: BrokerId) -> Error {
    let message = Some(format!("the response from broker {broker} omits this partition"));
    let error = BrokerError::from_wire(ErrorCode::UnknownServerError.code(), message);
    Error::broker("a write", error.expect("not zero"))
}

fn verdict(response: PartitionResponse) -> BatchResponse {
    let base = (response.base_offset >= 0).then_some(Offset(response.base_offset));
    let records: Vec<String> = response
        .record_errors
        .iter()
        .filter_map(|record| {
            let message = record.batch_index_error_message.as_ref()?;
            Some(format!("record {}: {message}", record.batch_index))
        })
        .collect();
    let message = match (response.error_message, records.is_empty()) {
        (message, true) => message,
        (None, false) => Some(records.join("; ")),
        (Some(message), false) => Some(format!("{message} ({})", records.join("; "))),
    };
    match BrokerError::from_wire(response.error_code, message) {
        None => {
            let append_time =
                (response.log_append_time_ms >= 0).then_some(WallMs(response.log_append_time_ms));
            BatchResponse::Stored { base, append_time }
        }
        Some(error) => BatchResponse::Refused { error, base },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ClientConfig;

    #[tokio::test]
    async fn the_broker_is_given_less_time_than_we_wait() {
        let rules = Rules::of(&ClientConfig::default());
        let now = Instant::now();
        let far = now + Duration::from_secs(120);
        assert_eq!(broker_timeout(&rules, far, now), Duration::from_secs(29));
        let near = now + Duration::from_secs(5);
        assert_eq!(
            broker_timeout(&rules, near, now),
            Duration::from_secs(4),
            "the delivery deadline is near"
        );
        assert_eq!(broker_timeout(&rules, now, now), Duration::from_millis(1));
    }
}
