//! `minikafka produce`: writes each line of standard input as a record.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use minikafka_client::{
    Client, Delivery, EnqueueError, GaveUp, NewTopic, ProduceError, Record, Stored, TopicView,
};
use minikafka_codec::Encoder;
use minikafka_command::{
    ClientKind, Failure, LineError, Lines, Outcome, Output, Written, connect_as, errln, run, written,
};
use minikafka_model::{ErrorCode, TraceId};
use serde_json::json;
use tokio::sync::{Notify, mpsc};

use super::record_json::{self, InvalidRecord, encode};
use super::{topic, trace};
use crate::args::{Input, Produce};

/// Reading pauses while this many deliveries are pending.
const MAX_PENDING: usize = 4096;
/// The number of failures that are printed individually.
const MAX_PRINTED_FAILURES: u64 = 10;
/// Looking up the topic serves only a note, so it must not delay the write for long.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// The most that JSON needs for one byte, as in `\u0000`.
const JSON_EXPANSION: usize = 6;

/// Writes every line and returns the first failure, if any.
pub(crate) fn produce(args: &Produce) -> Outcome {
    if args.input == Input::Json && args.key_separator.is_some() {
        return Err(Failure::usage("-K does not apply to --input json, where each object has its key"));
    }
    args.formats.warn_of_unused_files(false);
    let codec = args.formats.schemas.codec()?;
    let trace_id = args.trace.then(trace::new_id);
    let written = run(async {
        let encoders = args.formats.encoders(&codec, args.topic.name()).await?;
        let mut extra = Vec::new();
        if let Some(acks) = &args.acks {
            extra.push(("acks", acks.as_str()));
        }
        if args.idempotent {
            extra.push(("enable.idempotence", "true"));
        }
        let client = connect_as(&args.connection, ClientKind::Producer, &extra).await?;
        let name = args.topic.name();
        let is_new = is_missing(&client, name).await;
        let (config, written) = (client.config(), write_lines(args, trace_id, &encoders, &client).await);
        if is_new
            && let Some(created) = describe(&client, name).await
            && let Some(first) = created.partitions.values().next()
        {
            let layout = topic::layout(created.partitions.len() as i64, first.replicas.len() as i64);
            errln!("note: topic {name} did not exist, and was created automatically: {layout}");
        }
        written.map_err(|failure| failure.with_acks(config.acks).with_request_timeout(config.request_timeout))
    });
    // The trace is most useful when the write failed.
    let printed = trace_id.map_or(Ok(()), |id| trace::print(args, id));
    written.and(printed)
}

/// A broker may not know a new topic yet, so the controller has to confirm that it could still be created.
async fn is_missing(client: &Client, topic: &String) -> bool {
    if describe(client, topic).await.and_then(|it| it.error) != Some(ErrorCode::UnknownTopicOrPartition) {
        return false;
    }
    let admin = client.admin();
    let validated =
        tokio::time::timeout(LOOKUP_TIMEOUT, admin.create_topics(&[NewTopic::new(topic)], true)).await;
    matches!(validated, Ok(Ok(results)) if results.iter().all(|(_, result)| result.is_ok()))
}

async fn describe(client: &Client, topic: &String) -> Option<TopicView> {
    let admin = client.admin();
    tokio::time::timeout(LOOKUP_TIMEOUT, admin.describe_topics(std::slice::from_ref(topic)))
        .await
        .ok()?
        .ok()?
        .pop()
}

/// Counts and the first failure.
#[derive(Default)]
struct Tally {
    delivered: u64,
    failed: u64,
    first: Option<Failure>,
}

async fn write_lines(
    args: &Produce,
    trace_id: Option<TraceId>,
    encoders: &(Encoder, Encoder),
    client: &Client,
) -> Outcome {
    let producer = client.producer();
    let limit = client.config().max_request_size;
    let expansion = if args.input == Input::Json { JSON_EXPANSION } else { 1 };
    let mut lines = Lines::spawn(io::stdin(), limit.saturating_mul(expansion));
    let mut number = 0_u64;
    let (deliveries, to_watch) = mpsc::channel::<Delivery>(MAX_PENDING);
    let show = if args.verbose { Some(args.connection.output) } else { None };
    let expired = Arc::new(Notify::new());
    let watching = tokio::spawn(watch(to_watch, show, Arc::clone(&expired)));
    let mut failure = None;
    while let Some(line) = lines.next_line().await {
        number += 1;
        // Created first, so that it reports a timeout during any wait below.
        let timeout = expired.notified();
        let sent = match line {
            Ok(line) if args.input == Input::Json && line.trim_ascii().is_empty() => continue,
            Ok(line) => match record(args, trace_id, encoders, line) {
                Ok(record) => producer.send(record).await.map_err(|error| match error {
                    EnqueueError::NoSuchPartition { .. } if args.partition.is_none() => Failure::from(error).hint(format!(
                        "line {number} names that partition; add partitions to the topic, or choose one with -p"
                    )),
                    _ => error.into(),
                }),
                Err(error) => Err(Failure::error(format!("line {number} of standard input: {error}"))),
            },
            Err(LineError::TooLong { number, .. }) => {
                Err(Failure::error(LineError::TooLong { number, limit }).hint(
                    "each line is one record; split it, or raise the limit with -X max.request.size=BYTES",
                ))
            }
            Err(error) => Err(Failure::error(error)),
        };
        match sent {
            Ok(delivery) => {
                if deliveries.send(delivery).await.is_err() {
                    break;
                }
            }
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
        // Each further buffer of input would wait for a timeout of its own.
        if timeout.now_or_never().is_some() {
            errln!("note: records time out while more are waiting, so the rest of the input is not read");
            producer.clone().close(Duration::ZERO).await;
            break;
        }
    }
    drop(deliveries);
    producer.flush().await;
    let tally = watching.await.map_err(Failure::error)??;
    let Tally { delivered, failed, first } = tally;
    if failed > 0 || delivered > 0 {
        let lost = if failed > 0 { format!(", {failed} not") } else { String::new() };
        errln!("{delivered} record{} delivered{lost}", if delivered == 1 { "" } else { "s" });
    }
    failure.or(first).map_or(Ok(()), Err)
}

/// Awaits the deliveries in input order, and signals those that time out.
async fn watch(
    mut deliveries: mpsc::Receiver<Delivery>,
    show: Option<Output>,
    expired: Arc<Notify>,
) -> Outcome<Tally> {
    let mut tally = Tally::default();
    while let Some(delivery) = deliveries.recv().await {
        match delivery.await {
            Ok(stored) => {
                tally.delivered += 1;
                if let Some(output) = show
                    && print_stored(&stored, output)? == Written::Closed
                {
                    return Ok(tally);
                }
            }
            Err(error) => {
                if matches!(error.gave_up(), GaveUp::Deadline { .. }) {
                    expired.notify_waiters();
                }
                tally.failed += 1;
                print_failure(&error, tally.failed);
                tally.first.get_or_insert_with(|| error.into());
            }
        }
    }
    Ok(tally)
}

fn print_failure(error: &ProduceError, failed: u64) {
    // The first failure is printed last, as the command's error.
    if failed > 1 && failed <= MAX_PRINTED_FAILURES {
        errln!("{error}");
    } else if failed == MAX_PRINTED_FAILURES + 1 {
        errln!("further failures are only counted");
    }
}

fn print_stored(stored: &Stored, output: Output) -> Outcome<Written> {
    let offset = stored.offset.map(|offset| offset.0);
    let line = match output {
        Output::Table => {
            let offset = offset.map_or_else(|| "unknown".to_owned(), |offset| offset.to_string());
            format!("partition {} offset {offset}", stored.partition)
        }
        Output::Json => json!({
            "topic": &*stored.topic,
            "partition": stored.partition.0,
            "offset": offset,
            "timestamp": stored.timestamp.0
        })
        .to_string(),
    };
    let mut out = io::stdout().lock();
    written(writeln!(out, "{line}").and_then(|()| out.flush()))
}

fn text_record(
    args: &Produce,
    line: Bytes,
    (key, value): &(Encoder, Encoder),
) -> Result<Record, InvalidRecord> {
    let record = Record::to(args.topic.name().as_str());
    let separator = args.key_separator.as_deref().map(str::as_bytes).filter(|text| !text.is_empty());
    let at =
        separator.and_then(|separator| line.windows(separator.len()).position(|window| window == separator));
    Ok(match (at, separator) {
        (Some(at), Some(separator)) => record.key(encode(key, "key", line.slice(..at))?).value(encode(
            value,
            "value",
            line.slice(at + separator.len()..),
        )?),
        _ => record.value(encode(value, "value", line)?),
    })
}

fn record(
    args: &Produce,
    trace_id: Option<TraceId>,
    encoders: &(Encoder, Encoder),
    line: Vec<u8>,
) -> Result<Record, InvalidRecord> {
    let mut record = match args.input {
        Input::Text => text_record(args, line.into(), encoders)?,
        Input::Json => record_json::parse(args.topic.name(), &line, encoders)?,
    };
    if let Some(partition) = args.partition {
        record = record.partition(partition);
    }
    for (key, value) in &args.header {
        record = record.header(key.clone(), value.clone());
    }
    if let Some(id) = trace_id {
        record = record.header(TraceId::HEADER, id.parent(rand::random()));
    }
    Ok(record)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::{Arguments, Command};

    fn args(words: &[&str]) -> Produce {
        let words = ["minikafka", "produce", "orders"].iter().chain(words);
        match Arguments::try_parse_from(words).expect("a good command line").command {
            Command::Produce(args) => args,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_line_is_cut_at_the_first_separator() {
        let args = args(&["-K", "::", "-H", "a=b", "-p", "2"]);
        let record = record(&args, Some(TraceId(1)), &Default::default(), b"k::v::w".to_vec()).expect("raw");
        assert_eq!((record.key.as_deref(), record.value.as_deref()), (Some(&b"k"[..]), Some(&b"v::w"[..])));
        assert_eq!(record.headers.len(), 2, "the trace is one more");
        assert_eq!(record.partition.map(|p| p.0), Some(2));
        let record = super::record(&args, None, &Default::default(), b"no key".to_vec()).expect("raw");
        assert_eq!((record.key, record.value.as_deref()), (None, Some(&b"no key"[..])));
    }
}
