//! Tests of the shared types and tables, in one binary.

#[cfg(feature = "codecs")]
mod compressed_batches;
mod kafka_configs;
mod metrics;
