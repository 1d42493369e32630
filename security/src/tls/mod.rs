//! TLS: key stores, rustls configurations and handshakes.

mod certificate;
mod ecdsa;
mod handshake;
mod jks;
mod listener;
mod restrictions;
mod settings;
mod store;
mod trust;
mod verifier;
mod version1;

pub(crate) use certificate::date;
pub use certificate::subject;
pub use handshake::{HandshakeError, accept, connect, is_tls_record};
pub use listener::ListenerTls;
pub use settings::{ClientAuth, TlsSettings};
pub use version1::is_version_1;
