//! Quota entities, which name the clients that a quota is set for: a user, a client id, or both.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The entity type of a principal's name.
pub const USER: &str = "user";
/// The entity type of a `client.id`.
pub const CLIENT_ID: &str = "client-id";
/// The entity type of Kafka's connection quotas, which are not supported.
pub const IP: &str = "ip";

/// Clients choose their ids, so messages show at most this many bytes of a name.
const MAX_SHOWN_NAME_BYTES: usize = 100;

/// The user or the client id of an entity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntityName {
    /// The entity does not have this part, so all names share the quota.
    Absent,
    /// The default for all names, each of which gets a separate quota of this size.
    Default,
    /// Exactly this name.
    Named(String),
}

/// A user, a client id, or one client id of a user.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// The user name, without `User:`.
    pub user: EntityName,
    pub client_id: EntityName,
}

impl QuotaEntity {
    /// Returns the entity types and names, as the protocol lists them. The default has no name.
    pub fn components(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        [(USER, &self.user), (CLIENT_ID, &self.client_id)].into_iter().filter_map(|(kind, name)| match name {
            EntityName::Absent => None,
            EntityName::Default => Some((kind, None)),
            EntityName::Named(name) => Some((kind, Some(name.as_str()))),
        })
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.components().map(|(kind, name)| match name {
            Some(name) => format!("{kind} {:?}", &name[..name.floor_char_boundary(MAX_SHOWN_NAME_BYTES)]),
            None => format!("the default {kind}"),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(" with "))
    }
}
