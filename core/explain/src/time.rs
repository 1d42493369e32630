//! Formats measured times.

use std::fmt;

/// A time in milliseconds, which is shown in seconds from one second on.
pub(crate) struct Elapsed(pub(crate) u64);

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            ms @ ..1000 => write!(f, "{ms} ms"),
            ms => write!(f, "{:.1} s", ms as f64 / 1000.0),
        }
    }
}
