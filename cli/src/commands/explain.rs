//! `minikafka explain`: requests a prediction for a write from a local node and prints it.

use std::io::{self, Write};

use minikafka_command::{Failure, Outcome, Output};
use serde_json::Value;

use super::local_node;
use crate::args::Explain;

pub(crate) fn explain(args: &Explain) -> Outcome {
    let (topic, acks) = (percent_encode(args.topic.name()), percent_encode(&args.acks));
    let mut query = format!("topic={topic}&partition={}&acks={acks}", args.partition);
    let mut add = |key: &str, value: Option<String>| {
        if let Some(value) = value {
            query += &format!("&{key}={value}");
        }
    };
    add("timeout_ms", args.timeout.map(|it| it.as_millis().to_string()));
    add("size", args.size.map(|it| it.to_string()));
    add("producer_id", args.producer_id.map(|it| it.to_string()));
    add("producer_epoch", args.producer_epoch.map(|it| it.to_string()));
    add("sequence", args.sequence.map(|it| it.to_string()));
    let response = local_node::get(&args.node, &format!("/v1/explain?{query}"))?;
    let text = match args.output {
        Output::Json => response.to_string(),
        Output::Table => to_text(&response),
    };
    writeln!(io::stdout(), "{text}").map_err(Failure::error)
}

fn percent_encode(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    text.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// Formats the prediction, the expected client errors, the details and their sources.
fn to_text(response: &Value) -> String {
    let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let list = |key: &str| response[key].as_array().cloned().unwrap_or_default();
    let mut lines = vec![word(&response["text"])];
    if let (Some(code), Some(error)) = (response["code"].as_i64(), response["error"].as_str()) {
        lines.push(format!("The response is error {code}, {error}."));
    }
    let mut section = |title: &str, entries: Vec<String>| {
        if !entries.is_empty() {
            lines.push(format!("\n{title}"));
            lines.extend(entries.into_iter().map(|entry| format!("  {entry}")));
        }
    };
    let print = |it: &Value| format!("{}: {}", word(&it[0]), word(&it[1]));
    section("Your client will print", list("clients").iter().map(print).collect());
    section("Details", list("details").iter().map(word).collect());
    section("Related commands", list("commands").iter().map(word).collect());
    let source = |it: &Value| match (it["age_ms"].as_u64(), it["silent_because"].as_str()) {
        (Some(age), _) => format!("{}, {age} ms old", word(&it["node"])),
        (None, why) => format!("{} did not respond: {}", word(&it["node"]), why.unwrap_or("unknown reason")),
    };
    section("Sources", list("facts").iter().map(source).collect());
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_prediction_is_formatted() {
        let response = json!({
            "text": "No.",
            "code": 19,
            "error": "NOT_ENOUGH_REPLICAS",
            "clients": [["Java", "Expiring"]],
            "details": [],
            "facts": [
                {"node": "broker 1", "age_ms": 3},
                {"node": "broker 2", "age_ms": null, "silent_because": "dead"}
            ]
        });
        assert_eq!(
            to_text(&response),
            "No.\nThe response is error 19, NOT_ENOUGH_REPLICAS.\n\n\
             Your client will print\n  Java: Expiring\n\n\
             Sources\n  broker 1, 3 ms old\n  broker 2 did not respond: dead"
        );
    }
}
