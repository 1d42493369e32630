//! The `Transactions` gRPC service, which serves the calls of other brokers for transactions and share
//! groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use minikafka_model::{BrokerEpoch, BrokerId};
use minikafka_proto::replica::transaction_call::Operation;
use minikafka_proto::replica::transactions_server::Transactions;
use minikafka_proto::replica::{TransactionCall, TransactionCalls, TransactionResult, TransactionResults};
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::replica_service::ReplicaService;
use crate::coordinator::{Call, SharePartitionManager, TransactionCoordinator, split_if_large};
use crate::grpc_limits::{CALLS_PER_MESSAGE, MAX_PENDING_CALLS, PEER_TIMEOUT};

/// Orders the streams of one calling broker: by its broker epoch first, and then by `stream`.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct Generation {
    broker_epoch: BrokerEpoch,
    /// The caller's number for the stream. A later stream has a higher number.
    stream: u64,
}

pub(super) struct TransactionService {
    replica: ReplicaService,
    /// The generation of each calling broker's newest stream. Calls on an older stream are not served: that
    /// stream may still hold a transaction marker that has been resent on the newer stream, and that late
    /// copy would end the producer's next transaction.
    newest: Mutex<BTreeMap<BrokerId, Arc<Mutex<Generation>>>>,
}

impl TransactionService {
    pub(super) fn new(replica: ReplicaService) -> TransactionService {
        TransactionService { replica, newest: Mutex::default() }
    }
}

#[tonic::async_trait]
impl Transactions for TransactionService {
    type ExchangeStream = BoxStream<'static, Result<TransactionResults, Status>>;

    /// Checks the caller's hello, and then serves its calls on another task. The results go back in the order
    /// in which they complete, each with the id of its call.
    async fn exchange(
        &self,
        request: Request<Streaming<TransactionCalls>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let mut calls = request.into_inner();
        let first = tokio::time::timeout(PEER_TIMEOUT, calls.message()).await;
        let Ok(Ok(Some(TransactionCalls { hello: Some(hello), generation, .. }))) = first else {
            return Err(Status::invalid_argument("the stream does not start with a hello"));
        };
        let service = &self.replica;
        let peer = service.check_peer(&hello).map_err(|reason| service.refuse(hello.broker_id, reason))?;

        let generation = Generation { broker_epoch: peer.broker_epoch, stream: generation };
        let newest = {
            let mut by_broker = self.newest.lock().await;
            Arc::clone(by_broker.entry(peer.broker).or_insert_with(|| Arc::new(Mutex::new(generation))))
        };

        let (sender, results) = mpsc::channel(CALLS_PER_MESSAGE);
        let transactions = Arc::clone(&service.transactions);
        let shares = Arc::clone(&service.shares);
        let serving = serve(transactions, shares, calls, sender, generation, newest);
        // `isolate` runs the calls in a task that may block on the disk.
        tokio::spawn(service.leader.replicas.scheduler.isolate(serving));

        // Results that are ready together share a message, unless that would be too large.
        let results = ReceiverStream::new(results).ready_chunks(CALLS_PER_MESSAGE);
        let results = results.flat_map(|results| stream::iter(split_if_large(results)));
        Ok(Response::new(results.map(|results| TransactionResults { results }).map(Ok).boxed()))
    }
}

/// Serves a stream until it ends, is replaced by a newer stream of the same broker, or carries a malformed
/// call. The result is always `None`; the `Option` only lets `?` end the stream.
async fn serve(
    transactions: Arc<TransactionCoordinator>,
    shares: Arc<SharePartitionManager>,
    mut calls: Streaming<TransactionCalls>,
    results: mpsc::Sender<TransactionResult>,
    generation: Generation,
    newest: Arc<Mutex<Generation>>,
) -> Option<()> {
    let mut pending = FuturesUnordered::new();
    loop {
        let message = tokio::select! {
            message = calls.message(), if pending.len() < MAX_PENDING_CALLS => message.ok()??,
            Some(result) = pending.next() => {
                results.send(result).await.ok()?;
                continue;
            }
        };

        // The lock is held until this message's transaction markers are in the queues of their partitions, so
        // that a newer stream cannot overtake them after the check.
        let mut newest = newest.lock().await;
        if *newest > generation {
            return None;
        }
        *newest = generation;

        for call in message.calls {
            let id = call.id;
            let started = start(call, &transactions, &shares)?;
            pending.push(started.map(move |result| TransactionResult { id, ..result }));
        }
    }
}

/// Hands a call to its coordinator and returns the future of its result, or `None` if the call is malformed.
fn start(
    call: TransactionCall,
    transactions: &Arc<TransactionCoordinator>,
    shares: &SharePartitionManager,
) -> Option<BoxFuture<'static, TransactionResult>> {
    match call.operation {
        Some(Operation::ShareState(call)) => shares.serve_state(call),
        Some(Operation::HighWatermarks(call)) => Some(ready(shares.serve_high_watermarks(&call)).boxed()),
        // The other calls are WriteMarker and AddPartitions, with one error code for each partition.
        _ => {
            let result = transactions.serve(Call::decode(call)?).map(|codes| TransactionResult {
                error_codes: codes.into_iter().map(|code| code.code().into()).collect(),
                ..TransactionResult::default()
            });
            Some(result.boxed())
        }
    }
}
