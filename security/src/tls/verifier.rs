//! Verifies server certificates as Kafka's clients do.
//!
//! On top of the WebPKI rules, the host name check can be disabled. With an explicit trust store, the common
//! name stands in for missing alternative names, and a certificate that is itself in the store is trusted.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::certificate::parse;

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) roots: RootCertStore,
    /// The configured trust store. Empty if `roots` are the system's.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    pub(super) check_host_name: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn matches_common_name(&self, leaf: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
        let (Some(leaf), ServerName::DnsName(host)) = (parse(leaf), host) else { return false };
        let name = leaf.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        !self.trusted.is_empty()
            && matches!(leaf.subject_alternative_name(), Ok(None))
            && name.is_some_and(|name| name.eq_ignore_ascii_case(host.as_ref()))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        let is_pinned = self.trusted.iter().any(|trusted| trusted[..] == leaf[..]);
        if !(is_pinned && parse(leaf).is_some_and(|leaf| leaf.validity().is_valid())) {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)?;
        }
        if self.check_host_name && !self.matches_common_name(leaf, host) {
            verify_server_name(&parsed, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
