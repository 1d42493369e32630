//! Fixed limits that bound the coordinator's memory and the time of one operation.

/// The length of a string in a record key or in a non-flexible value.
pub(crate) const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// The length of a client, instance, member or protocol name. It leaves space for a generated id's suffix.
pub(crate) const MAX_NAME_BYTES: usize = 32_000;

/// The protocols that one classic member may offer.
pub(crate) const MAX_PROTOCOLS: usize = 100;

/// The member ids that a classic group has issued and that have not joined yet.
pub(crate) const MAX_PENDING_MEMBERS: usize = 10_000;

/// The length of a subscription's regular expression.
pub(crate) const MAX_REGEX_BYTES: usize = 4096;

/// The size of a compiled regular expression.
pub(crate) const MAX_COMPILED_REGEX_BYTES: usize = 256 << 10;

/// The bytes of topic names that a group matches before it lets other work run.
pub(crate) const REGEX_STEP_BYTES: usize = 512;

/// The uncommitted offsets above which a stalled partition rejects commits.
pub(crate) const MAX_STALLED_OFFSETS: usize = 10_000;

/// The rebalance causes that a group remembers.
pub(crate) const REBALANCE_HISTORY: usize = 16;

/// The expired offsets after which other work may run.
pub(crate) const EXPIRY_STEP: usize = 1000;

/// The length of a share group member's id, of which every broker keeps a copy.
pub(crate) const MAX_SHARE_MEMBER_ID_BYTES: usize = 255;

/// The offsets in flight in one partition of a share group, even if one batch has more. It keeps the stored
/// state below 400 kB.
pub(crate) const MAX_SHARE_WINDOW: i64 = 20_000;

/// The partitions of all share sessions of a broker.
pub(crate) const MAX_SHARE_SESSION_PARTITIONS: usize = 500_000;
