//! The rules that Java applies to a certificate path, and that `webpki` leaves out.

use std::net::IpAddr;

use x509_parser::prelude::{GeneralName, GeneralSubtree, X509Certificate};
use x509_parser::public_key::PublicKey;

const MIN_RSA_BITS: usize = 2048;

/// Why a correctly signed path is refused. The text follows "the peer's certificate".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Restriction {
    #[error("has a keyUsage without digitalSignature; issue it again with that usage")]
    LeafKeyUsage,
    #[error("has an issuer whose keyUsage lacks keyCertSign; issue that CA again with keyCertSign")]
    IssuerKeyUsage,
    #[error(
        "has no DNS name, and its common name is outside the name constraints of its CA; issue it again with a \
         permitted subjectAltName"
    )]
    CommonName,
    #[error("has an RSA key of fewer than {MIN_RSA_BITS} bits; issue it again with a longer key")]
    WeakKey,
}

/// Checks a leaf with all of its issuers, the root included.
pub(super) fn check(leaf: &X509Certificate<'_>, issuers: &[X509Certificate<'_>]) -> Result<(), Restriction> {
    if !leaf.key_usage().is_ok_and(|it| it.is_none_or(|it| it.value.digital_signature())) {
        return Err(Restriction::LeafKeyUsage);
    }
    if matches!(leaf.public_key().parsed(), Ok(PublicKey::RSA(key)) if key.modulus.len() * 8 < MIN_RSA_BITS) {
        return Err(Restriction::WeakKey);
    }
    let host = common_name_as_host(leaf).filter(|it| is_host_name(it));
    for issuer in issuers {
        if !issuer.key_usage().is_ok_and(|it| it.is_none_or(|it| it.value.key_cert_sign())) {
            return Err(Restriction::IssuerKeyUsage);
        }
        if host.is_some_and(|host| !permits(issuer, host)) {
            return Err(Restriction::CommonName);
        }
    }
    Ok(())
}

/// The common name, if it stands in for missing DNS names.
pub(super) fn common_name_as_host<'a>(leaf: &'a X509Certificate<'_>) -> Option<&'a str> {
    let alternatives = leaf.subject_alternative_name().ok()?;
    let mut alternatives = alternatives.iter().flat_map(|it| &it.value.general_names);
    if alternatives.any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..))) {
        return None;
    }
    leaf.subject().iter_common_name().last()?.as_str().ok()
}

/// A name such as `Jane Doe` can match no host, so constraints on DNS names do not apply to it.
fn is_host_name(name: &str) -> bool {
    name.parse::<IpAddr>().is_err()
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.*".contains(it))
}

fn permits(issuer: &X509Certificate<'_>, host: &str) -> bool {
    let Ok(constraints) = issuer.name_constraints() else { return false };
    constraints.is_none_or(|it| {
        let permitted = domains(it.value.permitted_subtrees.as_deref());
        is_allowed(host, &permitted, &domains(it.value.excluded_subtrees.as_deref()))
    })
}

fn domains(subtrees: Option<&[GeneralSubtree<'_>]>) -> Vec<String> {
    let domain = |subtree: &GeneralSubtree<'_>| match subtree.base {
        GeneralName::DNSName(domain) => Some(domain.to_ascii_lowercase()),
        _ => None,
    };
    subtrees.unwrap_or_default().iter().filter_map(domain).collect()
}

fn is_allowed(host: &str, permitted: &[String], excluded: &[String]) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let is_within = |domain: &String| {
        host.strip_suffix(domain).is_some_and(|rest| {
            domain.is_empty() || domain.starts_with('.') || rest.is_empty() || rest.ends_with('.')
        })
    };
    let is_matched_by_wildcard = |domain: &String| {
        host.strip_prefix("*.").is_some_and(|parent| domain.split_once('.').is_some_and(|it| it.1 == parent))
    };
    (permitted.is_empty() || permitted.iter().any(is_within))
        && !excluded.iter().any(|it| is_within(it) || is_matched_by_wildcard(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constraint_covers_complete_labels() {
        let permitted = ["team.test".to_owned(), ".below.test".to_owned()];
        let excluded = ["db.team.test".to_owned()];
        for host in ["team.test", "A.Team.Test.", "a.below.test", "*.a.team.test"] {
            assert!(is_allowed(host, &permitted, &excluded), "{host}");
        }
        for host in
            ["localhost", "steam.test", "below.test", "db.team.test.", "a.db.team.test", "*.team.test"]
        {
            assert!(!is_allowed(host, &permitted, &excluded), "{host}");
        }
    }
}
