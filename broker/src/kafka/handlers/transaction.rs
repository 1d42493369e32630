//! AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.

use futures::FutureExt;
use futures::future::join_all;
use minikafka_model::ErrorCode;
use minikafka_model::topic::is_internal;
use minikafka_transaction::{AddMode, Body, Producer, Response};
use minikafka_wire::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use minikafka_wire::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, PartitionResult, TopicResult, Transaction,
    TransactionResult,
};
use minikafka_wire::end_txn::{EndTxnRequest, EndTxnResponse};

use crate::coordinator::{GroupCoordinator, TransactionCoordinator};
use crate::kafka::cluster_view::{ClusterView, TopicKey};

/// The first version of all three APIs that can fail with PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 2;

/// The first version of AddPartitionsToTxn that Kafka's brokers send instead of clients.
const FROM_BROKERS: i16 = 4;

/// The first version of EndTxn that returns a new epoch (KIP-890).
const END_V2: i16 = 5;

/// The `min_coordinator_epoch` that every coordinator satisfies.
const ANY_EPOCH: i32 = -1;

/// Returns the code to send. A client that does not know PRODUCER_FENCED gets INVALID_PRODUCER_EPOCH instead.
pub(super) fn wire_code(code: ErrorCode, knows_fenced: bool) -> i16 {
    match code {
        ErrorCode::ProducerFenced if !knows_fenced => ErrorCode::InvalidProducerEpoch.code(),
        code => code.code(),
    }
}

/// AddPartitionsToTxn. A client's request, which has a single transaction, is served as a batch of one.
pub(crate) fn add_partitions(
    mut request: AddPartitionsToTxnRequest,
    version: i16,
    view: &ClusterView<'_>,
    coordinator: &TransactionCoordinator,
) -> impl Future<Output = AddPartitionsToTxnResponse> + use<> {
    if version < FROM_BROKERS {
        request.transactions.push(Transaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        });
    }

    let adds = request.transactions.into_iter().map(|it| add(it, version, view, coordinator));
    join_all(adds).map(move |mut results| {
        let single = if version < FROM_BROKERS { results.pop() } else { None };
        AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: single.unwrap_or_default().topic_results,
            results_by_transaction: results,
            ..Default::default()
        }
    })
}

/// Adds all the partitions or none.
fn add(
    request: Transaction,
    version: i16,
    view: &ClusterView<'_>,
    coordinator: &TransactionCoordinator,
) -> impl Future<Output = TransactionResult> + use<> {
    let Transaction { transactional_id, producer_id, producer_epoch, verify_only, topics } = request;
    let mode = match version {
        ..FROM_BROKERS => AddMode::Explicit,
        _ if verify_only => AddMode::Verify,
        _ => AddMode::Implicit,
    };

    let mut resolved = Vec::new();
    for topic in &topics {
        let key = TopicKey::Name(topic.name.as_str().into());
        resolved.extend(topic.partitions.iter().map(|index| match mode {
            AddMode::Explicit if is_internal(&topic.name) => Err(ErrorCode::TopicAuthorizationFailed),
            _ => view.partition(&key, *index),
        }));
    }

    // If any partition has an error, nothing is submitted, and the others get OPERATION_NOT_ATTEMPTED.
    let all_valid: Option<Vec<_>> = resolved.iter().map(|it| it.ok()).collect();
    let submitted = all_valid.map(|partitions| {
        let producer = Producer::new(producer_id, producer_epoch);
        let body = Body::Add { producer, partitions, mode, min_coordinator_epoch: ANY_EPOCH };
        coordinator.submit(transactional_id.as_str().into(), body)
    });

    async move {
        let codes = match submitted {
            Some(response) => {
                response.await.and_then(Response::codes).unwrap_or_else(|code| vec![code; resolved.len()])
            }
            None => resolved.iter().map(|it| it.err().unwrap_or(ErrorCode::OperationNotAttempted)).collect(),
        };

        // The codes are in the order of the request.
        let mut codes = codes.into_iter().map(|code| wire_code(code, version >= KNOWS_FENCED));
        let result = |(partition_index, partition_error_code)| PartitionResult {
            partition_index,
            partition_error_code,
        };
        let topics = topics.into_iter().map(|topic| TopicResult {
            name: topic.name,
            results_by_partition: topic.partitions.into_iter().zip(&mut codes).map(result).collect(),
        });
        TransactionResult { transactional_id, topic_results: topics.collect() }
    }
}

/// AddOffsetsToTxn: adds the group's partition of the offsets topic to the transaction.
pub(crate) fn add_offsets(
    request: AddOffsetsToTxnRequest,
    version: i16,
    groups: &GroupCoordinator,
    coordinator: &TransactionCoordinator,
) -> impl Future<Output = AddOffsetsToTxnResponse> + use<> {
    let producer = Producer::new(request.producer_id, request.producer_epoch);
    let submitted = groups.partition_of(&request.group_id).map(|at| {
        let body = Body::Add {
            producer,
            partitions: vec![at],
            mode: AddMode::Explicit,
            min_coordinator_epoch: ANY_EPOCH,
        };
        coordinator.submit(request.transactional_id.into(), body)
    });
    // Nothing was submitted if the offsets topic is still being created. COORDINATOR_LOAD_IN_PROGRESS then
    // makes the client retry.
    async move { submitted.ok_or(ErrorCode::CoordinatorLoadInProgress)?.await?.codes() }.map(move |result| {
        let error_code = result.err().map_or(0, |code| wire_code(code, version >= KNOWS_FENCED));
        AddOffsetsToTxnResponse { error_code, ..Default::default() }
    })
}

/// EndTxn: commits or aborts the transaction, and returns the id and epoch that the producer uses next.
pub(crate) fn end(
    request: EndTxnRequest,
    version: i16,
    coordinator: &TransactionCoordinator,
) -> impl Future<Output = EndTxnResponse> + use<> {
    let producer = Producer::new(request.producer_id, request.producer_epoch);
    let body = Body::End { producer, commit: request.committed, v2: version >= END_V2 };
    coordinator.submit(request.transactional_id.into(), body).map(move |result| {
        match result.and_then(Response::producer) {
            Ok(next) => {
                EndTxnResponse { producer_id: next.id.0, producer_epoch: next.epoch.0, ..Default::default() }
            }
            Err(code) => {
                EndTxnResponse { error_code: wire_code(code, version >= KNOWS_FENCED), ..Default::default() }
            }
        }
    })
}
