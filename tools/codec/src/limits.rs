//! The limits on one key or value and on its schema. `docs/reference/limits.md` lists them.

use std::time::Duration;

/// The size of a key or value, and of its text.
pub(crate) const MAX_BYTES: usize = 16 << 20;
/// How deeply values may be nested.
pub(crate) const MAX_DEPTH: usize = 64;
/// How many values one key or value may contain.
pub(crate) const MAX_VALUES: usize = 500_000;
/// The size of a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// How many direct and indirect references a schema may have.
pub(crate) const MAX_SCHEMA_FILES: usize = 100;
/// The time to fetch a schema together with its references. A timeout pauses the lookups for its subject. So
/// do 100 failures in 10 s, or 3 failures if the bytes may be a plain long.
pub(crate) const MAX_LOOKUP: Duration = Duration::from_secs(5);
/// The length of a name or a namespace in a schema.
pub(crate) const MAX_NAME_BYTES: usize = 255;
/// The time for a request about bytes that may have no schema at all. A key that may be a long gets this much
/// for its subject and again for its schema. After such a timeout, that request is not tried for a minute.
pub(crate) const MAX_GUESS: Duration = Duration::from_secs(1);
