//! `kafka-delete-records.sh`: deletes each partition's records below the offset that a JSON file gives.

use std::collections::BTreeSet;

use futures::{StreamExt, stream};
use minikafka_client::{Client, Error, ErrorCode, Offset};
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::connect::{Settings, block_on, read_file};
use crate::java::{Exception, no_node, timed_out};
use crate::options::{Opt, value};
use crate::tool::{out, require, run_tool};

const OPTIONS: &[Opt] = &[
    value("bootstrap-server", "String: server to connect to", "REQUIRED: brokers to connect to."),
    value("command-config", "String: config file", "Client configuration file."),
    value(
        "offset-json-file",
        "String: file",
        r#"REQUIRED: the first offsets to keep, as in {"partitions": [{"topic": "t", "partition": 0, "offset": 5}]}."#,
    ),
];

const CONCURRENT_REQUESTS: usize = 1024;

#[derive(Deserialize)]
struct OffsetFile {
    version: Option<i32>,
    partitions: Option<Vec<Deletion>>,
}

#[derive(Deserialize)]
struct Deletion {
    topic: String,
    partition: i32,
    /// The first offset to keep. -1 stands for the high watermark.
    offset: i64,
}

impl Deletion {
    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

/// Runs the tool and returns its exit code. As in Kafka, it is 0 even if partitions fail.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let about = "This tool helps to delete records of the given partitions down to the specified offset.";
    run_tool(OPTIONS, about, arguments, |args| {
        require(args, &["bootstrap-server", "offset-json-file"])?;
        let settings = Settings::admin(args, "adminclient-1")?;
        let deletions = parse(&read_file(args.value("offset-json-file")?.unwrap_or_default())?)?;
        block_on(async {
            let client = settings.admin_client()?;
            out("Executing records delete operation");
            let deadline = Instant::now() + client.config().default_api_timeout;
            let calls = stream::iter(&deletions).map(|deletion| delete(&client, deletion, deadline));
            let results: Vec<_> = calls.buffered(CONCURRENT_REQUESTS).collect().await;

            out("Records delete operation completed:");
            for (name, result) in deletions.iter().map(Deletion::name).zip(results) {
                match result {
                    Ok(start) => out(format_args!("partition: {name}\tlow_watermark: {start}")),
                    Err(exception) => out(format_args!("partition: {name}\terror: {exception}")),
                }
            }
            Ok(())
        })
    })
}

/// Parses the offset file. A partition may appear only once.
fn parse(text: &str) -> Result<Vec<Deletion>, Exception> {
    let invalid = |text: &str| Exception::new("org.apache.kafka.tools.AdminOperationException", text);
    let file: OffsetFile = serde_json::from_str(text).map_err(|error| match error.is_data() {
        true => invalid(&format!("Invalid offset json file: {error}")),
        false => invalid("The input string is not a valid JSON"),
    })?;
    if let Some(version) = file.version.filter(|version| *version != 1) {
        return Err(invalid(&format!("Not supported version field value {version}")));
    }
    let deletions = file.partitions.ok_or_else(|| invalid("Missing partitions field"))?;

    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<_> =
        deletions.iter().map(Deletion::name).filter(|it| !seen.insert(it.clone())).collect();
    if repeated.is_empty() {
        return Ok(deletions);
    }
    let names = Vec::from_iter(repeated).join(",");
    let text = format!("Offset json file contains duplicate topic partitions: {names}");
    Err(Exception::new("org.apache.kafka.tools.AdminCommandFailedException", text))
}

/// Deletes one partition's records, with retries until `deadline`. Returns the new log start offset.
async fn delete(client: &Client, deletion: &Deletion, deadline: Instant) -> Result<Offset, Exception> {
    const LOOKUP: &str = "deleteRecords(api=METADATA)";
    const DELETION: &str = "deleteRecords(api=DELETE_RECORDS)";
    let Deletion { topic, partition, offset } = deletion;

    // Once a request may have reached the broker, the error must not suggest that nothing was deleted.
    let mut was_sent = false;
    let attempts = async {
        loop {
            let error = match client.admin().delete_records(topic, *partition, Offset(*offset)).await {
                Err(error) if error.is_retriable() => error,
                result => return result.map_err(|error| Exception::of_call(LOOKUP, &error)),
            };
            was_sent |= match error {
                Error::Broker { error, .. } => error.code == ErrorCode::RequestTimedOut,
                other => matches!(other, Error::Disconnected { .. }),
            };
            sleep(client.config().retry_backoff).await;
        }
    };
    let result = timeout_at(deadline, attempts).await;
    result.unwrap_or_else(|_| Err(if was_sent { timed_out(DELETION) } else { no_node(LOOKUP) }))
}
