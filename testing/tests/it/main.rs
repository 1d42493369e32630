//! Tests of the embedded cluster.

mod cluster;
mod write_errors;
