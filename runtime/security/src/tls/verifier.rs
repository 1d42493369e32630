//! Connects a [`Trust`] to rustls, and checks host names and handshake signatures.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::parse;
use super::converted::Converted;
use super::ecdsa::ALGORITHMS;
use super::name_constraints::common_name_as_host;
use super::system_store::StoreDefect;
use super::trust::{Peer, Trust};

/// Verifies a server's certificate, on the client's side.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Arc<Trust>,
    /// The defect of `trust`, if that is the system's store and is empty or partly unreadable.
    pub(super) store_defect: Option<StoreDefect>,
    pub(super) check_host_name: bool,
    /// Whether the common name stands in for missing DNS names. It does not with the system's CAs.
    pub(super) use_common_name: bool,
}

/// Verifies a client's certificate, on the server's side.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) trust: Arc<Trust>,
    pub(super) required: bool,
}

/// Returns the certificate in a form that rustls can parse.
fn parsable<'a>(leaf: &CertificateDer<'a>) -> CertificateDer<'a> {
    Converted::new(leaf).map_or_else(|| leaf.clone(), |converted| converted.certificate)
}

/// Whether the common name is this DNS name. A wildcard covers one label, and needs at least two after it:
/// `*.team.test` matches `db.team.test`, but `*.test` matches nothing.
fn matches_common_name(leaf: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
    let (Some(leaf), ServerName::DnsName(host)) = (parse(leaf), host) else { return false };
    let Some(name) = common_name_as_host(&leaf) else { return false };
    match (name.strip_prefix("*."), host.as_ref().split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.contains('.') && domain.eq_ignore_ascii_case(parent),
        _ => name.eq_ignore_ascii_case(host.as_ref()),
    }
}

/// The methods that both verifier traits declare.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, &parsable(leaf), signature, &ALGORITHMS)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, &parsable(leaf), signature, &ALGORITHMS)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            ALGORITHMS.supported_schemes()
        }
    };
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify(Peer::Server, leaf, intermediates, now).map_err(|error| {
            match &self.store_defect {
                Some(defect) => defect.explain(error),
                None => error,
            }
        })?;
        if self.check_host_name && !(self.use_common_name && matches_common_name(leaf, host)) {
            verify_server_name(&ParsedCertificate::try_from(&parsable(leaf))?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.issuers
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(Peer::Client, leaf, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}
