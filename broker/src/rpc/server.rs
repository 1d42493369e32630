//! Runs the gRPC services on the connections that the inter-broker listener hands over.
//!
//! h2 serves the connections directly, because tonic's server takes only contiguous response buffers.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use futures::stream;
use h2::server::SendResponse;
use h2::{Ping, Reason, RecvStream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame as BodyFrame};
use hyper::{Request, Response};
use minikafka_node::Shutdown;
use minikafka_proto::replica::replica_server::ReplicaServer;
use minikafka_proto::replica::transactions_server::TransactionsServer;
use minikafka_proto::witness::witness_server::WitnessServer;
use minikafka_security::Stream;
use minikafka_wire::Frame;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::service::Routes;
use tower::ServiceExt;

use super::fetch_route;
use super::replica_service::ReplicaService;
use super::response_body::send;
use super::transaction_service::TransactionService;
use crate::diagnostics::explain::Explainer;
use crate::fetch_codec::FETCH_PATH;
use crate::grpc_limits::{CONNECTION_WINDOW, FRAME, PEER_TIMEOUT, SEND_BUFFER, STREAM_WINDOW};

/// Capacity of the queue of accepted gRPC connections.
pub(crate) const CONNECTIONS: usize = 64;
/// How often a peer is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum request size. Requests are small, because they list only changes.
const REQUEST_LIMIT: usize = 16 << 20;
/// Maximum size of a request's headers, in bytes.
const HEADER_LIMIT: u32 = 16 << 10;

/// Serves `connections` until `stop` is requested. The services are replication, the calls for transactions
/// and share groups, and `Witness`, through which `explainer` answers diagnostic queries.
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

    // Dropping the set closes the connections.
    let mut open = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = connections.recv() => accepted,
            Some(_) = open.join_next() => continue,
            () = stop.wait() => None,
        };
        let Some(stream) = accepted else { return };

        let serving = serve_connection(stream, replica.clone(), routes.clone());
        open.spawn(async {
            serving.await.inspect_err(|error| tracing::debug!("a gRPC connection ended: {error}"))
        });
    }
}

/// Serves the calls of one HTTP/2 connection until it closes, fails, or the peer leaves a ping unanswered.
async fn serve_connection(stream: Stream, replica: ReplicaService, routes: Routes) -> Result<(), h2::Error> {
    let handshake = h2::server::Builder::new()
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(FRAME)
        .max_header_list_size(HEADER_LIMIT)
        // Once its response fits in this buffer, a fetch stream can read acknowledgements again.
        .max_send_buffer_size(SEND_BUFFER)
        .handshake(stream);
    let mut connection =
        Box::pin(timeout(PEER_TIMEOUT, handshake)).await.map_err(|_| Reason::SETTINGS_TIMEOUT)??;
    let mut pings = connection.ping_pong().expect("the ping handle of a new connection is not taken yet");

    // Accepting calls also drives the connection's I/O. A fetch stream wakes this task for each response,
    // which is cheaper if both run on the same executor.
    let mut tasks = JoinSet::new();
    let executor = Arc::clone(&replica.leader.replicas.scheduler.executor);
    tasks.spawn(executor.spawn(async move {
        while let Some((request, respond)) = connection.accept().await.transpose()? {
            tokio::spawn(route(replica.clone(), routes.clone(), request, respond));
        }
        Ok(())
    }));

    tasks.spawn(async move {
        loop {
            sleep(PING_INTERVAL).await;
            timeout(PEER_TIMEOUT, pings.ping(Ping::opaque())).await.map_err(|_| Reason::CANCEL)??;
        }
    });

    // The first task to end decides the result. Dropping the set cancels the other.
    tasks.join_next().await.and_then(Result::ok).unwrap_or(Ok(()))
}

/// Serves one call. An error means that its caller is gone.
async fn route(
    replica: ReplicaService,
    routes: Routes,
    request: Request<RecvStream>,
    mut respond: SendResponse<Frame>,
) -> Result<(), h2::Error> {
    if request.uri().path() == FETCH_PATH {
        return fetch_route::fetch(&replica, request.into_body(), respond, REQUEST_LIMIT).await;
    }

    // The generated services handle every other call. A caller that resets its stream cancels the handler.
    let Ok(response) = tokio::select! {
        response = routes.oneshot(request.map(request_body)) => response,
        _ = poll_fn(|context| respond.poll_reset(context)) => return Ok(()),
    };
    let (head, mut body) = response.into_parts();
    let mut outgoing = respond.send_response(Response::from_parts(head, ()), body.is_end_stream())?;

    while !body.is_end_stream() {
        let frame = tokio::select! {
            frame = body.frame() => frame,
            _ = poll_fn(|context| outgoing.poll_reset(context)) => break,
        };
        // A gRPC response ends with trailers. Dropping the stream without them resets it.
        let Some(Ok(frame)) = frame else { break };
        match frame.into_data() {
            Ok(bytes) => {
                let mut data = Frame::default();
                data.push(bytes);
                send(&mut outgoing, data).await?;
            }
            Err(frame) => return outgoing.send_trailers(frame.into_trailers().unwrap_or_default()),
        }
    }
    Ok(())
}

/// Adapts an h2 request to the body type that tonic reads. Each chunk that is read returns its share of the
/// flow control window to the peer.
fn request_body(mut from: RecvStream) -> impl Body<Data = bytes::Bytes, Error = h2::Error> {
    StreamBody::new(stream::poll_fn(move |context| {
        let data = ready!(from.poll_data(context));
        let release = |bytes: bytes::Bytes| from.flow_control().release_capacity(bytes.len()).map(|()| bytes);
        Poll::Ready(data.map(|data| data.and_then(release).map(BodyFrame::data)))
    }))
}
