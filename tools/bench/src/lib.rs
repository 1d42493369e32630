//! Benchmarks of any Kafka-compatible cluster.
