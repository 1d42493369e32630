//! Decodes the records of `consume`, and formats them with its template or as JSON.

use std::cell::Cell;

use bytes::Bytes;
use minikafka_client::ConsumerRecord;
use minikafka_codec::{Codec, Format};
use minikafka_command::{Failure, Outcome, Output, errln};

use super::record_json::{self, Decoding};
use super::template::Template;
use crate::args::Consume;

const MAX_WARNINGS: u32 = 10;

pub(super) struct Printer {
    output: Output,
    template: Template,
    codec: Codec,
    key_format: Format,
    value_format: Format,
    warnings: Cell<u32>,
}

impl Printer {
    pub(super) fn new(args: &Consume) -> Outcome<Self> {
        args.formats.warn_of_unused_files(true);
        let codec = args.formats.schemas.codec()?;
        let format = |given: &Option<Format>| codec.reading_format(given.as_ref()).map_err(Failure::usage);
        Ok(Self {
            output: args.connection.output,
            template: Template::parse(&args.format).map_err(Failure::usage)?,
            key_format: format(&args.formats.key_format)?,
            value_format: format(&args.formats.value_format)?,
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
            return record_json::print(record, &key, &value);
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
