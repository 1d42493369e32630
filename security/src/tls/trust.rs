//! Decides whether a trust store vouches for a certificate, as Java does.
//!
//! Only a CA in the store vouches for other certificates. Every certificate in it also vouches for itself,
//! byte for byte. Everything else follows the WebPKI rules, and those of `restrictions.rs`.

use std::cell::Cell;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage, RequiredEkuNotFoundContext,
    VerifiedPath,
};
use x509_parser::prelude::{X509Certificate, X509Version};

use super::certificate::parse;
use super::ecdsa::ALGORITHMS;
use super::restrictions::{self, Restriction};
use super::version1::{Converted, OnOriginal};

/// The side of the connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Peer {
    Client,
    Server,
}

impl ExtendedKeyUsageValidator for Peer {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        const ANY_PURPOSE: &[usize] = &[2, 5, 29, 37, 0];
        let required = if *self == Peer::Client { KeyUsage::client_auth() } else { KeyUsage::server_auth() };
        let present =
            purposes.map(|it| Ok(it?.to_decoded_oid())).collect::<Result<Vec<_>, webpki::Error>>()?;
        let fits = |oid: &Vec<usize>| oid == ANY_PURPOSE || required.oid_values().eq(oid.iter().copied());
        if present.is_empty() || present.iter().any(fits) {
            return Ok(());
        }
        Err(webpki::Error::RequiredEkuNotFoundContext(RequiredEkuNotFoundContext { required, present }))
    }
}

/// The contents of a trust store.
#[derive(Debug, Default)]
pub(super) struct Trust {
    roots: Vec<TrustAnchor<'static>>,
    /// The certificate of each root.
    root_certificates: Vec<CertificateDer<'static>>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The issuers that a server asks for. A Java client sends only a certificate from one of them.
    pub(super) issuers: Vec<DistinguishedName>,
}

impl Trust {
    /// Certificates that cannot be parsed are left out.
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Trust {
        let mut trust = Trust::default();
        for der in certificates {
            let (Some(parsed), Ok(anchor)) = (parse(&der), webpki::anchor_from_trusted_cert(&der)) else {
                continue;
            };
            let is_root = parsed.is_ca() || is_version_1_root(&parsed);
            let issuer = if is_root { parsed.subject() } else { parsed.issuer() }.as_raw();
            if !trust.issuers.iter().any(|known| known.as_ref() == issuer) {
                trust.issuers.push(issuer.to_vec().into());
            }
            trust.roots.extend(is_root.then(|| anchor.to_owned()));
            trust.root_certificates.extend(is_root.then(|| der.clone()));
            trust.certificates.push(der);
        }
        trust
    }

    pub(super) fn verify(
        &self,
        peer: Peer,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        if self.certificates.iter().any(|trusted| trusted[..] == leaf[..]) {
            return check_pinned(peer, &parse(leaf).ok_or(CertificateError::BadEncoding)?, now);
        }
        let converted = Converted::new(leaf);
        let algorithms: Vec<OnOriginal<'_>> =
            ALGORITHMS.all.iter().map(|it| OnOriginal { algorithm: *it, leaf: converted.as_ref() }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|it| it as _).collect();
        let parsed = parse(leaf).ok_or(CertificateError::BadEncoding)?;
        let leaf = converted.as_ref().map_or(leaf, |it| &it.certificate);
        let leaf = EndEntityCert::try_from(leaf).map_err(rejection)?;
        // `webpki` goes on to look for another path, and reports only its own kinds of error.
        let violated = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            self.check_path(&parsed, path).map_err(|restriction| {
                violated.set(Some(restriction));
                webpki::Error::UnknownIssuer
            })
        };
        let path =
            leaf.verify_for_usage(&algorithms, &self.roots, intermediates, now, peer, None, Some(&check));
        path.map(drop).map_err(|error| match violated.get() {
            Some(restriction) => CertificateError::Other(OtherError(Arc::new(restriction))),
            None => rejection(error),
        })
    }

    fn check_path(&self, leaf: &X509Certificate<'_>, path: &VerifiedPath<'_>) -> Result<(), Restriction> {
        let mut issuers: Vec<_> = path.intermediate_certificates().map(|it| it.der()).collect();
        let root = self.roots.iter().position(|it| std::ptr::addr_eq(it, path.anchor()));
        issuers.push(self.root_certificates[root.expect("a path ends at one of the roots")].clone());
        let issuers: Option<Vec<_>> = issuers.iter().map(parse).collect();
        // The key usage of an issuer that cannot be parsed is unknown.
        restrictions::check(leaf, &issuers.ok_or(Restriction::IssuerKeyUsage)?)
    }
}

/// Version 1 cannot say that it is a CA, so a self-signed one counts as one. A root's signature may use an
/// algorithm that is refused elsewhere, such as SHA-1.
fn is_version_1_root(certificate: &X509Certificate<'_>) -> bool {
    let oid = certificate.signature_algorithm.algorithm.as_bytes();
    let mut algorithms = ALGORITHMS
        .all
        .iter()
        .filter(|it| it.signature_alg_id().get(2..2 + oid.len()) == Some(oid))
        .peekable();
    let (key, signature) =
        (&certificate.public_key().subject_public_key.data, &certificate.signature_value.data);
    certificate.version() == X509Version::V1
        && certificate.subject().as_raw() == certificate.issuer().as_raw()
        && (algorithms.peek().is_none()
            || algorithms
                .any(|it| it.verify_signature(key, certificate.tbs_certificate.as_ref(), signature).is_ok()))
}

fn check_pinned(peer: Peer, leaf: &X509Certificate<'_>, time: UnixTime) -> Result<(), CertificateError> {
    let [not_before, not_after] = [leaf.validity().not_before, leaf.validity().not_after].map(|date| {
        UnixTime::since_unix_epoch(std::time::Duration::from_secs(date.timestamp().try_into().unwrap_or(0)))
    });
    let allows_client =
        leaf.extended_key_usage().is_ok_and(|it| it.is_none_or(|it| it.value.client_auth || it.value.any));
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else if peer == Peer::Client && !allows_client {
        Err(CertificateError::InvalidPurpose)
    } else {
        Ok(())
    }
}

/// rustls chooses the alert by the variant, and keeps its own conversion private.
fn rejection(error: webpki::Error) -> CertificateError {
    use webpki::Error;
    match error {
        Error::BadDer | Error::BadDerTime | Error::TrailingData(_) => CertificateError::BadEncoding,
        Error::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Error::InvalidCertValidity => CertificateError::Expired,
        Error::UnknownIssuer => CertificateError::UnknownIssuer,
        Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Error::UnsupportedSignatureAlgorithmContext(it) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: it.signature_algorithm_id,
                supported_algorithms: it.supported_algorithms,
            }
        }
        Error::UnsupportedSignatureAlgorithmForPublicKeyContext(it) => {
            CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                signature_algorithm_id: it.signature_algorithm_id,
                public_key_algorithm_id: it.public_key_algorithm_id,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}
