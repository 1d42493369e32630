//! `minikafka produce`: writes each line of standard input as a record.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use minikafka_client::{Client, Delivery, GaveUp, ProduceError, Record, Stored, TopicView};
use minikafka_command::{
    ClientKind, Failure, LineError, Lines, Outcome, Output, Written, connect_as, errln, run, written,
};
use minikafka_model::{ErrorCode, TraceId};
use serde_json::json;
use tokio::sync::{Notify, mpsc};

use super::{topic, trace};
use crate::args::Produce;

/// Reading pauses while this many deliveries are pending.
const MAX_PENDING: usize = 4096;
/// The number of failures that are printed individually.
const MAX_PRINTED_FAILURES: u64 = 10;
/// Looking up the topic serves only a note, so it must not delay the write for long.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Writes every line and returns the first failure, if any.
pub(crate) fn produce(args: &Produce) -> Outcome {
    let trace_id = args.trace.then(trace::new_id);
    let written = run(async {
        let mut extra = Vec::new();
        if let Some(acks) = &args.acks {
            extra.push(("acks", acks.as_str()));
        }
        if args.idempotent {
            extra.push(("enable.idempotence", "true"));
        }
        let client = connect_as(&args.connection, ClientKind::Producer, &extra).await?;
        let name = args.topic.name();
        let error = describe(&client, name).await.and_then(|topic| topic.error);
        let is_new = error == Some(ErrorCode::UnknownTopicOrPartition);
        let (config, written) = (client.config(), write_lines(args, trace_id, &client).await);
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

async fn write_lines(args: &Produce, trace_id: Option<TraceId>, client: &Client) -> Outcome {
    let producer = client.producer();
    let mut lines = Lines::spawn(io::stdin(), client.config().max_request_size);
    let (deliveries, to_watch) = mpsc::channel::<Delivery>(MAX_PENDING);
    let show = if args.verbose { Some(args.connection.output) } else { None };
    let expired = Arc::new(Notify::new());
    let watching = tokio::spawn(watch(to_watch, show, Arc::clone(&expired)));
    let mut failure = None;
    while let Some(line) = lines.next_line().await {
        // Created first, so that it reports a timeout during any wait below.
        let timeout = expired.notified();
        let sent = match line {
            Ok(line) => producer.send(record(args, trace_id, line)).await.map_err(Failure::from),
            Err(error @ LineError::TooLong { .. }) => Err(Failure::error(error).hint(
                "each line is one record; split it, or raise the limit with -X max.request.size=BYTES",
            )),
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

fn record(args: &Produce, trace_id: Option<TraceId>, line: Vec<u8>) -> Record {
    let mut record = Record::to(args.topic.name().as_str());
    let line = Bytes::from(line);
    let separator = args.key_separator.as_deref().map(str::as_bytes).filter(|text| !text.is_empty());
    let at =
        separator.and_then(|separator| line.windows(separator.len()).position(|window| window == separator));
    record = match (at, separator) {
        (Some(at), Some(separator)) => record.key(line.slice(..at)).value(line.slice(at + separator.len()..)),
        _ => record.value(line),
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
    record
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
        let record = record(&args, Some(TraceId(1)), b"k::v::w".to_vec());
        assert_eq!((record.key.as_deref(), record.value.as_deref()), (Some(&b"k"[..]), Some(&b"v::w"[..])));
        assert_eq!(record.headers.len(), 2, "the trace is one more");
        assert_eq!(record.partition.map(|p| p.0), Some(2));
        let record = super::record(&args, None, b"no key".to_vec());
        assert_eq!((record.key, record.value.as_deref()), (None, Some(&b"no key"[..])));
    }
}
