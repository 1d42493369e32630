//! Decodes the records of `consume`, and formats them with its template or as JSON.

use std::cell::Cell;

use bytes::Bytes;
use minikafka_client::ConsumerRecord;
use minikafka_codec::{Codec, Format, Origin};

use super::json_line::{self, Decoding};
use super::template::Template;
use crate::errln;
use crate::failure::{Failure, Outcome};
use crate::flags::Output;

/// How many warnings are printed about keys, and how many about values.
const MAX_WARNINGS: u32 = 10;

/// Turns records into lines of output.
pub struct Printer {
    output: Output,
    template: Template,
    codec: Codec,
    key_format: Format,
    value_format: Format,
    /// The number of warnings so far. Keys are counted apart, so that they cannot use up the values' limit.
    key_warnings: Cell<u32>,
    value_warnings: Cell<u32>,
}

impl Printer {
    /// Creates a printer. A format of `None` selects the codec's default. JSON output ignores the template.
    pub fn new(
        output: Output,
        template: &str,
        codec: Codec,
        key_format: Option<&Format>,
        value_format: Option<&Format>,
    ) -> Outcome<Self> {
        let format = |given| codec.reading_format(given).map_err(Failure::usage);
        Ok(Self {
            output,
            template: Template::parse(template).map_err(Failure::usage)?,
            key_format: format(key_format)?,
            value_format: format(value_format)?,
            codec,
            key_warnings: Cell::new(0),
            value_warnings: Cell::new(0),
        })
    }

    /// Returns the output for one record. A key or value is decoded only if the output shows it.
    pub(super) async fn line(&self, record: &ConsumerRecord) -> Vec<u8> {
        let is_json = matches!(self.output, Output::Json);
        let key = if is_json || self.template.has_key() { record.key.as_ref() } else { None };
        let value = if is_json || self.template.has_value() { record.value.as_ref() } else { None };
        let origin = |part| Origin { topic: &record.topic, part, headers: &record.headers };
        // Decode the value first, because a key's schema lookup may get a shorter timeout. The value's lookup
        // has time to find a registry server that responds, and the key's lookup then tries that one first.
        let value = self.decode(origin("value"), &self.value_format, value).await;
        let key = self.decode(origin("key"), &self.key_format, key).await;
        if is_json {
            return json_line::print(record, &key, &value);
        }
        self.template.fill(record, self.text(record, "key", &key), self.text(record, "value", &value))
    }

    async fn decode(&self, origin: Origin<'_>, format: &Format, bytes: Option<&Bytes>) -> Decoding {
        match bytes {
            Some(bytes) => self.codec.decode(origin, format, bytes).await,
            None => Ok(None),
        }
    }

    /// Returns the decoded text, if any. Prints a warning if decoding failed or its result is uncertain.
    fn text<'a>(&self, record: &ConsumerRecord, part: &str, decoding: &'a Decoding) -> Option<&'a str> {
        match decoding {
            Ok(None) => None,
            Ok(Some(decoded)) => {
                if let Some(warning) = &decoded.warning {
                    self.warn(record, part, format_args!("is uncertain: {warning}"));
                }
                Some(decoded.exact_text())
            }
            Err(error) => {
                self.warn(record, part, format_args!("is printed as bytes: {error}"));
                None
            }
        }
    }

    fn warn(&self, record: &ConsumerRecord, part: &str, problem: std::fmt::Arguments<'_>) {
        let ConsumerRecord { partition, offset, .. } = record;
        let count = if part == "key" { &self.key_warnings } else { &self.value_warnings };
        let earlier_warnings = count.get();
        count.set(earlier_warnings.saturating_add(1));
        match earlier_warnings {
            ..MAX_WARNINGS => errln!("warning: partition {partition} offset {offset}: the {part} {problem}"),
            MAX_WARNINGS => {
                errln!("warning: more {part}s are uncertain or printed as bytes; -o json has each reason");
            }
            _ => {}
        }
    }
}
