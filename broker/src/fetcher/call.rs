//! The `Fetch` call of a follower, directly on an HTTP/2 stream. The generated client would copy every
//! record, and pass each message through two more tasks.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use h2::{Ping, SendStream};
use hyper::header::{self, HeaderMap};
use minikafka_proto::replica::{FetchRequest, FetchResponse};
use minikafka_proto::window::{MIN_WINDOW, window_for};
use minikafka_rpc::channel::Http2;
use tokio::task::JoinSet;
use tonic::{Code, Status};

use crate::fetch_codec::{CONTENT_TYPE, CodecError, FETCH_PATH, MessageReader, encode_request};
use crate::grpc_limits::FRAME;

/// The leader is pinged this often, so that a healthy connection always carries bytes.
/// A slow disk delays no ping.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error(transparent)]
    Http(#[from] h2::Error),
    #[error("invalid address: {0}")]
    Address(#[from] hyper::http::Error),
    #[error("the peer responded with HTTP status {0}")]
    NotGrpc(hyper::StatusCode),
    /// The message of the leader's gRPC status.
    #[error("{0}")]
    Status(String),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("the leader closed it")]
    Closed,
}

/// An open call. Dropping it closes its connection.
pub(super) struct FetchCall {
    requests: SendStream<Bytes>,
    responses: MessageReader,
    /// The sequence number of the last request sent.
    last_sequence: u64,
    /// The connection's tasks, which are aborted on drop.
    _tasks: JoinSet<()>,
}

impl FetchCall {
    /// Returns HTTP/2 settings whose window lets `in_flight` responses of `response_bytes` each arrive in one
    /// round trip.
    pub(super) fn settings(in_flight: usize, response_bytes: usize) -> h2::client::Builder {
        // Allow for more than a small limit, because a response always includes its first batch (KIP-74).
        let response_bytes = response_bytes.max(MIN_WINDOW as usize / 2);
        let window = window_for(response_bytes.saturating_mul(in_flight));

        let mut settings = h2::client::Builder::new();
        settings
            .initial_window_size(window)
            .initial_connection_window_size(2 * window)
            // The receiver sets the frame size. At the default of 16 KiB, a megabyte takes 64 reads.
            .max_frame_size(FRAME)
            .enable_push(false);
        settings
    }

    /// Starts a call with its first request, and waits until the leader accepts it.
    pub(super) async fn open(
        connection: Http2,
        address: &str,
        first: &FetchRequest,
    ) -> Result<FetchCall, CallError> {
        let Http2 { requests: client, mut pings, mut tasks } = connection;
        tasks.spawn(async move {
            while pings.ping(Ping::opaque()).await.is_ok() {
                tokio::time::sleep(PING_INTERVAL).await;
            }
        });

        let request = hyper::Request::post(format!("http://{address}{FETCH_PATH}"))
            .header(header::TE, "trailers")
            .header(header::CONTENT_TYPE, CONTENT_TYPE)
            .body(())?;
        let (response, mut requests) = client.ready().await?.send_request(request, false)?;
        requests.send_data(encode_request(first), false)?;

        let response = response.await?;
        check_status(response.headers())?;
        if !response.status().is_success() {
            return Err(CallError::NotGrpc(response.status()));
        }

        // A follower must copy whatever its leader has stored, and a batch of up to 2 GiB may have been
        // written under an earlier configuration.
        let responses = MessageReader::new(response.into_body(), usize::MAX);
        Ok(FetchCall { requests, responses, last_sequence: first.sequence, _tasks: tasks })
    }

    /// Queues a request. The session limits how many are outstanding.
    pub(super) fn send(&mut self, request: &FetchRequest) {
        // Each request lists only the changes since the previous one.
        debug_assert_eq!(
            request.sequence,
            self.last_sequence + 1,
            "a stream sends each request of its session once and in order"
        );
        self.last_sequence = request.sequence;

        // If the call has ended, `message` tells why.
        let _ended = self.requests.send_data(encode_request(request), false);
    }

    /// Returns the number of response bytes so far. It grows by whole HTTP/2 frames, which can be large.
    pub(super) fn response_bytes(&self) -> u64 {
        self.responses.body_bytes
    }

    /// Returns the next message. This method is cancel safe.
    pub(super) async fn message(&mut self) -> Result<FetchResponse, CallError> {
        if let Some(message) = poll_fn(|context| self.responses.poll_message(context)).await? {
            return Ok(message);
        }

        // The body has ended, and gRPC puts the reason in the trailers.
        if let Some(trailers) = self.responses.body.trailers().await? {
            check_status(&trailers)?;
        }
        Err(CallError::Closed)
    }
}

/// Fails if the headers or trailers have a gRPC status other than OK.
fn check_status(headers: &HeaderMap) -> Result<(), CallError> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(CallError::Status(status.message().to_owned())),
        _ => Ok(()),
    }
}
