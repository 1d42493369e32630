//! `minikafka explain`: asks the cluster about a topic, a consumer group or itself, and prints the findings.

use std::time::Duration;

use minikafka_command::{
    Brokers, Declined, Observation, Outcome, Output, Progress, errln, parse_query, print_line, run,
    uses_only_the_protocol,
};
use minikafka_explain::{Cause, Findings, Node};
use serde::Deserialize;
use serde_json::{Value, json};

use super::diagnostics::{self, Reply};
use super::explain_text::Answer;
use crate::args::Explain;
use crate::near_names::nearest_topic;

/// A watch that ends sooner is not worth a line. A longer one gets about this many.
const FIRST_PROGRESS: Duration = Duration::from_secs(1);
const PROGRESS_LINES: u32 = 3;
const MAX_PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) fn explain(args: &Explain) -> Outcome {
    if uses_only_the_protocol()? && args.target.at.is_none() {
        return observe(args, &args.target.connection().brokers()?);
    }
    match diagnostics::send(&args.target, "explain", &params(args))? {
        Reply::Answered(response, brokers) => complete(args, response, brokers),
        Reply::Declined(failure, _)
            if failure.why_declined() == Some(Declined::Denied) && args.subject.is_cluster() =>
        {
            Err(failure)
        }
        Reply::Declined(_, brokers) => observe(args, &brokers),
    }
}

/// Adds to a node's response what only this machine can see.
fn complete(args: &Explain, mut response: Value, brokers: Option<Brokers>) -> Outcome {
    if args.watch.is_some() {
        errln!("note: --watch has no effect here, because minikafka nodes keep their own history");
    }
    // A node of a release before 0.5.0 has no findings.
    if let Some((mut findings, brokers)) = Findings::deserialize(&response).ok().zip(brokers) {
        add_addresses(&mut findings, &brokers, &Answer::deserialize(&response).unwrap_or_default())?;
        if let (Value::Object(response), Ok(Value::Object(fields))) =
            (&mut response, serde_json::to_value(&findings))
        {
            response.extend(fields);
        }
    }
    print(args.output, &response)?;

    // If only the partition is unknown, `nearest_topic` finds the topic itself, and suggests nothing.
    if let Some(topic) = args.subject.topic()
        && args.target.at.is_none()
        && response["cause"] == json!(Cause::Unknown)
    {
        suggest(nearest_topic(topic, &args.target.connection()));
    }
    Ok(())
}

/// Collects the evidence through the standard protocol.
fn observe(args: &Explain, brokers: &Brokers) -> Outcome {
    let query = parse_query(&params(args))?;
    let mut next_line = FIRST_PROGRESS;
    let mut show_progress = |Progress { elapsed, limit, question }| {
        if (next_line..limit).contains(&elapsed) {
            next_line = elapsed + (limit / PROGRESS_LINES).min(MAX_PROGRESS_INTERVAL);
            let subject = question.map_or_else(|| "the cluster".to_owned(), |it| it.to_string());
            errln!("watching {subject}: {} of {} s", elapsed.as_secs(), limit.as_secs());
        }
    };

    let Observation { response, nearest_topic } =
        run(brokers.observe(&query, args.watch, &mut show_progress))?;
    print(args.output, &response)?;
    suggest(nearest_topic);
    Ok(())
}

fn print(output: Output, response: &Value) -> Outcome {
    print_line(&match output {
        Output::Json => response.to_string(),
        Output::Table => Answer::deserialize(response)
            .unwrap_or_default()
            .to_text(Findings::deserialize(response).ok().as_ref()),
    })?;
    Ok(())
}

fn suggest(topic: Option<String>) {
    if let Some(topic) = topic {
        errln!("note: did you mean {topic}?");
    }
}

fn params(args: &Explain) -> Vec<(&'static str, String)> {
    let (subject, write) = (&args.subject, &args.write);
    let params = [
        ("topic", subject.topic().cloned()),
        ("group", subject.group.clone()),
        ("cluster", subject.is_cluster().then(String::new)),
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

fn add_addresses(findings: &mut Findings, brokers: &Brokers, answer: &Answer) -> Outcome {
    let is_running = |id| answer.has_responded(&Node::Broker(id).to_string());
    findings.add_addresses(&run(async { Ok(brokers.try_advertised_addresses(is_running).await) })?);
    Ok(())
}
