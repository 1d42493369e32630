//! Serves the gRPC `Fetch` call directly on h2. This bypasses tonic's generated service, which would copy
//! every record and pass each message through another task.

use std::future::poll_fn;
use std::sync::Arc;

use h2::RecvStream;
use h2::server::SendResponse;
use hyper::Response;
use hyper::header::{self, HeaderValue};
use minikafka_proto::PeerBroker;
use minikafka_proto::replica::FetchRequest;
use minikafka_wire::Frame;
use tonic::Status;

use super::replica_service::ReplicaService;
use super::stream::FollowerStream;
use crate::fetch_codec::{CONTENT_TYPE, MessageReader};
use crate::grpc_limits::PEER_TIMEOUT;

/// Serves one `Fetch` call, which lasts as long as the follower's stream. `limit` is the maximum size of a
/// request message.
pub(super) async fn fetch(
    service: &ReplicaService,
    requests: RecvStream,
    mut respond: SendResponse<Frame>,
    limit: usize,
) -> Result<(), h2::Error> {
    let mut requests = MessageReader::new(requests, limit);
    let (peer, first) = match accept(service, &mut requests).await {
        Ok(accepted) => accepted,
        // `true` ends the HTTP/2 stream with these headers, and `false` below keeps it open.
        Err(refusal) => return respond.send_response(refusal.into_http(), true).map(drop),
    };

    let mut response = Response::new(());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    let responses = respond.send_response(response, false)?;

    let stream = FollowerStream::open(Arc::clone(&service.leader), &peer, responses);
    // `isolate` runs the stream as a task that may block on the disk.
    service.leader.replicas.scheduler.isolate(stream.serve(first, requests)).await
}

/// Reads the first request, and checks the follower that its `Hello` identifies.
async fn accept(
    service: &ReplicaService,
    requests: &mut MessageReader,
) -> Result<(PeerBroker, FetchRequest), Status> {
    let first: FetchRequest =
        tokio::time::timeout(PEER_TIMEOUT, poll_fn(|context| requests.poll_message(context)))
            .await
            .map_err(|_| Status::deadline_exceeded("timed out waiting for the first message"))?
            .map_err(|error| Status::invalid_argument(error.to_string()))?
            .ok_or_else(|| Status::invalid_argument("the stream has no messages"))?;

    let hello =
        first.hello.as_ref().ok_or_else(|| Status::invalid_argument("the first message has no hello"))?;
    let peer = service.check_peer(hello).map_err(|reason| service.refuse(hello.broker_id, reason))?;
    Ok((peer, first))
}
