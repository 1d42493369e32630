//! Tests of the command line, in one binary.

mod log_dump;
mod usage;
