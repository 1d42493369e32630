//! Access control entries and the filters that select them (KIP-11, KIP-140, KIP-290).

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// As a literal resource name, this matches every resource. As a host, it matches every host.
pub const WILDCARD: &str = "*";

/// The filter code that matches every value.
const ANY: i8 = 1;
/// The longest string that every version of the protocol can carry.
const MAX_TEXT_BYTES: usize = i16::MAX as usize;
/// [`quoted`] truncates longer names. Every valid topic name fits.
const MAX_NAME_CHARS: usize = 255;

coded_enum! {
    /// The kind of resource that an ACL protects.
    #[non_exhaustive]
    pub enum ResourceType {
        Topic = 2 "Topic",
        Group = 3 "Group",
        Cluster = 4 "Cluster",
        TransactionalId = 5 "TransactionalId",
        DelegationToken = 6 "DelegationToken",
        User = 7 "User",
    }

    /// Whether an ACL names one resource or a prefix.
    #[non_exhaustive]
    pub enum PatternType {
        Literal = 3 "Literal",
        Prefixed = 4 "Prefixed",
    }

    /// How a filter compares names. `Match` selects every ACL that applies to the named resource, including
    /// wildcards and prefixes. The other variants compare the name exactly.
    #[non_exhaustive]
    pub enum PatternFilter {
        Any = 1 "Any",
        Match = 2 "Match",
        Literal = 3 "Literal",
        Prefixed = 4 "Prefixed",
    }

    /// An operation on a resource.
    #[non_exhaustive]
    pub enum Operation {
        All = 2 "All",
        Read = 3 "Read",
        Write = 4 "Write",
        Create = 5 "Create",
        Delete = 6 "Delete",
        Alter = 7 "Alter",
        Describe = 8 "Describe",
        ClusterAction = 9 "ClusterAction",
        DescribeConfigs = 10 "DescribeConfigs",
        AlterConfigs = 11 "AlterConfigs",
        IdempotentWrite = 12 "IdempotentWrite",
        CreateTokens = 13 "CreateTokens",
        DescribeTokens = 14 "DescribeTokens",
        TwoPhaseCommit = 15 "TwoPhaseCommit",
    }

    /// Whether an ACL allows or denies.
    pub enum Permission {
        Deny = 2 "Deny",
        Allow = 3 "Allow",
    }
}

impl ResourceType {
    /// Returns the operations of this resource type, except [`Operation::All`].
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }

    /// Returns the option of `kafka-acls.sh` that selects such a resource, without dashes.
    pub const fn option(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Cluster => "cluster",
            Self::TransactionalId => "transactional-id",
            Self::DelegationToken => "delegation-token",
            Self::User => "user-principal",
        }
    }
}

/// Allows or denies one operation to a principal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// How `name` is compared with a resource's name.
    pub pattern_type: PatternType,
    /// A resource name, a prefix, or the literal `*`.
    pub name: String,
    /// A principal such as `User:alice`, or `User:*` for everyone.
    pub principal: String,
    /// A client's IP address, a subnet in CIDR notation, or `*`.
    pub host: String,
    /// The operation that is allowed or denied.
    pub operation: Operation,
    /// Whether it is allowed or denied.
    pub permission: Permission,
}

/// Why an ACL or a filter is rejected. The messages follow Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidAcl {
    /// The named field has an unknown code, or one that only filters may use.
    #[error("Invalid {0} UNKNOWN")]
    Code(&'static str),
    /// The resource name is empty.
    #[error("Invalid empty resource name")]
    EmptyName,
    /// A cluster ACL has the wrong resource name.
    #[error("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")]
    ClusterName,
    /// The principal has no type.
    #[error(
        "Could not parse principal from `{0:.200}` (no colon is present separating the principal type from \
         the principal name)"
    )]
    Principal(String),
    #[error("Host pattern cannot be null or empty")]
    EmptyHost,
    /// The host has a slash but is not a subnet.
    #[error("Invalid CIDR notation '{0:.200}': expected a subnet such as 10.0.0.0/8")]
    Subnet(String),
    /// A string is too long.
    #[error("The resource name, principal and host may each have at most {MAX_TEXT_BYTES} bytes")]
    TooLong,
}

impl Acl {
    /// Creates an ACL that allows an operation on one resource from any host.
    pub fn allow(principal: &str, operation: Operation, resource_type: ResourceType, name: &str) -> Acl {
        Acl {
            resource_type,
            pattern_type: PatternType::Literal,
            name: name.to_owned(),
            principal: principal.to_owned(),
            host: WILDCARD.to_owned(),
            operation,
            permission: Permission::Allow,
        }
    }

    /// Checks that the ACL may be stored.
    ///
    /// # Errors
    /// The name, principal or host is malformed.
    pub fn validate(&self) -> Result<(), InvalidAcl> {
        let Acl { name, principal, host, .. } = self;
        if [name, principal, host].iter().any(|text| text.len() > MAX_TEXT_BYTES) {
            Err(InvalidAcl::TooLong)
        } else if self.resource_type == ResourceType::Cluster && name != CLUSTER_NAME {
            Err(InvalidAcl::ClusterName)
        } else if name.is_empty() {
            Err(InvalidAcl::EmptyName)
        } else if !principal.contains(':') {
            Err(InvalidAcl::Principal(principal.clone()))
        } else if host.is_empty() {
            Err(InvalidAcl::EmptyHost)
        } else if host.contains('/') && host.parse::<IpNet>().is_err() {
            Err(InvalidAcl::Subnet(host.clone()))
        } else {
            Ok(())
        }
    }

    /// Returns the resource pattern, by which sorted ACLs are grouped.
    pub fn pattern(&self) -> (ResourceType, PatternType, &str) {
        (self.resource_type, self.pattern_type, &self.name)
    }

    /// Whether the ACL's pattern covers a resource name.
    pub fn covers_name(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.name == name || self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.name),
        }
    }

    /// Whether the ACL's host covers a client address. Host names are not resolved.
    pub fn covers_address(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.host == WILDCARD
            || self.host.parse::<IpAddr>().is_ok_and(|host| host.to_canonical() == address)
            || self.host.parse::<IpNet>().is_ok_and(|subnet| subnet.contains(&address))
    }

    /// Whether the ACL applies to an operation. An `Allow` ACL also covers the implied operations: allowing
    /// `Read` allows `Describe`, but denying `Read` does not deny `Describe`.
    pub fn covers_operation(&self, operation: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        match (self.operation, operation) {
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => {
                self.permission == Permission::Allow
            }
            (in_acl, _) => in_acl == operation || in_acl == All,
        }
    }
}

/// Selects ACLs. `None` matches every value, and the default filter selects all ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The kind of resource.
    pub resource_type: Option<ResourceType>,
    /// How `name` is compared.
    pub pattern_type: Option<PatternFilter>,
    /// The resource name or prefix.
    pub name: Option<String>,
    /// The principal, compared as text.
    pub principal: Option<String>,
    /// The host, compared as text.
    pub host: Option<String>,
    /// The operation. [`Operation::All`] selects only ACLs for `All`.
    pub operation: Option<Operation>,
    /// Whether the ACL allows or denies.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Whether the filter selects an ACL.
    pub fn matches(&self, acl: &Acl) -> bool {
        let same = |wanted: &Option<String>, text: &str| wanted.as_ref().is_none_or(|it| it == text);
        let pattern_matches = match self.pattern_type {
            None | Some(PatternFilter::Any) => same(&self.name, &acl.name),
            Some(PatternFilter::Match) => self.name.as_ref().is_none_or(|name| acl.covers_name(name)),
            Some(exact) => exact.code() == acl.pattern_type.code() && same(&self.name, &acl.name),
        };
        pattern_matches
            && self.resource_type.is_none_or(|it| it == acl.resource_type)
            && self.operation.is_none_or(|it| it == acl.operation)
            && self.permission.is_none_or(|it| it == acl.permission)
            && same(&self.principal, &acl.principal)
            && same(&self.host, &acl.host)
    }
}

/// An ACL or a filter in its wire form, with codes that have not been validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawAcl {
    pub resource_type: i8,
    pub pattern_type: i8,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: i8,
    pub permission: i8,
}

impl TryFrom<RawAcl> for Acl {
    type Error = InvalidAcl;

    fn try_from(raw: RawAcl) -> Result<Acl, InvalidAcl> {
        use InvalidAcl::Code;
        Ok(Acl {
            resource_type: ResourceType::from_code(raw.resource_type).ok_or(Code("resourceType"))?,
            pattern_type: PatternType::from_code(raw.pattern_type).ok_or(Code("patternType"))?,
            name: raw.name.unwrap_or_default(),
            principal: raw.principal.unwrap_or_default(),
            host: raw.host.unwrap_or_default(),
            operation: Operation::from_code(raw.operation).ok_or(Code("operation"))?,
            permission: Permission::from_code(raw.permission).ok_or(Code("permissionType"))?,
        })
    }
}

impl TryFrom<RawAcl> for AclFilter {
    type Error = InvalidAcl;

    fn try_from(raw: RawAcl) -> Result<AclFilter, InvalidAcl> {
        /// Parses the code of a filter's field. `ANY` becomes `None`.
        fn field<T>(
            code: i8,
            parse: fn(i8) -> Option<T>,
            name: &'static str,
        ) -> Result<Option<T>, InvalidAcl> {
            if code == ANY { Ok(None) } else { parse(code).map(Some).ok_or(InvalidAcl::Code(name)) }
        }
        Ok(AclFilter {
            resource_type: field(raw.resource_type, ResourceType::from_code, "resourceType")?,
            pattern_type: field(raw.pattern_type, PatternFilter::from_code, "patternType")?,
            name: raw.name,
            principal: raw.principal,
            host: raw.host,
            operation: field(raw.operation, Operation::from_code, "operation")?,
            permission: field(raw.permission, Permission::from_code, "permissionType")?,
        })
    }
}

impl From<AclFilter> for RawAcl {
    fn from(filter: AclFilter) -> RawAcl {
        RawAcl {
            resource_type: filter.resource_type.map_or(ANY, ResourceType::code),
            pattern_type: filter.pattern_type.map_or(ANY, PatternFilter::code),
            name: filter.name,
            principal: filter.principal,
            host: filter.host,
            operation: filter.operation.map_or(ANY, Operation::code),
            permission: filter.permission.map_or(ANY, Permission::code),
        }
    }
}

/// The filter that selects exactly this ACL.
impl From<Acl> for AclFilter {
    fn from(acl: Acl) -> AclFilter {
        AclFilter {
            resource_type: Some(acl.resource_type),
            pattern_type: PatternFilter::from_code(acl.pattern_type.code()),
            name: Some(acl.name),
            principal: Some(acl.principal),
            host: Some(acl.host),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}

/// Makes a principal or a resource name safe for one log line and for pasting into a shell.
pub fn quoted(text: &str) -> String {
    let mut word = String::new();
    for letter in text.chars().take(MAX_NAME_CHARS) {
        match letter {
            '\'' => word.push_str(r"'\''"),
            '\\' | '"' => word.push(letter),
            _ => word.extend(letter.escape_debug()),
        }
    }
    let plain = !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "._-:/".contains(it));
    if plain { word } else { format!("'{word}'") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_one_word_on_one_line() {
        assert_eq!(quoted("User:alice"), "User:alice");
        assert_eq!(quoted("it's $HOME\n"), r"'it'\''s $HOME\n'");
        assert_eq!(quoted(&"x".repeat(9999)).len(), MAX_NAME_CHARS);
    }
}
