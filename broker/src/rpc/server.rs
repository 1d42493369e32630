//! Runs the gRPC services on the connections that the inter-broker listener hands over.
//!
//! hyper serves the connections directly, because tonic's server takes only contiguous response buffers.

use std::convert::Infallible;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use minikafka_node::Shutdown;
use minikafka_proto::replica::replica_server::ReplicaServer;
use minikafka_proto::replica::transactions_server::TransactionsServer;
use minikafka_proto::witness::witness_server::WitnessServer;
use minikafka_security::Stream;
use minikafka_wire::Frame;
use tokio::sync::mpsc;
use tonic::service::Routes;
use tower::ServiceExt;

use super::fetch_route::{self, ResponseBody};
use super::replica_service::ReplicaService;
use super::transaction_service::TransactionService;
use crate::explain::Explainer;
use crate::fetch_codec::FETCH_PATH;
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
    mut connections: mpsc::Receiver<Stream>,
    stop: Shutdown,
) {
    let transactions = TransactionsServer::new(TransactionService::new(replica.clone()));
    let routes = Routes::new(transactions.max_decoding_message_size(REQUEST_LIMIT))
        .add_service(ReplicaServer::new(replica.clone()).max_decoding_message_size(REQUEST_LIMIT))
        .add_service(WitnessServer::new(explainer))
        .prepare();
    loop {
        let accepted = tokio::select! {
            accepted = connections.recv() => accepted,
            () = stop.wait() => None,
        };
        let Some(stream) = accepted else { return };
        tokio::spawn(serve_connection(stream, replica.clone(), routes.clone(), stop.clone()));
    }
}

async fn serve_connection(stream: Stream, replica: ReplicaService, routes: Routes, stop: Shutdown) {
    let service = service_fn(move |request| route(replica.clone(), routes.clone(), request));
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(FRAME)
        .max_concurrent_streams(None)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PEER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = Box::pin(connection);
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = stop.wait() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!("a gRPC connection ended: {error}");
    }
}

async fn route(
    replica: ReplicaService,
    routes: Routes,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    if request.uri().path() == FETCH_PATH {
        return Ok(fetch_route::fetch(&replica, request, REQUEST_LIMIT).await);
    }
    let one_part = |bytes| {
        let mut frame = Frame::default();
        frame.push(bytes);
        frame
    };
    let response = routes.oneshot(request).await?;
    Ok(response.map(|body| body.map_frame(move |frame| frame.map_data(one_part)).boxed_unsync()))
}
