//! Opens a socket and performs the TLS and SASL handshakes.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::config::SecurityProtocol;
use minikafka_security::{HandshakeError, Secret, Stream, tls};
use minikafka_wire::Frame;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::sasl::{LoginError, RoundTrip, credential, log_in};
use super::socket;
use crate::config::{Address, Login, Security};
use crate::error::Error;

/// The size limit of a response during the SASL login. A longer one means that the peer is not a broker.
const MAX_SASL_RESPONSE_BYTES: u32 = 64 << 10;

/// Opens connections with a client's security settings. The default uses plaintext.
#[derive(Debug, Clone, Default)]
pub struct Connector(pub(crate) Security);

#[derive(Debug, thiserror::Error)]
#[error("protocol mismatch: the listener uses TLS; set security.protocol to SSL or SASL_SSL")]
struct UnexpectedTls;

impl Connector {
    /// Returns the `security.protocol` that this connector uses, such as `SASL_SSL`.
    pub fn security_protocol(&self) -> &'static str {
        let protocol = match (&self.0.login, &self.0.tls) {
            (None, None) => SecurityProtocol::Plaintext,
            (None, Some(_)) => SecurityProtocol::Ssl,
            (Some(_), None) => SecurityProtocol::SaslPlaintext,
            (Some(_), Some(_)) => SecurityProtocol::SaslSsl,
        };
        protocol.name()
    }

    /// Returns an authenticated stream, for requests that the client has no method for. Writes must be
    /// flushed. `limit` applies to connecting, and again to the handshakes.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] if connecting fails or times out, and [`Error::Authentication`] if the
    /// TLS handshake or the login is rejected.
    pub async fn connect(
        &self,
        address: &Address,
        limit: Duration,
    ) -> Result<impl AsyncRead + AsyncWrite + Unpin + use<>, Error> {
        self.open(address, limit).await.map(|(stream, _)| stream)
    }

    /// Waits at most `limit` until DNS has resolved one of the addresses, so that a slow name server does not
    /// count against a broker's timeout. A failure is left for the connection to report.
    pub async fn await_names(addresses: &[Address], limit: Duration) {
        socket::resolve_any(addresses, limit).await;
    }

    /// Waits for the OAuth token, if logins need one. A failure is left for the connection to report.
    pub(crate) async fn await_token(&self) {
        if let Some(login) = self.0.login.as_deref() {
            drop(credential(login).await);
        }
    }

    /// Connects and authenticates. Returns the stream, and the time at which its SASL session must be
    /// renewed, if the broker limits it.
    pub(super) async fn open(
        &self,
        address: &Address,
        limit: Duration,
    ) -> Result<(Stream, Option<Instant>), Error> {
        let login = match self.0.login.as_deref() {
            Some(login) => match credential(login).await {
                Ok(credential) => Some((login, credential)),
                Err(error) if error.0.is_retriable() => return Err(unreachable(address, error.to_string())),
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
        let tcp = socket::open(address, limit).await.map_err(|reason| unreachable(address, reason))?;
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
        login: Option<(&Login, Secret)>,
    ) -> Result<(Stream, Option<Instant>), Error> {
        let rejected = |reason, code| Error::Authentication { address: address.clone(), reason, code };
        let mut stream = match self.0.tls.clone() {
            Some(config) => tls::connect(config, &address.host, tcp).await.map_err(|error| match error {
                HandshakeError::Rejected(_) => rejected(error.to_string(), None),
                _ => unreachable(address, error.to_string()),
            })?,
            None => Stream::Plain(tcp),
        };
        let Some((login, credential)) = login else { return Ok((stream, None)) };
        match log_in(&mut stream, login, &credential).await {
            Ok(renew_at) => Ok((stream, renew_at)),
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
    Error::Unreachable { attempts: vec![(address.clone(), reason)] }
}

/// Reads the first two bytes of a response, and fails if they start a TLS alert instead.
pub(super) async fn read_start(from: &mut (impl AsyncRead + Unpin)) -> io::Result<[u8; 2]> {
    let start = from.read_u16().await?.to_be_bytes();
    if tls::is_tls_record(&start) { Err(io::Error::other(UnexpectedTls)) } else { Ok(start) }
}

/// Returns the reason if an error of [`read_start`] means that the broker rejects the TLS settings.
pub(super) fn rejection(error: &io::Error) -> Option<String> {
    let inner = error.get_ref()?;
    let alert = inner.downcast_ref().cloned().map(|alert| HandshakeError::Rejected(alert).to_string());
    alert.or_else(|| inner.is::<UnexpectedTls>().then(|| inner.to_string()))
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
