//! The client's side of SASL authentication and re-authentication (KIP-368).

use std::io;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::ErrorCode;
use minikafka_security::Secret;
use minikafka_security::oauth::EndpointError;
use minikafka_security::sasl::{Mechanism, SaslError, oauthbearer, plain, scram};
use minikafka_wire::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use minikafka_wire::sasl_handshake::SaslHandshakeRequest;
use minikafka_wire::{Frame, Request, decode_response, encode_request};
use tokio::time::Instant;

use crate::config::Login;
use crate::error::BrokerError;

/// The correlation id of every SASL request.
pub(super) const CORRELATION_ID: i32 = i32::MAX;
/// The version of both SASL APIs. Every broker since Kafka 2.2 has it.
const VERSION: i16 = 1;

/// Sends one request and returns its response.
pub(super) trait RoundTrip {
    async fn round_trip(&mut self, request: Frame) -> io::Result<Bytes>;
}

#[derive(Debug, thiserror::Error)]
pub(super) enum LoginError {
    /// The broker has responded with an error code.
    #[error("{0}")]
    Refused(BrokerError),
    /// The broker's part of the exchange is malformed, or does not verify.
    #[error(transparent)]
    Exchange(#[from] SaslError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The client could not get an OAuth token to log in with.
#[derive(Debug, thiserror::Error)]
#[error("cannot get an OAuth token from {0}")]
pub(super) struct NoToken(#[from] pub(super) EndpointError);

/// Returns the secret to log in with: the password, or the first OAUTHBEARER message with a current token.
///
/// Call this before [`log_in`] begins, because a token endpoint may take longer than a broker waits.
pub(super) async fn credential(login: &Login) -> Result<Secret, NoToken> {
    match login {
        Login::Plain { password, .. } | Login::Scram { password, .. } => Ok(password.clone()),
        Login::OAuthBearer(tokens) => Ok(Box::pin(tokens.initial_response()).await?),
    }
}

/// Authenticates. Returns the time at which to re-authenticate, or `None` if the session does not expire.
pub(super) async fn log_in(
    channel: &mut impl RoundTrip,
    login: &Login,
    credential: &Secret,
) -> Result<Option<Instant>, LoginError> {
    let mechanism = match login {
        Login::Plain { .. } => Mechanism::Plain,
        Login::Scram { mechanism, .. } => Mechanism::Scram(*mechanism),
        Login::OAuthBearer(_) => Mechanism::OAuthBearer,
    };
    let started = Instant::now();
    handshake(channel, mechanism).await?;

    let last = match login {
        Login::Plain { user, .. } => send_token(channel, plain::token(user, credential)).await?,
        Login::Scram { mechanism, user, .. } => {
            let client = scram::Client::new(*mechanism, user);
            let challenge = send_token(channel, client.first()).await?;
            let (proof, signature) = client.prove(&challenge.auth_bytes, credential)?;
            let last = send_token(channel, proof).await?;
            signature.verify(&last.auth_bytes)?;
            last
        }
        Login::OAuthBearer(tokens) => {
            let response = send_token(channel, credential.expose().to_owned()).await?;
            if !response.auth_bytes.is_empty() {
                // A challenge means that the token was rejected. The broker sends its error code only after
                // the client has acknowledged the challenge (RFC 7628).
                tokens.expire();
                send_token(channel, oauthbearer::SEPARATOR.to_owned()).await?;
                return Err(SaslError::Malformed.into());
            }
            response
        }
    };

    // The session is renewed after four fifths of its lifetime. A lifetime of 0 means no limit.
    let lifetime = u64::try_from(last.session_lifetime_ms).ok().filter(|millis| *millis > 0);
    Ok(lifetime.and_then(|millis| started.checked_add(Duration::from_millis(millis / 5 * 4))))
}

/// Announces the mechanism, and fails if the listener does not enable it.
async fn handshake(channel: &mut impl RoundTrip, mechanism: Mechanism) -> Result<(), LoginError> {
    let name = mechanism.name();
    let response = call(channel, SaslHandshakeRequest { mechanism: name.to_owned() }).await?;
    let message = if response.error_code == ErrorCode::IllegalSaslState.code() {
        "protocol mismatch: the listener does not use SASL; check security.protocol".to_owned()
    } else {
        format!("sasl.mechanism is {name}, but the listener enables {}", response.mechanisms.join(", "))
    };
    BrokerError::check(response.error_code, Some(message)).map_err(LoginError::Refused)
}

/// Sends one message of the mechanism in a SaslAuthenticate request, and fails if the broker refuses it.
async fn send_token(
    channel: &mut impl RoundTrip,
    token: String,
) -> Result<SaslAuthenticateResponse, LoginError> {
    let mut response = call(channel, SaslAuthenticateRequest { auth_bytes: token.into() }).await?;
    BrokerError::check(response.error_code, response.error_message.take()).map_err(LoginError::Refused)?;
    Ok(response)
}

async fn call<R: Request>(channel: &mut impl RoundTrip, request: R) -> io::Result<R::Response> {
    let frame =
        encode_request(CORRELATION_ID, Some("minikafka"), VERSION, &request).map_err(io::Error::other)?;
    decode_response::<R>(&channel.round_trip(frame).await?, CORRELATION_ID, VERSION).map_err(io::Error::other)
}
