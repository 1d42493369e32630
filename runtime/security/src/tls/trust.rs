//! Decides whether a trust store vouches for a certificate, as Java does.
//!
//! Only a CA in the store vouches for other certificates. Every certificate in it also vouches for itself,
//! byte for byte. Everything else follows the WebPKI rules, and those of `restrictions.rs`.

use std::cell::Cell;
use std::iter::{once, zip};
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage, RequiredEkuNotFoundContext,
    VerifiedPath,
};
use x509_parser::prelude::{X509Certificate, X509Version};

use super::certificate::{is_self_issued, parse};
use super::converted::{Converted, OnOriginal};
use super::ecdsa::ALGORITHMS;
use super::restrictions::{self, Restriction, has_weak_key};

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
            let copy = Converted::issuer(&der);
            let usable = copy.as_ref().map_or(&der, |it| &it.certificate);
            let (Some(parsed), Ok(anchor)) = (parse(&der), webpki::anchor_from_trusted_cert(usable)) else {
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
        let parsed = parse(leaf).ok_or(CertificateError::BadEncoding)?;
        if has_weak_key(&parsed) {
            return Err(Restriction::WeakKey.into());
        }
        if self.certificates.iter().any(|trusted| trusted[..] == leaf[..]) {
            return check_pinned(peer, &parsed, now);
        }
        let originals: Vec<_> = once(leaf).chain(intermediates).collect();
        let copies: Vec<_> =
            once(Converted::new(leaf)).chain(intermediates.iter().map(Converted::issuer)).collect();
        let usable: Vec<CertificateDer<'_>> = zip(&copies, &originals)
            .map(|(copy, original)| copy.as_ref().map_or(&original[..], |it| &it.certificate[..]).into())
            .collect();
        let algorithms: Vec<OnOriginal<'_>> =
            ALGORITHMS.all.iter().map(|it| OnOriginal { algorithm: *it, copies: &copies }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|it| it as _).collect();
        // `webpki` goes on to look for another path, and reports only its own kinds of error.
        let violated = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            let issuers = self.issuers_on(path, &usable, &originals).ok_or(Restriction::MalformedIssuer);
            issuers.and_then(|it| restrictions::check(&parsed, &it, peer == Peer::Server)).map_err(
                |restriction| {
                    violated.set(Some(restriction));
                    webpki::Error::UnknownIssuer
                },
            )
        };
        let leaf = EndEntityCert::try_from(&usable[0]).map_err(rejection)?;
        let path =
            leaf.verify_for_usage(&algorithms, &self.roots, &usable[1..], now, peer, None, Some(&check));
        path.map(drop).map_err(|error| match (violated.get(), rejection(error)) {
            (Some(restriction), _) => restriction.into(),
            (None, CertificateError::BadSignature) if self.has_weak_issuer(&originals) => {
                Restriction::WeakIssuerKey.into()
            }
            (None, error) => error,
        })
    }

    /// The originals of a path's intermediates and root. They are found by address, as in [`OnOriginal`].
    fn issuers_on<'a>(
        &'a self,
        path: &VerifiedPath<'_>,
        usable: &[CertificateDer<'_>],
        originals: &[&'a CertificateDer<'_>],
    ) -> Option<Vec<X509Certificate<'a>>> {
        let intermediates = path.intermediate_certificates().map(|issuer| {
            parse(originals[usable.iter().position(|it| it.as_ptr() == issuer.der().as_ptr())?])
        });
        let root = self.roots.iter().position(|it| std::ptr::addr_eq(it, path.anchor()))?;
        intermediates.chain([parse(&self.root_certificates[root])]).collect()
    }

    fn has_weak_issuer(&self, presented: &[&CertificateDer<'_>]) -> bool {
        let presented: Vec<_> = presented.iter().filter_map(|it| parse(it)).collect();
        let roots: Vec<_> = self.root_certificates.iter().filter_map(parse).collect();
        let mut weak = presented.iter().chain(&roots).filter(|it| has_weak_key(it));
        weak.any(|issuer| presented.iter().any(|it| it.issuer().as_raw() == issuer.subject().as_raw()))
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
        && is_self_issued(certificate)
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
