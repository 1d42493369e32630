//! The message formatters of the console consumer and the console share consumer.

use minikafka_client::{ConsumerRecord, TimestampType};
use minikafka_codec::internal::{self, RecordType};

use crate::connect::properties;
use crate::console_producer::pair;
use crate::deserializer::Deserializer;
use crate::internal_records::{self, DecodeError, Style};
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions, value};
use crate::tool::{Stop, err, renamed};

pub(crate) const CLASS: Opt = value(
    "formatter",
    "String: class",
    "One of Kafka's message formatters: Default, Logging, NoOp, Offsets, GroupMetadata or TransactionLog.",
);
pub(crate) const CONFIG: Opt =
    value("formatter-config", "String: config file", "Configuration file of the formatter.");
pub(crate) const PROPERTY: Opt = value(
    "formatter-property",
    "String: prop",
    "print.timestamp, print.partition, print.offset, print.epoch, print.delivery, print.headers, print.key, \
     print.value, key.separator, line.separator, headers.separator, null.literal, key.deserializer, \
     value.deserializer, headers.deserializer.",
);
pub(crate) const OLD_PROPERTY: Opt =
    value("property", "String: prop", "Deprecated; use --formatter-property.");
pub(crate) const KEYS: Opt = value("key-deserializer", "String: class", "One of Kafka's deserializers.");
pub(crate) const VALUES: Opt = value("value-deserializer", "String: class", "One of Kafka's deserializers.");

const PACKAGE: &str = "org.apache.kafka.tools.consumer.";

/// How records are printed.
#[derive(Debug)]
pub(crate) enum Formatter {
    Silent,
    Line(Box<Line>),
    /// Prints the records of an internal topic that have these types, and skips the others.
    Json(&'static [RecordType]),
}

/// A record that the formatter cannot read.
#[derive(Debug)]
pub(crate) struct Unreadable {
    exception: Exception,
    cause: String,
}

impl Unreadable {
    fn new(exception: Exception, record: &ConsumerRecord, what: &str) -> Unreadable {
        let ConsumerRecord { topic, partition, offset, .. } = record;
        Unreadable { exception, cause: format!("offset {offset} of {topic}-{partition} has {what}") }
    }

    pub(crate) fn print(&self) {
        err(&self.exception);
        err(format_args!("minikafka: cause: {}", self.cause));
    }
}

impl Formatter {
    pub(crate) fn new(args: &ParsedOptions) -> Result<Formatter, Stop> {
        let own = renamed(args, OLD_PROPERTY.name, PROPERTY.name)?;
        let mut settings = match args.value(CONFIG.name)? {
            Some(path) => properties(path).map_err(|_| Stop::Usage(path.to_owned()))?,
            None => Vec::new(),
        };
        for option in [KEYS.name, VALUES.name] {
            let class = args.value(option)?.filter(|class| !class.is_empty());
            settings.extend(class.map(|class| (option.replace('-', "."), class.to_owned())));
        }
        settings.extend(own.into_iter().map(pair));

        let line = || Line::new(&settings).map(|line| Formatter::Line(Box::new(line)));
        let Some(class) = args.value(CLASS.name)? else { return line() };
        match class.strip_prefix(PACKAGE).and_then(|name| name.strip_suffix("MessageFormatter")) {
            Some("Default" | "Logging") => line(),
            Some("NoOp") => Ok(Formatter::Silent),
            Some("Offsets") => Ok(Formatter::Json(internal::COMMITS)),
            Some("GroupMetadata") => Ok(Formatter::Json(internal::CLASSIC_GROUPS)),
            Some("TransactionLog") => Ok(Formatter::Json(internal::TRANSACTIONS)),
            _ => Err(Stop::Usage(format!(
                "{class}\nminikafka cannot load Java classes. It has {PACKAGE}NAMEMessageFormatter, where NAME \
                 is Default, Logging, NoOp, Offsets, GroupMetadata or TransactionLog."
            ))),
        }
    }

    /// Formats a record. `deliveries` is its delivery count, which exists only in a share group.
    pub(crate) fn text(
        &self,
        record: &ConsumerRecord,
        deliveries: Option<i16>,
    ) -> Result<Vec<u8>, Unreadable> {
        match self {
            Formatter::Silent => Ok(Vec::new()),
            Formatter::Line(line) => line.text(record, deliveries),
            Formatter::Json(types) => json(types, record).map(String::into_bytes),
        }
    }
}

/// Formats a record of an internal topic as a JSON object. As in Kafka, no line break follows it. The result
/// is empty for a record without a key, or of a type that is not in `types`.
fn json(types: &[RecordType], record: &ConsumerRecord) -> Result<String, Unreadable> {
    let Some(key) = &record.key else { return Ok(String::new()) };
    match internal_records::to_json(types, Style::Formatter, key, record.value.as_ref()) {
        Ok((key, value)) => Ok(format!(r#"{{"key":{key},"value":{}}}"#, value.as_deref().unwrap_or("null"))),
        Err(DecodeError::UnknownType(_)) => Ok(String::new()),
        Err(error) => {
            let exception = Exception::new("java.lang.RuntimeException", error.to_string());
            Err(Unreadable::new(exception, record, "no record of this formatter's internal topic"))
        }
    }
}

/// Which columns `DefaultMessageFormatter` prints, and how. A column without a deserializer is left out.
#[derive(Debug)]
pub(crate) struct Line {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: Option<Deserializer>,
    key: Option<Deserializer>,
    value: Option<Deserializer>,
    column_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
}

impl Line {
    fn new(settings: &[(String, String)]) -> Result<Line, Stop> {
        let get = |key: &str| settings.iter().rfind(|(it, _)| it == key).map(|(_, value)| value.as_str());
        // By default, only the value is printed.
        let prints = |part: &str| {
            get(&format!("print.{part}")).map_or(part == "value", |it| it.trim().eq_ignore_ascii_case("true"))
        };
        let column = |part: &str| prints(part).then(|| Deserializer::of(part, settings)).transpose();
        Ok(Line {
            timestamp: prints("timestamp"),
            partition: prints("partition"),
            offset: prints("offset"),
            delivery: prints("delivery"),
            epoch: prints("epoch"),
            headers: column("headers")?,
            key: column("key")?,
            value: column("value")?,
            column_separator: get("key.separator").unwrap_or("\t").to_owned(),
            line_separator: get("line.separator").unwrap_or("\n").to_owned(),
            headers_separator: get("headers.separator").unwrap_or(",").to_owned(),
            null_literal: get("null.literal").unwrap_or("null").to_owned(),
        })
    }

    fn text(&self, record: &ConsumerRecord, deliveries: Option<i16>) -> Result<Vec<u8>, Unreadable> {
        let decode = |deserializer: &Deserializer, part: &str, bytes: Option<&[u8]>| {
            deserializer.text(bytes.unwrap_or(self.null_literal.as_bytes())).map_err(|exception| {
                let what = match bytes {
                    Some(bytes) => format!("a {part} of {} bytes", bytes.len()),
                    None => format!("a null {part}, for which null.literal is deserialized, as in Kafka"),
                };
                Unreadable::new(exception, record, &what)
            })
        };

        let mut line =
            Vec::with_capacity(record.value.as_deref().unwrap_or_default().len() + self.line_separator.len());
        let mut separator = "";
        let mut add_column = |text: &[u8]| {
            line.extend_from_slice(separator.as_bytes());
            line.extend_from_slice(text);
            separator = &self.column_separator;
        };

        if self.timestamp {
            let clock = match record.timestamp_type {
                TimestampType::LogAppendTime => "LogAppendTime",
                TimestampType::CreateTime => "CreateTime",
            };
            add_column(format!("{clock}:{}", record.timestamp.0).as_bytes());
        }
        if self.partition {
            add_column(format!("Partition:{}", record.partition).as_bytes());
        }
        if self.offset {
            add_column(format!("Offset:{}", record.offset).as_bytes());
        }
        if self.delivery {
            let count = deliveries.map_or_else(|| "NOT_PRESENT".to_owned(), |count| count.to_string());
            add_column(format!("Delivery:{count}").as_bytes());
        }
        if self.epoch {
            // Kafka's tools do not pass the epoch on to their formatter.
            add_column(b"Epoch:NOT_PRESENT");
        }
        if let Some(deserializer) = &self.headers {
            let mut headers = Vec::new();
            for header in &record.headers {
                let value = decode(deserializer, "header", header.value.as_deref())?;
                headers.push([&header.key[..], b":", &value].concat());
            }
            add_column(&match headers.is_empty() {
                true => b"NO_HEADERS".to_vec(),
                false => headers.join(self.headers_separator.as_bytes()),
            });
        }
        if let Some(deserializer) = &self.key {
            add_column(&decode(deserializer, "key", record.key.as_deref())?);
        }
        if let Some(deserializer) = &self.value {
            add_column(&decode(deserializer, "value", record.value.as_deref())?);
        }

        line.extend_from_slice(self.line_separator.as_bytes());
        Ok(line)
    }
}
