//! Tests of the command line, in one binary.

mod isolated;
mod log_dump;
mod notices;
mod usage;
