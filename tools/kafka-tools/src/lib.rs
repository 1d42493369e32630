//! Imitations of Kafka's command-line tools.
