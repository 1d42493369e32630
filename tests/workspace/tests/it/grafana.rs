//! The board and the alert rules under `docs/grafana` ask only for what we emit, by labels that it has.

use std::collections::BTreeMap;
use std::path::Path;

use minikafka_model::metric;
use serde_json::Value;

/// Labels that Prometheus adds.
const ADDED: &[&str] = &["instance", "job", "le"];

fn read(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/grafana").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Every value of `key`, however deep.
fn values<'a>(of: &'a Value, key: &str, found: &mut Vec<&'a str>) {
    match of {
        Value::Object(fields) => fields.iter().for_each(|(name, value)| match value {
            Value::String(text) if name == key => found.push(text),
            other => values(other, key, found),
        }),
        Value::Array(items) => items.iter().for_each(|item| values(item, key, found)),
        _ => {}
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !(c.is_alphanumeric() || c == '_')).filter(|word| !word.is_empty())
}

/// The labels in `by (...)` and `{...}` of a query.
fn labels(query: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for piece in query.split(" by (").skip(1) {
        found.extend(words(piece.split(')').next().unwrap_or_default()));
    }
    for piece in query.split('{').skip(1) {
        let inside = piece.split('}').next().unwrap_or_default();
        found.extend(inside.split(',').filter_map(|pair| words(pair).next()));
    }
    found
}

fn check(query: &str) {
    let series: BTreeMap<String, &[&str]> = metric::all()
        .flat_map(|(_, metric)| metric.series().into_iter().map(|name| (name, metric.labels)))
        .collect();
    let requested: Vec<&str> =
        words(query).filter(|word| word.starts_with("kafka_") || word.starts_with("minikafka_")).collect();
    assert!(!requested.is_empty(), "'{query}' asks for nothing of ours");
    for name in &requested {
        assert!(series.contains_key(*name), "'{query}' asks for {name}, which nobody emits");
    }
    for label in labels(query) {
        let known = ADDED.contains(&label) || requested.iter().all(|name| series[*name].contains(&label));
        assert!(known, "'{query}' names the label {label}, which its metrics do not have");
    }
}

#[test]
fn the_board_uses_only_what_we_emit() {
    let board: Value = serde_json::from_str(&read("board.json")).expect("the board is JSON");
    let mut queries = Vec::new();
    values(&board, "expr", &mut queries);
    assert!(queries.len() > 20, "{} queries", queries.len());
    queries.into_iter().for_each(check);
}

#[test]
fn the_alert_rules_use_only_what_we_emit() {
    let rules = read("alerts.yml");
    let queries: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).collect();
    assert_eq!(queries.len(), rules.matches("- alert: ").count());
    assert!(!queries.is_empty());
    queries.into_iter().for_each(check);
}

#[test]
#[should_panic(expected = "which nobody emits")]
fn a_name_that_nobody_emits_is_found() {
    check("sum(kafka_server_replicamanager_leadercounts)");
}

#[test]
#[should_panic(expected = "which its metrics do not have")]
fn a_label_that_a_metric_does_not_have_is_found() {
    check("sum by (topic) (kafka_server_replicamanager_leadercount)");
}
