//! The keys that can be set on a consumer group or a share group.
//!
//! Their values are stored among the cluster defaults as `group/ID/KEY`. Nodes ignore cluster defaults that
//! they do not know, so this needs no new metadata record and is safe during a rolling upgrade.

/// The kind of value that a group key accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupValue {
    /// A number whose default and bounds are broker keys.
    Int,
    /// `true` or `false`, in any case.
    Boolean,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// `latest`, `earliest` or `by_duration:` with a duration.
    OffsetReset,
}

/// A group key, with the broker keys that supply its default and its bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupKey {
    /// The key's name.
    pub name: &'static str,
    /// The values that the key accepts. Only a number has bounds.
    pub value: GroupValue,
    /// The name of the broker key that supplies the default. For a group key without such a broker key, this
    /// is the default value itself, such as `latest`.
    pub default: &'static str,
    /// The broker key of the lowest allowed value.
    pub min: &'static str,
    /// The broker key of the highest allowed value.
    pub max: &'static str,
}

/// Defines a numeric key. For `consumer.session.timeout.ms`, the default comes from the broker key
/// `group.consumer.session.timeout.ms`, and the bounds from `group.consumer.{min,max}.session.timeout.ms`.
macro_rules! number {
    ($protocol:literal, $name:literal) => {
        GroupKey {
            name: concat!($protocol, ".", $name),
            value: GroupValue::Int,
            default: concat!("group.", $protocol, ".", $name),
            min: concat!("group.", $protocol, ".min.", $name),
            max: concat!("group.", $protocol, ".max.", $name),
        }
    };
}

/// Defines a key that is not a number, and so has no bounds.
const fn text(name: &'static str, value: GroupValue, default: &'static str) -> GroupKey {
    GroupKey { name, value, default, min: "", max: "" }
}

impl GroupKey {
    /// The minimum time between two target assignments.
    pub const ASSIGNMENT_INTERVAL: GroupKey = number!("consumer", "assignment.interval.ms");
    /// Accepted for compatibility with Kafka. It has no effect, because assignors need no threads of their
    /// own.
    const ASSIGNOR_OFFLOAD: GroupKey = text(
        "consumer.assignor.offload.enable",
        GroupValue::Boolean,
        "group.consumer.assignor.offload.enable",
    );
    /// The time between a member's heartbeats.
    pub const HEARTBEAT_INTERVAL: GroupKey = number!("consumer", "heartbeat.interval.ms");
    /// The time after which a silent member is removed.
    pub const SESSION_TIMEOUT: GroupKey = number!("consumer", "session.timeout.ms");
    /// Accepted for compatibility with Kafka. It has no effect, because a share group is assigned at once.
    const SHARE_ASSIGNMENT_INTERVAL: GroupKey = number!("share", "assignment.interval.ms");
    /// Accepted for compatibility with Kafka. It has no effect.
    const SHARE_ASSIGNOR_OFFLOAD: GroupKey =
        text("share.assignor.offload.enable", GroupValue::Boolean, "group.share.assignor.offload.enable");
    /// Where a share group starts in a partition that it has never read.
    pub const SHARE_OFFSET_RESET: GroupKey =
        text("share.auto.offset.reset", GroupValue::OffsetReset, "latest");
    /// The number of deliveries after which a released record is archived.
    pub const SHARE_DELIVERY_LIMIT: GroupKey = number!("share", "delivery.count.limit");
    /// The time between the heartbeats of a share group's member.
    pub const SHARE_HEARTBEAT_INTERVAL: GroupKey = number!("share", "heartbeat.interval.ms");
    /// Whether a share group skips aborted and open transactions.
    pub const SHARE_ISOLATION_LEVEL: GroupKey = text(
        "share.isolation.level",
        GroupValue::OneOf(&["read_committed", "read_uncommitted"]),
        "read_uncommitted",
    );
    /// How many offsets of a partition may be in flight. Beyond that, no new records are acquired.
    pub const SHARE_MAX_LOCKS: GroupKey = number!("share", "partition.max.record.locks");
    /// How long a member may keep a record without acknowledging it.
    pub const SHARE_LOCK_DURATION: GroupKey = number!("share", "record.lock.duration.ms");
    /// Whether a member may extend its locks.
    pub const SHARE_RENEW: GroupKey = text("share.renew.acknowledge.enable", GroupValue::Boolean, "true");
    /// The time after which a silent member of a share group is removed.
    pub const SHARE_SESSION_TIMEOUT: GroupKey = number!("share", "session.timeout.ms");
    /// All group keys, sorted by name.
    pub const ALL: &[GroupKey] = &[
        Self::ASSIGNMENT_INTERVAL,
        Self::ASSIGNOR_OFFLOAD,
        Self::HEARTBEAT_INTERVAL,
        Self::SESSION_TIMEOUT,
        Self::SHARE_ASSIGNMENT_INTERVAL,
        Self::SHARE_ASSIGNOR_OFFLOAD,
        Self::SHARE_OFFSET_RESET,
        Self::SHARE_DELIVERY_LIMIT,
        Self::SHARE_HEARTBEAT_INTERVAL,
        Self::SHARE_ISOLATION_LEVEL,
        Self::SHARE_MAX_LOCKS,
        Self::SHARE_LOCK_DURATION,
        Self::SHARE_RENEW,
        Self::SHARE_SESSION_TIMEOUT,
    ];

    /// Returns the name under which a group's value is stored.
    pub fn stored_name(&self, group: &str) -> String {
        format!("group/{group}/{}", self.name)
    }

    /// Returns the group key in a name that [`GroupKey::stored_name`] produced, or `None` for any other name.
    pub(super) fn from_stored_name(stored_name: &str) -> Option<&'static GroupKey> {
        let (_, name) = stored_name.strip_prefix("group/")?.rsplit_once('/')?;
        Self::ALL.iter().find(|key| key.name == name)
    }

    /// Returns the group that a stored name belongs to, or `None` for an ordinary broker key.
    pub fn group_of(stored_name: &str) -> Option<&str> {
        Some(stored_name.strip_prefix("group/")?.rsplit_once('/')?.0)
    }
}
