//! TLS: key stores, rustls configurations and handshakes.

mod certificate;
mod converted;
mod ecdsa;
mod handshake;
mod jks;
mod listener;
mod name_constraints;
mod provider;
mod restrictions;
mod settings;
mod store;
mod store_formats;
mod system_store;
mod trust;
mod verifier;

pub(crate) use certificate::date;
pub use certificate::{is_version_1, subject};
pub(crate) use handshake::explain_rejection;
pub use handshake::{HandshakeError, accept, connect};
pub use listener::ListenerTls;
pub use settings::{ClientAuth, TlsSettings};
