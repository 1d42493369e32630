//! The SASL state of one connection. Every frame passes through it before it can reach a handler.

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

/// What to do with a frame. An error closes the connection without a response.
pub(super) enum Step {
    /// Pass it to the request handlers.
    Dispatch(Bytes),
    Respond(Frame),
    /// Send a token without a response header, as SaslHandshake v0 requires.
    BareToken(String),
    /// Send an error response. The session accepts no further frame.
    Reject(Frame, SessionError),
}

enum State {
    Start,
    Exchanging(Box<Exchange>),
    Authenticated { lifetime: Option<Duration>, expires: Option<Instant> },
    Failed,
}

struct Exchange {
    mechanism: Mechanism,
    lifetime: Option<Duration>,
    bare_tokens: bool,
    scram: Option<scram::Server>,
}

pub(super) struct SaslSession<'a> {
    pub(super) settings: &'a SaslSettings,
    metadata: &'a MetadataCache,
    state: State,
    /// Set by the first authentication. A re-authentication (KIP-368) must arrive at the same.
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

    /// False during an exchange, and after a failed one.
    pub(super) fn is_authenticated(&self) -> bool {
        matches!(self.state, State::Authenticated { .. })
    }

    /// The refusal of a token whose client has not replied to the challenge. Some clients just disconnect.
    pub(super) fn take_refusal(&mut self) -> Option<SessionError> {
        self.refusal.take().map(|refusal| SaslError::Token(*refusal).into())
    }

    pub(super) fn receive(&mut self, frame: Bytes) -> Result<Step, SessionError> {
        // As in Kafka, only a session that expires can be renewed.
        if let State::Authenticated { expires, .. } = self.state
            && (expires.is_none() || !frame.starts_with(&ApiKey::SaslHandshake.code().to_be_bytes()))
        {
            return match self.identity {
                _ if expires.is_none_or(|expires| Instant::now() < expires) => Ok(Step::Dispatch(frame)),
                Some((_, Mechanism::OAuthBearer)) => Err(SessionError::TokenExpired),
                _ => Err(SessionError::Expired),
            };
        }
        let parsed = RequestFrame::parse(frame.clone());
        if matches!(self.state, State::Start) && is_version_negotiation(&parsed) {
            return Ok(Step::Dispatch(frame));
        }
        // Only a successful step leaves the failed state again.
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
            (State::Exchanging(_), Ok(request)) => out_of_turn(&request),
            (_, Ok(request)) => Err(SessionError::Unexpected(request.key)),
            (_, Err(_)) => Err(SessionError::Malformed),
        }
    }

    fn handshake(&mut self, request: &RequestFrame) -> Result<Step, SessionError> {
        let SaslHandshakeRequest { mechanism: name } =
            request.decode().map_err(|_| SessionError::Malformed)?;
        let enabled = &self.settings.mechanisms;
        let mechanisms = enabled.iter().map(|(mechanism, _)| mechanism.name().to_owned()).collect();
        let respond =
            |error_code| responder(request).frame(&SaslHandshakeResponse { error_code, mechanisms });
        let Some(&(mechanism, lifetime)) = enabled.iter().find(|(it, _)| it.name() == name) else {
            let error = SessionError::Mechanism(name.chars().take(20).collect());
            return Ok(Step::Reject(respond(ErrorCode::UnsupportedSaslMechanism.code())?, error));
        };
        let exchange = Exchange { mechanism, lifetime, bare_tokens: request.version == 0, scram: None };
        self.state = State::Exchanging(Box::new(exchange));
        Ok(Step::Respond(respond(0)?))
    }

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
                // Kafka's messages. The exact reason is only logged.
                response.error_message = Some(match (mechanism, &error) {
                    (Mechanism::Plain, _) => "Authentication failed: Invalid username or password".to_owned(),
                    (_, SessionError::Sasl(SaslError::Token(refusal))) => refusal.challenge(),
                    _ => format!(
                        "Authentication failed during authentication due to invalid credentials with SASL \
                         mechanism {}",
                        mechanism.name()
                    ),
                });
                Ok(Step::Reject(responder(request).frame(&response)?, error))
            }
        }
    }

    /// Passes the client's token to the mechanism, and returns the server's.
    fn evaluate(&mut self, mut exchange: Box<Exchange>, token: &[u8]) -> Result<String, SessionError> {
        if let Some(refusal) = self.take_refusal() {
            return Err(refusal);
        }
        if token.len() > self.settings.max_request_bytes {
            return Err(SessionError::Malformed);
        }
        let (user, last) = match (exchange.mechanism, exchange.scram.take()) {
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
        let identity = (user, exchange.mechanism);
        if *self.identity.get_or_insert_with(|| identity.clone()) != identity {
            return Err(SessionError::IdentityChanged);
        }
        let expires = exchange.lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        self.state = State::Authenticated { lifetime: exchange.lifetime, expires };
        Ok(last)
    }
}

/// Refuses a request in the middle of an exchange. Only the APIs of the handshake get a response, because that of
/// most others would need the request to be decoded.
fn out_of_turn(request: &RequestFrame) -> Result<Step, SessionError> {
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
