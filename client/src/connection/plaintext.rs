//! What remains of `secured.rs` without the feature `security`: plaintext connections, and an error for any other.

use std::io;
use std::time::Duration;

use minikafka_model::config::SecurityProtocol;
use minikafka_security::SetupError;
pub(super) use tokio::net::TcpStream as Stream;

use super::socket;
pub(super) use super::socket::tls_mismatch as rejection;
use crate::config::{Address, SecuritySettings};
use crate::error::Error;

#[derive(Debug, Clone, Default)]
pub(super) struct Security;

/// There is no SASL session.
pub(super) enum Session {}

impl Session {
    pub(super) fn is_due(&self) -> bool {
        match *self {}
    }

    pub(super) async fn renew<C>(self, _channel: &mut C) -> io::Result<Option<Session>> {
        match self {}
    }
}

impl Security {
    pub(super) fn load(_: &SecuritySettings, protocol: SecurityProtocol) -> Result<Security, SetupError> {
        if protocol == SecurityProtocol::Plaintext {
            return Ok(Security);
        }
        let problem = "this program was built without the feature `security` of minikafka-client";
        Err(SetupError::invalid(&format!("security.protocol={protocol}"), problem))
    }

    pub(super) async fn await_token(&self) {}

    pub(super) async fn open(
        &self,
        address: &Address,
        limit: Duration,
    ) -> Result<(Stream, Option<Session>), Error> {
        Ok((socket::open(address, limit).await?, None))
    }
}

pub(super) fn into_tcp(stream: Stream) -> Result<Stream, Stream> {
    Ok(stream)
}
