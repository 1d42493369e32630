//! TLS and SASL for nodes and clients, configured with Kafka's keys.
//!
//! [`tls`] loads key stores and performs handshakes with rustls. [`sasl`] implements the SASL exchanges
//! without I/O. [`oauth`] obtains and validates the tokens of OAUTHBEARER. [`config_provider`] fetches
//! secrets from variables and files. [`Resolver`] looks up the hosts to connect to, and [`http_client`] sends
//! HTTP requests. All cryptographic primitives come from `ring` and RustCrypto.

pub mod config_provider;
mod error;
mod java_pattern;
mod resolver;
mod secret;

pub use error::SetupError;
pub use java_pattern::{JavaPattern, PatternError};
pub use resolver::{LookupBudget, ResolveError, Resolver};
pub use secret::Secret;

#[cfg(feature = "crypto")]
mod endpoint;
#[cfg(feature = "crypto")]
pub mod http_client;
#[cfg(feature = "crypto")]
pub mod oauth;
#[cfg(feature = "crypto")]
mod pending;
#[cfg(feature = "crypto")]
pub mod sasl;
#[cfg(feature = "crypto")]
mod stream;
#[cfg(feature = "crypto")]
pub mod tls;

#[cfg(feature = "crypto")]
pub use {
    endpoint::HttpService,
    error::EndpointError,
    pending::{Abandoned, PendingHandshakes},
    rustls,
    sasl::scram,
    secret::random_token,
    stream::Stream,
    tls::HandshakeError,
    tokio_rustls,
};

/// Whether the first bytes from a peer start a TLS alert or handshake record.
pub fn is_tls_record(first: &[u8]) -> bool {
    // A record starts with its type, 0x15 for an alert or 0x16 for a handshake, and the major version 3.
    matches!(first, [0x15 | 0x16, 0x03, ..])
}
