//! Whether a node is safe to stop. `decide.rs` collects the reports and takes the lease (`lease.rs`), and `risks.rs`
//! predicts what the stop would lose.

mod decide;
mod lease;
mod nodes;
mod risks;
#[cfg(test)]
mod tests;
mod verdict;

pub use decide::{announce_stop, decide_stop};
pub use lease::StopLeases;
pub use risks::safe_to_stop;
pub use verdict::{Risk, RiskKind, StopError, StopQuery, StopVerdict};
