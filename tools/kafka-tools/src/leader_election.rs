//! `kafka-leader-election.sh`: starts preferred or unclean leader elections, and prints their results.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_client::{BrokerError, ElectionType, Error};
use minikafka_model::{ErrorCode, PartitionIndex};
use serde::Deserialize;

use crate::connect::{Settings, block_on, properties, read_file};
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions, cannot_parse, flag, value};
use crate::tool::{Stop, check_conflicts, out, run_tool};

const OPTIONS: &[Opt] = &[
    value("admin.config", "String: config file", "Deprecated; use --command-config."),
    flag("all-topic-partitions", "All partitions that need an election."),
    value("bootstrap-server", "String: host:port", "REQUIRED: brokers to connect to."),
    value("command-config", "String: Config file", "Client configuration file."),
    value("election-type", "[PREFERRED,UNCLEAN]: election type", "REQUIRED: the type of election."),
    value("partition", "Integer: partition id", "With --topic: the partition."),
    value("path-to-json-file", "String: Path to JSON file", "A file with partitions."),
    value("topic", "String: topic name", "A topic."),
];

const ABOUT: &str = "This tool attempts to elect a new leader for a set of topic partitions. The type of \
    elections supported are preferred replicas and unclean replicas.";
/// The timeout of the election request.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
const COMMAND_FAILED: &str = "org.apache.kafka.tools.AdminCommandFailedException";
const OPERATION_EXCEPTION: &str = "org.apache.kafka.tools.AdminOperationException";

type TopicPartition = (String, PartitionIndex);
type Results = Vec<(TopicPartition, Result<(), BrokerError>)>;

#[derive(Deserialize)]
struct ElectionFile {
    partitions: Option<Vec<ElectionEntry>>,
}

#[derive(Deserialize)]
struct ElectionEntry {
    topic: Option<String>,
    partition: Option<PartitionIndex>,
}

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    run_tool(OPTIONS, ABOUT, arguments, |args| {
        check(args)?;
        let (election, name) = election_type(args)?;
        let partitions = partitions(args)?;
        let mut settings = Settings::admin(args, "adminclient-1")?;
        if let Some(file) = args.value("admin.config")? {
            out("Option --admin.config has been deprecated and will be removed in a future version. Use \
                 --command-config instead.");
            settings.file = properties(file)?;
        }
        let settings = settings.with_timeout(ELECTION_TIMEOUT);
        let results = block_on(async {
            let admin = settings.admin_client()?.admin();
            let elected = admin.elect_leaders(election, partitions.as_deref()).await;
            elected.map_err(|error| failed(&error))
        })?;
        print_results(name, partitions.as_deref(), results)
    })
}

/// Converts the failure of the entire request. For a timeout, it also prints a line, as Kafka's tool does.
fn failed(error: &Error) -> Stop {
    let exception = Exception::of_call("electLeaders", error);
    if exception.is_timeout() {
        let text = "Timeout waiting for election results";
        out(text);
        return Stop::Caused(Exception::new(COMMAND_FAILED, text), exception);
    }
    Stop::Thrown(exception)
}

/// Rejects options that are missing or do not go together.
fn check(args: &ParsedOptions) -> Result<(), Stop> {
    let fail = |text: String| Err(Exception::new(COMMAND_FAILED, text).into());
    check_conflicts(args, "admin.config", &["command-config"])?;
    let mut missing: Vec<&str> =
        ["bootstrap-server", "election-type"].into_iter().filter(|option| !args.has(option)).collect();
    if missing.is_empty() && args.has("topic") && !args.has("partition") {
        missing.push("partition");
    }
    if !missing.is_empty() {
        return fail(format!("Missing required option(s): {}", missing.join(", ")));
    }
    let targets = ["topic", "all-topic-partitions", "path-to-json-file"];
    let count = targets.iter().filter(|target| args.has(target)).count();
    if count != 1 {
        return fail(format!(
            "One and only one of the following options is required: {}",
            targets.join(", ")
        ));
    }
    if args.has("partition") && !args.has("topic") {
        return fail("Option partition is only allowed if topic is used".to_owned());
    }
    Ok(())
}

/// Parses `--election-type`, and returns the type with its name for the output.
fn election_type(args: &ParsedOptions) -> Result<(ElectionType, &'static str), Stop> {
    let text = args.value("election-type")?.unwrap_or_default();
    match text.to_ascii_uppercase().as_str() {
        "PREFERRED" => Ok((ElectionType::Preferred, "PREFERRED")),
        "UNCLEAN" => Ok((ElectionType::Unclean, "UNCLEAN")),
        _ => Err(cannot_parse(text, "election-type").into()),
    }
}

/// Returns the partitions from the command line or the JSON file, or `None` for all.
fn partitions(args: &ParsedOptions) -> Result<Option<Vec<TopicPartition>>, Stop> {
    if let Some(path) = args.value("path-to-json-file")? {
        let text =
            read_file(path).map_err(|it| Exception::new("java.lang.RuntimeException", it.to_string()))?;
        return Ok(Some(parse_election_file(&text)?));
    }
    match args.value("topic")? {
        Some(topic) => {
            let partition = args.number("partition")?.unwrap_or_default();
            Ok(Some(vec![(topic.to_owned(), PartitionIndex(partition))]))
        }
        None => Ok(None),
    }
}

/// Parses the JSON file's list of partitions, which must have no duplicates.
fn parse_election_file(text: &str) -> Result<Vec<TopicPartition>, Exception> {
    let wrong = |text: &str| Exception::new(OPERATION_EXCEPTION, text);
    // Kafka reports text that is not JSON at all as empty.
    if !text.trim_start().starts_with(['{', '[']) {
        return Err(wrong("Replica election data is empty"));
    }
    let file: ElectionFile = serde_json::from_str(text)
        .map_err(|error| wrong(&format!("Replica election data is invalid: {error}")))?;
    let listed =
        file.partitions.ok_or_else(|| wrong("Replica election data is missing \"partitions\" field"))?;

    let missing = |name: &str| {
        let text = format!("No such field exists: `{name}`");
        let cause = Exception::new("com.fasterxml.jackson.databind.JsonMappingException", text);
        Exception::new("java.lang.RuntimeException", cause.to_string())
    };
    let mut partitions = Vec::new();
    for ElectionEntry { topic, partition } in listed {
        partitions
            .push((topic.ok_or_else(|| missing("topic"))?, partition.ok_or_else(|| missing("partition"))?));
    }

    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<String> = partitions
        .iter()
        .filter(|partition| !seen.insert((*partition).clone()))
        .map(partition_name)
        .collect();
    if !repeated.is_empty() {
        let repeated: Vec<String> = repeated.into_iter().collect();
        let text = format!("Replica election data contains duplicate partitions: [{}]", repeated.join(", "));
        return Err(wrong(&text));
    }
    Ok(partitions)
}

fn partition_name((topic, partition): &TopicPartition) -> String {
    format!("{topic}-{partition}")
}

/// Prints the partitions grouped by result, and fails if any election failed. `requested` is `None` with
/// `--all-topic-partitions`.
fn print_results(election: &str, requested: Option<&[TopicPartition]>, results: Results) -> Result<(), Stop> {
    let mut elected = Vec::new();
    let mut not_needed = Vec::new();
    let mut failures = Vec::new();
    for (partition, result) in results {
        match result {
            Ok(()) => elected.push(partition_name(&partition)),
            // With `--all-topic-partitions`, unchanged partitions are not listed.
            Err(error) if error.code == ErrorCode::ElectionNotNeeded => {
                if requested.is_some() {
                    not_needed.push(partition_name(&partition));
                }
            }
            Err(error) => failures.push((partition, Exception::of_broker(&error))),
        }
    }

    if !elected.is_empty() {
        let elected = elected.join(", ");
        out(format_args!("Successfully completed leader election ({election}) for partitions {elected}"));
    }
    if !not_needed.is_empty() {
        out(format_args!("Valid replica already elected for partitions {}", not_needed.join(", ")));
    }
    for (partition, exception) in &failures {
        let partition = partition_name(partition);
        out(format_args!(
            "Error completing leader election ({election}) for partition: {partition}: {exception}"
        ));
    }

    if failures.is_empty() {
        return Ok(());
    }
    Err(Exception::new(COMMAND_FAILED, format!("{} replica(s) could not be elected", failures.len())).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_names_partitions() {
        let partitions = parse_election_file(r#"{"partitions":[{"topic":"a","partition":2}]}"#);
        assert_eq!(partitions, Ok(vec![("a".to_owned(), PartitionIndex(2))]));
        let wrong = |text: &str| parse_election_file(text).expect_err("wrong").message().to_owned();
        assert_eq!(wrong("partitions: a-0"), "Replica election data is empty");
        let repeated = r#"{"partitions":[{"topic":"a","partition":2},{"topic":"a","partition":2}]}"#;
        assert_eq!(wrong(repeated), "Replica election data contains duplicate partitions: [a-2]");
    }
}
