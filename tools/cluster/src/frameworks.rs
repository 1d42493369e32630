//! The variables from which JVM frameworks take their brokers.

/// Quarkus and Micronaut read `KAFKA_BOOTSTRAP_SERVERS`, which an application gets anyway. These are for Spring Boot,
/// and for two libraries whose own setting overrides the framework's. The Python package has the same list.
const VARIABLES: [&str; 3] = [
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS",
    "QUARKUS_KAFKA_STREAMS_BOOTSTRAP_SERVERS",
];

/// Whether the user has set a variable. What an enclosing `minikafka run` has set names another cluster.
fn is_set_by_user(name: &str) -> bool {
    let of_enclosing_run = std::env::var_os("MINIKAFKA_UI").and(std::env::var_os("MINIKAFKA_BOOTSTRAP"));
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
