//! Fixed limits that bound the coordinator's memory and the time of one operation.

/// The maximum length of a string in a record key or in a non-flexible value.
pub(crate) const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// The maximum length of a client, instance, member or protocol name. It is below [`MAX_STRING_BYTES`] to
/// leave space for the suffix of a generated member id.
pub(crate) const MAX_NAME_BYTES: usize = 32_000;

/// The most protocols that one classic member may offer.
pub(crate) const MAX_PROTOCOLS: usize = 100;

/// The most member ids that a classic group remembers for clients that have yet to join with them.
pub(crate) const MAX_PENDING_MEMBERS: usize = 10_000;

/// The maximum length of a subscription's regular expression.
pub(crate) const MAX_REGEX_BYTES: usize = 4096;

/// The maximum size of a compiled regular expression.
pub(crate) const MAX_COMPILED_REGEX_BYTES: usize = 256 << 10;

/// How many bytes of topic names a group matches against a regular expression before other work may run.
pub(crate) const REGEX_STEP_BYTES: usize = 512;

/// While the high watermark is stuck, commits are rejected once this many offsets wait for replication.
pub(crate) const MAX_STALLED_OFFSETS: usize = 10_000;

/// How many rebalance causes a group remembers.
pub(crate) const REBALANCE_HISTORY: usize = 16;

/// An expiry pass lets other work run after it has deleted about this many offsets.
pub(crate) const EXPIRY_STEP: usize = 1000;

/// The maximum length of a share group member's id, of which every broker keeps a copy.
pub(crate) const MAX_SHARE_MEMBER_ID_BYTES: usize = 255;

/// The most offsets in flight in one partition of a share group, even if a single batch has more. This keeps
/// the stored state below 400 kB.
pub(crate) const MAX_SHARE_WINDOW: i64 = 20_000;

/// The most partitions that all share sessions of a broker may have together.
pub(crate) const MAX_SHARE_SESSION_PARTITIONS: usize = 500_000;
