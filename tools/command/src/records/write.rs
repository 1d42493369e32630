//! Writes each line of standard input as a record.

use std::cell::Cell;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::future::LocalBoxFuture;
use minikafka_client::{
    Acks, Client, Delivery, EnqueueError, GaveUp, Header, ProduceError, Producer, ProducerOptions, Record,
    Stored,
};
use minikafka_codec::{Codec, Encoder, Format, Origin};
use minikafka_model::{PartitionIndex, TraceId};
use serde_json::json;

use super::edits::{Edit, Warnings};
use super::json::{InvalidRecord, Line, Part, encode, parse};
use crate::deliveries::Deliveries;
use crate::errln;
use crate::failure::{Failure, Outcome};
use crate::flags::Output;
use crate::input::{LineError, Lines};
use crate::output::{Written, written};

/// Reading pauses while this many deliveries are pending. With fewer, batches would not fill before `linger.ms`.
const MAX_PENDING: usize = 65_536;
/// The default `batch.size` holds this many records of 1 kB. Batches of larger records grow to as many.
const MIN_BATCH_RECORDS: usize = 16;
/// Keeps a `max.block.ms` of 0 from spinning.
const FULL_BUFFER_BACKOFF: Duration = Duration::from_millis(1);
/// The number of failures that are printed individually.
const MAX_PRINTED_FAILURES: u64 = 10;
/// The maximum number of characters that JSON needs for one byte, as in `\u0000`.
const JSON_EXPANSION: usize = 6;

/// The format of each input line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineFormat<'a> {
    /// Plain text. If the line contains the separator, the key precedes it and the value follows.
    Text { key_separator: Option<&'a str> },
    /// An object as `consume -o json` prints it.
    Json,
}

/// How lines become records.
pub struct Writing<'a> {
    pub topic: Arc<str>,
    pub format: LineFormat<'a>,
    /// The encoders of the key and of the value.
    pub encoders: (Encoder, Encoder),
    /// The formats of those encoders. With `codec`, they show whether a line's decoded fields were edited.
    pub formats: (Format, Format),
    pub codec: &'a Codec,
    /// The partition of all records. It overrides the choice by key, and a partition that a line names.
    pub partition: Option<i32>,
    pub headers: &'a [(String, String)],
    pub trace_id: Option<TraceId>,
    /// How to print the offset of each stored record, if at all.
    pub offset_output: Option<Output>,
    /// Whether the user has set `batch.size`.
    pub has_batch_size: bool,
}

/// How many records were delivered and how many failed, with the first failure.
#[derive(Default)]
struct Tally {
    delivered: u64,
    failed: u64,
    first_failure: Option<Failure>,
    /// Why the offsets could not be printed.
    output_failure: Option<Failure>,
}

impl Tally {
    fn print(&self) {
        let Tally { delivered, failed, .. } = *self;
        if failed > 0 || delivered > 0 {
            let lost = if failed > 0 { format!(", {failed} not") } else { String::new() };
            errln!("{delivered} record{} delivered{lost}", if delivered == 1 { "" } else { "s" });
        }
    }
}

impl Writing<'_> {
    /// Writes every line and returns the first failure, if any.
    pub fn write_lines<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, Outcome> {
        Box::pin(self.write(client))
    }

    async fn write(&self, client: &Client) -> Outcome {
        let deliveries = Deliveries::new(MAX_PENDING);
        let expired = Cell::new(0);
        let (failure, tally) = tokio::join!(
            self.send_lines(client, &deliveries, &expired),
            await_deliveries(&deliveries, self.offset_output, &expired)
        );
        tally.print();
        failure.or(tally.first_failure).or(tally.output_failure).map_or(Ok(()), Err)
    }

    /// Sends the lines up to the first that fails, and returns that failure once the others are flushed.
    async fn send_lines(
        &self,
        client: &Client,
        deliveries: &Deliveries,
        expired: &Cell<u64>,
    ) -> Option<Failure> {
        // The producer splits a batch that the topic refuses as too large, but with acks=0 it sees no refusal.
        let may_grow_batches = !self.has_batch_size && client.config().acks != Acks::None;
        let producer = client.producer_with(ProducerOptions {
            waits_in_line: true,
            min_batch_records: if may_grow_batches { MIN_BATCH_RECORDS } else { 0 },
            ..ProducerOptions::default()
        });
        let limit = client.config().max_request_size;
        let expansion = if self.format == LineFormat::Json { JSON_EXPANSION } else { 1 };
        let mut lines = Lines::spawn(io::stdin(), limit.saturating_mul(expansion));

        let warnings = Warnings::default();
        let (_, value_encoder) = &self.encoders;
        let skips_blank_lines = self.format == LineFormat::Json || !value_encoder.is_raw();
        let mut number = 0_u64;
        let mut failure = None;
        while let Some(line) = lines.next_line().await {
            number += 1;
            // Only a delivery that times out while this line waits ends the input.
            let expired_before = expired.get();
            let sent = match line {
                Ok(line) if skips_blank_lines && line.trim_ascii().is_empty() => continue,
                Ok(line) => self.send(&producer, line, number, &warnings).await,
                Err(error) => Err(line_failure(error, limit)),
            };
            match sent {
                Ok(delivery) => deliveries.push(delivery).await,
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }

            // Stop once a delivery has timed out. Otherwise a large input would fill the producer's buffer
            // again and again, and wait for the full delivery timeout each time.
            if expired.get() > expired_before {
                errln!("note: records time out while more are waiting, so the rest of the input is not read");
                producer.clone().close(Duration::ZERO).await;
                break;
            }
        }

        deliveries.close();
        producer.flush().await;
        failure
    }

    /// Converts line `number` to a record, and queues it in the producer.
    async fn send(
        &self,
        producer: &Producer,
        line: Bytes,
        number: u64,
        warnings: &Warnings,
    ) -> Outcome<Delivery> {
        let mut record = Record::to(self.topic.clone());
        if let Err(error) = self.fill(&mut record, line, number, warnings).await {
            return Err(Failure::error(format!("line {number} of standard input: {error}")));
        }

        // The producer's tasks must get a turn, and only `send` yields to them.
        tokio::task::coop::consume_budget().await;
        let mut queued = producer.try_send(&record);
        if queued.is_err() {
            queued = producer.send(record.clone()).await;
        }
        // The records that fill the buffer are delivered or time out, so this ends.
        while matches!(queued, Err(EnqueueError::BufferFull { .. })) {
            tokio::time::sleep(FULL_BUFFER_BACKOFF).await;
            queued = producer.send(record.clone()).await;
        }
        queued.map_err(|error| match error {
            EnqueueError::NoSuchPartition { .. } if self.partition.is_none() => {
                let hint = format!(
                    "line {number} names that partition; add partitions to the topic, or choose one with -p"
                );
                Failure::from(error).hint(hint)
            }
            _ => error.into(),
        })
    }

    /// Fills in a record from a line. Returning it would copy it several times.
    async fn fill(
        &self,
        record: &mut Record,
        line: Bytes,
        number: u64,
        warnings: &Warnings,
    ) -> Result<(), InvalidRecord> {
        match self.format {
            LineFormat::Text { key_separator } => self.fill_from_text(record, line, key_separator)?,
            LineFormat::Json => self.fill_from_json(record, &line, number, warnings).await?,
        }
        if let Some(partition) = self.partition {
            record.partition = Some(PartitionIndex(partition));
        }
        let header =
            |key: &str, value: String| Header { key: key.to_owned().into(), value: Some(value.into()) };
        for (key, value) in self.headers {
            record.headers.push(header(key, value.clone()));
        }
        if let Some(id) = self.trace_id {
            record.headers.push(header(TraceId::HEADER, id.parent(rand::random())));
        }
        Ok(())
    }

    async fn fill_from_json(
        &self,
        record: &mut Record,
        line: &[u8],
        line_number: u64,
        warnings: &Warnings,
    ) -> Result<(), InvalidRecord> {
        let Line { key, value } = &parse(record, line, &self.encoders)?;
        let headers = &record.headers;
        let bytes = async |part: &Part<'_>, format: &Format, encoder: &Encoder| {
            let origin = Origin { topic: &self.topic, part: part.name, headers };
            Edit { part, origin, codec: self.codec, format, encoder, line_number, warnings }.apply().await
        };
        let key = bytes(key, &self.formats.0, &self.encoders.0).await?;
        let value = bytes(value, &self.formats.1, &self.encoders.1).await?;

        record.key = key;
        record.value = value;
        Ok(())
    }

    /// Splits a line into key and value at the first separator. A line without one is all value.
    fn fill_from_text(
        &self,
        record: &mut Record,
        mut line: Bytes,
        separator: Option<&str>,
    ) -> Result<(), InvalidRecord> {
        let (key_encoder, value_encoder) = &self.encoders;
        if let Some(separator) = separator.filter(|text| !text.is_empty())
            && let Some(key_end) = memchr::memmem::find(&line, separator.as_bytes())
        {
            record.key = Some(encode(key_encoder, "key", line.split_to(key_end))?);
            line.advance(separator.len());
        }
        record.value = Some(encode(value_encoder, "value", line)?);
        Ok(())
    }
}

/// Converts a read error. The message names `max_request_size` as the limit, although a line of JSON may be
/// longer than that.
fn line_failure(error: LineError, max_request_size: usize) -> Failure {
    match error {
        LineError::TooLong { number, .. } => {
            Failure::error(LineError::TooLong { number, limit: max_request_size })
                .hint("each line is one record; split it, or raise the limit with -X max.request.size=BYTES")
        }
        error => Failure::error(error),
    }
}

/// Awaits and counts the deliveries in input order. `expired` counts those that time out.
///
/// A closed or full standard output ends only the printing, so that the rest of the input is still written.
async fn await_deliveries(deliveries: &Deliveries, mut show: Option<Output>, expired: &Cell<u64>) -> Tally {
    let mut tally = Tally::default();
    while let Some(delivery) = deliveries.pop().await {
        match delivery.await {
            Ok(stored) => {
                tally.delivered += 1;
                match show.map(|output| print_stored(&stored, output)) {
                    None | Some(Ok(Written::Yes)) => {}
                    Some(Ok(Written::Closed)) => show = None,
                    Some(Err(failure)) => {
                        show = None;
                        tally.output_failure = Some(failure);
                    }
                }
            }
            Err(error) => {
                if matches!(error.gave_up(), GaveUp::Deadline { .. }) {
                    expired.update(|count| count + 1);
                }
                tally.failed += 1;
                print_failure(&error, tally.failed);
                tally.first_failure.get_or_insert_with(|| error.into());
            }
        }
    }
    tally
}

/// Prints a failed delivery, up to a limit. `failed` counts the failures so far, including this one.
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

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_line_is_cut_at_the_first_separator() {
        let writing = Writing {
            topic: "orders".into(),
            format: LineFormat::Text { key_separator: Some("::") },
            encoders: Default::default(),
            formats: Default::default(),
            codec: &Codec::default(),
            partition: Some(2),
            headers: &[("a".to_owned(), "b".to_owned())],
            trace_id: Some(TraceId(1)),
            offset_output: None,
            has_batch_size: false,
        };

        let warnings = Warnings::default();
        let record_of = |line: &[u8]| {
            let mut record = Record::to("orders");
            let filled = writing.fill(&mut record, Bytes::copy_from_slice(line), 1, &warnings).now_or_never();
            filled.expect("no lookup").expect("raw");
            record
        };

        let record = record_of(b"k::v::w");
        assert_eq!((record.key.as_deref(), record.value.as_deref()), (Some(&b"k"[..]), Some(&b"v::w"[..])));
        assert_eq!(record.headers.len(), 2, "the trace is one more");
        assert_eq!(record.partition.map(|p| p.0), Some(2));

        let record = record_of(b"no key");
        assert_eq!((record.key, record.value.as_deref()), (None, Some(&b"no key"[..])));
    }
}
