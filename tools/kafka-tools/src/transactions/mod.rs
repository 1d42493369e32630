//! `kafka-transactions.sh`: shows transactions and producers, and finds and aborts hanging transactions
//! (KIP-664).

mod args;

use std::fmt::Display;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use minikafka_client::{
    ActiveProducer, Admin, BrokerError, BrokerId, Error, ErrorCode, Offset, ProducerEpoch, ProducerId,
    TopicPartition, TransactionFilter, WallMs,
};

use self::args::{Args, PARSER};
use crate::connect::{Settings, block_on, properties};
use crate::java::Exception;
use crate::subcommands::{ParseError, justified};
use crate::tool::{Stop, VERSION, err, out, out_lines, print_table};

const MINUTE_MS: i64 = 60_000;
/// What Kafka prints for a missing coordinator epoch or sequence number.
const UNKNOWN: i32 = -1;

/// Builds a table row, an array of strings, from values of any displayable types.
macro_rules! row {
    ($($cell:expr),* $(,)?) => { [$($cell.to_string()),*] };
}

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    if arguments.first().is_some_and(|word| word == "-v" || word == "--version") {
        out(VERSION);
        return 0;
    }
    match Args::read(arguments).map(|args| block_on(run(&args))) {
        Ok(Ok(())) => return 0,
        Ok(Err(Stop::Exit(code))) => return code,
        Ok(Err(Stop::Terse(line) | Stop::Usage(line))) => err(line),
        Ok(Err(Stop::Thrown(exception))) => err(format_args!("Exception in thread \"main\" {exception}")),
        Ok(Err(Stop::Caused(exception, cause))) => {
            err(format_args!("Exception in thread \"main\" {exception}\nCaused by: {cause}"));
        }
        Err(ParseError::Help) => out_lines(PARSER.help()),
        Err(ParseError::Invalid(text)) => {
            err(PARSER.usage());
            err(justified(&format!("{}: error: {text}", PARSER.program)));
        }
    }
    1
}

async fn run(args: &Args) -> Result<(), Stop> {
    let file = args.parsed.value("--command-config").map(properties).transpose();
    let settings = Settings {
        own: vec![("client.id".to_owned(), "adminclient-1".to_owned())],
        servers: args.text("--bootstrap-server").to_owned(),
        file: file.map_err(|cause| failure("load admin client properties", &cause))?.unwrap_or_default(),
    };
    let admin = &settings.admin_client()?.admin();
    let partition = &(args.text("--topic").to_owned(), args.partition.unwrap_or_default());
    match args.parsed.subcommand {
        "list" => list(admin, args).await,
        "describe" => describe(admin, args.text("--transactional-id")).await,
        "describe-producers" => describe_producers(admin, partition, args.broker).await,
        "abort" => abort(admin, partition, args).await,
        "find-hanging" => find_hanging(admin, args).await,
        _ => {
            let id = args.text("--transactionalId");
            let action = format!("force terminate transactionalId `{id}`");
            admin.fence_producer(id).await.map_err(failed(&action, "fenceProducer"))
        }
    }
}

fn failure(action: &str, cause: &Exception) -> Stop {
    let cause = cause.message();
    Stop::Terse(format!("Failed to {action}: {cause}. Enable debug logging for additional detail."))
}

/// Converts the error of the named admin call to a [`failure`] of `action`.
fn failed(action: &str, call: &str) -> impl FnOnce(Error) -> Stop {
    move |error| failure(action, &Exception::of_call(call, &error))
}

fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "None".to_owned(), |value| value.to_string())
}

fn age_ms(time: WallMs) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
    now.saturating_sub(time.0)
}

async fn list(admin: &Admin, args: &Args) -> Result<(), Stop> {
    let mut filter = TransactionFilter::default();
    filter.older_than = args.duration_ms.and_then(|ms| ms.try_into().ok()).map(Duration::from_millis);
    filter.pattern = args.parsed.value("--transactional-id-pattern").map(str::to_owned);
    let found = admin.list_transactions(&filter).await;
    let mut found = found.map_err(failed("list transactions", "listTransactions"))?;
    found.sort_by_key(|listing| listing.coordinator);
    let mut rows = vec![row!["TransactionalId", "Coordinator", "ProducerId", "TransactionState"]];
    rows.extend(found.iter().map(|it| row![it.id, it.coordinator, it.producer_id, it.state]));
    print_table(&rows);
    Ok(())
}

async fn describe(admin: &Admin, id: &str) -> Result<(), Stop> {
    let action = format!("describe transaction state of transactional-id `{id}`");
    let found = admin.describe_transaction(id).await.map_err(|error| match error.kafka_code() {
        Some(ErrorCode::TransactionalIdNotFound) => {
            let text = format!(
                "DescribeTransactions request for transactionalId `{id}` failed because the ID could not be \
                 found"
            );
            failure(&action, &Exception::kafka("TransactionalIdNotFoundException", text))
        }
        _ => failed(&action, "describeTransactions")(error),
    })?;
    let partitions: Vec<_> =
        found.partitions.iter().map(|(topic, index)| format!("{topic}-{index}")).collect();
    let columns = [
        row!["CoordinatorId", found.coordinator],
        row!["TransactionalId", id],
        row!["ProducerId", found.producer_id],
        row!["ProducerEpoch", found.producer_epoch],
        row!["TransactionState", found.state],
        row!["TransactionTimeoutMs", found.timeout.as_millis()],
        row!["CurrentTransactionStartTimeMs", or_none(found.started.map(|time| time.0))],
        row!["TransactionDurationMs", or_none(found.started.map(age_ms))],
        row!["TopicPartitions", partitions.join(",")],
    ];
    print_table(&[columns.clone().map(|[heading, _]| heading), columns.map(|[_, value]| value)]);
    Ok(())
}

/// Fetches the active producers of a partition from `broker`, or else from its leader.
async fn producers(
    admin: &Admin,
    (topic, index): &TopicPartition,
    broker: Option<i32>,
) -> Result<Vec<ActiveProducer>, Stop> {
    let replica = broker.map_or_else(|| "leader".to_owned(), |id| format!("broker {id}"));
    let action = format!("describe producers for partition {topic}-{index} on {replica}");
    let found = admin.describe_producers(topic, *index, broker.map(BrokerId)).await;
    found.map_err(failed(&action, "describeProducers"))
}

async fn describe_producers(
    admin: &Admin,
    partition: &TopicPartition,
    broker: Option<i32>,
) -> Result<(), Stop> {
    let mut rows = vec![row![
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ]];
    for producer in producers(admin, partition, broker).await? {
        rows.push(row![
            producer.id,
            producer.epoch,
            producer.coordinator_epoch.unwrap_or(UNKNOWN),
            producer.last_sequence.unwrap_or(UNKNOWN),
            producer.last_timestamp.0,
            or_none(producer.transaction_start)
        ]);
    }
    print_table(&rows);
    Ok(())
}

/// Aborts a transaction in one partition. It is identified by its start offset, or by producer id and epochs.
async fn abort(admin: &Admin, partition: &TopicPartition, args: &Args) -> Result<(), Stop> {
    let (topic, index) = partition;
    let missing = |name| Stop::Terse(format!("Missing required argument {name}"));
    let (id, epoch, coordinator_epoch) = if let Some(start) = args.start_offset {
        let mut all = producers(admin, partition, None).await?.into_iter();
        let Some(found) = all.find(|it| it.transaction_start == Some(Offset(start))) else {
            return Err(Stop::Terse(format!(
                "Could not find any open transactions starting at offset {start} on partition {topic}-{index}"
            )));
        };
        (found.id, found.epoch, found.coordinator_epoch.unwrap_or(0))
    } else if let Some(id) = args.producer_id {
        let epoch = args.producer_epoch.ok_or_else(|| missing("--producer-epoch"))?;
        let coordinator_epoch = args.coordinator_epoch.ok_or_else(|| missing("--coordinator-epoch"))?;
        (ProducerId(id), ProducerEpoch(epoch), coordinator_epoch.max(0))
    } else {
        let text = "The transaction to abort must be identified either with --start-offset (for brokers on \
            3.0 or above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for older \
            brokers)";
        return Err(Stop::Terse(text.to_owned()));
    };

    let action = format!(
        "abort transaction AbortTransactionSpec(topicPartition={topic}-{index}, producerId={id}, \
         producerEpoch={epoch}, coordinatorEpoch={coordinator_epoch})"
    );
    let result = admin.abort_transaction(topic, *index, (id, epoch), coordinator_epoch).await;
    result.map_err(failed(&action, "abortTransaction"))
}

/// Prints the open transactions that have been idle for too long, and that no coordinator will end.
async fn find_hanging(admin: &Admin, args: &Args) -> Result<(), Stop> {
    let mut rows = vec![row![
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ]];
    for partition @ (topic, index) in &search_scope(admin, args).await? {
        for producer in producers(admin, partition, args.broker).await? {
            let ActiveProducer { id, epoch, last_timestamp, .. } = producer;
            let Some(start) = producer.transaction_start else { continue };
            let idle = age_ms(last_timestamp);
            if idle > i64::from(args.idle_minutes) * MINUTE_MS
                && !is_coordinated(admin, partition, id).await?
            {
                let coordinator = producer.coordinator_epoch.unwrap_or(UNKNOWN);
                rows.push(row![
                    topic,
                    index,
                    id,
                    epoch,
                    coordinator,
                    start,
                    last_timestamp.0,
                    idle / MINUTE_MS
                ]);
            }
        }
    }
    print_table(&rows);
    Ok(())
}

/// Returns the partitions that `find-hanging` examines, from `--topic`, `--partition` and `--broker-id`.
async fn search_scope(admin: &Admin, args: &Args) -> Result<Vec<TopicPartition>, Stop> {
    let topics = match (args.parsed.value("--topic"), args.partition, args.broker) {
        (None, _, None) => {
            let text = "The `find-hanging` command requires either --topic or --broker-id to limit the scope \
                of the search";
            return Err(Stop::Terse(text.to_owned()));
        }
        (None, Some(_), _) => {
            return Err(Stop::Terse("The --partition argument requires --topic to be provided".to_owned()));
        }
        (Some(topic), Some(index), _) => return Ok(vec![(topic.to_owned(), index)]),
        (Some(topic), None, _) => admin.describe_topics([topic]).await,
        (None, None, _) => admin.describe_all_topics().await.map(|view| view.topics.into_values().collect()),
    };
    let topics = topics.map_err(failed("list topics", "listTopics"))?;

    let mut scope = Vec::new();
    for topic in &topics {
        if let Some(code) = topic.error {
            let cause = Exception::of_broker(&BrokerError::new(code, None));
            return Err(failure(&format!("describe {} topics", topics.len()), &cause));
        }
        let all = topic.partitions.values();
        let hosted = all.filter(|it| args.broker.is_none_or(|id| it.replicas.contains(&BrokerId(id))));
        scope.extend(hosted.map(|it| (topic.name.clone(), it.index.0)));
    }
    Ok(scope)
}

/// Returns whether a coordinator will write this producer's marker to the partition.
async fn is_coordinated(admin: &Admin, partition: &TopicPartition, id: ProducerId) -> Result<bool, Stop> {
    let mut filter = TransactionFilter::default();
    filter.producer_ids = vec![id];
    let listed = admin.list_transactions(&filter).await;
    let Some(listing) = listed.map_err(failed("list transactions", "listTransactions"))?.pop() else {
        return Ok(false);
    };
    match admin.describe_transaction(&listing.id).await {
        Ok(found) => Ok(found.partitions.contains(partition)),
        Err(error) if error.kafka_code() == Some(ErrorCode::TransactionalIdNotFound) => Ok(false),
        Err(error) => Err(failed("describe transactions", "describeTransactions")(error)),
    }
}
