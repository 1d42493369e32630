//! `kafka-console-consumer.sh`. Without a group id it assigns the partitions itself, where Kafka's tool
//! would create a temporary group.

use std::io::{self, Write};
use std::time::Duration;

use futures::{Stream, StreamExt};
use jiff::{Span, SpanRelativeTo, Timestamp};
use minikafka_client::{Admin, Client, ConsumerRecord, Error, Positions, Start};
use minikafka_command::{ClientKind, Interrupts, LEAVE_GRACE, run_member};
use minikafka_model::{ErrorCode, Offset, WallMs};

use crate::cause;
use crate::connect::{Settings, properties};
use crate::console_producer::pair;
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions, flag, value};
use crate::tool::{Stop, err, finish, help_or_version, out, require};
use crate::topic_filter::TopicFilter;

const OPTIONS: &[Opt] = &[
    value("bootstrap-server", "String: server to connect to", "REQUIRED: brokers to connect to."),
    value("command-config", "String: config file", "Configuration file of the consumer."),
    value("command-property", "String: consumer_prop", "A setting of the consumer: key=value."),
    value("consumer-property", "String: consumer_prop", "Deprecated; use --command-property."),
    value("consumer.config", "String: config file", "Deprecated; use --command-config."),
    flag("enable-systest-events", "Print shutdown_complete on exit."),
    value(
        "formatter",
        "String: class",
        "DefaultMessageFormatter, LoggingMessageFormatter or NoOpMessageFormatter.",
    ),
    value("formatter-config", "String: config file", "Configuration file of the formatter."),
    value(
        "formatter-property",
        "String: prop",
        "print.timestamp, print.partition, print.offset, print.epoch, print.delivery, print.headers, \
         print.key, print.value, key.separator, line.separator, headers.separator, null.literal.",
    ),
    flag("from-beginning", "Start at the earliest offset."),
    value("group", "String: consumer group id", "The group to join."),
    value("include", "String: Java regex (String)", "A regular expression for topics."),
    value("isolation-level", "String", "read_uncommitted or read_committed."),
    value("key-deserializer", "String: deserializer for keys", "Keys are printed as they are."),
    value("max-messages", "Integer: num_messages", "Exit after this many records."),
    value("offset", "String: consume offset", "With --partition: earliest, latest or an offset."),
    value("partition", "Integer: partition", "Only this partition."),
    value("property", "String: prop", "Deprecated; use --formatter-property."),
    flag("skip-message-on-error", "Has no effect."),
    value("timeout-ms", "Long: timeout_ms", "Exit if no record arrives for this long."),
    value("topic", "String: topic", "The topic to read."),
    value("value-deserializer", "String: deserializer for values", "Values are printed as they are."),
];

const FORMATTERS: &str = "org.apache.kafka.tools.consumer.";
/// The metadata polling interval before and after the first topic is found.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let args = match ParsedOptions::read(OPTIONS, arguments) {
        Ok(args) => args,
        Err(exception) => {
            let nothing = ParsedOptions::read(OPTIONS, &[]).expect("no arguments are fine");
            return finish(&nothing, Err(Stop::Usage(exception.message().to_owned())));
        }
    };
    let about = "This tool helps to read data from Kafka topics and outputs it to standard output.";
    let result = help_or_version(&args, about).and_then(|()| run(&args)).map_err(|stop| match stop {
        Stop::Thrown(exception) | Stop::Caused(exception, _) => {
            err(format_args!("Exception in thread \"main\" {exception}"));
            Stop::Exit(1)
        }
        other => other,
    });
    finish(&args, result)
}

fn usage<T>(line: impl Into<String>) -> Result<T, Stop> {
    Err(Stop::Usage(line.into()))
}

/// Returns the values of an option or of its deprecated name, which prints a warning.
fn renamed<'a>(args: &'a ParsedOptions, old: &str, new: &str) -> Result<Vec<&'a str>, Stop> {
    if args.has(new) && args.has(old) {
        return usage(format!("Options --{old} and --{new} cannot be specified together."));
    }
    if args.has(old) {
        out(format_args!(
            "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
        ));
    }
    Ok(args.values(new).into_iter().chain(args.values(old)).collect())
}

/// The partitions to read, the start position and the limits.
struct Subscription {
    topics: Topics,
    partition: Option<i32>,
    start: Start,
    max: Option<u64>,
    timeout: Option<Duration>,
}

enum Topics {
    One(String),
    Like(Box<TopicFilter>),
}

fn run(args: &ParsedOptions) -> Result<(), Stop> {
    if args.has("topic") == args.has("include") {
        return usage("Exactly one of the following arguments is required: [topic], [include]");
    }
    let partition: Option<i32> = args.number("partition")?;
    if partition.is_some() && !args.has("topic") {
        return usage("The topic is required when partition is specified.");
    }
    if args.has("offset") && partition.is_none() {
        return usage("The partition is required when offset is specified.");
    }
    if args.has("offset") && args.has("from-beginning") {
        return usage("Options from-beginning and offset cannot be specified together.");
    }
    if args.has("group") && partition.is_some() {
        return usage("Options group and partition cannot be specified together.");
    }
    require(args, &["bootstrap-server"])?;
    let own = renamed(args, "consumer-property", "command-property")?;
    let files = renamed(args, "consumer.config", "command-config")?;
    let formatter = formatter(args)?;
    let mut file = files.first().map(|path| properties(path)).transpose()?.unwrap_or_default();
    file.extend(own.into_iter().map(pair));
    let start = start(args, &file)?;
    let mut settings = Vec::new();
    let mut groups = args.values("group");
    groups.extend(file.iter().filter(|(key, _)| key == "group.id").map(|(_, group)| group.as_str()));
    groups.dedup();
    let grace = if groups.is_empty() { Duration::from_secs(1) } else { LEAVE_GRACE };
    cause::set_groups(&groups);
    match groups[..] {
        [] => {}
        [group] => settings.push(("group.id".to_owned(), group.to_owned())),
        _ => {
            return usage(format!(
                "The group ids provided in different places do not match. Detected group ids: '{}'",
                groups.join("', '")
            ));
        }
    }
    // This also applies when retention overtakes the consumer.
    if args.has("from-beginning") {
        settings.push(("auto.offset.reset".to_owned(), "earliest".to_owned()));
    }
    if matches!(start, Start::Time(_)) && groups.is_empty() {
        file.retain(|(key, _)| key != "auto.offset.reset");
        settings.push(("auto.offset.reset".to_owned(), "earliest".to_owned()));
    }
    // Defaults that the user's settings override.
    file.insert(0, ("client.id".to_owned(), "console-consumer".to_owned()));
    file.insert(0, ("metadata.max.age.ms".to_owned(), POLL_INTERVALS[1].as_millis().to_string()));
    if let Some(level) = args.value("isolation-level")? {
        settings.push(("isolation.level".to_owned(), level.to_owned()));
    }
    let subscription = Subscription {
        topics: match args.value("include")? {
            Some(pattern) => Topics::Like(Box::new(TopicFilter::new(pattern)?)),
            None => Topics::One(args.value("topic")?.unwrap_or_default().to_owned()),
        },
        partition,
        start,
        max: args.number::<i64>("max-messages")?.and_then(|max| u64::try_from(max).ok()),
        timeout: args
            .number::<i64>("timeout-ms")?
            .and_then(|millis| u64::try_from(millis).ok())
            .map(Duration::from_millis),
    };
    let servers = args.value("bootstrap-server")?.unwrap_or_default().to_owned();
    let settings = Settings { own: settings, servers, file };
    run_member(grace, async |interrupts| {
        let client = settings.client(ClientKind::Consumer).map_err(|cause| {
            let text = "Failed to construct kafka consumer";
            Stop::Terse(match cause.message().starts_with("Invalid value") {
                true => cause.to_string(),
                false => Exception::new("org.apache.kafka.common.KafkaException", text).to_string(),
            })
        })?;
        if partition.is_none() {
            err("The consumer rebalance protocol (KIP-848) is production-ready! Set \
                 group.protocol=consumer to try it out. See \
                 https://kafka.apache.org/documentation/#consumer_rebalance_protocol");
        }
        let mut printer = Printer { subscription: &subscription, formatter, interrupts, count: 0, code: 0 };
        let result = if partition.is_some() || client.config().group_id.is_empty() {
            read_assigned(&client, &mut printer).await
        } else {
            read_in_group(&client, &mut printer).await
        };
        if let Err(exception) = result {
            err(exception);
        }
        let Printer { count, code, .. } = printer;
        err(format_args!("Processed a total of {count} messages"));
        if args.has("enable-systest-events") {
            out("shutdown_complete");
        }
        if code == 0 { Ok(()) } else { Err(Stop::Exit(code)) }
    })
    .map_err(|error| Stop::Terse(error.to_string()))?
}

fn start(args: &ParsedOptions, settings: &[(String, String)]) -> Result<Start, Stop> {
    let reset = settings.iter().rev().find(|(key, _)| key == "auto.offset.reset").map(|(_, to)| to.as_str());
    if args.has("from-beginning") {
        return match reset {
            Some(reset) if reset != "earliest" => usage(format!(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please \
                 remove one option"
            )),
            _ => Ok(Start::Earliest),
        };
    }
    match args.value("offset")? {
        Some("earliest") => Ok(Start::Earliest),
        Some("latest") => Ok(Start::Latest),
        Some(text) => match text.parse() {
            Ok(offset) if offset >= 0 => Ok(Start::At(Offset(offset))),
            _ => usage(format!(
                "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', \
                 or a non-negative long."
            )),
        },
        None if reset == Some("earliest") => Ok(Start::Earliest),
        None => Ok(reset.and_then(by_duration).map_or(Start::Latest, Start::Time)),
    }
}

/// The time that a policy such as `by_duration:PT1H` starts at (KIP-1106).
fn by_duration(policy: &str) -> Option<WallMs> {
    let span: Span = policy.strip_prefix("by_duration:")?.parse().ok()?;
    let age = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Some(WallMs(Timestamp::now().checked_sub(age).ok()?.as_millisecond().max(0)))
}

/// Assigns newly discovered partitions. Returns whether any matching topic exists.
async fn assign_partitions(admin: &Admin, positions: &Positions, subscription: &Subscription) -> bool {
    let found = match &subscription.topics {
        Topics::One(topic) => admin.describe_topics(std::slice::from_ref(topic)).await,
        Topics::Like(filter) => admin
            .describe_all_topics()
            .await
            .map(|cluster| cluster.topics.into_values().filter(|topic| filter.takes(&topic.name)).collect()),
    };
    // The next poll retries.
    let Ok(found) = found else { return false };
    let assigned = positions.assigned();
    let mut known = false;
    for topic in &found {
        for partition in topic.partitions.keys().map(|partition| partition.0) {
            known = true;
            if !assigned.contains(&(topic.name.clone(), partition)) {
                positions.assign(&topic.name, partition, subscription.start);
            }
        }
    }
    known
}

async fn read_assigned(client: &Client, printer: &mut Printer<'_>) -> Result<(), Exception> {
    let subscription = printer.subscription;
    let admin = client.admin();
    let mut builder = client.consumer();
    if let Topics::One(topic) = &subscription.topics {
        // Every topic has a partition 0. Requesting it triggers automatic topic creation, if enabled.
        builder = builder.assign(topic, subscription.partition.unwrap_or(0), subscription.start);
    }
    let mut consumer = builder.start();
    let positions = consumer.positions();
    let discovery = async {
        let mut known = false;
        while subscription.partition.is_none() {
            known |= assign_partitions(&admin, &positions, subscription).await;
            tokio::time::sleep(POLL_INTERVALS[usize::from(known)]).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        printed = printer.print(&mut consumer, false) => printed.map(drop),
        never = discovery => never,
    }
}

async fn read_in_group(client: &Client, printer: &mut Printer<'_>) -> Result<(), Exception> {
    let subscribed = match &printer.subscription.topics {
        Topics::One(topic) => client.group_consumer().subscribe([topic]),
        Topics::Like(filter) => {
            let filter = filter.clone();
            client.group_consumer().subscribe_matching(move |name| filter.takes(name))
        }
    };
    let mut consumer = subscribed
        .map_err(|error| Exception::of_call("subscribe", &error))
        .inspect_err(|_| printer.code = 1)?;
    let printed = printer.print(&mut consumer, true).await;
    if let Ok(Some(unprinted)) = &printed {
        consumer.group().positions().seek(
            &unprinted.topic,
            unprinted.partition.0,
            Start::At(unprinted.offset),
        );
    }
    printed.and(consumer.close().await.map_err(|error| Exception::of_call("offsetCommit", &error)))
}

/// Prints and counts records.
struct Printer<'a> {
    subscription: &'a Subscription,
    formatter: Formatter,
    interrupts: Interrupts,
    count: u64,
    /// The exit code.
    code: u8,
}

impl Printer<'_> {
    /// Prints until a limit is reached, and returns the record that could not be printed, if any. A member
    /// of a group flushes each record, because the next poll allows it to be committed.
    async fn print(
        &mut self,
        records: &mut (impl Stream<Item = Result<ConsumerRecord, Error>> + Unpin),
        flush_each: bool,
    ) -> Result<Option<ConsumerRecord>, Exception> {
        let mut output = io::BufWriter::new(io::stdout());
        while self.subscription.max.is_none_or(|max| self.count < max) {
            let next = tokio::select! {
                next = next(records, self.subscription.timeout, &mut output) => next,
                code = self.interrupts.recv() => {
                    self.code = code;
                    Ok(None)
                }
            };
            if next.as_ref().is_err_and(|exception| *exception == idle_timeout()) {
                let topic = match &self.subscription.topics {
                    Topics::One(topic) => Some(topic.as_str()),
                    Topics::Like(_) => None,
                };
                cause::print_for_idle_read(topic, self.subscription.partition).await;
            }
            let Some(record) = next? else { break };
            self.count += 1;
            if output.write_all(&self.formatter.text(&record)).is_err()
                || (flush_each && output.flush().is_err())
            {
                return Ok(Some(record));
            }
        }
        let _ = output.flush();
        Ok(None)
    }
}

fn idle_timeout() -> Exception {
    Exception::silent("org.apache.kafka.common.errors.TimeoutException")
}

/// Returns the next record, flushing the output before it waits.
async fn next(
    consumer: &mut (impl Stream<Item = Result<ConsumerRecord, Error>> + Unpin),
    timeout: Option<Duration>,
    output: &mut impl Write,
) -> Result<Option<ConsumerRecord>, Exception> {
    let end = timeout.map(|limit| tokio::time::Instant::now() + limit);
    loop {
        let next = tokio::select! {
            biased;
            next = consumer.next() => next,
            () = std::future::ready(()) => {
                let _ = output.flush();
                match end {
                    Some(end) => tokio::time::timeout_at(end, consumer.next()).await.map_err(|_| idle_timeout())?,
                    None => consumer.next().await,
                }
            }
        };
        match next {
            Some(Ok(record)) => return Ok(Some(record)),
            Some(Err(Error::LogTruncation { .. })) => {}
            Some(Err(error @ Error::UnsupportedFormat { .. })) => err(error),
            // For example, a topic that is being created is briefly unknown.
            Some(Err(error)) if error.is_retriable() => {}
            Some(Err(Error::Broker { subject, error })) if error.code == ErrorCode::InvalidTopicException => {
                let topic = subject.strip_prefix("topic ").unwrap_or(&subject);
                return Err(Exception::kafka("InvalidTopicException", format!("Invalid topics: [{topic}]")));
            }
            Some(Err(error)) => return Err(Exception::of_call("fetch", &error)),
            None => return Ok(None),
        }
    }
}

/// How records are printed.
#[derive(Debug)]
struct Formatter {
    silent: bool,
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    between: String,
    end: String,
    between_headers: String,
    null: String,
}

fn formatter(args: &ParsedOptions) -> Result<Formatter, Stop> {
    let class = args.value("formatter")?.unwrap_or("org.apache.kafka.tools.consumer.DefaultMessageFormatter");
    let silent = match class.strip_prefix(FORMATTERS) {
        Some("DefaultMessageFormatter" | "LoggingMessageFormatter") => false,
        Some("NoOpMessageFormatter") => true,
        _ => return usage(class),
    };
    let mut formatter = Formatter {
        silent,
        timestamp: false,
        partition: false,
        offset: false,
        delivery: false,
        epoch: false,
        headers: false,
        key: false,
        value: true,
        between: "\t".to_owned(),
        end: "\n".to_owned(),
        between_headers: ",".to_owned(),
        null: "null".to_owned(),
    };
    let own = renamed(args, "property", "formatter-property")?;
    let file = match args.value("formatter-config")? {
        Some(path) => properties(path).map_err(|_| Stop::Usage(path.to_owned()))?,
        None => Vec::new(),
    };
    for (key, value) in file.into_iter().chain(own.into_iter().map(pair)) {
        formatter.set(&key, value);
    }
    Ok(formatter)
}

impl Formatter {
    fn set(&mut self, key: &str, value: String) {
        let yes = value.trim().eq_ignore_ascii_case("true");
        match key {
            "print.timestamp" => self.timestamp = yes,
            "print.partition" => self.partition = yes,
            "print.offset" => self.offset = yes,
            "print.delivery" => self.delivery = yes,
            "print.epoch" => self.epoch = yes,
            "print.headers" => self.headers = yes,
            "print.key" => self.key = yes,
            "print.value" => self.value = yes,
            "key.separator" => self.between = value,
            "line.separator" => self.end = value,
            "headers.separator" => self.between_headers = value,
            "null.literal" => self.null = value,
            _ => {}
        }
    }

    fn text(&self, record: &ConsumerRecord) -> Vec<u8> {
        if self.silent {
            return Vec::new();
        }
        let null = self.null.as_bytes();
        let mut parts: Vec<Vec<u8>> = Vec::new();
        let dump = [
            (self.timestamp, format!("CreateTime:{}", record.timestamp.0)),
            (self.partition, format!("Partition:{}", record.partition)),
            (self.offset, format!("Offset:{}", record.offset)),
            // Kafka's tool passes neither on to its formatter.
            (self.delivery, "Delivery:NOT_PRESENT".to_owned()),
            (self.epoch, "Epoch:NOT_PRESENT".to_owned()),
        ];
        parts.extend(dump.into_iter().filter(|(shown, _)| *shown).map(|(_, text)| text.into_bytes()));
        if self.headers {
            let headers = record
                .headers
                .iter()
                .map(|header| [&header.key[..], b":", header.value.as_deref().unwrap_or(null)].concat());
            let headers: Vec<Vec<u8>> = headers.collect();
            parts.push(match headers.is_empty() {
                true => b"NO_HEADERS".to_vec(),
                false => headers.join(self.between_headers.as_bytes()),
            });
        }
        if self.key {
            parts.push(record.key.as_deref().unwrap_or(null).to_vec());
        }
        if self.value {
            parts.push(record.value.as_deref().unwrap_or(null).to_vec());
        }
        let mut line = parts.join(self.between.as_bytes());
        line.extend_from_slice(self.end.as_bytes());
        line
    }
}
