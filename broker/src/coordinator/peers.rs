//! Sends the calls of transactions and share groups to other brokers, over one gRPC stream for each.
//!
//! A stream opens at the first call. Calls that are queued together share a message, and none waits for a
//! timer or for an earlier result. When a stream fails, so do its calls, and the next call opens another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_node::net;
use minikafka_proto::replica::transaction_call::Operation;
use minikafka_proto::replica::transactions_client::TransactionsClient;
use minikafka_proto::replica::{Hello, TransactionCall, TransactionCalls, TransactionResult};
use minikafka_proto::{PROTOCOL_LEVEL, PeerBroker};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

use super::call::Call;
use crate::fetcher::{FetcherContext, connect};
use crate::grpc_limits::{CALLS_PER_MESSAGE, MAX_PENDING_CALLS};

/// Longer than a working peer takes to report a timeout of its own.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);

/// Calls or results share a message only up to this size, which is far below what the receiver accepts.
const MAX_SHARED_BYTES: usize = 1 << 20;

pub(crate) fn split_if_large<M: Message>(calls: Vec<M>) -> Vec<Vec<M>> {
    if calls.iter().map(Message::encoded_len).sum::<usize>() <= MAX_SHARED_BYTES {
        return vec![calls];
    }
    calls.into_iter().map(|call| vec![call]).collect()
}

struct Link {
    calls: mpsc::UnboundedSender<TransactionCall>,
    /// The calls that are queued or sent. Limiting these also bounds the queue.
    pending: BTreeMap<u64, oneshot::Sender<TransactionResult>>,
}

#[derive(Default)]
struct Links {
    open: BTreeMap<BrokerId, Link>,
    last_id: u64,
}

pub(crate) struct Peers {
    context: Arc<FetcherContext>,
    links: Mutex<Links>,
}

impl Peers {
    pub(crate) fn new(context: Arc<FetcherContext>) -> Arc<Peers> {
        Arc::new(Peers { context, links: Mutex::default() })
    }

    /// Queues a call before it returns. A call without a result fails with NETWORK_EXCEPTION.
    pub(super) fn call(
        self: &Arc<Self>,
        peer: BrokerId,
        call: Call,
    ) -> impl Future<Output = Vec<ErrorCode>> + use<> {
        let count = call.partition_count();
        self.queue(peer, call.encode()).map(move |result| {
            let codes = result.unwrap_or_default().error_codes;
            let code = |index: usize| ErrorCode::from_code((*codes.get(index)?).try_into().ok()?);
            (0..count).map(|index| code(index).unwrap_or(ErrorCode::NetworkException)).collect()
        })
    }

    /// Queues a call that concerns no producer. The result is `None` if the stream fails or times out.
    pub(super) fn send(
        self: &Arc<Self>,
        peer: BrokerId,
        operation: Operation,
    ) -> impl Future<Output = Option<TransactionResult>> + use<> {
        self.queue(peer, TransactionCall { operation: Some(operation), ..Default::default() })
    }

    fn queue(
        self: &Arc<Self>,
        peer: BrokerId,
        call: TransactionCall,
    ) -> impl Future<Output = Option<TransactionResult>> + use<> {
        let (mut links, (sender, receiver)) = (self.links.lock(), oneshot::channel());
        links.last_id += 1;
        let id = links.last_id;
        let link = links.open.entry(peer).or_insert_with(|| self.open(peer, id));
        if link.pending.len() < MAX_PENDING_CALLS && link.calls.send(TransactionCall { id, ..call }).is_ok() {
            link.pending.insert(id, sender);
        }
        async move { tokio::time::timeout(CALL_TIMEOUT, receiver).await.ok()?.ok() }
    }

    fn open(self: &Arc<Self>, peer: BrokerId, generation: u64) -> Link {
        let (peers, (calls, queue)) = (Arc::clone(self), mpsc::unbounded_channel());
        tokio::spawn(async move {
            if let Err(status) = peers.exchange(peer, generation, queue).await {
                tracing::debug!("The transaction stream to broker {peer} failed: {}", status.message());
            }
            peers.links.lock().open.remove(&peer);
        });
        Link { calls, pending: BTreeMap::new() }
    }

    async fn exchange(
        &self,
        peer: BrokerId,
        generation: u64,
        queue: mpsc::UnboundedReceiver<TransactionCall>,
    ) -> Result<(), Status> {
        let context = &self.context;
        let address = context
            .metadata
            .image()
            .broker(peer)
            .and_then(|broker| broker.listener(&context.settings.inter_broker_listener))
            .map(|listener| net::host_port(&listener.host, listener.port))
            .ok_or_else(|| Status::unavailable("its address is unknown"))?;
        let hello = Hello::from(&PeerBroker {
            cluster: context.cluster.clone(),
            broker: context.id,
            directory: context.directory,
            broker_epoch: context.epoch.registered().await,
            protocol_level: PROTOCOL_LEVEL,
            fetcher: 0,
        });
        let first = TransactionCalls { hello: Some(hello), generation, calls: Vec::new() };
        let calls = UnboundedReceiverStream::new(queue)
            .ready_chunks(CALLS_PER_MESSAGE)
            .flat_map(|calls| stream::iter(split_if_large(calls)));
        let messages =
            stream::iter([first]).chain(calls.map(|calls| TransactionCalls { calls, ..Default::default() }));
        let channel = connect(&context.target(peer, &address)).await.map_err(Status::unavailable)?;
        let mut results = TransactionsClient::new(channel).exchange(messages).await?.into_inner();
        while let Some(message) = results.message().await? {
            let mut links = self.links.lock();
            for result in message.results {
                if let Some(sender) =
                    links.open.get_mut(&peer).and_then(|link| link.pending.remove(&result.id))
                {
                    // The caller may have timed out.
                    drop(sender.send(result));
                }
            }
        }
        Ok(())
    }
}
