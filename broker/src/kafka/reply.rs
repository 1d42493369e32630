//! The result of a handler: an immediate response, a delayed one, none, or a closed connection.

use std::future::Future;
use std::pin::Pin;

use futures::FutureExt;
use minikafka_wire::{Frame, Response, WireError, encode_response};

use super::offload::Offloaded;

/// How the broker responds to a request.
pub(crate) enum Reply {
    /// The response is ready.
    Now(Frame),
    /// The synchronous part is done and the request is waiting. Responses are still sent in request order.
    Later(Pin<Box<dyn Future<Output = Result<Frame, CloseReason>> + Send>>),
    /// The handler must wait before it can finish its synchronous part, for example before it can append. The
    /// connection starts no other request until this future has completed.
    Deferred(Pin<Box<dyn Future<Output = Result<Reply, CloseReason>> + Send>>),
    /// The client expects no response (Produce with acks=0).
    Nothing,
}

impl Reply {
    /// Keeps the connection off its network thread until the response is encoded.
    pub(super) fn holding(self, offloaded: Offloaded) -> Reply {
        match self {
            Reply::Later(wait) => Reply::Later(Box::pin(wait.inspect(|_| drop(offloaded)))),
            Reply::Deferred(rest) => {
                Reply::Deferred(Box::pin(rest.map(|reply| Ok(reply?.holding(offloaded)))))
            }
            Reply::Now(_) | Reply::Nothing => self,
        }
    }
}

/// Why the broker closes a connection. The reason is logged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CloseReason {
    /// The request cannot be decoded.
    #[error("{0}")]
    Malformed(String),
    /// The API key or version is unsupported, in which case Kafka closes the connection too, or the request
    /// has too many items (see `item_limit.rs`).
    #[error("{0}")]
    NotServed(String),
    /// A Produce with acks=0 failed, and closing is the only way to signal that.
    #[error("a write with acks=0 failed: {0}")]
    AcksZero(String),
    /// A TLS or SASL handshake failed, or the session has ended.
    #[error("authentication on listener {listener} failed: {reason}")]
    Unauthenticated { listener: String, reason: String },
    /// The client has authenticated, but got no slot under `max.connections` while it waited.
    #[error("max.connections ({0}) is reached")]
    TooManyConnections(usize),
    /// A Metadata response would list no broker.
    #[error("every broker is fenced, so there is no metadata to send")]
    NoBrokers,
    /// A fault injection rule closed the connection.
    #[error("injected fault")]
    Injected,
    /// The response cannot be encoded.
    #[error("cannot encode a response: {0}")]
    Unwritable(String),
}

impl From<WireError> for CloseReason {
    fn from(error: WireError) -> CloseReason {
        CloseReason::Malformed(error.to_string())
    }
}

/// The request header fields needed to encode a response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Responder {
    pub(crate) correlation_id: i32,
    pub(crate) version: i16,
}

impl Responder {
    /// Encodes the response.
    pub(crate) fn frame<R: Response>(self, response: &R) -> Result<Frame, CloseReason> {
        encode_response(self.correlation_id, self.version, response)
            .map_err(|error| CloseReason::Unwritable(error.to_string()))
    }

    /// Responds immediately.
    pub(crate) fn now<R: Response>(self, response: &R) -> Result<Reply, CloseReason> {
        self.frame(response).map(Reply::Now)
    }

    /// Responds immediately if the future is ready, so that the response counts towards the connection's
    /// buffer limit. Otherwise responds when it completes.
    pub(crate) fn when_ready<R, F>(self, response: F) -> Result<Reply, CloseReason>
    where
        R: Response + Send,
        F: Future<Output = R> + Send + 'static,
    {
        let mut frame = Box::pin(async move { self.frame(&response.await) });
        // Tokio's cooperative budget could make a ready future seem pending.
        match tokio::task::unconstrained(frame.as_mut()).now_or_never() {
            Some(ready) => ready.map(Reply::Now),
            None => Ok(Reply::Later(frame)),
        }
    }

    /// Responds when the future completes. The connection first polls it when all earlier responses are
    /// ready.
    pub(crate) fn later<R, F>(self, response: F) -> Reply
    where
        R: Response + Send,
        F: Future<Output = R> + Send + 'static,
    {
        Reply::Later(Box::pin(async move { self.frame(&response.await) }))
    }
}
