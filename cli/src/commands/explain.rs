//! `minikafka explain`: asks the cluster about a write, a consumer group or its nodes, and prints the result.

use minikafka_command::{Outcome, Output, errln, print_line, printable};
use minikafka_explain::Elapsed;
use serde_json::Value;

use super::diagnostics;
use crate::args::Explain;
use crate::near_names::nearest_topic;

pub(crate) fn explain(args: &Explain) -> Outcome {
    let response = diagnostics::query(&args.target, "explain", &params(args))?;
    print_line(&match args.output {
        Output::Json => response.to_string(),
        Output::Table => to_text(&response),
    })?;

    if let Some(topic) = args.subject.topic()
        && args.target.at.is_none()
        && response["text"].as_str().is_some_and(|text| text.contains("does not exist"))
        && let Some(nearest) = nearest_topic(topic, &args.target.connection())
    {
        errln!("note: did you mean {nearest}?");
    }
    Ok(())
}

fn params(args: &Explain) -> Vec<(&'static str, String)> {
    let (subject, write) = (&args.subject, &args.write);
    let is_about_cluster = subject.cluster || (subject.topic().is_none() && subject.group.is_none());
    let params = [
        ("topic", subject.topic().cloned()),
        ("group", subject.group.clone()),
        ("cluster", is_about_cluster.then(String::new)),
        ("partition", write.partition.map(|it| it.to_string())),
        ("acks", write.acks.clone()),
        ("timeout_ms", write.timeout.map(|it| it.as_millis().to_string())),
        ("size", write.size.map(|it| it.to_string())),
        ("producer_id", write.producer_id.map(|it| it.to_string())),
        ("producer_epoch", write.producer_epoch.map(|it| it.to_string())),
        ("sequence", write.sequence.map(|it| it.to_string())),
    ];
    params.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Formats the prediction, the expected client errors, the details and their sources.
fn to_text(response: &Value) -> String {
    let word = |value: &Value| printable(value.as_str().unwrap_or_default());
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
    let summary = word(&response["text"]);
    let problems = list("problems").into_iter().map(|problem| word(&problem["text"]));
    section("Problems", problems.filter(|text| !summary.contains(text)).collect());
    section("Transactions", response["read_committed"].get("text").map(word).into_iter().collect());
    section("Details", list("details").iter().map(word).collect());
    section("Related commands", list("commands").iter().map(word).collect());
    let source = |it: &Value| match (it["age_ms"].as_u64(), it["silent_because"].as_str()) {
        (Some(age), _) => format!("{}, {} old", word(&it["node"]), Elapsed(age)),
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
    fn a_name_cannot_add_a_line() {
        assert_eq!(to_text(&json!({"text": "Transaction a\nb is open."})), r"Transaction a\nb is open.");
    }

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
