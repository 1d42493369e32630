//! The `Transactions` gRPC service, which writes markers and adds partitions for other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use minikafka_model::{BrokerEpoch, BrokerId};
use minikafka_proto::replica::transactions_server::Transactions;
use minikafka_proto::replica::{TransactionCalls, TransactionResult, TransactionResults};
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::replica_service::ReplicaService;
use crate::coordinator::{Call, TransactionCoordinator};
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
        let serving = serve(Arc::clone(&service.transactions), calls, sender, generation, newest);
        tokio::spawn(service.leader.diagnostics.disk.isolate(serving));
        let results = ReceiverStream::new(results).ready_chunks(CALLS_PER_MESSAGE);
        Ok(Response::new(results.map(|results| TransactionResults { results }).map(Ok).boxed()))
    }
}

/// Serves a stream until it fails, is replaced or carries a malformed call.
async fn serve(
    coordinator: Arc<TransactionCoordinator>,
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
        // The lock is held until the markers are appended.
        let mut newest = newest.lock().await;
        if *newest > generation {
            return None;
        }
        *newest = generation;
        for call in message.calls {
            let id = call.id;
            pending.push(coordinator.serve(Call::decode(call)?).map(move |codes| TransactionResult {
                id,
                error_codes: codes.into_iter().map(|code| code.code().into()).collect(),
            }));
        }
    }
}
