//! The limits on one key or value and on its schema. `docs/reference/limits.md` lists them.

use std::time::Duration;

/// Applies to the bytes and to their text.
pub(crate) const MAX_BYTES: usize = 16 << 20;
pub(crate) const MAX_DEPTH: usize = 64;
pub(crate) const MAX_VALUES: usize = 500_000;
/// These three apply to a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 1 << 20;
pub(crate) const MAX_SCHEMA_FILES: usize = 100;
pub(crate) const MAX_LOOKUP: Duration = Duration::from_secs(5);
pub(crate) const MAX_NAME_BYTES: usize = 255;
/// For a request about bytes that may have no schema at all.
pub(crate) const MAX_GUESS: Duration = Duration::from_secs(1);
