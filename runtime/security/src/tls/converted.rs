//! Lets `webpki` verify certificates that are valid, but use features that the public web does not allow.
//!
//! `webpki` is given a modified copy of such a certificate. It still builds the path and applies all its
//! other rules. The issuer's signature does not match the copy, so [`OnOriginal`] checks it against the
//! original bytes instead. The copy differs in up to three ways:
//!
//! - A leaf of X.509 version 1, as plain `openssl x509 -req` issues it, is relabelled as version 3.
//! - Policy extensions that cannot invalidate a path lose their critical flag.
//! - Name constraints on directory names and email addresses are removed. `name_constraints.rs` checks them
//!   on the original.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_cert::der::asn1::{AnyRef, OctetString};
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    CertificatePolicies, InhibitAnyPolicy, NameConstraints, PolicyConstraints, PolicyMappings,
};
use x509_parser::prelude::X509Version;

use super::certificate::{is_version_1, parse};

/// The DER of the version field of X.509 v3: `[0] INTEGER 2`.
const VERSION_3: &[u8] = &[0xa0, 0x03, 0x02, 0x01, 0x02];
const ANY_POLICY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32.0");

/// The modified copy of a certificate, together with the original bytes that its issuer signed.
#[derive(Debug)]
pub(super) struct Converted {
    pub(super) certificate: CertificateDer<'static>,
    /// The `TBSCertificate` that the issuer signed.
    signed_body: Vec<u8>,
}

impl Converted {
    /// Makes the copy for `webpki`. Returns `None` if the certificate needs no conversion, or is malformed.
    pub(super) fn new(original: &CertificateDer<'_>) -> Option<Converted> {
        let parsed = parse(original)?;
        let signed_body: &[u8] = parsed.tbs_certificate.as_ref();
        let body = match (parsed.version(), parsed.extensions()) {
            (X509Version::V1, []) => sequence([VERSION_3, AnyRef::from_der(signed_body).ok()?.value()])?,
            (X509Version::V3, [_, ..]) => with_supported_extensions(signed_body)?,
            _ => return None,
        };
        let signature = AnyRef::from_der(original).ok()?.value().strip_prefix(signed_body)?;
        Some(Converted {
            certificate: sequence([&body, signature])?.into(),
            signed_body: signed_body.to_vec(),
        })
    }

    /// Like [`Converted::new`], for an issuer. An issuer of version 1 is never converted, because that
    /// version has no extension that could mark it as a CA.
    pub(super) fn issuer(original: &CertificateDer<'_>) -> Option<Converted> {
        Converted::new(original).filter(|_| !is_version_1(original))
    }
}

/// Encodes a DER `SEQUENCE` whose content is the two parts.
fn sequence(parts: [&[u8]; 2]) -> Option<Vec<u8>> {
    AnyRef::new(Tag::Sequence, &parts.concat()).ok()?.to_der().ok()
}

/// Rewrites the extensions of a `TBSCertificate` into what `webpki` supports. Returns `None` if no extension
/// changes.
fn with_supported_extensions(signed_body: &[u8]) -> Option<Vec<u8>> {
    let mut fields = Vec::<AnyRef<'_>>::from_der(signed_body).ok()?;
    // The extensions are the last field of a `TBSCertificate`.
    let extensions_field = fields.pop()?;
    let original = Vec::<Extension>::from_der(extensions_field.value()).ok()?;
    let mut extensions = original.clone();
    for extension in &mut extensions {
        extension.critical = extension.critical && !is_harmless_policy(extension);
        if extension.extn_id == NameConstraints::OID {
            extension.extn_value = supported_constraints(extension.extn_value.as_bytes())?;
        }
    }
    if extensions == original {
        return None;
    }
    let extensions = extensions.to_der().ok()?;
    fields.push(AnyRef::new(extensions_field.tag(), &extensions).ok()?);
    fields.to_der().ok()
}

/// Whether this is a policy extension that cannot invalidate a path. Like Kafka, we ask for no particular
/// policy. Policies then invalidate a path only if a CA requires an explicit one or maps `anyPolicy` (RFC
/// 5280, section 6.1). Java also refuses a critical policy with a qualifier.
fn is_harmless_policy(extension: &Extension) -> bool {
    let value = extension.extn_value.as_bytes();
    let is_harmless = match extension.extn_id {
        id if id == InhibitAnyPolicy::OID => InhibitAnyPolicy::from_der(value).map(|_| true),
        id if id == CertificatePolicies::OID => CertificatePolicies::from_der(value)
            .map(|policies| policies.0.iter().all(|it| it.policy_qualifiers.is_none())),
        id if id == PolicyConstraints::OID => {
            PolicyConstraints::from_der(value).map(|it| it.require_explicit_policy.is_none())
        }
        id if id == PolicyMappings::OID => PolicyMappings::from_der(value).map(|mappings| {
            mappings
                .0
                .iter()
                .all(|it| ![it.issuer_domain_policy, it.subject_domain_policy].contains(&ANY_POLICY))
        }),
        _ => Ok(false),
    };
    is_harmless.unwrap_or(false)
}

/// Encodes a name constraints extension again, without the directory names and email addresses.
fn supported_constraints(value: &[u8]) -> Option<OctetString> {
    let mut constraints = NameConstraints::from_der(value).ok()?;
    for subtrees in [&mut constraints.permitted_subtrees, &mut constraints.excluded_subtrees] {
        let mut kept = subtrees.take().unwrap_or_default();
        // A subtree with a minimum or maximum stays, so that `webpki` refuses it. RFC 5280 forbids both.
        kept.retain(|it| {
            !matches!(
                (&it.base, it.minimum, it.maximum),
                (GeneralName::DirectoryName(_) | GeneralName::Rfc822Name(_), 0, None)
            )
        });
        *subtrees = (!kept.is_empty()).then_some(kept);
    }
    OctetString::new(constraints.to_der().ok()?).ok()
}

/// Wraps a signature algorithm. When `webpki` asks it to verify the body of one of the `copies`, it verifies
/// the original body instead.
#[derive(Debug)]
pub(super) struct OnOriginal<'a> {
    pub(super) algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub(super) copies: &'a [&'a Converted],
}

impl SignatureVerificationAlgorithm for OnOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // `message` is a slice of the certificate, so its memory address identifies the copy. Comparing bytes
        // would be unsafe: two different originals can have equal copies, and the signature of one must not
        // validate the other.
        let copy =
            self.copies.iter().find(|copy| copy.certificate.as_ptr_range().contains(&message.as_ptr()));
        let original = copy.map(|it| &it.signed_body[..]);
        self.algorithm.verify_signature(key, original.unwrap_or(message), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
