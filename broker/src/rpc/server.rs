//! Runs the gRPC services on the connections that the inter-broker listener hands over.

use std::time::Duration;

use minikafka_node::Shutdown;
use minikafka_proto::channel::incoming;
use minikafka_proto::replica::replica_server::ReplicaServer;
use minikafka_proto::replica::transactions_server::TransactionsServer;
use minikafka_proto::witness::witness_server::WitnessServer;
use minikafka_security::Stream;
use tokio::sync::mpsc;

use super::replica_service::ReplicaService;
use super::transaction_service::TransactionService;
use crate::explain::Explainer;
use crate::grpc_limits::{CONNECTION_WINDOW, FRAME, PEER_TIMEOUT, STREAM_WINDOW};

/// Capacity of the queue of accepted gRPC connections.
pub(crate) const CONNECTIONS: usize = 64;
/// How long a peer may be silent before it is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum request size. Requests are small, because they list only changes.
const REQUEST_LIMIT: usize = 16 << 20;

/// Serves `connections` until `stop` is requested.
pub(crate) async fn serve_grpc(
    replica: ReplicaService,
    explainer: Explainer,
    connections: mpsc::Receiver<Stream>,
    stop: Shutdown,
) {
    let transactions = TransactionsServer::new(TransactionService::new(replica.clone()));
    let service = ReplicaServer::new(replica).max_decoding_message_size(REQUEST_LIMIT);
    let served = tonic::transport::Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(FRAME)
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PEER_TIMEOUT))
        .tcp_nodelay(true)
        .add_service(transactions.max_decoding_message_size(REQUEST_LIMIT))
        .add_service(service)
        .add_service(WitnessServer::new(explainer))
        .serve_with_incoming_shutdown(incoming(connections), async move { stop.wait().await });
    if let Err(error) = served.await {
        tracing::error!("the inter-broker gRPC server failed: {error}");
    }
}
