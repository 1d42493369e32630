//! The environment variables from which applications take their bootstrap servers.

/// `minikafka run` and `check` set all of these, because an inherited value would name another cluster. The
/// Python package has the same list.
///
/// Quarkus and Micronaut read the first. The last two override the settings of Spring Boot and Quarkus.
pub const BOOTSTRAP_VARIABLES: [&str; 5] = [
    "KAFKA_BOOTSTRAP_SERVERS",
    "MINIKAFKA_BOOTSTRAP",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS",
    "QUARKUS_KAFKA_STREAMS_BOOTSTRAP_SERVERS",
];
