//! Sends the calls of transactions and share groups to other brokers, over one gRPC stream per broker.
//!
//! A stream opens at the first call. Calls that are queued together share a message. No call waits for a
//! linger timer or for an earlier result. When a stream fails, so do its calls, and the next call opens
//! another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use minikafka_model::{BrokerId, ErrorCode};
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

/// How long a call waits for its result. A working peer reports its own timeout sooner than this.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);

/// Calls or results share a message only up to this size, which is far below what the receiver accepts.
const MAX_SHARED_BYTES: usize = 1 << 20;

/// Puts all calls or results into one message, or each into its own if together they are too large.
pub(crate) fn split_if_large<M: Message>(calls: Vec<M>) -> Vec<Vec<M>> {
    if calls.iter().map(Message::encoded_len).sum::<usize>() <= MAX_SHARED_BYTES {
        return vec![calls];
    }
    calls.into_iter().map(|call| vec![call]).collect()
}

/// The stream to one broker. Only the task that runs the stream removes its link.
struct Link {
    /// The calls that the stream has yet to send.
    calls: mpsc::UnboundedSender<TransactionCall>,
    /// Where the result of each queued or sent call goes, by call id. Limiting these also bounds the queue.
    pending: BTreeMap<u64, oneshot::Sender<TransactionResult>>,
}

#[derive(Default)]
struct Links {
    /// The streams that are connecting or connected.
    open: BTreeMap<BrokerId, Link>,
    /// The id of the latest call to any broker.
    last_id: u64,
}

/// This broker's streams to the other brokers.
pub(crate) struct Peers {
    context: Arc<FetcherContext>,
    links: Mutex<Links>,
}

impl Peers {
    pub(crate) fn new(context: Arc<FetcherContext>) -> Arc<Peers> {
        Arc::new(Peers { context, links: Mutex::default() })
    }

    /// Queues a call immediately, without waiting to be polled. The future yields one error code for each
    /// partition of the call, or NETWORK_EXCEPTION for each if no result arrives.
    pub(super) fn call(
        self: &Arc<Self>,
        peer: BrokerId,
        call: Call,
    ) -> impl Future<Output = Vec<ErrorCode>> + use<> {
        let count = call.partition_count();
        self.queue(peer, call.encode()).map(move |result| {
            let codes = result.unwrap_or_default().error_codes;
            let code_at = |index: usize| {
                let number = *codes.get(index)?;
                ErrorCode::from_code(number.try_into().ok()?)
            };
            (0..count).map(|index| code_at(index).unwrap_or(ErrorCode::NetworkException)).collect()
        })
    }

    /// Queues a call without producer fields, as share groups use. The result is `None` if the stream fails
    /// or times out.
    pub(super) fn send(
        self: &Arc<Self>,
        peer: BrokerId,
        operation: Operation,
    ) -> impl Future<Output = Option<TransactionResult>> + use<> {
        self.queue(peer, TransactionCall { operation: Some(operation), ..Default::default() })
    }

    /// Gives a call its id and queues it, opening a stream if there is none. The result is `None` if too many
    /// calls are pending, if the stream fails, or after [`CALL_TIMEOUT`].
    fn queue(
        self: &Arc<Self>,
        peer: BrokerId,
        call: TransactionCall,
    ) -> impl Future<Output = Option<TransactionResult>> + use<> {
        let mut links = self.links.lock();
        let (sender, receiver) = oneshot::channel();
        links.last_id += 1;
        let id = links.last_id;

        // Ids only grow, so the id of a stream's first call serves as its generation.
        let link = links.open.entry(peer).or_insert_with(|| self.open(peer, id));

        // If the call is not queued, `sender` is dropped, which fails the call at once.
        if link.pending.len() < MAX_PENDING_CALLS && link.calls.send(TransactionCall { id, ..call }).is_ok() {
            link.pending.insert(id, sender);
        }

        async move { tokio::time::timeout(CALL_TIMEOUT, receiver).await.ok()?.ok() }
    }

    /// Starts the task that runs a stream. At the peer, a higher `generation` fences the earlier streams.
    fn open(self: &Arc<Self>, peer: BrokerId, generation: u64) -> Link {
        let peers = Arc::clone(self);
        let (calls, queue) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            if let Err(status) = peers.exchange(peer, generation, queue).await {
                tracing::debug!("The transaction stream to broker {peer} failed: {}", status.message());
            }
            // Dropping the link fails its pending calls.
            peers.links.lock().open.remove(&peer);
        });
        Link { calls, pending: BTreeMap::new() }
    }

    /// Connects to a peer, sends the calls of `queue`, and completes them until the stream ends.
    async fn exchange(
        &self,
        peer: BrokerId,
        generation: u64,
        queue: mpsc::UnboundedReceiver<TransactionCall>,
    ) -> Result<(), Status> {
        let context = &self.context;
        let target = context.target(peer).map_err(|error| Status::unavailable(error.to_string()))?;
        let target = target.ok_or_else(|| Status::unavailable("its address is unknown"))?;

        // The first message identifies this broker, and carries no calls.
        let hello = Hello::from(&PeerBroker {
            cluster: context.cluster.clone(),
            broker: context.id,
            directory: context.directory,
            broker_epoch: context.epoch.registered().await,
            protocol_level: PROTOCOL_LEVEL,
            // The index of a fetcher thread matters only on a replication stream.
            fetcher: 0,
        });
        let first = TransactionCalls { hello: Some(hello), generation, calls: Vec::new() };
        let calls = UnboundedReceiverStream::new(queue)
            .ready_chunks(CALLS_PER_MESSAGE)
            .flat_map(|calls| stream::iter(split_if_large(calls)));
        let messages =
            stream::iter([first]).chain(calls.map(|calls| TransactionCalls { calls, ..Default::default() }));

        let channel = connect(&target).await.map_err(Status::unavailable)?;
        let mut results = TransactionsClient::new(channel).exchange(messages).await?.into_inner();
        while let Some(message) = results.message().await? {
            self.complete(peer, message.results);
        }
        Ok(())
    }

    /// Passes the results from a peer's stream to their callers. A result with an unknown id is ignored.
    fn complete(&self, peer: BrokerId, results: Vec<TransactionResult>) {
        let mut links = self.links.lock();
        let link = links.open.get_mut(&peer).expect("a link is removed only after its stream has ended");
        for result in results {
            if let Some(sender) = link.pending.remove(&result.id) {
                // The caller may have timed out.
                drop(sender.send(result));
            }
        }
    }
}
