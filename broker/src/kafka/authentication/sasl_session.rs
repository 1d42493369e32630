//! The SASL state of one connection. Every frame passes through it before it can reach a handler.
//!
//! ```text
//! Start ── SaslHandshake ──► Exchanging ── the last SaslAuthenticate ──► Authenticated
//!                                ▲                                            │
//!                                └── SaslHandshake, if the session expires ───┘
//! ```
//!
//! Only ApiVersions may come before the handshake. Any other frame out of order leads to `Failed`, as wrong
//! credentials do. `handshake.rs` reads the frames, and performs the [`Step`] for each.

use std::time::{Duration, Instant};

use bytes::Bytes;
use minikafka_model::ErrorCode;
use minikafka_security::oauth::TokenError;
use minikafka_security::sasl::{Mechanism, SaslError, scram};
use minikafka_wire::api_versions::ApiVersionsResponse;
use minikafka_wire::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use minikafka_wire::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use minikafka_wire::{ApiKey, Frame, RequestFrame, RequestRefusal};

use super::settings::SaslSettings;
use crate::kafka::handlers::diagnostics;
use crate::kafka::reply::{CloseReason, Responder};
use crate::metadata_cache::MetadataCache;

/// How much of an unknown mechanism's name is logged. The client could make the name arbitrarily long.
const MAX_LOGGED_NAME_CHARS: usize = 20;

/// Why a client is not authenticated.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error("protocol mismatch: it sent {0} without completing SASL; check its security.protocol")]
    Unexpected(ApiKey),
    #[error("it sent an invalid request before completing SASL")]
    Malformed,
    #[error("its SASL mechanism {0:?} is not in sasl.enabled.mechanisms")]
    Mechanism(String),
    #[error(transparent)]
    Sasl(#[from] SaslError),
    #[error("it authenticated again with another user or mechanism")]
    IdentityChanged,
    #[error("its SASL session has expired (connections.max.reauth.ms)")]
    Expired,
    #[error("its OAuth token or SASL session has expired, and it has not authenticated again (KIP-368)")]
    TokenExpired,
    #[error(transparent)]
    Closed(#[from] CloseReason),
}

/// What to do with a frame. A [`SessionError`] in place of a step closes the connection without a response.
pub(super) enum Step {
    /// Pass it to the request handlers.
    Dispatch(Bytes),
    /// Send this response.
    Respond(Frame),
    /// Send a token without a response header, as SaslHandshake v0 requires.
    BareToken(String),
    /// Send an error response. The session accepts no further frame.
    Reject(Frame, SessionError),
}

enum State {
    /// No mechanism is chosen yet.
    Start,
    /// Client and broker exchange the tokens of a mechanism.
    Exchanging(Box<Exchange>),
    /// Requests pass until `expires`. The client is told the `lifetime`, so that it can authenticate again in
    /// time.
    Authenticated { lifetime: Option<Duration>, expires: Option<Instant> },
    /// Every further frame is an error.
    Failed,
}

/// An authentication in progress.
struct Exchange {
    mechanism: Mechanism,
    /// How long the session will last: `connections.max.reauth.ms`, or less if an OAuth token expires sooner.
    lifetime: Option<Duration>,
    /// After SaslHandshake v0, each frame is a token without a request header.
    bare_tokens: bool,
    /// Set between the two rounds of SCRAM.
    scram: Option<scram::Server>,
}

/// The state machine that authenticates one connection.
pub(super) struct SaslSession<'a> {
    pub(super) settings: &'a SaslSettings,
    metadata: &'a MetadataCache,
    state: State,
    /// The user and mechanism of the first authentication. A re-authentication (KIP-368) must have the same.
    identity: Option<(String, Mechanism)>,
    /// Why an OAuth token was refused. The client gets a challenge first, and the error after its reply.
    refusal: Option<Box<TokenError>>,
}

impl<'a> SaslSession<'a> {
    pub(super) fn new(settings: &'a SaslSettings, metadata: &'a MetadataCache) -> SaslSession<'a> {
        SaslSession { settings, metadata, state: State::Start, identity: None, refusal: None }
    }

    /// The user, once the first authentication has succeeded.
    pub(super) fn user(&self) -> Option<&str> {
        self.identity.as_ref().map(|(user, _)| user.as_str())
    }

    /// Whether the last exchange has succeeded. This is false while a re-authentication is in progress.
    pub(super) fn is_authenticated(&self) -> bool {
        matches!(self.state, State::Authenticated { .. })
    }

    /// Takes the error for a refused OAuth token, if it has not been reported yet. It normally follows the
    /// client's reply to the challenge, but some clients just disconnect.
    pub(super) fn take_refusal(&mut self) -> Option<SessionError> {
        self.refusal.take().map(|refusal| SaslError::Token(*refusal).into())
    }

    /// Decides what happens to the connection's next frame, and advances the state.
    pub(super) fn receive(&mut self, frame: Bytes) -> Result<Step, SessionError> {
        if let State::Authenticated { expires, .. } = self.state {
            // As in Kafka, only a session with an expiry time can be renewed, even after that time.
            let is_renewal =
                expires.is_some() && frame.starts_with(&ApiKey::SaslHandshake.code().to_be_bytes());
            if !is_renewal {
                self.check_not_expired(expires)?;
                return Ok(Step::Dispatch(frame));
            }
        }

        let parsed = RequestFrame::parse(frame.clone());
        if matches!(self.state, State::Start) && is_version_negotiation(&parsed) {
            return Ok(Step::Dispatch(frame));
        }

        // The state is `Failed` unless the step sets another, so no error can leave the session usable.
        match (std::mem::replace(&mut self.state, State::Failed), parsed) {
            (State::Exchanging(exchange), _) if exchange.bare_tokens => {
                self.evaluate(exchange, &frame).map(Step::BareToken)
            }
            (State::Exchanging(exchange), Ok(request)) if request.key == ApiKey::SaslAuthenticate => {
                self.authenticate(exchange, &request)
            }
            (State::Start | State::Authenticated { .. }, Ok(request))
                if request.key == ApiKey::SaslHandshake =>
            {
                self.handshake(&request)
            }
            (State::Exchanging(_), Ok(request)) => refuse_during_exchange(&request),
            (_, Ok(request)) => Err(SessionError::Unexpected(request.key)),
            (_, Err(_)) => Err(SessionError::Malformed),
        }
    }

    fn check_not_expired(&self, expires: Option<Instant>) -> Result<(), SessionError> {
        if expires.is_none_or(|expires| Instant::now() < expires) {
            return Ok(());
        }

        match self.identity {
            Some((_, Mechanism::OAuthBearer)) => Err(SessionError::TokenExpired),
            _ => Err(SessionError::Expired),
        }
    }

    /// Handles SaslHandshake, which chooses the mechanism. The response always lists the enabled ones.
    fn handshake(&mut self, request: &RequestFrame) -> Result<Step, SessionError> {
        let SaslHandshakeRequest { mechanism: name } =
            request.decode().map_err(|_| SessionError::Malformed)?;
        let enabled = &self.settings.mechanisms;
        let mechanisms = enabled.iter().map(|(mechanism, _)| mechanism.name().to_owned()).collect();
        let respond =
            |error_code| responder(request).frame(&SaslHandshakeResponse { error_code, mechanisms });

        let Some(&(mechanism, lifetime)) = enabled.iter().find(|(mechanism, _)| mechanism.name() == name)
        else {
            let error = SessionError::Mechanism(name.chars().take(MAX_LOGGED_NAME_CHARS).collect());
            return Ok(Step::Reject(respond(ErrorCode::UnsupportedSaslMechanism.code())?, error));
        };

        let exchange = Exchange { mechanism, lifetime, bare_tokens: request.version == 0, scram: None };
        self.state = State::Exchanging(Box::new(exchange));
        Ok(Step::Respond(respond(ErrorCode::None.code())?))
    }

    /// Handles SaslAuthenticate, which carries one token of the exchange.
    fn authenticate(
        &mut self,
        exchange: Box<Exchange>,
        request: &RequestFrame,
    ) -> Result<Step, SessionError> {
        let SaslAuthenticateRequest { auth_bytes } = request.decode().map_err(|_| SessionError::Malformed)?;
        let mechanism = exchange.mechanism;
        let mut response = SaslAuthenticateResponse::default();

        match self.evaluate(exchange, &auth_bytes) {
            Ok(token) => {
                response.auth_bytes = token.into();
                if let State::Authenticated { lifetime: Some(lifetime), .. } = self.state {
                    response.session_lifetime_ms = lifetime.as_millis().try_into().unwrap_or(i64::MAX);
                }
                Ok(Step::Respond(responder(request).frame(&response)?))
            }
            Err(error) => {
                response.error_code = ErrorCode::SaslAuthenticationFailed.code();
                response.error_message = Some(failure_message(mechanism, &error));
                Ok(Step::Reject(responder(request).frame(&response)?, error))
            }
        }
    }

    /// Passes the client's token to the mechanism, and returns the server's. The state becomes `Exchanging`
    /// if another round follows, and `Authenticated` after the last. After an error it stays `Failed`.
    fn evaluate(&mut self, mut exchange: Box<Exchange>, token: &[u8]) -> Result<String, SessionError> {
        debug_assert!(
            matches!(self.state, State::Failed),
            "a session counts as failed until its token is accepted"
        );

        // After a refused OAuth token, the client's next token only acknowledges the error challenge.
        if let Some(refusal) = self.take_refusal() {
            return Err(refusal);
        }
        if token.len() > self.settings.max_request_bytes {
            return Err(SessionError::Malformed);
        }

        let (user, last_token) = match (exchange.mechanism, exchange.scram.take()) {
            (Mechanism::Plain, _) => (self.settings.plain_users.verify(token)?, String::new()),
            (Mechanism::Scram(_), Some(server)) => server.finish(token)?,
            (Mechanism::Scram(mechanism), None) => {
                let lookup = |user: &str| self.metadata.image().scram_credential(user, mechanism).cloned();
                let (server, challenge) = scram::Server::start(mechanism, token, lookup)?;
                exchange.scram = Some(server);
                self.state = State::Exchanging(exchange);
                return Ok(challenge);
            }
            (Mechanism::OAuthBearer, _) => {
                let validator = self.settings.token_validator.as_ref().expect("the mechanism is enabled");
                let grant = match validator.authenticate(token) {
                    // OAUTHBEARER reports a bad token in a challenge, and fails in the next round (RFC 7628).
                    Err(SaslError::Token(refusal)) => {
                        self.state = State::Exchanging(exchange);
                        return Ok(self.refusal.insert(Box::new(refusal)).challenge());
                    }
                    other => other?,
                };
                exchange.lifetime = Some(grant.lifetime.min(exchange.lifetime.unwrap_or(Duration::MAX)));
                (grant.principal, String::new())
            }
        };

        self.complete(user, &exchange)?;
        Ok(last_token)
    }

    /// Starts or renews the session of a user whose credentials are valid. The connection keeps its first
    /// principal, so a re-authentication as anyone else fails.
    fn complete(&mut self, user: String, exchange: &Exchange) -> Result<(), SessionError> {
        let identity = (user, exchange.mechanism);
        let first_identity = self.identity.get_or_insert_with(|| identity.clone());
        if *first_identity != identity {
            return Err(SessionError::IdentityChanged);
        }

        let expires = exchange.lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        self.state = State::Authenticated { lifetime: exchange.lifetime, expires };
        Ok(())
    }
}

/// Returns Kafka's message for a failed authentication. The exact reason is only logged.
fn failure_message(mechanism: Mechanism, error: &SessionError) -> String {
    match (mechanism, error) {
        (Mechanism::Plain, _) => "Authentication failed: Invalid username or password".to_owned(),
        (_, SessionError::Sasl(SaslError::Token(refusal))) => refusal.challenge(),
        _ => format!(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism {}",
            mechanism.name()
        ),
    }
}

/// Refuses a request in the middle of an exchange. Only ApiVersions and SaslHandshake get an error response.
/// For most other APIs, building a response would require decoding the request.
fn refuse_during_exchange(request: &RequestFrame) -> Result<Step, SessionError> {
    let error = SessionError::Unexpected(request.key);
    let error_code = ErrorCode::IllegalSaslState.code();
    let response = match request.key {
        ApiKey::ApiVersions => {
            responder(request).frame(&ApiVersionsResponse { error_code, ..Default::default() })
        }
        ApiKey::SaslHandshake => {
            responder(request).frame(&SaslHandshakeResponse { error_code, mechanisms: Vec::new() })
        }
        _ => return Err(error),
    };
    Ok(Step::Reject(response?, error))
}

/// Whether the request is ApiVersions without a diagnostic query in it.
fn is_version_negotiation(parsed: &Result<RequestFrame, RequestRefusal>) -> bool {
    match parsed {
        Ok(request) => request.key == ApiKey::ApiVersions && !diagnostics::is_query(request),
        Err(refusal) => matches!(refusal, RequestRefusal::ApiVersionsFallback { .. }),
    }
}

fn responder(request: &RequestFrame) -> Responder {
    Responder { correlation_id: request.correlation_id, version: request.version }
}
