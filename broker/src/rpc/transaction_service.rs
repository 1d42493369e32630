//! The `Transactions` gRPC service, which serves the calls of other brokers for transactions and share groups.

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

/// Orders the streams of one broker.
type Generation = (BrokerEpoch, u64);

pub(super) struct TransactionService {
    replica: ReplicaService,
    /// Each broker's newest stream. An older one may still hold a marker that has been sent again, and that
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
        let generation = (peer.broker_epoch, generation);
        let newest = Arc::clone(
            self.newest.lock().await.entry(peer.broker).or_insert_with(|| Arc::new(generation.into())),
        );
        let (sender, results) = mpsc::channel(CALLS_PER_MESSAGE);
        let handlers = (Arc::clone(&service.transactions), Arc::clone(&service.shares));
        let serving = serve(handlers, calls, sender, generation, newest);
        tokio::spawn(service.leader.diagnostics.disk.isolate(serving));
        let results = ReceiverStream::new(results).ready_chunks(CALLS_PER_MESSAGE);
        let results = results.flat_map(|results| stream::iter(split_if_large(results)));
        Ok(Response::new(results.map(|results| TransactionResults { results }).map(Ok).boxed()))
    }
}

/// Serves a stream until it fails, is replaced or carries a malformed call.
async fn serve(
    (transactions, shares): (Arc<TransactionCoordinator>, Arc<SharePartitionManager>),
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
        // The lock is held until the markers are in the queues of their partitions.
        let mut newest = newest.lock().await;
        if *newest > generation {
            return None;
        }
        *newest = generation;
        for call in message.calls {
            let id = call.id;
            pending.push(start(call, &transactions, &shares)?.map(move |it| TransactionResult { id, ..it }));
        }
    }
}

/// Returns `None` if the call is malformed.
fn start(
    call: TransactionCall,
    transactions: &Arc<TransactionCoordinator>,
    shares: &SharePartitionManager,
) -> Option<BoxFuture<'static, TransactionResult>> {
    match call.operation {
        Some(Operation::ShareState(call)) => shares.serve_state(call),
        Some(Operation::HighWatermarks(call)) => Some(ready(shares.serve_high_watermarks(&call)).boxed()),
        _ => {
            let result = transactions.serve(Call::decode(call)?).map(|codes| TransactionResult {
                error_codes: codes.into_iter().map(|code| code.code().into()).collect(),
                ..TransactionResult::default()
            });
            Some(result.boxed())
        }
    }
}
