//! `kafka-console-share-consumer.sh`: prints and acknowledges a topic's records as a member of a share group.

use std::io::{self, Write};
use std::time::Duration;

use minikafka_client::{AcknowledgeType, Error, ShareConsumer};
use minikafka_command::{ClientKind, LEAVE_GRACE, run_member};

use crate::cause;
use crate::connect::{Settings, properties};
use crate::console_consumer::{group_id, idle_timeout, limit, report_end};
use crate::console_producer::pair;
use crate::formatter::{self, Formatter, Unreadable};
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions, flag, value};
use crate::tool::{Stop, err, renamed, require, run_consumer_tool};

const OPTIONS: &[Opt] = &[
    value("bootstrap-server", "String: server to connect to", "REQUIRED: brokers to connect to."),
    value("command-config", "String: config file", "Configuration file of the consumer."),
    value("command-property", "String: consumer_prop", "A setting of the consumer: key=value."),
    value("consumer-config", "String: config file", "Deprecated; use --command-config."),
    value("consumer-property", "String: consumer_prop", "Deprecated; use --command-property."),
    flag("enable-systest-events", "Print shutdown_complete on exit."),
    value("group", "String: share group id", "The group to join (default: console-share-consumer)."),
    value("max-messages", "Integer: num_messages", "Exit after this many records."),
    flag("reject", "Reject each record, so that it is not delivered again."),
    flag("reject-message-on-error", "Reject a record that cannot be formatted, and continue."),
    flag("release", "Release each record for another delivery."),
    value("timeout-ms", "Integer: timeout_ms", "Exit if no record arrives for this long."),
    value("topic", "String: topic", "REQUIRED: the topic to read."),
    formatter::CLASS,
    formatter::CONFIG,
    formatter::KEYS,
    formatter::OLD_PROPERTY,
    formatter::PROPERTY,
    formatter::VALUES,
];

/// The default client id and group id.
const NAME: &str = "console-share-consumer";

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let about = "This tool helps to read data from Kafka topics using share groups and outputs it to standard output.";
    run_consumer_tool(OPTIONS, about, arguments, run)
}

fn run(args: &ParsedOptions) -> Result<(), Stop> {
    let topic =
        args.value("topic")?.ok_or_else(|| Stop::Usage("--topic is a required argument".to_owned()))?;
    let acknowledgement = match (args.has("reject"), args.has("release")) {
        (true, true) => {
            return Err(Stop::Usage("At most one of --reject and --release may be specified.".to_owned()));
        }
        (true, false) => AcknowledgeType::Reject,
        (false, true) => AcknowledgeType::Release,
        (false, false) => AcknowledgeType::Accept,
    };
    let settings = settings(args)?;
    let mut printer = Printer {
        formatter: Formatter::new(args)?,
        acknowledgement,
        rejects_unreadable: args.has("reject-message-on-error"),
        max: limit(args, "max-messages")?.unwrap_or(u64::MAX),
        timeout: limit(args, "timeout-ms")?.map_or(Duration::MAX, Duration::from_millis),
        count: 0,
    };
    let max_poll = settings.last("max.poll.records").and_then(|count| count.parse().ok());

    run_member(LEAVE_GRACE, async |mut interrupts| {
        let mut builder = settings.client(ClientKind::Consumer)?.share_consumer();
        if let Some(count) = max_poll {
            builder = builder.max_records(count);
        }
        let mut consumer = builder.subscribe([topic]);

        let (code, printed) = tokio::select! {
            printed = printer.print(&mut consumer, topic) => (0, printed),
            code = interrupts.recv() => (code, Ok(None)),
        };

        let unreadable = printed.unwrap_or_else(|error| {
            err(Exception::of_call("shareFetch", &error));
            None
        });
        if let Err(error) = consumer.close().await {
            err(Exception::of_call("shareAcknowledge", &error));
        }
        report_end(args, printer.count, unreadable, code)
    })
    .map_err(|error| Stop::Terse(error.to_string()))?
}

fn settings(args: &ParsedOptions) -> Result<Settings, Stop> {
    require(args, &["bootstrap-server"])?;
    let own = renamed(args, "consumer-property", "command-property")?;
    let mut file = vec![("client.id".to_owned(), NAME.to_owned())];
    for path in renamed(args, "consumer-config", "command-config")? {
        file.extend(properties(path)?);
    }
    file.extend(own.into_iter().map(pair));
    let group = group_id(args, &file)?.unwrap_or_else(|| NAME.to_owned());
    let servers = args.value("bootstrap-server")?.unwrap_or_default().to_owned();
    Ok(Settings { own: vec![("group.id".to_owned(), group)], servers, file })
}

/// Prints, acknowledges and counts records.
struct Printer {
    formatter: Formatter,
    /// How each printed record is acknowledged.
    acknowledgement: AcknowledgeType,
    rejects_unreadable: bool,
    /// The number of records after which the tool exits.
    max: u64,
    /// How long the tool waits for a record before it exits.
    timeout: Duration,
    count: u64,
}

impl Printer {
    /// Prints records until a limit is reached. Stops early at an unreadable record, and returns its error.
    /// Records that remain unacknowledged are released when the consumer closes.
    async fn print(
        &mut self,
        consumer: &mut ShareConsumer,
        topic: &str,
    ) -> Result<Option<Unreadable>, Error> {
        let mut output = io::stdout();
        while self.count < self.max {
            let Ok(records) = tokio::time::timeout(self.timeout, consumer.poll()).await else {
                cause::print_for_idle_read(Some(topic), None).await;
                err(idle_timeout());
                break;
            };

            let remaining = (self.max - self.count) as usize;
            for acquired in records?.iter().take(remaining) {
                self.count += 1;
                match self.formatter.text(&acquired.record, Some(acquired.delivery_count)) {
                    Ok(text) => {
                        if output.write_all(&text).and_then(|()| output.flush()).is_err() {
                            return Ok(None);
                        }
                        consumer.acknowledge(acquired, self.acknowledgement)?;
                    }
                    Err(unreadable) if self.rejects_unreadable => {
                        unreadable.print();
                        consumer.acknowledge(acquired, AcknowledgeType::Reject)?;
                    }
                    Err(unreadable) => return Ok(Some(unreadable)),
                }
            }
        }
        Ok(None)
    }
}
