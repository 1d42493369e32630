//! TLS handshakes with certificates from openssl and key stores from keytool, in one binary.
//!
//! `tests/harness/record_certificates.py` records the files in `tests/data`, and shows what each contains.

mod client_certificates;
mod handshake;
mod key_stores;
mod server_certificates;
