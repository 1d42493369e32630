//! TLS and SASL for nodes and clients, configured with Kafka's keys.
//!
//! [`tls`] loads key stores and performs handshakes with rustls. [`sasl`] implements the SASL exchanges
//! without I/O. [`oauth`] obtains and validates the tokens of OAUTHBEARER. [`config_provider`] fetches
//! secrets from variables and files. [`Resolver`] looks up the hosts to connect to, and [`http_client`] sends
//! HTTP requests. All cryptographic primitives come from `ring` and RustCrypto.

pub mod config_provider;
mod endpoint;
mod error;
pub mod http_client;
mod java_pattern;
pub mod oauth;
mod pending;
mod resolver;
pub mod sasl;
mod secret;
mod stream;
pub mod tls;

pub use endpoint::HttpService;
pub use error::{EndpointError, SetupError};
pub use java_pattern::{JavaPattern, PatternError};
pub use pending::{Abandoned, PendingHandshakes};
pub use resolver::{LookupBudget, ResolveError, Resolver};
pub use sasl::scram;
pub use secret::{Secret, random_token};
pub use stream::Stream;
pub use tls::HandshakeError;
pub use {rustls, tokio_rustls};
