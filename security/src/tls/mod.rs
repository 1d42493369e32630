//! TLS: key stores, rustls configurations and handshakes.

mod certificate;
mod handshake;
mod settings;
mod store;
mod verifier;

pub use certificate::subject;
pub use handshake::{HandshakeError, accept, connect, is_tls_record};
pub use settings::{ClientAuth, TlsSettings};
