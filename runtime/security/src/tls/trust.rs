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
        /// The object identifier of `anyExtendedKeyUsage`.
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

/// A certificate of the peer's chain.
struct Presented<'a> {
    original: &'a CertificateDer<'a>,
    /// A copy that `webpki` accepts, if it would refuse the form of the original.
    copy: Option<Converted>,
}

impl Presented<'_> {
    /// The certificate to pass to `webpki`: the copy if there is one, or else the original. The bytes are
    /// borrowed, so that [`Presented::is_source_of`] can recognise them by their memory address.
    fn for_webpki(&self) -> CertificateDer<'_> {
        match &self.copy {
            Some(copy) => CertificateDer::from(&copy.certificate[..]),
            None => CertificateDer::from(&self.original[..]),
        }
    }

    /// Whether `certificate`, from a path that `webpki` has built, is this certificate.
    ///
    /// This compares memory addresses. Equal bytes would not be enough, because two different originals can
    /// have equal copies, and the restrictions would then be checked on the wrong original.
    fn is_source_of(&self, certificate: &CertificateDer<'_>) -> bool {
        self.for_webpki().as_ptr() == certificate.as_ptr()
    }
}

/// The contents of a trust store.
#[derive(Debug, Default)]
pub(super) struct Trust {
    roots: Vec<TrustAnchor<'static>>,
    /// The certificate of each root, at the same index. `webpki` needs the roots in a slice of their own.
    root_certificates: Vec<CertificateDer<'static>>,
    /// All certificates of the store, each of which vouches for itself.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The issuers that a server asks for. A Java client sends only a certificate from one of them.
    pub(super) issuers: Vec<DistinguishedName>,
}

impl Trust {
    /// Builds the trust store. Certificates that cannot be parsed are left out.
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

            if is_root {
                trust.roots.push(anchor.to_owned());
                trust.root_certificates.push(der.clone());
            }
            trust.certificates.push(der);
        }
        trust
    }

    /// Accepts a leaf that is in the store itself, or has a valid path to one of its roots.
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

        let mut chain = vec![Presented { original: leaf, copy: Converted::new(leaf) }];
        for original in intermediates {
            chain.push(Presented { original, copy: Converted::issuer(original) });
        }
        match self.find_path(peer, &parsed, &chain, now) {
            Err(CertificateError::BadSignature) if self.has_weak_issuer(&chain) => {
                Err(Restriction::WeakIssuerKey.into())
            }
            result => result,
        }
    }

    /// Finds a path to a root that both `webpki` and Java's restrictions allow. `chain` begins with the leaf.
    fn find_path(
        &self,
        peer: Peer,
        leaf: &X509Certificate<'_>,
        chain: &[Presented<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        // An issuer has signed the original of a converted certificate, not its copy. Wrap each algorithm so
        // that it verifies the signature against the original.
        let copies: Vec<&Converted> = chain.iter().filter_map(|presented| presented.copy.as_ref()).collect();
        let algorithms: Vec<OnOriginal<'_>> =
            ALGORITHMS.all.iter().map(|&algorithm| OnOriginal { algorithm, copies: &copies }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|algorithm| algorithm as _).collect();

        // Remember a violated restriction, because `webpki` goes on to look for another path, and reports
        // only its own kinds of error.
        let violated = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            let checked = match self.issuers_on(path, chain) {
                Some(issuers) => restrictions::check(leaf, &issuers, peer == Peer::Server),
                None => Err(Restriction::MalformedIssuer),
            };
            checked.map_err(|restriction| {
                violated.set(Some(restriction));
                webpki::Error::UnknownIssuer
            })
        };

        let certificates: Vec<_> = chain.iter().map(Presented::for_webpki).collect();
        let end_entity = EndEntityCert::try_from(&certificates[0]).map_err(to_rustls_error)?;
        let intermediates = &certificates[1..];
        let path = end_entity.verify_for_usage(
            &algorithms,
            &self.roots,
            intermediates,
            now,
            peer,
            None,
            Some(&check),
        );
        match (path, violated.get()) {
            (Ok(_), _) => Ok(()),
            (Err(_), Some(restriction)) => Err(restriction.into()),
            (Err(error), None) => Err(to_rustls_error(error)),
        }
    }

    /// Returns the originals of a path's intermediates and root, or `None` if one cannot be parsed. The
    /// restrictions need the originals, because a converted copy may lack some name constraints.
    fn issuers_on<'a>(
        &'a self,
        path: &VerifiedPath<'_>,
        chain: &[Presented<'a>],
    ) -> Option<Vec<X509Certificate<'a>>> {
        let mut issuers = Vec::new();
        for intermediate in path.intermediate_certificates() {
            let presented = chain.iter().find(|presented| presented.is_source_of(&intermediate.der()))?;
            issuers.push(parse(presented.original)?);
        }

        // The root is also found by its memory address, because two roots can have the same name and key.
        let root_index = self.roots.iter().position(|root| std::ptr::addr_eq(root, path.anchor()))?;
        issuers.push(parse(&self.root_certificates[root_index])?);
        Some(issuers)
    }

    /// Whether a certificate of the chain names an issuer whose key is too short.
    fn has_weak_issuer(&self, chain: &[Presented<'_>]) -> bool {
        let presented: Vec<_> = chain.iter().filter_map(|presented| parse(presented.original)).collect();
        let roots: Vec<_> = self.root_certificates.iter().filter_map(parse).collect();
        let mut weak = presented.iter().chain(&roots).filter(|it| has_weak_key(it));
        weak.any(|issuer| presented.iter().any(|it| it.issuer().as_raw() == issuer.subject().as_raw()))
    }
}

/// Whether this is a self-signed certificate of X.509 version 1. That version cannot say that it is a CA, so
/// a self-signed one counts as a root.
///
/// The signature is verified only if its algorithm is supported, because a root may use one that is refused
/// elsewhere, such as SHA-1.
fn is_version_1_root(certificate: &X509Certificate<'_>) -> bool {
    let oid = certificate.signature_algorithm.algorithm.as_bytes();
    // In an algorithm id, the object identifier follows two bytes of DER, its tag and its length.
    let mut algorithms = ALGORITHMS
        .all
        .iter()
        .filter(|it| it.signature_alg_id().get(2..2 + oid.len()) == Some(oid))
        .peekable();
    let key = &certificate.public_key().subject_public_key.data;
    let signature = &certificate.signature_value.data;
    certificate.version() == X509Version::V1
        && is_self_issued(certificate)
        && (algorithms.peek().is_none()
            || algorithms
                .any(|it| it.verify_signature(key, certificate.tbs_certificate.as_ref(), signature).is_ok()))
}

/// Checks a certificate that is itself in the trust store, and so needs no issuer. Only its dates and, for a
/// client, its `extendedKeyUsage` are checked. The callers check its key size and a server's host name.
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

/// Converts an error of `webpki` for rustls, which chooses the alert by the variant and keeps its own
/// conversion private.
fn to_rustls_error(error: webpki::Error) -> CertificateError {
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
