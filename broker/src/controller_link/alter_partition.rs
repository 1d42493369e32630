//! Sends ISR changes to the active controller (KIP-497). One AlterPartition request is in flight at a time,
//! and it batches the queued changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, PartitionEpoch, TopicPartition};
use minikafka_node::{Clock, FaultKind};
use minikafka_proto::cluster::{AlterPartitionItem, AlterPartitionRequest, AlterPartitionResult, IsrMember};
use minikafka_replication::{IsrProposal, IsrResponse};
use tokio::time::{Instant, sleep};

use super::controllers::{Client, Controllers, response_error, with_deadline};
use crate::replica_manager::ReplicaManager;
use crate::status::BrokerEpochCell;

/// Maximum number of changes per request.
const BATCH: usize = 1000;
/// Delay before resending changes after a retriable error.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Timeout of one request, including the search for the active controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends proposals until the broker stops.
pub(crate) async fn send_all(
    clock: Clock,
    replicas: Arc<ReplicaManager>,
    controllers: Arc<Controllers>,
    epoch: Arc<BrokerEpochCell>,
) {
    loop {
        if replicas.isr_queue.is_empty() {
            replicas.isr_queue.changed().await;
            continue;
        }
        let broker_epoch = epoch.registered().await;
        let batch = replicas.isr_queue.take(BATCH);
        if batch.is_empty() {
            continue;
        }
        let request = AlterPartitionRequest {
            caller: controllers.caller(),
            broker_epoch: broker_epoch.0,
            items: batch.iter().map(item).collect(),
        };
        let call = async |mut client: Client| {
            client.alter_partition(with_deadline(request.clone(), REQUEST_TIMEOUT)).await
        };
        let response = controllers.call(Some(FaultKind::Isr), Instant::now() + REQUEST_TIMEOUT, call).await;
        let results = match response {
            Ok(response) if response_error(response.status.as_ref()).is_none() => response.results,
            Ok(_) | Err(_) => Vec::new(),
        };
        let retry = complete_all(&replicas, clock.mono(), batch, &results);
        if retry {
            sleep(RETRY_BACKOFF).await;
        }
    }
}

fn item((at, proposal): (&TopicPartition, &IsrProposal)) -> AlterPartitionItem {
    AlterPartitionItem {
        topic_id: at.topic.0.to_bytes().to_vec().into(),
        partition: at.partition.0,
        leader_epoch: proposal.leader_epoch.0,
        partition_epoch: proposal.partition_epoch.0,
        new_isr: proposal
            .isr
            .iter()
            .map(|(broker, epoch)| IsrMember {
                broker_id: broker.0,
                broker_epoch: epoch.map(|epoch| epoch.0),
            })
            .collect(),
        recovering: false,
    }
}

/// Passes each result to its replica. A change without a result is retried. Returns whether any needs a
/// retry.
fn complete_all(
    replicas: &ReplicaManager,
    now: Mono,
    batch: BTreeMap<TopicPartition, IsrProposal>,
    results: &[AlterPartitionResult],
) -> bool {
    let results: BTreeMap<(&[u8], i32), &AlterPartitionResult> =
        results.iter().map(|it| ((&*it.topic_id, it.partition), it)).collect();
    let mut retry = false;
    for (at, proposal) in batch {
        let topic = at.topic.0.to_bytes();
        let result = results.get(&(&topic[..], at.partition.0)).copied();
        let response = result.map_or(IsrResponse::TryAgain, isr_result);
        retry |= response == IsrResponse::TryAgain;
        if let Some(hosted) = replicas.get(at) {
            replicas.deliver(&hosted, move |replica, out| {
                replica.handle_isr_response(now, &proposal, response, out);
            });
        }
    }
    retry
}

/// Converts the controller's result into an input for the leader.
fn isr_result(result: &AlterPartitionResult) -> IsrResponse {
    let code = i16::try_from(result.error_code).ok().and_then(ErrorCode::from_code);
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => IsrResponse::Accepted {
            isr: result.isr.iter().map(|id| BrokerId(*id)).collect(),
            leader_epoch: LeaderEpoch(result.leader_epoch),
            partition_epoch: PartitionEpoch(result.partition_epoch),
        },
        code => IsrResponse::of_code(code),
    }
}
