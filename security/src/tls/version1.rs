//! Lets `webpki` verify a leaf certificate of X.509 version 1, as plain `openssl x509 -req` issues it.
//!
//! `webpki` parses only version 3. A version 1 certificate is one without the version field and extensions,
//! so `webpki` gets a copy that has the field, and the issuer's signature is checked on the original bytes.
//! All its other rules apply unchanged. Intermediates are never converted.

use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode, Encode, Tag};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::prelude::X509Version;

use super::certificate::parse;

/// `[0] INTEGER 2`.
const VERSION_3: &[u8] = &[0xa0, 0x03, 0x02, 0x01, 0x02];

/// A version 1 certificate, converted.
#[derive(Debug)]
pub(super) struct Converted {
    pub(super) certificate: CertificateDer<'static>,
    /// The `TBSCertificate` of the copy.
    body: Vec<u8>,
    /// The `TBSCertificate` that the issuer signed.
    signed_body: Vec<u8>,
}

/// Whether a certificate has X.509 version 1.
pub fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_some_and(|parsed| parsed.version() == X509Version::V1)
}

impl Converted {
    /// Returns `None` unless this is a well-formed version 1 certificate.
    pub(super) fn new(leaf: &CertificateDer<'_>) -> Option<Converted> {
        let parsed =
            parse(leaf).filter(|it| it.version() == X509Version::V1 && it.extensions().is_empty())?;
        let sequence = |parts: [&[u8]; 2]| AnyRef::new(Tag::Sequence, &parts.concat()).ok()?.to_der().ok();
        let signed_body: &[u8] = parsed.tbs_certificate.as_ref();
        let body = sequence([VERSION_3, AnyRef::from_der(signed_body).ok()?.value()])?;
        let signature = AnyRef::from_der(leaf).ok()?.value().strip_prefix(signed_body)?;
        Some(Converted {
            certificate: sequence([&body, signature])?.into(),
            body,
            signed_body: signed_body.to_vec(),
        })
    }
}

/// An algorithm that verifies the original of a converted certificate in place of the copy.
#[derive(Debug)]
pub(super) struct OnOriginal<'a> {
    pub(super) algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub(super) leaf: Option<&'a Converted>,
}

impl SignatureVerificationAlgorithm for OnOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let original = self.leaf.filter(|leaf| leaf.body == message).map(|leaf| &leaf.signed_body[..]);
        self.algorithm.verify_signature(key, original.unwrap_or(message), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
