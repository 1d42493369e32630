//! `minikafka events`: prints the events of all nodes as one timeline.

use jiff::Timestamp;
use minikafka_command::{Failure, Outcome, Output, errln, print_line, printable};
use minikafka_watch::collect::Timeline;

use super::diagnostics;
use crate::args::Events;

pub(crate) fn events(args: &Events) -> Outcome {
    if let Some((topic, _)) = args.topic.as_ref().and_then(|it| it.split_once(':')) {
        return Err(Failure::usage(format!(
            "events takes a topic, not a partition; pass {}",
            printable(topic)
        )));
    }
    let params = Vec::from_iter(args.topic.iter().map(|topic| ("topic", topic.clone())));
    let response = diagnostics::query(&args.target, "timeline", &params)?;
    let timeline: Timeline = serde_json::from_value(response).map_err(Failure::error)?;
    if args.output == Output::Json {
        return print_line(&serde_json::to_string(&timeline).map_err(Failure::error)?);
    }

    let lines = timeline.events.iter().map(|entry| {
        format!(
            "{}  {:<14}  {}",
            time(entry.event.time_ms),
            entry.node.to_string(),
            printable(&entry.event.text)
        )
    });
    if !timeline.events.is_empty() {
        print_line(&Vec::from_iter(lines).join("\n"))?;
    }

    if let Some(topic) = &args.topic
        && timeline.events.iter().all(|entry| entry.event.topic.is_none())
    {
        errln!("note: no node has an event of topic {}", printable(topic));
    }
    for partial in &timeline.partial {
        errln!("note: {} has no events from before {}", partial.node, time(partial.since_ms));
    }
    for silent in &timeline.silent {
        errln!(
            "warning: {} did not answer, so its events are missing: {}",
            silent.node,
            printable(&silent.reason)
        );
    }
    Ok(())
}

/// A time in UTC, as `consume --from` takes it.
fn time(unix_ms: i64) -> String {
    format!("{:.3}", Timestamp::from_millisecond(unix_ms).unwrap_or_default())
}
