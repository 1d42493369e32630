//! Checks the metric names and that the generated page is up to date.

use std::collections::BTreeSet;

use minikafka_model::metric;

#[test]
fn names_are_unique_and_follow_the_rules() {
    let mut seen = BTreeSet::new();
    for (_, metric) in metric::all() {
        assert!(seen.insert(metric.name), "{} stands twice in the list", metric.name);
        assert!(
            metric.name.starts_with("kafka_") || metric.name.starts_with("minikafka_"),
            "{} says not whose it is",
            metric.name
        );
        assert!(metric.name.chars().all(|c| c == '_' || c.is_ascii_lowercase()), "{}", metric.name);
        assert!(!metric.name.ends_with("_total"), "{}: the kind adds the suffix", metric.name);
        assert!(metric.meaning.ends_with('.') && !metric.meaning.contains('|'), "{}", metric.name);
    }
}

#[test]
fn the_page_is_fresh() {
    let page = include_str!("../../../../docs/reference/metrics.md");
    assert!(
        page == metric::reference(),
        "docs/reference/metrics.md is stale: cargo run -p minikafka-model --example metrics > docs/reference/metrics.md"
    );
}
