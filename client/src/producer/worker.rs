//! The per-broker task that sends Produce requests in order and reports their results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, Uuid, WallMs};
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
use crate::metadata::{LeaderHint, broker_from_wire, node};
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
    mut jobs: mpsc::Receiver<Job>,
    reports: mpsc::Sender<Report>,
) {
    let mut last: Option<Arc<Connection>> = None;
    while let Some(job) = jobs.recv().await {
        let broker = job.broker;
        if last.as_ref().is_some_and(|connection| connection.is_closed()) {
            // With acks=0, a closed connection is the only sign of a leader change.
            shared.metadata_cache.refresh();
        }
        match start(&shared, &rules, &lane, job, &mut last).await {
            Ok(begun) => {
                // Await the response concurrently with the next request.
                tokio::spawn(finish(begun, rules, reports.clone()));
            }
            Err(batches) => {
                if reports.send((Done { broker, batches }, Vec::new())).await.is_err() {
                    return;
                }
            }
        }
    }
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
    names: BTreeMap<Uuid, String>,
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
    let Job { broker, batches, deadline } = job;
    let connecting = tokio::time::timeout(rules.request_timeout, shared.broker(broker, lane.lane()));
    let connection = match connecting.await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return Err(all(batches, &BatchResponse::NotSent(error))),
        Err(_) => {
            let what = format!("connecting to broker {broker}");
            let error = Error::TimedOut { what, after: rules.request_timeout, last: None };
            return Err(all(batches, &BatchResponse::NotSent(error)));
        }
    };
    *last = Some(Arc::clone(&connection));
    // From here on the batches may be stored. Hold back those that were abandoned in the meantime.
    let (mut batches, late): (Vec<Batch>, Vec<Batch>) =
        batches.into_iter().partition(|batch| batch.outcome.mark_sent());
    let mut late = all(late, &BatchResponse::NotSent(Error::Closed));
    if batches.is_empty() {
        return Err(late);
    }
    let ids = topic_ids(shared, &batches);
    let version = match version(&connection, rules, ids.is_some()) {
        Ok(version) => version,
        Err(error) => {
            late.extend(all(batches, &BatchResponse::NotSent(error)));
            return Err(late);
        }
    };
    let ids = ids.unwrap_or_default();
    let request = match request(rules, &shared.config.transactional_id, &mut batches, &ids, deadline) {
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
        Ok(waiting) => {
            let names = ids.into_iter().map(|(name, id)| (id, name)).collect();
            Ok(Begun { broker, batches, late, waiting, names })
        }
        Err(reported) => {
            late.extend(all(batches, &reported));
            Err(late)
        }
    }
}

/// The id of every topic, or `None` if one is not known.
fn topic_ids(shared: &Shared, batches: &[Batch]) -> Option<BTreeMap<String, Uuid>> {
    let view = shared.metadata_cache.view();
    let id = |batch: &Batch| {
        let TopicId(id) = view.topic(&batch.topic)?.id?;
        Some((batch.topic.to_string(), id))
    };
    batches.iter().map(id).collect()
}

fn version(connection: &Connection, rules: &Rules, with_ids: bool) -> Result<i16, Error> {
    let most = rules.transactions.map_or(i16::MAX, TransactionProtocol::max_produce_version);
    connection.version_of::<ProduceRequest>(if with_ids { most } else { most.min(FIRST_WITH_IDS - 1) })
}

fn request(
    rules: &Rules,
    transactional_id: &str,
    batches: &mut [Batch],
    ids: &BTreeMap<String, Uuid>,
    deadline: Instant,
) -> Result<ProduceRequest, String> {
    let mut topics: BTreeMap<Arc<str>, Vec<PartitionData>> = BTreeMap::new();
    for batch in batches.iter_mut() {
        if rules.transactions.is_some() {
            batch.set_transactional();
        }
        let records = Some(batch.encode(rules.compression)?);
        let data = PartitionData { index: batch.partition.0, records };
        topics.entry(batch.topic.clone()).or_default().push(data);
    }
    let topic_data = topics
        .into_iter()
        .map(|(name, partition_data)| TopicData {
            topic_id: ids.get(&*name).copied().unwrap_or(Uuid::ZERO),
            name: name.to_string(),
            partition_data,
        })
        .collect();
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

async fn finish(begun: Begun, rules: Rules, reports: mpsc::Sender<Report>) {
    let Begun { broker, batches, late, waiting, names } = begun;
    let (mut done, hints) = match waiting {
        Waiting::Nothing => {
            let stored = BatchResponse::Stored { base: None, append_time: None };
            (Done { broker, batches: all(batches, &stored) }, Vec::new())
        }
        Waiting::ResponseSlot(response) => {
            // Even after the delivery deadline, the response is needed to update the sequences.
            match response.finish(rules.request_timeout + margin(&rules)).await {
                Ok(response) => interpret_response(broker, batches, response, &names),
                Err(error) => {
                    (Done { broker, batches: all(batches, &BatchResponse::NoAnswer(error)) }, Vec::new())
                }
            }
        }
    };
    done.batches.extend(late);
    // The sender is gone only when the producer was closed.
    let _ = reports.send((done, hints)).await;
}

fn interpret_response(
    broker: BrokerId,
    batches: Vec<Batch>,
    response: ProduceResponse,
    names: &BTreeMap<Uuid, String>,
) -> Report {
    let brokers: Vec<_> = response
        .node_endpoints
        .iter()
        .filter_map(|node| broker_from_wire(node.node_id, &node.host, node.port, node.rack.as_deref()))
        .collect();
    let mut reported: BTreeMap<(String, PartitionIndex), PartitionResponse> = BTreeMap::new();
    let mut hints = Vec::new();
    for topic in response.responses {
        let name = names.get(&topic.topic_id).cloned().unwrap_or(topic.name);
        for partition in topic.partition_responses {
            let index = PartitionIndex(partition.index);
            let current = &partition.current_leader;
            if let Some(leader) = node(current.leader_id)
                && current.leader_epoch >= 0
            {
                hints.push(LeaderHint {
                    topic: name.clone(),
                    partition: index,
                    leader,
                    epoch: LeaderEpoch(current.leader_epoch),
                    broker: brokers.iter().find(|known| known.id == leader).cloned(),
                });
            }
            reported.insert((name.clone(), index), partition);
        }
    }
    let batches = batches.into_iter().map(|batch| {
        let response = reported.remove(&(batch.topic.to_string(), batch.partition));
        let reported = response.map_or_else(|| BatchResponse::NoAnswer(left_out(broker)), verdict);
        (batch, reported)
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
