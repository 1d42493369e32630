//! Tests of the shared types and tables, in one binary.

mod kafka_configs;
mod metrics;
