//! Runs the TLS and SASL handshakes of a new connection, and then serves its requests.
//!
//! ```text
//! TLS ──► SASL ──► a slot under max.connections ──► the last SASL response ──► requests
//! ```
//!
//! A listener may have only one of the two handshakes. Until they are done, a connection counts against the
//! listener's limit on pending handshakes, so clients without credentials cannot use up `max.connections`.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use minikafka_node::IdleTimeout;
use minikafka_report::ClientRefusal;
use minikafka_security::{Abandoned, HandshakeError, PatternError, SetupError, Stream, tls};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::principal_mapping;
use super::sasl_session::{SaslSession, SessionError, Step};
use super::settings::ListenerSecurity;
use crate::diagnostics::RefusedAt;
use crate::kafka::client::Client;
use crate::kafka::connection::{ConnectionEnd, RequestHandler, serve};
use crate::kafka::connection_quota::ConnectionQuota;
use crate::kafka::dispatch::KafkaApis;
use crate::kafka::frame_reader::{FrameEnd, FrameReader};
use crate::kafka::handlers::produce::HandlerOutput;
use crate::kafka::intercept::Interceptor;
use crate::kafka::offload::Work;
use crate::kafka::reply::{CloseReason, Reply};
use crate::kafka::response_budget::ResponseBudget;
use crate::metrics::Stopwatch;
use crate::response_gate::ResponseGate;

/// The bytes that are still to be sent or handled after a successful handshake.
#[derive(Default)]
struct PendingIo {
    /// The last SASL response, which is withheld until the connection has a slot under `max.connections`. A
    /// client that received it earlier would start sending writes. They could time out during the wait for
    /// the slot, be retried on another connection, and then be applied here after their retries.
    response: Bytes,
    /// The bytes that were read beyond the handshake.
    read_ahead: BytesMut,
}

/// Why a client did not get through the handshakes.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Tls(#[from] HandshakeError),
    /// No mapping rule matches this certificate subject.
    #[error("no rule of {key} matches its certificate {0:?}", key = principal_mapping::KEY)]
    Unmapped(String),
    #[error("{key}: {0}", key = principal_mapping::KEY)]
    Mapping(#[from] PatternError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Sasl(#[from] SessionError),
    #[error("its request of {length} bytes exceeds {max} (sasl.server.max.receive.size)")]
    TooLarge { length: i32, max: usize },
    #[error(transparent)]
    Frame(FrameEnd),
    #[error(transparent)]
    Write(#[from] io::Error),
    #[error(transparent)]
    Abandoned(#[from] Abandoned),
}

impl Failure {
    /// Whether the client may merely have given up, for example because it has reached another broker first.
    fn may_be_harmless(&self) -> bool {
        matches!(
            self,
            Failure::Tls(HandshakeError::Closed | HandshakeError::Io(_))
                | Failure::Frame(_)
                | Failure::Write(_)
                | Failure::Abandoned(_)
                // An idle client's session expires too, and it connects again.
                | Failure::Sasl(SessionError::Expired | SessionError::Closed(_))
        )
    }
}

/// Serves one connection of a secured listener until it ends.
pub(in crate::kafka) async fn serve_secured(
    security: &ListenerSecurity,
    quota: &ConnectionQuota,
    tcp: TcpStream,
    client: &mut Client,
    apis: &KafkaApis,
) -> ConnectionEnd {
    let mut session = security.sasl.as_ref().map(|settings| SaslSession::new(settings, &apis.metadata));
    let peer = client.address.ip();
    let handshake = Box::pin(authenticate(security, session.as_mut(), tcp, client, apis));
    let result = security.pending.run(peer, handshake).await;

    // A client whose OAuth token was refused may just disconnect. The refusal is then the reason to report.
    if let Some(refusal) = session.as_mut().and_then(SaslSession::take_refusal) {
        return refused(client, &Failure::Sasl(refusal), apis).into();
    }
    let (stream, PendingIo { response, read_ahead }) =
        match result.unwrap_or_else(|abandoned| Err(abandoned.into())) {
            Ok(authenticated) => authenticated,
            // A health check that only connects is not worth a warning.
            Err(Failure::Tls(HandshakeError::Closed)) => return FrameEnd::Closed.into(),
            Err(Failure::Frame(end)) => return end.into(),
            Err(failure) => return refused(client, &failure, apis).into(),
        };

    let Some(_permit) = quota.acquire(client.address).await else {
        return CloseReason::TooManyConnections(quota.limit()).into();
    };
    let mut stream = IdleTimeout::new(stream, apis.settings.connection_idle);
    if let Err(error) = stream.write_all(&response).await.and(stream.flush().await) {
        return error.into();
    }

    let handler = SessionHandler { apis, session: session.map(Mutex::new) };
    let end = serve(stream, &read_ahead, apis.settings.request_max_bytes, client, &handler).await;

    // The token of a re-authentication may have been refused in the same way.
    let refusal = handler.session.and_then(|session| session.into_inner().take_refusal());
    refusal.map_or(end, |refusal| refused(client, &Failure::Sasl(refusal), apis).into())
}

/// Returns the reason for closing the connection, and records it for `explain` unless it may be harmless.
fn refused(client: &Client, failure: &Failure, apis: &KafkaApis) -> CloseReason {
    let reason = close_reason(client, failure);
    if !failure.may_be_harmless() {
        let refused = &apis.diagnostics.refused_clients;
        refused.record(ClientRefusal::Handshake, client.address.ip(), RefusedAt::Broker, &reason.to_string());
    }
    reason
}

/// The reason for closing a connection whose authentication has failed with `error`.
fn close_reason(client: &Client, error: &dyn std::error::Error) -> CloseReason {
    CloseReason::Unauthenticated { listener: client.listener.to_string(), reason: error.to_string() }
}

/// Runs the handshakes, and sets the client's principal. That is the SASL user if the listener has SASL, and
/// otherwise the mapped subject of the client's certificate. Without either, the client stays anonymous.
async fn authenticate(
    security: &ListenerSecurity,
    session: Option<&mut SaslSession<'_>>,
    tcp: TcpStream,
    client: &mut Client,
    apis: &KafkaApis,
) -> Result<(Stream, PendingIo), Failure> {
    let mut stream = match &security.tls {
        Some((stores, client_auth)) => {
            let config = Arc::new(stores.current().server_config(*client_auth)?);
            tls::accept(config, tcp).await?
        }
        None => Stream::Plain(tcp),
    };

    let (user, pending_io) = match (session, stream.peer_certificate().map(tls::subject)) {
        (Some(session), _) => exchange_sasl(session, &mut stream, client, apis).await?,
        (None, Some(subject)) => {
            let mapped = subject.as_deref().map_or(Ok(None), |subject| security.mapping.user(subject))?;
            let user = mapped.ok_or_else(|| Failure::Unmapped(subject.unwrap_or_default()))?;
            (user, PendingIo::default())
        }
        (None, None) => return Ok((stream, PendingIo::default())),
    };

    client.principal = format!("User:{user}").into();
    tracing::debug!("{client} authenticated as {:?}", client.principal);
    Ok((stream, pending_io))
}

/// Runs the SASL exchange, one request at a time, and returns the user. The last response is returned unsent.
async fn exchange_sasl(
    session: &mut SaslSession<'_>,
    stream: &mut Stream,
    client: &mut Client,
    apis: &KafkaApis,
) -> Result<(String, PendingIo), Failure> {
    let (read, mut write) = tokio::io::split(stream);
    let mut frames = FrameReader::new(read, &[], session.settings.max_request_bytes);

    loop {
        let frame = frames.next().await.map_err(|end| match end {
            FrameEnd::Length { length, max } => Failure::TooLarge { length, max },
            other => Failure::Frame(other),
        })?;

        let (response, failure) = match session.receive(frame) {
            // Only ApiVersions gets here, which responds at once.
            Ok(Step::Dispatch(frame)) => match apis.begin(client, frame).map_err(SessionError::from)? {
                HandlerOutput::Reply(Reply::Now(response)) => (response.to_bytes(), None),
                _ => return Err(SessionError::Malformed.into()),
            },
            Ok(Step::Respond(response)) => (response.to_bytes(), None),
            Ok(Step::BareToken(token)) => {
                let length = (token.len() as u32).to_be_bytes();
                ([&length, token.as_bytes()].concat().into(), None)
            }
            Ok(Step::Reject(response, error)) => (response.to_bytes(), Some(error)),
            Err(error) => (Bytes::new(), Some(error)),
        };

        if failure.is_some() {
            // The delay slows down the guessing of passwords.
            sleep(session.settings.failure_delay).await;
        } else if let Some(user) = session.user() {
            return Ok((user.to_owned(), PendingIo { response, read_ahead: frames.into_unread() }));
        }

        let written = write.write_all(&response).await.and(write.flush().await);
        // If both have failed, report the authentication error instead of the write error.
        if let Some(failure) = failure {
            return Err(failure.into());
        }
        written?;
    }
}

/// Passes requests to the handlers. On a SASL listener, it does so only while the session is valid.
struct SessionHandler<'a> {
    apis: &'a KafkaApis,
    /// Only this connection takes the lock. It is there because [`RequestHandler::begin`] has `&self`.
    session: Option<Mutex<SaslSession<'a>>>,
}

impl RequestHandler for SessionHandler<'_> {
    fn work(&self, frame: &[u8]) -> Option<Work> {
        self.apis.work(frame)
    }

    fn interceptor(&self) -> Option<&Interceptor> {
        self.apis.interceptor()
    }

    /// Passes the frame to the SASL session, which handles a re-authentication (KIP-368) itself and lets
    /// other requests through to the handlers.
    fn begin(&self, client: &mut Client, frame: Bytes) -> Result<HandlerOutput, CloseReason> {
        let Some(mut session) = self.session.as_ref().map(Mutex::lock) else {
            return self.apis.begin(client, frame);
        };

        match session.receive(frame).map_err(|error| close_reason(client, &error))? {
            Step::Dispatch(frame) => self.apis.begin(client, frame),
            Step::Respond(response) => {
                if session.is_authenticated() {
                    tracing::debug!("{client} authenticated again as {:?}", client.principal);
                }
                Ok(Reply::Now(response).into())
            }
            // Re-authentication requires SaslHandshake v1.
            Step::BareToken(_) => Err(close_reason(client, &SessionError::Malformed)),
            // The client gets its error. The session then refuses the next frame, which closes the
            // connection.
            Step::Reject(response, error) => {
                tracing::warn!("{client}: {}", close_reason(client, &error));
                let delay = sleep(session.settings.failure_delay);
                Ok(Reply::Later(Box::pin(async move {
                    delay.await;
                    Ok(response)
                }))
                .into())
            }
        }
    }

    fn watch(&self, frame: &Bytes, arrived: Instant) -> Stopwatch<'_> {
        self.apis.watch(frame, arrived)
    }

    fn budget(&self) -> &ResponseBudget {
        self.apis.budget()
    }

    fn gate(&self) -> &ResponseGate {
        self.apis.gate()
    }
}
