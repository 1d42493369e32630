//! The rules that Java applies to a certificate path, and that `webpki` leaves out.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use x509_parser::prelude::{KeyUsage, X509Certificate};
use x509_parser::public_key::PublicKey;

use super::certificate::is_self_issued;
use super::name_constraints::Constraints;

const MIN_RSA_BITS: usize = 2048;

/// Why a path is refused. The text follows "the peer's certificate".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Restriction {
    #[error("has a keyUsage without digitalSignature; issue it again with that usage")]
    LeafKeyUsage,
    #[error("has an issuer whose keyUsage lacks keyCertSign; issue that CA again with keyCertSign")]
    IssuerKeyUsage,
    #[error(
        "has no host in a subjectAltName, and its common name is outside the name constraints of its CA; \
         issue it again with a permitted host name in its subjectAltName"
    )]
    CommonName,
    #[error("has an RSA key of fewer than {MIN_RSA_BITS} bits; issue it again with a longer key")]
    WeakKey,
    #[error("has an issuer with an RSA key of fewer than {MIN_RSA_BITS} bits; use a CA with a longer key")]
    WeakIssuerKey,
    #[error(
        "or its issuer has a subject or directory name outside the name constraints of its CA; issue it \
         again with a name that begins with a permitted one"
    )]
    DirectoryName,
    #[error(
        "or its issuer has an email address outside the name constraints of its CA; issue it again without \
         that address"
    )]
    EmailAddress,
    #[error("has an issuer that cannot be parsed; issue that CA again")]
    MalformedIssuer,
}

impl From<Restriction> for CertificateError {
    fn from(restriction: Restriction) -> CertificateError {
        CertificateError::Other(OtherError(Arc::new(restriction)))
    }
}

/// Checks a path. `issuers` starts with the leaf's issuer, and ends with the root.
pub(super) fn check(
    leaf: &X509Certificate<'_>,
    issuers: &[X509Certificate<'_>],
    is_server: bool,
) -> Result<(), Restriction> {
    if !allows_usage(leaf, KeyUsage::digital_signature) {
        return Err(Restriction::LeafKeyUsage);
    }

    for (index, issuer) in issuers.iter().enumerate() {
        if !allows_usage(issuer, KeyUsage::key_cert_sign) {
            return Err(Restriction::IssuerKeyUsage);
        }

        let Some(extension) = issuer.name_constraints().or(Err(Restriction::MalformedIssuer))? else {
            continue;
        };
        let constraints = Constraints(extension.value);
        // Java ignores the name constraints of a root, so its client certificates may have common names such
        // as `alice`. For a client, the root's constraints therefore do not apply to the common name.
        let is_root = index + 1 == issuers.len();
        if (is_server || !is_root) && !constraints.permit_common_name(leaf, is_server) {
            return Err(Restriction::CommonName);
        }

        // A CA that certifies its own next key is exempt (RFC 5280, section 6.1.3).
        for below in issuers[..index].iter().filter(|it| !is_self_issued(it)).chain([leaf]) {
            if !constraints.permit_directory_names(below) {
                return Err(Restriction::DirectoryName);
            }
            if !constraints.permit_email_addresses(below) {
                return Err(Restriction::EmailAddress);
            }
        }
    }
    Ok(())
}

/// A certificate without a keyUsage extension allows every usage. One with a malformed extension allows none.
fn allows_usage(certificate: &X509Certificate<'_>, has_usage: fn(&KeyUsage) -> bool) -> bool {
    certificate.key_usage().is_ok_and(|extension| extension.is_none_or(|it| has_usage(it.value)))
}

/// Whether the certificate has an RSA key that is too short. `ring` would only report every signature of such
/// a key as wrong.
pub(super) fn has_weak_key(certificate: &X509Certificate<'_>) -> bool {
    let Ok(PublicKey::RSA(key)) = certificate.public_key().parsed() else { return false };
    key.modulus.iter().skip_while(|byte| **byte == 0).count() * 8 < MIN_RSA_BITS
}
