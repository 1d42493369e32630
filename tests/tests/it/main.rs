//! Tests of the workspace as a whole, in one binary.

mod fuzz_checks;
mod grafana;
mod workspace;
