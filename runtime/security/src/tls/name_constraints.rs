//! Checks a CA's name constraints (RFC 5280, section 4.2.1.10) for the names that `webpki` does not check:
//! the common name, directory names and email addresses.
//!
//! A constraint lists permitted and excluded *subtrees*, such as the DNS domain `team.test`. A name must lie
//! outside all excluded subtrees and, if there are permitted subtrees of its kind, inside one of those.

use std::net::IpAddr;

use unicode_normalization::UnicodeNormalization;
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, NameConstraints, X509Certificate, X509Name};

use super::certificate::attribute_text;

/// The name constraints of one CA.
pub(super) struct Constraints<'a>(pub(super) &'a NameConstraints<'a>);

/// How a name relates to a subtree of its own kind. The variants are ordered, so `max` gives the best match
/// among alternatives, and `min` the worst among parts that must all match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Position {
    Outside,
    /// The comparison is not certain. An excluded subtree then excludes the name, and a permitted one does
    /// not permit it.
    PossiblyInside,
    Inside,
}

impl Position {
    fn inside_if(condition: bool) -> Position {
        if condition { Position::Inside } else { Position::Outside }
    }
}

impl Constraints<'_> {
    /// Whether the constraints permit a name, which `locate` compares with each subtree. `locate` returns
    /// `None` for a subtree of another kind, which does not constrain the name.
    fn permit(&self, locate: impl Fn(&GeneralName<'_>) -> Option<Position>) -> bool {
        let [permitted, excluded] = [&self.0.permitted_subtrees, &self.0.excluded_subtrees].map(|subtrees| {
            let positions = subtrees.iter().flatten().filter_map(|subtree| match &subtree.base {
                GeneralName::Invalid(..) => Some(Position::PossiblyInside),
                base => locate(base),
            });
            positions.max()
        });
        permitted.is_none_or(|it| it == Position::Inside) && excluded.is_none_or(|it| it == Position::Outside)
    }

    /// Whether the leaf's common name is permitted. As in Java, a common name counts as a DNS name or IP
    /// address unless there is an alternative name of that kind.
    pub(super) fn permit_common_name(&self, leaf: &X509Certificate<'_>, is_server: bool) -> bool {
        let Some(alternatives) = alternative_names(leaf) else { return false };
        let Some(name) = leaf.subject().iter_common_name().last().and_then(attribute_text) else {
            return true;
        };
        if let Ok(address) = name.parse() {
            return alternatives.iter().any(|it| matches!(it, GeneralName::IPAddress(_)))
                || self.permit(|base| match base {
                    GeneralName::IPAddress(network) => Some(locate_address(address, network)),
                    _ => None,
                });
        }
        !is_host_name(&name, is_server)
            || has_dns_name(alternatives)
            || self.permit(|base| match base {
                GeneralName::DNSName(domain) => Some(locate_host(&name, domain)),
                _ => None,
            })
    }

    /// Whether the subject, unless it is empty, and all alternative directory names are permitted.
    pub(super) fn permit_directory_names(&self, certificate: &X509Certificate<'_>) -> bool {
        let permit = |name: &X509Name<'_>| {
            self.permit(|base| match base {
                GeneralName::DirectoryName(base) => Some(locate_directory_name(name, base)),
                _ => None,
            })
        };
        let Some(alternatives) = alternative_names(certificate) else { return false };
        (certificate.subject().iter().next().is_none() || permit(certificate.subject()))
            && alternatives.iter().all(|it| !matches!(it, GeneralName::DirectoryName(name) if !permit(name)))
    }

    /// Whether the email addresses among the alternative names are permitted, or those of the subject if
    /// there are no alternative names.
    pub(super) fn permit_email_addresses(&self, certificate: &X509Certificate<'_>) -> bool {
        let permit = |address: &str| {
            self.permit(|base| match base {
                GeneralName::RFC822Name(base) => Some(locate_email_address(address, base)),
                _ => None,
            })
        };
        match alternative_names(certificate) {
            None => false,
            Some([]) => certificate.subject().iter_email().all(|it| permit(it.as_str().unwrap_or_default())),
            Some(names) => {
                names.iter().all(|it| !matches!(it, GeneralName::RFC822Name(name) if !permit(name)))
            }
        }
    }
}

/// Whether a common name is subject to the constraints on DNS names. For a client, a user name such as `Jane
/// Doe`, `svc_orders`, `J.R.` or `12345` is not. For a server, any name that could match a host is.
fn is_host_name(name: &str, is_server: bool) -> bool {
    let consists_of =
        |punctuation: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || punctuation.contains(it));
    if is_server {
        return consists_of("-._*");
    }
    consists_of("-.")
        && name.split('.').all(|label| label.starts_with(char::is_alphanumeric))
        && !name.chars().all(|it| it.is_ascii_digit())
}

/// Returns the common name, unless the certificate has a DNS name among its alternative names.
pub(super) fn common_name_as_host<'a>(leaf: &'a X509Certificate<'_>) -> Option<&'a str> {
    if has_dns_name(alternative_names(leaf)?) {
        return None;
    }
    leaf.subject().iter_common_name().last()?.as_str().ok()
}

/// The subject alternative names. Returns `None` if a name is malformed.
fn alternative_names<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [GeneralName<'a>]> {
    let names = certificate.subject_alternative_name().ok()?.map_or(&[][..], |it| &it.value.general_names);
    names.iter().all(|it| !matches!(it, GeneralName::Invalid(..))).then_some(names)
}

fn has_dns_name(names: &[GeneralName<'_>]) -> bool {
    names.iter().any(|it| matches!(it, GeneralName::DNSName(_)))
}

/// Compares a host with a DNS subtree. `*.team.test` is possibly inside `db.team.test`, because the wildcard
/// covers that host among others.
fn locate_host(host: &str, domain: &str) -> Position {
    let [host, domain] = [host.trim_end_matches('.'), domain].map(str::to_ascii_lowercase);
    match (host.strip_suffix(&domain), host.strip_prefix("*.").zip(domain.split_once('.'))) {
        (Some(rest), _) => Position::inside_if(
            domain.is_empty() || domain.starts_with('.') || rest.is_empty() || rest.ends_with('.'),
        ),
        // The host is a wildcard for the parent of `domain`.
        (None, Some((covered, (_, parent)))) if covered == parent => Position::PossiblyInside,
        (None, _) => Position::Outside,
    }
}

/// Compares an IP address with a subtree. `network` is an address followed by its mask.
fn locate_address(address: IpAddr, network: &[u8]) -> Position {
    let octets = match address {
        IpAddr::V4(it) => it.octets().to_vec(),
        IpAddr::V6(it) => it.octets().to_vec(),
    };
    let (base, mask) = network.split_at(network.len() / 2);
    let mut differences = octets.iter().zip(base).zip(mask).map(|((own, base), mask)| (own ^ base) & mask);
    Position::inside_if(base.len() == octets.len() && differences.all(|it| it == 0))
}

/// Compares an email address with a subtree. `base` is an address, a host, or a dot and a domain.
fn locate_email_address(address: &str, base: &str) -> Position {
    let [address, base] = [address, base].map(str::to_ascii_lowercase);
    let Some((_, host)) = address.rsplit_once('@') else { return Position::PossiblyInside };
    let is_domain = base.is_empty() || base.starts_with('.');
    Position::inside_if(address == base || host == base || (is_domain && host.ends_with(&base)))
}

/// Compares a directory name with a subtree. The name is inside if it begins with all the parts (relative
/// distinguished names) of `base`.
fn locate_directory_name(name: &X509Name<'_>, base: &X509Name<'_>) -> Position {
    let mut parts = name.iter();
    let mut position = Position::Inside;
    for expected in base.iter() {
        let Some(part) = parts.next() else { return Position::Outside };
        // Each part is an unordered set of attributes. Two sets are equal if every attribute of each has a
        // match in the other.
        for (one, other) in [(part, expected), (expected, part)] {
            for attribute in one.iter() {
                let best = other.iter().map(|it| compare_attributes(attribute, it)).max();
                position = position.min(best.unwrap_or(Position::Outside));
            }
        }
    }
    position
}

/// Compares two attributes of a directory name, which are `Inside` if they are equal. Ignores case, repeated
/// spaces, Unicode compatibility forms and the type of string.
fn compare_attributes(one: &AttributeTypeAndValue<'_>, other: &AttributeTypeAndValue<'_>) -> Position {
    if one.attr_type() != other.attr_type() {
        return Position::Outside;
    }
    match [attribute_text(one), attribute_text(other)]
        .map(|text| text.map(|it| it.nfkd().collect::<String>().to_uppercase()))
    {
        [Some(one), Some(other)] => Position::inside_if(one.split_whitespace().eq(other.split_whitespace())),
        // At least one value is not text. Different encodings may still mean the same value.
        _ if one == other => Position::Inside,
        _ => Position::PossiblyInside,
    }
}

#[cfg(test)]
mod tests {
    use super::Position::{Inside, Outside, PossiblyInside};
    use super::*;

    #[test]
    fn a_constraint_covers_complete_labels() {
        for (host, domain, expected) in [
            ("team.test", "team.test", Inside),
            ("A.Team.Test.", "team.test", Inside),
            ("*.a.team.test", "team.test", Inside),
            ("steam.test", "team.test", Outside),
            ("a.below.test", ".below.test", Inside),
            ("below.test", ".below.test", Outside),
            ("*.team.test", "db.team.test", PossiblyInside),
            ("*.a.team.test", "db.team.test", Outside),
        ] {
            assert_eq!(locate_host(host, domain), expected, "{host} in {domain}");
        }
    }

    #[test]
    fn an_email_constraint_names_an_address_a_host_or_a_domain() {
        for base in ["ab@mail.team.test", "Mail.Team.Test", ".team.test"] {
            assert_eq!(locate_email_address("ab@mail.team.test", base), Inside, "{base}");
        }
        for base in ["b@mail.team.test", "team.test", ".mail.team.test"] {
            assert_eq!(locate_email_address("ab@mail.team.test", base), Outside, "{base}");
        }
    }
}
