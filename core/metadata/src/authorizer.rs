//! The cluster's ACLs and the rules of Kafka's standard authorizer (KIP-801).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use minikafka_model::acl::{
    Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType, WILDCARD,
};

/// The principal of an ACL that applies to all users.
const EVERYONE: &str = "User:*";

/// A client, with the broker settings that affect its permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    /// The authenticated principal, such as `User:alice`.
    pub principal: Arc<str>,
    /// The client's address.
    pub address: IpAddr,
    /// Whether the principal is in `super.users`.
    pub is_super_user: bool,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_if_no_acl: bool,
}

impl Requester {
    /// Whether the ACL applies to this client and operation, whatever its resource and permission.
    fn is_subject_of(&self, acl: &Acl, operation: Operation) -> bool {
        acl.covers_operation(operation)
            && (acl.principal == *self.principal || acl.principal == EVERYONE)
            && acl.covers_address(self.address)
    }
}

/// Why an operation is denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial<'a> {
    /// No ACL allows the operation.
    NotAllowed,
    /// This ACL denies the operation.
    DeniedBy(&'a Acl),
}

/// ACLs by resource name or prefix. No set is empty.
type ByName = BTreeMap<Arc<str>, Arc<BTreeSet<Acl>>>;

/// All ACLs, indexed by resource pattern.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acls(BTreeMap<(ResourceType, PatternType), ByName>);

impl Acls {
    pub(crate) fn insert(&mut self, acl: Acl) {
        let names = self.0.entry((acl.resource_type, acl.pattern_type)).or_default();
        Arc::make_mut(names.entry(acl.name.as_str().into()).or_default()).insert(acl);
    }

    pub(crate) fn remove(&mut self, acl: &Acl) {
        let Some(names) = self.0.get_mut(&(acl.resource_type, acl.pattern_type)) else { return };
        let Some(acls) = names.get_mut(&*acl.name) else { return };
        Arc::make_mut(acls).remove(acl);
        if acls.is_empty() {
            names.remove(&*acl.name);
        }
        self.0.retain(|_, names| !names.is_empty());
    }

    /// Returns every ACL in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.0.values().flat_map(ByName::values).flat_map(|acls| acls.iter())
    }

    /// Whether this exact ACL exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.get(acl.resource_type, acl.pattern_type, &acl.name).is_some_and(|acls| acls.contains(acl))
    }

    /// Returns the ACLs that a filter selects, in sorted order.
    pub fn matching<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = &'a Acl> {
        // A MATCH filter also selects prefixes and the wildcard, so its name cannot narrow the search.
        let bound = match filter.name.as_deref() {
            Some(name) if filter.pattern_type != Some(PatternFilter::Match) => Included(name),
            _ => Unbounded,
        };
        let candidates = self.0.values().flat_map(move |names| names.range::<str, _>((bound, bound)));
        candidates.flat_map(|(_, acls)| acls.iter()).filter(|acl| filter.matches(acl))
    }

    /// Decides whether a client may perform an operation on a resource.
    ///
    /// # Errors
    /// Returns the denial if an ACL denies the operation or none allows it. A super user is never denied.
    pub fn authorize(
        &self,
        requester: &Requester,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> Result<(), Denial<'_>> {
        if requester.is_super_user {
            return Ok(());
        }

        let literal = [name, WILDCARD].map(|name| self.get(kind, PatternType::Literal, name));
        let on_resource = literal.into_iter().flatten().chain(self.prefixes_of(kind, name)).flatten();
        let mut has_acls = false;
        let mut allowed = false;
        for acl in on_resource {
            has_acls = true;
            if requester.is_subject_of(acl, operation) {
                match acl.permission {
                    Permission::Deny => return Err(Denial::DeniedBy(acl)),
                    Permission::Allow => allowed = true,
                }
            }
        }

        // Any ACL on the resource disables `allow.everyone.if.no.acl.found`, even one for another principal.
        let allowed_by_default = requester.allow_if_no_acl && !has_acls;
        if allowed || allowed_by_default { Ok(()) } else { Err(Denial::NotAllowed) }
    }

    /// Whether a client may perform an operation on at least one possible resource of a type (KIP-679).
    pub fn allows_any(&self, requester: &Requester, operation: Operation, kind: ResourceType) -> bool {
        let allows = |name: &str| self.authorize(requester, operation, kind, name).is_ok();
        // The prefix plus a NUL stands for a name under that prefix that no more specific ACL covers.
        let allows_under = |prefix: &str| allows(&format!("{prefix}\0"));
        if allows_under("") {
            return true;
        }

        // Otherwise only a name in one of the client's own ACLs can be allowed. Another ACL may deny it.
        let mut own_acls =
            self.iter().filter(|acl| acl.resource_type == kind && requester.is_subject_of(acl, operation));
        own_acls.any(|acl| match acl.pattern_type {
            PatternType::Prefixed => allows_under(&acl.name),
            _ => allows(&acl.name),
        })
    }

    /// The ACLs that are stored under exactly this resource pattern.
    fn get(&self, kind: ResourceType, pattern: PatternType, name: &str) -> Option<&BTreeSet<Acl>> {
        self.0.get(&(kind, pattern))?.get(name).map(|acls| &**acls)
    }

    /// Returns the ACLs of each stored prefix of `name`, longest first.
    ///
    /// Each step looks up the greatest stored prefix that does not sort after the remaining name, and cuts
    /// the name to what the two share. With `or` and `orange` stored, `orders` finds `orange` and is cut to
    /// `or`, which the next step finds. So unrelated prefixes are skipped without a scan.
    fn prefixes_of<'a>(&'a self, kind: ResourceType, name: &str) -> impl Iterator<Item = &'a BTreeSet<Acl>> {
        let prefixes = self.0.get(&(kind, PatternType::Prefixed));
        let mut rest = name;
        std::iter::from_fn(move || {
            while !rest.is_empty() {
                let (candidate, acls) = prefixes?.range::<str, _>((Unbounded, Included(rest))).next_back()?;
                rest = &rest[..common_prefix_len(candidate, rest)];

                let is_prefix_of_name = rest.len() == candidate.len();
                if is_prefix_of_name {
                    // Drop the last character, so that the next step finds a shorter prefix.
                    rest = rest.strip_suffix(|_: char| true).unwrap_or_default();
                    return Some(&**acls);
                }
            }
            None
        })
    }
}

/// The length in bytes of the characters with which both strings begin.
fn common_prefix_len(left: &str, right: &str) -> usize {
    let common = left.chars().zip(right.chars()).take_while(|(a, b)| a == b);
    common.map(|(character, _)| character.len_utf8()).sum()
}

#[cfg(test)]
mod tests {
    use Operation::{All, AlterConfigs, Create, Describe, DescribeConfigs, Read, Write};
    use ResourceType::{Group, Topic};
    use proptest::prelude::*;

    use super::*;

    fn alice() -> Requester {
        let principal = "User:alice".into();
        let address = [10, 1, 2, 3].into();
        Requester { principal, address, is_super_user: false, allow_if_no_acl: false }
    }

    fn allow(operation: Operation, name: &str) -> Acl {
        Acl::allow("User:alice", operation, Topic, name)
    }

    fn deny(operation: Operation, name: &str) -> Acl {
        Acl { permission: Permission::Deny, ..allow(operation, name) }
    }

    fn prefixed(acl: Acl) -> Acl {
        Acl { pattern_type: PatternType::Prefixed, ..acl }
    }

    fn index(list: &[Acl]) -> Acls {
        let mut acls = Acls::default();
        list.iter().for_each(|acl| acls.insert(acl.clone()));
        acls
    }

    fn may(requester: &Requester, operation: Operation, acls: &[Acl]) -> bool {
        index(acls).authorize(requester, operation, Topic, "orders").is_ok()
    }

    #[test]
    fn a_denial_wins_except_for_super_users() {
        let acls = [allow(Read, "orders"), prefixed(deny(All, "o"))];
        assert_eq!(index(&acls).authorize(&alice(), Read, Topic, "orders"), Err(Denial::DeniedBy(&acls[1])));
        assert!(may(&Requester { is_super_user: true, ..alice() }, Read, &acls));
    }

    #[test]
    fn only_allowed_operations_imply_others() {
        assert!(may(&alice(), Describe, &[allow(Write, "*"), deny(Read, "*")]));
        assert!(may(&alice(), DescribeConfigs, &[allow(AlterConfigs, "*")]));
        assert!(!may(&alice(), Describe, &[allow(Create, "*"), allow(DescribeConfigs, "*")]));
    }

    #[test]
    fn any_acl_on_a_resource_ends_the_open_default() {
        let open = Requester { allow_if_no_acl: true, ..alice() };
        assert!(!may(&alice(), Read, &[]));
        assert!(may(&open, Read, &[deny(All, "other"), Acl { resource_type: Group, ..deny(All, "*") }]));
        assert!(!may(&open, Read, &[Acl::allow("User:bob", Write, Topic, "*")]));
        assert!(may(&open, Read, &[Acl::allow(EVERYONE, Read, Topic, "*")]));
    }

    #[test]
    fn hosts_are_compared_as_addresses() {
        for (host, client, expected) in [
            ("10.1.2.3", "::ffff:10.1.2.3", true),
            ("10.1.2.3", "10.1.2.30", false),
            ("10.0.0.1/8", "10.1.2.3", true),
            ("10.0.0.0/16", "10.1.2.3", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("fd00::/8", "fd12::1", true),
            ("localhost", "127.0.0.1", false),
        ] {
            let client = Requester { address: client.parse().unwrap(), ..alice() };
            assert_eq!(
                may(&client, Read, &[Acl { host: host.into(), ..allow(Read, "*") }]),
                expected,
                "{host}"
            );
        }
    }

    #[test]
    fn a_writer_needs_one_name_that_is_not_denied() {
        let writes = |acls: &[Acl]| index(acls).allows_any(&alice(), Write, Topic);
        assert!(writes(&[allow(Write, "a")]));
        assert!(writes(&[prefixed(allow(All, "a")), deny(Write, "a"), prefixed(deny(Write, "ab"))]));
        assert!(!writes(&[allow(Write, "ab"), prefixed(deny(Write, "a")), allow(Read, "*")]));
    }

    proptest! {
        #[test]
        fn the_index_agrees_with_a_scan(
            patterns in prop::collection::vec(("[aéè*]{1,3}", any::<bool>(), any::<bool>()), 0..24),
            name in "[aéè*]{0,4}",
        ) {
            let build = |(name, is_prefix, denies): &(String, bool, bool)| {
                let acl = if *denies { deny(Read, name) } else { allow(Read, name) };
                if *is_prefix { prefixed(acl) } else { acl }
            };
            let list: Vec<Acl> = patterns.iter().map(build).collect();
            let found: BTreeSet<_> =
                list.iter().filter(|acl| acl.covers_name(&name)).map(|acl| acl.permission).collect();
            let mut acls = index(&list);
            let allowed = acls.authorize(&alice(), Read, Topic, &name).is_ok();
            prop_assert_eq!(allowed, found == BTreeSet::from([Permission::Allow]));
            list.iter().for_each(|acl| acls.remove(acl));
            prop_assert_eq!(acls, Acls::default());
        }
    }
}
