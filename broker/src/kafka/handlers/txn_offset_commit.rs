//! TxnOffsetCommit: confirms the producer with its coordinator, then writes offsets in its transaction.

use std::mem::take;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use minikafka_group::{Body, Caller, Request};
use minikafka_model::batch::ProducerStamp;
use minikafka_model::{ErrorCode, Sequence};
use minikafka_transaction::Producer;
use minikafka_wire::offset_commit::{self, CommitPartition, CommitTopic, OffsetCommitRequest};
use minikafka_wire::txn_offset_commit::{
    PartitionResult, TopicResult, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::group_offsets::{resolve, set_codes};
use crate::coordinator::{GroupCoordinator, TransactionCoordinator, TransactionalWrite};
use crate::kafka::cluster_view::ClusterView;

/// The first version whose clients handle COORDINATOR_LOAD_IN_PROGRESS.
const KNOWS_LOADING: i16 = 2;
/// The first version whose clients handle TRANSACTION_ABORTABLE.
const KNOWS_ABORTABLE: i16 = 4;
/// The first version that adds the offsets partition to the transaction (KIP-890).
const V2: i16 = 5;
/// The first version that names topics by id.
const BY_ID: i16 = 6;

/// Commits offsets within a transaction. The outer future verifies the producer and submits the write, and
/// the inner one waits for its result.
#[allow(clippy::async_yields_async, reason = "only the outer future delays the next request")]
pub(crate) fn handle(
    mut request: TxnOffsetCommitRequest,
    caller: Caller,
    view: &ClusterView<'_>,
    groups: &Arc<GroupCoordinator>,
    transactions: &Arc<TransactionCoordinator>,
) -> impl Future<Output = BoxFuture<'static, TxnOffsetCommitResponse>> + use<> {
    let version = caller.version;
    let groups = Arc::clone(groups);
    let transactions = Arc::clone(transactions);
    let transactional_id = take(&mut request.transactional_id);
    let group_id = take(&mut request.group_id);
    let producer = Producer::new(request.producer_id, request.producer_epoch);

    // Unknown partitions get their errors here, and are not committed.
    let mut commit = plain_request(request);
    let mut topics: Vec<_> =
        commit.topics.iter_mut().map(|topic| resolve(topic, version >= BY_ID, view)).collect();
    let is_empty = commit.topics.iter().all(|topic| topic.partitions.is_empty());
    let stamp = ProducerStamp { id: producer.id, epoch: producer.epoch, sequence: Sequence(0) };
    let request = Request { group_id, caller, body: Body::TransactionalCommit(stamp, commit) };

    // The transaction could end between its verification and the append. The verification therefore returns a
    // guard, which the group coordinator checks under its lock just before it appends.
    let submit = async move {
        request.validate(groups.config())?;
        let at = groups.partition_of(&request.group_id).ok_or(ErrorCode::NotCoordinator)?;
        let write = TransactionalWrite {
            transactional_id,
            producer,
            batches: vec![(at, stamp.sequence)],
            v2: version >= V2,
            knows_abortable: version >= KNOWS_ABORTABLE,
        };
        let guard = transactions.verify(write).await[0]?;
        Ok::<_, ErrorCode>(groups.submit_checked(at, request, &|replica| replica.check_guard(guard)))
    };

    async move {
        if is_empty {
            return std::future::ready(response(topics)).boxed();
        }
        let submitted = submit.await;
        async move {
            let result = async { submitted?.await }.await;
            set_codes(&mut topics, &result.map_err(|code| client_code(code, version)));
            response(topics)
        }
        .boxed()
    }
}

/// Translates errors of the offsets partition into the codes that clients expect from a coordinator.
fn client_code(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::NotEnoughReplicas => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::CoordinatorLoadInProgress if version < KNOWS_LOADING => ErrorCode::CoordinatorNotAvailable,
        code => code,
    }
}

/// Converts the request to the OffsetCommit form that the group coordinator takes.
fn plain_request(request: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| CommitPartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            committed_metadata: partition.committed_metadata,
        });
        CommitTopic { name: topic.name, topic_id: topic.topic_id, partitions: partitions.collect() }
    });
    OffsetCommitRequest {
        generation_id_or_member_epoch: request.generation_id_or_member_epoch,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn response(topics: Vec<offset_commit::TopicResult>) -> TxnOffsetCommitResponse {
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|it| PartitionResult { partition_index: it.partition_index, error_code: it.error_code });
        TopicResult { name: topic.name, topic_id: topic.topic_id, partitions: partitions.collect() }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}
