//! DescribeTransactions, ListTransactions and WriteTxnMarkers.

use std::collections::BTreeSet;
use std::future::ready;

use futures::FutureExt;
use futures::future::join_all;
use minikafka_group::compile_regex;
use minikafka_model::batch::Marker;
use minikafka_model::{ErrorCode, ProducerEpoch, ProducerId, WallMs};
use minikafka_transaction::{Transaction, TransactionState, validate_id};
use minikafka_wire::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction,
};
use minikafka_wire::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction,
};
use minikafka_wire::write_txn_markers::{
    MarkerResult, PartitionResult, RequestTopic, TopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::coordinator::TransactionCoordinator;
use crate::kafka::cluster_view::{ClusterView, TopicKey};

/// Kafka's transient states, which are valid filters that match nothing here.
const OTHER_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The start time of a transaction that has not started.
const NO_TIMESTAMP: i64 = -1;

/// DescribeTransactions: returns the state of each transactional id.
pub(crate) fn describe(
    mut request: DescribeTransactionsRequest,
    coordinator: &TransactionCoordinator,
) -> DescribeTransactionsResponse {
    // Drop repeated ids, or a small request could copy a long list of partitions until memory runs out.
    let mut seen = BTreeSet::new();
    request.transactional_ids.retain(|id| seen.insert(id.clone()));

    let described = |transaction: &Transaction| DescribedTransaction {
        transaction_state: transaction.state.name().to_owned(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started.map_or(NO_TIMESTAMP, |time| time.0),
        producer_id: transaction.producer.id.0,
        producer_epoch: transaction.producer.epoch.0,
        topics: transaction.topics(),
        ..Default::default()
    };
    let states = request.transactional_ids.into_iter().map(|id| {
        match validate_id(&id).and_then(|()| coordinator.read(&id, described)) {
            Ok(found) => DescribedTransaction { transactional_id: id, ..found },
            Err(code) => {
                DescribedTransaction { transactional_id: id, error_code: code.code(), ..Default::default() }
            }
        }
    });
    DescribeTransactionsResponse { transaction_states: states.collect(), ..Default::default() }
}

/// ListTransactions: lists this broker's transactions that pass all filters of the request.
pub(crate) fn list(
    request: ListTransactionsRequest,
    now: WallMs,
    coordinator: &TransactionCoordinator,
) -> ListTransactionsResponse {
    let failed = |code: ErrorCode| ListTransactionsResponse { error_code: code.code(), ..Default::default() };
    let pattern = request.transactional_id_pattern.filter(|it| !it.is_empty());
    let Ok(pattern) = pattern.as_deref().map(compile_regex).transpose() else {
        return failed(ErrorCode::InvalidRegularExpression);
    };

    // An empty filter selects every transaction, and so does a negative duration.
    let mut states = BTreeSet::from_iter(request.state_filters);
    let producers = BTreeSet::from_iter(request.producer_id_filters);
    let is_selected = |transaction: &Transaction| {
        let age = now.0.saturating_sub(transaction.started.map_or(NO_TIMESTAMP, |time| time.0));
        (states.is_empty() || states.contains(transaction.state.name()))
            && (producers.is_empty() || producers.contains(&transaction.producer.id.0))
            && (request.duration_filter < 0 || age > request.duration_filter)
    };

    let mut listed = Vec::new();
    let visited = coordinator.list(|shard| {
        let selected = shard.list().filter(|(_, transaction)| is_selected(transaction));
        listed.extend(selected.map(|(id, transaction)| ListedTransaction {
            transactional_id: id.to_owned(),
            producer_id: transaction.producer.id.0,
            transaction_state: transaction.state.name().to_owned(),
        }));
    });
    if let Err(code) = visited {
        return failed(code);
    }
    listed.retain(|it| pattern.as_ref().is_none_or(|regex| regex.is_match(it.transactional_id.as_bytes())));

    // The response lists the state filters that are not the name of a known state.
    for known in TransactionState::ALL.map(TransactionState::name).into_iter().chain(OTHER_STATES) {
        states.remove(known);
    }
    ListTransactionsResponse {
        unknown_state_filters: states.into_iter().collect(),
        transaction_states: listed,
        ..Default::default()
    }
}

/// Serves `kafka-transactions.sh abort`. Coordinators send their markers over gRPC.
pub(crate) fn write_markers(
    request: WriteTxnMarkersRequest,
    view: &ClusterView<'_>,
    coordinator: &TransactionCoordinator,
) -> impl Future<Output = WriteTxnMarkersResponse> + use<> {
    let markers = request.markers.into_iter().map(|entry| {
        let marker = Marker {
            producer: ProducerId(entry.producer_id),
            epoch: ProducerEpoch(entry.producer_epoch),
            commit: entry.transaction_result,
            coordinator_epoch: entry.coordinator_epoch,
        };
        let write = |topic| write_to_topic(topic, marker, entry.transaction_version >= 2, view, coordinator);
        join_all(entry.topics.into_iter().map(write))
            .map(move |topics| MarkerResult { producer_id: marker.producer.0, topics })
    });
    join_all(markers).map(|markers| WriteTxnMarkersResponse { markers })
}

/// Writes a marker to each listed partition of a topic. `v2` is whether the transaction uses version 2 of the
/// protocol (KIP-890).
fn write_to_topic(
    topic: RequestTopic,
    marker: Marker,
    v2: bool,
    view: &ClusterView<'_>,
    coordinator: &TransactionCoordinator,
) -> impl Future<Output = TopicResult> + use<> {
    let key = TopicKey::Name(topic.name.as_str().into());
    let partitions = topic.partition_indexes.into_iter().map(|partition_index| {
        let written = match view.partition(&key, partition_index) {
            Ok(at) => coordinator.write_marker(at, marker, v2),
            Err(code) => ready(code).boxed(),
        };
        written.map(move |code| PartitionResult { partition_index, error_code: code.code() })
    });
    join_all(partitions).map(|partitions| TopicResult { name: topic.name, partitions })
}
