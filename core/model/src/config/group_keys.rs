//! The keys that can be set on a consumer group.
//!
//! Their values are stored among the cluster defaults as `group/ID/KEY`. Nodes ignore cluster defaults that
//! they do not know, so this needs no new metadata record and is safe during a rolling upgrade.

/// A group key, with the broker keys that supply its default and its bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupKey {
    /// The key's name.
    pub name: &'static str,
    /// The broker key of the default.
    pub default: &'static str,
    /// The broker key of the lowest allowed value.
    pub min: &'static str,
    /// The broker key of the highest allowed value.
    pub max: &'static str,
}

macro_rules! consumer_key {
    ($name:literal) => {
        GroupKey {
            name: concat!("consumer.", $name),
            default: concat!("group.consumer.", $name),
            min: concat!("group.consumer.min.", $name),
            max: concat!("group.consumer.max.", $name),
        }
    };
}

impl GroupKey {
    /// The minimum time between two target assignments.
    pub const ASSIGNMENT_INTERVAL: GroupKey = consumer_key!("assignment.interval.ms");
    /// The time between a member's heartbeats.
    pub const HEARTBEAT_INTERVAL: GroupKey = consumer_key!("heartbeat.interval.ms");
    /// The time after which a silent member is removed.
    pub const SESSION_TIMEOUT: GroupKey = consumer_key!("session.timeout.ms");
    /// All group keys, sorted by name.
    pub const ALL: &[GroupKey] =
        &[Self::ASSIGNMENT_INTERVAL, Self::HEARTBEAT_INTERVAL, Self::SESSION_TIMEOUT];

    /// Returns the name under which a group's value is stored.
    pub fn stored_name(&self, group: &str) -> String {
        format!("group/{group}/{}", self.name)
    }

    /// Returns the key of a name that [`GroupKey::stored_name`] produces.
    pub(super) fn from_stored_name(stored_name: &str) -> Option<&'static GroupKey> {
        let (_, name) = stored_name.strip_prefix("group/")?.rsplit_once('/')?;
        Self::ALL.iter().find(|key| key.name == name)
    }

    /// Returns the group that a stored name belongs to, or `None` for an ordinary broker key.
    pub fn group_of(stored_name: &str) -> Option<&str> {
        Some(stored_name.strip_prefix("group/")?.rsplit_once('/')?.0)
    }
}
