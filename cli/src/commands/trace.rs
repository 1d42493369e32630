//! `produce --trace`: prints the path of the written records across all nodes.

use std::time::{Duration, Instant};

use minikafka_command::{BOOTSTRAP, Outcome, Output};
use minikafka_model::TraceId;
use serde_json::Value;

use super::diagnostics;
use crate::args::{Produce, QueryTarget};

/// How long to wait for a complete trace. Followers record their last step shortly after the producer
/// receives its response.
const TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns a random trace id.
pub(super) fn new_id() -> TraceId {
    // Zero means "no trace".
    TraceId(rand::random::<u128>().max(1))
}

/// Polls the cluster until the trace is complete or the timeout expires, and prints it.
pub(super) fn print(args: &Produce, trace: TraceId) -> Outcome {
    let bootstrap = Some(args.connection.servers()).filter(|servers| servers != BOOTSTRAP);
    // The producer has read `--command-config` already. If that is a pipe, it cannot be read again.
    let command_config = args.connection.command_config.clone().filter(|file| file.is_file());
    let target =
        QueryTarget { at: args.at.clone(), bootstrap, command_config, set: args.connection.set.clone() };

    let deadline = Instant::now() + TIMEOUT;
    let response = loop {
        let response = diagnostics::query(&target, "trace", &[("id", trace.to_string())])?;
        if response["complete"] == true || Instant::now() >= deadline {
            break response;
        }
        std::thread::sleep(POLL_INTERVAL);
    };

    let text = match args.connection.output {
        Output::Json => response.to_string(),
        Output::Table => to_text(&response),
    };
    minikafka_command::print_line(&text)
}

/// Formats one line for each step, with its time and node, followed by the trace's conclusions.
fn to_text(response: &Value) -> String {
    let list = |key: &str| response[key].as_array().cloned().unwrap_or_default();
    let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let line = |step: &Value| {
        let elapsed_ms = Duration::from_micros(step["after_us"].as_u64().unwrap_or(0)).as_secs_f64() * 1000.0;
        format!("{elapsed_ms:>10.3} ms  {:<14}  {}", word(&step["node"]), word(&step["text"]))
    };
    let mut lines: Vec<String> = list("steps").iter().map(line).collect();
    if lines.is_empty() {
        lines.push("No node has seen the write.".to_owned());
    }
    lines.extend(list("end").iter().map(word));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn steps_are_formatted() {
        let response = json!({"end": ["t-0 offset 5 is committed."], "steps": [
            {"after_us": 0, "node": "broker 1", "text": "received"},
            {"after_us": 12_345, "node": "controller 101", "text": "decided"},
        ]});
        let lines = "     0.000 ms  broker 1        received\n    12.345 ms  controller 101  decided\nt-0 \
            offset 5 is committed.";
        assert_eq!(to_text(&response), lines);
        assert_eq!(to_text(&json!({})), "No node has seen the write.");
    }
}
