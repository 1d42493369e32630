//! The limits on one key or value and on its schema. `docs/reference/limits.md` lists them.

use std::time::Duration;

/// Applies to the bytes and to their text.
pub(crate) const MAX_BYTES: usize = 16 << 20;
pub(crate) const MAX_DEPTH: usize = 64;
pub(crate) const MAX_VALUES: usize = 500_000;
/// These three apply to a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 1 << 20;
pub(crate) const MAX_SCHEMA_FILES: usize = 100;
/// A timeout pauses lookups for its subject. So do 100 failures in 10 s, or 3 for bytes that may be a long.
pub(crate) const MAX_LOOKUP: Duration = Duration::from_secs(5);
pub(crate) const MAX_NAME_BYTES: usize = 255;
/// For a request about bytes that may have no schema at all. A key that may be a long gets this much for its
/// subject and again for its schema. After such a timeout, none is tried for a minute.
pub(crate) const MAX_GUESS: Duration = Duration::from_secs(1);
