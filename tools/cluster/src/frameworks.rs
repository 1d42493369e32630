//! The environment variables from which JVM frameworks take their bootstrap servers.
//!
//! `minikafka run` and `check` set them for the application that they start, unless the user has set them.

/// The variables of Spring Boot, Spring Cloud Stream and Quarkus Kafka Streams. The last two override the
/// setting of their framework. Quarkus and Micronaut need no entry, because they read
/// `KAFKA_BOOTSTRAP_SERVERS`, which an application gets anyway. The Python package has the same list.
const VARIABLES: [&str; 3] = [
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS",
    "QUARKUS_KAFKA_STREAMS_BOOTSTRAP_SERVERS",
];

/// Whether the user has set a variable. A value from an enclosing `minikafka run` does not count, because it
/// names that run's cluster.
fn is_set_by_user(name: &str) -> bool {
    let is_inside_run = std::env::var_os("MINIKAFKA_UI").is_some();
    let of_enclosing_run = if is_inside_run { std::env::var_os("MINIKAFKA_BOOTSTRAP") } else { None };
    std::env::var_os(name).is_some_and(|value| !value.is_empty() && Some(value) != of_enclosing_run)
}

/// The variables that should name an application's brokers.
pub fn framework_variables() -> impl Iterator<Item = &'static str> {
    VARIABLES.into_iter().filter(|name| !is_set_by_user(name))
}

/// The variables that keep the user's value, and so may lead an application to another cluster.
pub fn kept_framework_variables() -> impl Iterator<Item = &'static str> {
    VARIABLES.into_iter().filter(|name| is_set_by_user(name))
}
