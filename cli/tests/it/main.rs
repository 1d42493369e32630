//! Tests of the command line, in one binary.

mod failed_writes;
mod isolated;
mod local_cluster;
mod log_dump;
mod metadata_dump;
mod notices;
mod unoptimised;
mod usage;
