//! Chooses the cryptography behind rustls.

use rustls::crypto::{CryptoProvider, ring};

#[allow(deprecated, reason = "ring lacks post-quantum key exchange, but is small and builds quickly")]
pub(super) fn provider() -> CryptoProvider {
    ring::default_provider()
}
