//! Opens connections with a client's security settings.

use std::time::Duration;

use minikafka_model::config::SecurityProtocol;
use tokio::io::{AsyncRead, AsyncWrite};

use super::secured::Security;
use super::socket;
use crate::config::{Address, ConfigError, Settings};
use crate::error::Error;

/// Opens connections with a client's security settings. The default uses plaintext.
#[derive(Debug, Clone)]
pub struct Connector {
    pub(super) protocol: SecurityProtocol,
    pub(super) security: Security,
}

impl Default for Connector {
    fn default() -> Connector {
        Connector { protocol: SecurityProtocol::Plaintext, security: Default::default() }
    }
}

impl Connector {
    /// Completes the settings, and reads the stores and the credentials that they name.
    pub(crate) fn load(settings: &mut Settings) -> Result<Connector, ConfigError> {
        let protocol = settings.load()?;
        let security = Security::load(&settings.security, protocol)
            .map_err(|error| ConfigError::Conflict(error.to_string()))?;
        Ok(Connector { protocol, security })
    }

    /// Returns the `security.protocol` that this connector uses, such as `SASL_SSL`.
    pub fn security_protocol(&self) -> &'static str {
        self.protocol.name()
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
        self.security.open(address, limit).await.map(|(stream, _)| stream)
    }

    /// Waits at most `limit` until DNS has resolved one of the addresses, so that a slow name server does not
    /// count against a broker's timeout. A failure is left for the connection to report.
    pub async fn await_names(addresses: &[Address], limit: Duration) {
        socket::resolve_any(addresses, limit).await;
    }

    /// Waits for the OAuth token, if logins need one. A failure is left for the connection to report.
    pub(crate) async fn await_token(&self) {
        self.security.await_token().await;
    }
}
