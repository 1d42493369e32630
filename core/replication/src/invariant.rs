//! Assertions that must hold for any input; see `docs/internals/invariants.md`. A violation is a bug: it
//! panics with the invariant's id, and the panic hook aborts the process.

/// Panics with the invariant's id unless the condition holds.
macro_rules! invariant {
    ($id:literal, $condition:expr, $($why:tt)+) => {
        if !$condition {
            panic!("invariant {} is broken: {}", $id, format_args!($($why)+));
        }
    };
}
pub(crate) use invariant;
