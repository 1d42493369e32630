//! Decodes the records of `consume`, and formats them with its template or as JSON.

use std::cell::Cell;

use bytes::Bytes;
use minikafka_client::ConsumerRecord;
use minikafka_codec::{Codec, Format};

use super::json::{self, Decoding};
use super::template::Template;
use crate::errln;
use crate::failure::{Failure, Outcome};
use crate::flags::Output;

const MAX_WARNINGS: u32 = 10;

/// Turns records into lines of output.
pub struct Printer {
    output: Output,
    template: Template,
    codec: Codec,
    key_format: Format,
    value_format: Format,
    warnings: Cell<u32>,
}

impl Printer {
    /// A format of `None` is the codec's default. JSON output ignores the template.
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
            warnings: Cell::new(0),
        })
    }

    pub(super) async fn line(&self, record: &ConsumerRecord) -> Vec<u8> {
        let is_json = matches!(self.output, Output::Json);
        let key = record.key.as_ref().filter(|_| is_json || self.template.has_key());
        let value = record.value.as_ref().filter(|_| is_json || self.template.has_value());
        let key = self.decode(&self.key_format, key).await;
        let value = self.decode(&self.value_format, value).await;
        if is_json {
            return json::print(record, &key, &value);
        }
        self.template.fill(record, self.text(record, "key", &key), self.text(record, "value", &value))
    }

    async fn decode(&self, format: &Format, bytes: Option<&Bytes>) -> Decoding {
        match bytes {
            Some(bytes) => self.codec.decode(format, bytes).await,
            None => Ok(None),
        }
    }

    /// Returns the decoded text, or warns why there is none.
    fn text<'a>(&self, record: &ConsumerRecord, part: &str, decoding: &'a Decoding) -> Option<&'a str> {
        let error = match decoding {
            Ok(decoded) => return decoded.as_ref().map(|it| it.text.as_str()),
            Err(error) => error,
        };
        let ConsumerRecord { partition, offset, .. } = record;
        match self.warnings.replace(self.warnings.get().saturating_add(1)) {
            ..MAX_WARNINGS => errln!(
                "warning: partition {partition} offset {offset}: the {part} is printed as bytes: {error}"
            ),
            MAX_WARNINGS => {
                errln!("warning: more records are printed as bytes; -o json has the reason for each");
            }
            _ => {}
        }
        None
    }
}
