//! Argument types and value parsers that several subcommands use.

use std::time::Duration;

use clap::Args;
use minikafka_command::duration;

/// One topic, given by position or with `--topic`.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct TopicName {
    /// Topic name
    #[arg(value_name = "TOPIC")]
    positional: Option<String>,
    /// Topic name, instead of the positional argument
    #[arg(long = "topic", value_name = "TOPIC")]
    flag: Option<String>,
}

impl TopicName {
    pub(crate) fn name(&self) -> &String {
        self.positional.as_ref().or(self.flag.as_ref()).expect("clap requires one of the two")
    }
}

/// Any number of topics, given by position or with `--topic`.
#[derive(Debug, Args)]
#[group(id = "topics", multiple = true)]
pub(crate) struct TopicNames {
    /// Topic names
    #[arg(value_name = "TOPIC")]
    positional: Vec<String>,
    /// Topic name, instead of a positional argument; may be repeated
    #[arg(long = "topic", value_name = "TOPIC")]
    flag: Vec<String>,
}

impl TopicNames {
    pub(crate) fn names(&self) -> Vec<String> {
        self.positional.iter().chain(&self.flag).cloned().collect()
    }
}

/// The broker ids of each partition's replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment(pub(crate) Vec<Vec<i32>>);

/// A position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Position {
    Beginning,
    End,
    Offset(i64),
    /// A number of records before the end.
    BeforeEnd(i64),
    /// Unix time in milliseconds.
    Time(i64),
}

/// Parses `1:2:3,2:3:1`, where commas separate partitions and colons separate replicas.
pub(super) fn assignment(text: &str) -> Result<Assignment, String> {
    let partition = |part: &str| part.split(':').map(|id| id.trim().parse()).collect::<Result<Vec<i32>, _>>();
    let partitions = text.split(',').map(partition).collect::<Result<Vec<Vec<i32>>, _>>();
    partitions.map(Assignment).map_err(|_| "expected broker ids such as 1:2:3,2:3:1".to_owned())
}

/// Parses `beginning`, `end`, an offset, `-N` (records before the end) or `@MS` (a Unix time).
pub(super) fn position(text: &str) -> Result<Position, String> {
    let invalid = || "expected beginning, end, an offset, -N or @MS".to_owned();
    match text {
        "beginning" | "earliest" | "start" => Ok(Position::Beginning),
        "end" | "latest" => Ok(Position::End),
        _ => match (text.strip_prefix('@'), text.strip_prefix('-')) {
            (Some(time), _) => time.parse().map_err(|_| invalid()).and_then(unix_millis).map(Position::Time),
            (_, Some(before)) if before.starts_with('-') => Err(invalid()),
            (_, Some(before)) => before.parse().map(Position::BeforeEnd).map_err(|_| invalid()),
            _ => text.parse().map(Position::Offset).map_err(|_| invalid()),
        },
    }
}

/// Refuses a time in another unit, which would silently select the start or the end of the log. As milliseconds,
/// these values are in early 1970 or after the year 33000.
fn unix_millis(time: i64) -> Result<i64, String> {
    let (unit, millis) = match time.checked_ilog10().map(|exponent| exponent + 1) {
        Some(10) => ("seconds", time * 1000),
        Some(16) => ("microseconds", time / 1000),
        Some(19) if time < i64::MAX => ("nanoseconds", time / 1_000_000),
        _ => return Ok(time),
    };
    Err(format!("this is a time in {unit}, but @ takes milliseconds; write @{millis}"))
}

/// Parses `NAME` or `NAME:PARTITIONS`.
pub(super) fn topic_and_partitions(text: &str) -> Result<(String, i32), &'static str> {
    let (name, count) = text.split_once(':').unwrap_or((text, "1"));
    match count.parse::<i32>() {
        Ok(count) if count >= 1 && !name.is_empty() => Ok((name.to_owned(), count)),
        _ => Err("expected a topic and its number of partitions, such as orders:3"),
    }
}

/// Parses the lifetime of an OAuth token, whose expiry is in seconds.
pub(super) fn token_lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = duration(text)?;
    if lifetime < Duration::from_secs(2) {
        return Err("a token must last at least 2s, so that clients can renew it".to_owned());
    }
    Ok(lifetime)
}
