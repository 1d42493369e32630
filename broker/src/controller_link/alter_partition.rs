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

use super::controllers::{Client, Controllers, decode_error_code, response_error, with_deadline};
use crate::replica_manager::ReplicaManager;
use crate::status::BrokerEpochCell;

/// Maximum number of changes per request.
const MAX_BATCH_SIZE: usize = 1000;
/// Delay before resending changes after a retriable error.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Timeout of one request, including the search for the active controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends the ISR changes that this broker's leaders propose, until the broker stops.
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
        let batch = replicas.isr_queue.take(MAX_BATCH_SIZE);
        if batch.is_empty() {
            continue;
        }

        let request = AlterPartitionRequest {
            caller: controllers.caller(),
            broker_epoch: broker_epoch.0,
            items: batch.iter().map(|(at, proposal)| request_item(at, proposal)).collect(),
        };
        let call = async |mut client: Client| {
            client.alter_partition(with_deadline(request.clone(), REQUEST_TIMEOUT)).await
        };
        // `FaultKind::Isr` selects the injected faults that apply to this call.
        let response = controllers.call(Some(FaultKind::Isr), Instant::now() + REQUEST_TIMEOUT, call).await;

        // A request that failed as a whole has no results, so all of its changes are retried.
        let results = match response {
            Ok(response) if response_error(response.status.as_ref()).is_none() => response.results,
            Ok(_) | Err(_) => Vec::new(),
        };
        let needs_retry = complete_all(&replicas, clock.mono(), batch, &results);
        if needs_retry {
            sleep(RETRY_BACKOFF).await;
        }
    }
}

/// Converts a leader's proposed ISR into its item of an AlterPartition request.
fn request_item(at: &TopicPartition, proposal: &IsrProposal) -> AlterPartitionItem {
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
        // A leader that proposes an ISR reports itself as recovered from any unclean election (KIP-704).
        recovering: false,
        releases: proposal.releases,
    }
}

/// Passes each result to its replica, and returns whether any change must be retried. A change without a
/// result is retried.
fn complete_all(
    replicas: &ReplicaManager,
    now: Mono,
    batch: BTreeMap<TopicPartition, IsrProposal>,
    results: &[AlterPartitionResult],
) -> bool {
    let results: BTreeMap<(&[u8], i32), &AlterPartitionResult> =
        results.iter().map(|it| ((&*it.topic_id, it.partition), it)).collect();

    let mut needs_retry = false;
    for (at, proposal) in batch {
        let topic = at.topic.0.to_bytes();
        let result = results.get(&(&topic[..], at.partition.0)).copied();
        let response = result.map_or(IsrResponse::TryAgain, isr_result);
        needs_retry |= response == IsrResponse::TryAgain;

        if let Some(hosted) = replicas.get(at) {
            replicas.deliver(&hosted, move |replica, out| {
                replica.handle_isr_response(now, &proposal, response, out);
            });
        }
    }
    needs_retry
}

/// Converts the controller's result into an input for the leader.
fn isr_result(result: &AlterPartitionResult) -> IsrResponse {
    match decode_error_code(result.error_code) {
        ErrorCode::None => IsrResponse::Accepted {
            isr: result.isr.iter().map(|id| BrokerId(*id)).collect(),
            leader_epoch: LeaderEpoch(result.leader_epoch),
            partition_epoch: PartitionEpoch(result.partition_epoch),
            is_below_min_isr: result.below_min_isr,
        },
        code => IsrResponse::of_code(code),
    }
}
