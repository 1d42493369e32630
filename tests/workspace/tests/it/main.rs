//! Tests of the workspace as a whole, in one binary.

mod builds;
#[path = "../../../fuzz/checks/mod.rs"]
pub mod checks;
mod fuzz_checks;
mod grafana;
mod patterns;
mod workspace;
