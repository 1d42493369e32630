//! `minikafka produce`: writes each line of standard input as a record.

use std::time::Duration;

use minikafka_client::{Client, NewTopic, TopicView};
use minikafka_command::records::{LineFormat, Writing};
use minikafka_command::{ClientKind, Failure, Outcome, connect_as, errln, run_with_worker};
use minikafka_model::ErrorCode;

use super::{topic, trace};
use crate::args::{Input, Produce};

/// The timeout of each lookup of the topic. It is short, because the lookups serve only the note that the
/// topic was created automatically.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Writes every line and returns the first failure, if any.
pub(crate) fn produce(args: &Produce) -> Outcome {
    if args.input == Input::Json && args.key_separator.is_some() {
        return Err(Failure::usage("-K does not apply to --input json, where each object has its key"));
    }
    args.formats.warn_of_unused_files(/* is_reading */ false);
    let directory = args.connection.cluster.target()?.source.directory();
    let codec = args.formats.codec(if args.formats.need_schema() { directory } else { None })?;
    let trace_id = args.trace.then(trace::new_id);

    let written = run_with_worker(async {
        let encoders = args.formats.encoders(&codec, args.topic.name()).await?;
        let writing = Writing {
            topic: args.topic.name().as_str().into(),
            format: match args.input {
                Input::Text => LineFormat::Text { key_separator: args.key_separator.as_deref() },
                Input::Json => LineFormat::Json,
            },
            encoders,
            formats: (
                args.formats.key_format.clone().unwrap_or_default(),
                args.formats.value_format.clone().unwrap_or_default(),
            ),
            codec: &codec,
            partition: args.partition,
            headers: &args.header,
            trace_id,
            offset_output: args.verbose.then_some(args.connection.output),
            has_batch_size: args.connection.cluster.target()?.has_setting("batch.size"),
        };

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
        let config = client.config();
        let written = writing.write_lines(&client).await;
        if is_new
            && let Some(created) = describe(&client, name).await
            && let Some(first) = created.partitions.values().next()
        {
            let layout = topic::layout(created.partitions.len() as i64, first.replicas.len() as i64);
            errln!("note: topic {name} did not exist, and was created automatically: {layout}");
        }
        written.map_err(|failure| failure.with_acks(config.acks).with_request_timeout(config.request_timeout))
    });

    // Print the trace even if the write failed, because it is most useful then.
    let printed = trace_id.map_or(Ok(()), |id| trace::print(args, id));
    written.and(printed)
}

/// Whether the topic does not exist. A broker may not know a new topic yet, so this also asks the controller,
/// with a validate-only CreateTopics request.
async fn is_missing(client: &Client, topic: &String) -> bool {
    if describe(client, topic).await.and_then(|it| it.error) != Some(ErrorCode::UnknownTopicOrPartition) {
        return false;
    }
    let admin = client.admin();
    let validated =
        tokio::time::timeout(LOOKUP_TIMEOUT, admin.create_topics(&[NewTopic::new(topic)], true)).await;
    matches!(validated, Ok(Ok(results)) if results.iter().all(|(_, result)| result.is_ok()))
}

/// Looks up the topic. Returns `None` after an error or a timeout.
async fn describe(client: &Client, topic: &String) -> Option<TopicView> {
    let admin = client.admin();
    tokio::time::timeout(LOOKUP_TIMEOUT, admin.describe_topics([topic])).await.ok()?.ok()?.pop()
}
