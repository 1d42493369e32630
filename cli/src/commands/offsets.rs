//! `minikafka offsets`: looks up start offsets, end offsets and offsets by timestamp.

use std::collections::BTreeMap;

use minikafka_client::{Client, Error, FoundOffset, OffsetSpec};
use minikafka_command::{Failure, Outcome, Output, connect, print_line, run};
use minikafka_model::{ErrorCode, Offset, WallMs};
use serde_json::{Value, json};

use crate::args::{Offsets, Position};
use crate::table::Table;

/// A topic name and a partition index.
type Partition = (String, i32);
/// The result of ListOffsets for each partition.
type Found = BTreeMap<Partition, Result<FoundOffset, Error>>;

pub(crate) fn offsets(args: &Offsets) -> Outcome {
    run(async {
        let client = connect(&args.connection, &[]).await?;
        let partitions = partitions(args, &client).await?;
        match args.at {
            None => print_ranges(args, &client, &partitions).await,
            Some(position) => print_position(args, &client, &partitions, position).await,
        }
    })
}

async fn partitions(args: &Offsets, client: &Client) -> Outcome<Vec<Partition>> {
    let topics = if args.topics.names().is_empty() {
        client.admin().describe_all_topics().await?.topics.into_values().collect()
    } else {
        client.admin().describe_topics(&args.topics.names()).await?
    };
    let mut partitions = Vec::new();
    for topic in topics {
        if let Some(code) = topic.error.filter(|code| *code != ErrorCode::LeaderNotAvailable) {
            return Err(Failure::kafka(code, format!("topic {}: {code}", topic.name)));
        }
        partitions.extend(topic.partitions.keys().map(|index| (topic.name.clone(), index.0)));
    }
    Ok(partitions)
}

async fn list_offsets(client: &Client, partitions: &[Partition], spec: OffsetSpec) -> Found {
    let request: Vec<(String, i32, OffsetSpec)> =
        partitions.iter().map(|(topic, partition)| (topic.clone(), *partition, spec)).collect();
    client.admin().list_offsets(&request).await.into_iter().collect()
}

/// Returns a partition's offset. The first error is stored in `failure`.
fn offset_of(found: &Found, partition: &Partition, failure: &mut Option<Failure>) -> Option<Offset> {
    match found.get(partition)? {
        Ok(found) => found.offset,
        Err(error) => {
            failure.get_or_insert_with(|| Failure::from(error.clone()));
            None
        }
    }
}

fn offset_or_dash(offset: Option<Offset>) -> String {
    offset.map_or_else(|| "-".to_owned(), |offset| offset.to_string())
}

/// Prints the start and end offset of each partition. A failed lookup is reported after the table.
async fn print_ranges(args: &Offsets, client: &Client, partitions: &[Partition]) -> Outcome {
    let (first, last) = tokio::join!(
        list_offsets(client, partitions, OffsetSpec::Earliest),
        list_offsets(client, partitions, OffsetSpec::Latest)
    );
    let mut failure = None;
    let mut table = Table::new(["TOPIC", "PARTITION", "START", "END", "RECORDS"]);
    let mut objects: Vec<Value> = Vec::new();
    for partition @ (topic, index) in partitions {
        let from = offset_of(&first, partition, &mut failure);
        let to = offset_of(&last, partition, &mut failure);
        let records = from.zip(to).map(|(from, to)| to.since(from));
        table.add_row([
            topic.clone(),
            index.to_string(),
            offset_or_dash(from),
            offset_or_dash(to),
            records.map_or_else(|| "-".to_owned(), |records| records.to_string()),
        ]);
        objects.push(json!({
            "topic": topic,
            "partition": index,
            "log_start_offset": from.map(|offset| offset.0),
            "end_offset": to.map(|offset| offset.0),
        }));
    }
    print(args, &table, &objects)?;
    failure.map_or(Ok(()), Err)
}

/// Prints the offset that `--at` stands for in each partition.
async fn print_position(
    args: &Offsets,
    client: &Client,
    partitions: &[Partition],
    position: Position,
) -> Outcome {
    // `rewind` is the N of `--at -N`: how many offsets to count back from the one that is found.
    let (spec, rewind) = match position {
        Position::Beginning => (OffsetSpec::Earliest, 0),
        Position::End => (OffsetSpec::Latest, 0),
        Position::BeforeEnd(count) => (OffsetSpec::Latest, count),
        Position::Time(millis) => (OffsetSpec::Time(WallMs(millis)), 0),
        Position::Offset(_) => {
            return Err(Failure::usage("--at takes beginning, end, -N or a time, not an offset"));
        }
    };
    let found = list_offsets(client, partitions, spec).await;
    // Counting back from the end stops at the log start, as it does for `consume --from -N`.
    let log_starts =
        if rewind > 0 { list_offsets(client, partitions, OffsetSpec::Earliest).await } else { Found::new() };

    let mut failure = None;
    let mut table = Table::new(["TOPIC", "PARTITION", "OFFSET"]);
    let mut objects: Vec<Value> = Vec::new();
    for partition @ (topic, index) in partitions {
        let mut offset = offset_of(&found, partition, &mut failure);
        if rewind > 0 {
            let log_start = offset_of(&log_starts, partition, &mut failure);
            offset = offset.zip(log_start).map(|(end, log_start)| end.plus(-rewind).max(log_start));
        }
        table.add_row([topic.clone(), index.to_string(), offset_or_dash(offset)]);
        let offset = offset.map(|offset| offset.0);
        objects.push(json!({"topic": topic, "partition": index, "offset": offset}));
    }
    print(args, &table, &objects)?;
    failure.map_or(Ok(()), Err)
}

fn print(args: &Offsets, table: &Table, objects: &[Value]) -> Outcome {
    match args.connection.output {
        Output::Table => print_line(&table.render()),
        Output::Json => print_line(&json!({"schema": 1, "partitions": objects}).to_string()),
    }
}
