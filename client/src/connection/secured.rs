//! Opens a socket and performs the TLS and SASL handshakes. Without the feature `security`, `plaintext.rs` takes
//! this module's place.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::config::SecurityProtocol;
pub(super) use minikafka_security::Stream;
use minikafka_security::{HandshakeError, Secret, SetupError, rustls, tls};
use minikafka_wire::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::sasl::{LoginError, RoundTrip, credential, log_in};
use super::socket::{self, read_start, tls_mismatch};
use crate::config::{Address, Login, SecuritySettings};
use crate::error::{ConnectFailure, Error};

/// The size limit of a response during the SASL login. A longer one means that the peer is not a broker.
const MAX_SASL_RESPONSE_BYTES: u32 = 64 << 10;

/// The validated TLS and SASL settings, with which connections are opened. The default is plaintext.
#[derive(Debug, Clone, Default)]
pub(super) struct Security {
    tls: Option<Arc<rustls::ClientConfig>>,
    login: Option<Arc<Login>>,
}

/// A SASL session that the broker limits (KIP-368).
pub(super) struct Session {
    renew_at: Instant,
    login: Arc<Login>,
}

impl Session {
    pub(super) fn is_due(&self) -> bool {
        self.renew_at <= Instant::now()
    }

    /// Authenticates again, and returns the new session if it is limited too.
    pub(super) async fn renew(self, channel: &mut impl RoundTrip) -> io::Result<Option<Session>> {
        let Session { login, .. } = self;
        let credential = credential(&login).await.map_err(io::Error::other)?;
        let renew_at = log_in(channel, &login, &credential).await.map_err(io::Error::other)?;
        Ok(renew_at.map(|renew_at| Session { renew_at, login }))
    }
}

impl Security {
    /// Reads the stores and the credentials that `protocol` needs.
    pub(super) fn load(
        settings: &SecuritySettings,
        protocol: SecurityProtocol,
    ) -> Result<Security, SetupError> {
        let tls = if protocol.uses_tls() { Some(settings.tls()?.client_config()?) } else { None };
        Ok(Security { tls: tls.map(Arc::new), login: settings.login_for(protocol)?.map(Arc::new) })
    }

    /// Waits for the OAuth token, if logins need one. A failure is left for the connection to report.
    pub(super) async fn await_token(&self) {
        if let Some(login) = &self.login {
            drop(credential(login).await);
        }
    }

    /// Connects and authenticates. Returns the stream, and its SASL session if that must be renewed.
    pub(super) async fn open(
        &self,
        address: &Address,
        limit: Duration,
    ) -> Result<(Stream, Option<Session>), Error> {
        let login = match &self.login {
            Some(login) => match credential(login).await {
                Ok(credential) => Some((login, credential)),
                Err(error) if error.0.is_retriable() => {
                    return Err(Error::unreachable(
                        address,
                        ConnectFailure::TokenUnavailable,
                        error.to_string(),
                    ));
                }
                Err(error) => {
                    return Err(Error::Authentication {
                        address: address.clone(),
                        reason: error.to_string(),
                        code: None,
                    });
                }
            },
            None => None,
        };
        let tcp = socket::open(address, limit).await?;
        tokio::time::timeout(limit, Box::pin(self.handshake(address, tcp, login))).await.unwrap_or_else(
            |_| {
                Err(unreachable(address, format!("no TLS or SASL handshake within {} ms", limit.as_millis())))
            },
        )
    }

    /// Performs the TLS handshake and then the SASL login, each only if it is configured.
    async fn handshake(
        &self,
        address: &Address,
        tcp: TcpStream,
        login: Option<(&Arc<Login>, Secret)>,
    ) -> Result<(Stream, Option<Session>), Error> {
        let rejected = |reason, code| Error::Authentication { address: address.clone(), reason, code };
        let mut stream = match self.tls.clone() {
            Some(config) => tls::connect(config, &address.host, tcp).await.map_err(|error| match error {
                HandshakeError::Rejected(_) => rejected(error.to_string(), None),
                _ => unreachable(address, error.to_string()),
            })?,
            None => Stream::Plain(tcp),
        };
        let Some((login, credential)) = login else { return Ok((stream, None)) };
        match log_in(&mut stream, login, &credential).await {
            Ok(renew_at) => Ok((stream, renew_at.map(|renew_at| Session { renew_at, login: login.clone() }))),
            Err(LoginError::Refused(error)) => Err(rejected(error.to_string(), Some(error.code))),
            Err(LoginError::Exchange(error)) => Err(rejected(error.to_string(), None)),
            Err(LoginError::Io(error)) => Err(match rejection(&error) {
                Some(reason) => rejected(reason, None),
                None => unreachable(address, format!("the SASL exchange was interrupted: {error}")),
            }),
        }
    }
}

fn unreachable(address: &Address, reason: String) -> Error {
    Error::unreachable(address, ConnectFailure::Network, reason)
}

/// Returns the socket of a stream without TLS, or else the stream.
pub(super) fn into_tcp(stream: Stream) -> Result<TcpStream, Stream> {
    match stream {
        Stream::Plain(tcp) => Ok(tcp),
        tls @ Stream::Tls(_) => Err(tls),
    }
}

/// Returns the reason if an error of [`read_start`] means that the broker rejects the TLS settings.
pub(super) fn rejection(error: &io::Error) -> Option<String> {
    let alert = error.get_ref()?.downcast_ref().cloned();
    alert.map(|alert| HandshakeError::Rejected(alert).to_string()).or_else(|| tls_mismatch(error))
}

impl RoundTrip for Stream {
    async fn round_trip(&mut self, mut request: Frame) -> io::Result<Bytes> {
        self.write_all_buf(&mut request).await?;
        self.flush().await?;
        // The length prefix is read in two halves, because `read_start` checks the first for a TLS alert.
        let high = u16::from_be_bytes(read_start(self).await?);
        let length = u32::from(high) << 16 | u32::from(self.read_u16().await?);
        if length > MAX_SASL_RESPONSE_BYTES {
            return Err(io::Error::other("the peer is not a Kafka broker"));
        }
        let mut response = vec![0; length as usize];
        self.read_exact(&mut response).await?;
        Ok(response.into())
    }
}
