//! A record as one line of JSON, which `consume -o json` prints and `produce --input json` reads.
//!
//! Bytes that are UTF-8 are text. Others are base64, in a field with the suffix `_base64`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use minikafka_client::{ConsumerRecord, Header, Record};
use minikafka_codec::{Decoded, Encoder, Origin, any_schema_id};
use minikafka_model::{PartitionIndex, WallMs};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};

/// The fields that describe a stored record, and mean nothing for a new one.
const IGNORED: [&str; 3] = ["topic", "offset", "leader_epoch"];
const IGNORED_SUFFIXES: [&str; 8] =
    ["decoded", "branches", "message", "as_long", "format", "schema_id", "warning", "error"];

/// What the codec made of a key or value.
pub(super) type Decoding = Result<Option<Decoded>, minikafka_codec::Error>;

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidRecord {
    #[error(r#"expected an object such as {{"key": "k", "value": "v"}}: {0}"#)]
    Syntax(#[from] serde_json::Error),
    #[error("unknown field {0:?}; use key, key_base64, value, value_base64, headers, partition or timestamp")]
    UnknownField(String),
    #[error("{0} must be {1}")]
    Type(String, &'static str),
    #[error("give either {0} or {0}_base64")]
    Both(&'static str),
    #[error(
        "the header __{0}_schema_id already names the schema of the {0}; leave out the header or the format"
    )]
    FramedTwice(&'static str),
    #[error("a header needs a key")]
    HeaderKey,
    #[error("the {0}: {1}")]
    Encoding(&'static str, minikafka_codec::Error),
}

/// Its values stay text, so that decoded JSON keeps its large numbers and the order of its fields.
#[derive(Default, Serialize, serde::Deserialize)]
struct Object(BTreeMap<String, Box<RawValue>>);

impl Object {
    fn put(&mut self, name: impl Into<String>, value: impl Serialize) {
        self.0.insert(name.into(), to_raw_value(&value).expect("all keys are strings"));
    }

    fn put_bytes(&mut self, name: &str, bytes: Option<&[u8]>) {
        match bytes.map(str::from_utf8).transpose() {
            Ok(text) => self.put(name, text),
            Err(_) => self.put(format!("{name}_base64"), bytes.map(|it| STANDARD.encode(it))),
        }
    }

    fn put_text(&mut self, name: String, text: &str) {
        match serde_json::from_str::<&RawValue>(text) {
            Ok(json) => self.put(name, json),
            Err(_) => self.put(name, text),
        }
    }

    fn put_decoding(&mut self, name: &str, decoding: &Decoding) {
        match decoding {
            Ok(None) => {}
            Ok(Some(decoded)) => {
                self.put_text(format!("{name}_decoded"), &decoded.text);
                self.put(format!("{name}_format"), decoded.format);
                self.put(format!("{name}_schema_id"), decoded.schema_id);
                if let Some(text) = &decoded.with_branches {
                    self.put_text(format!("{name}_branches"), text);
                }
                if let Some(message) = &decoded.message {
                    self.put(format!("{name}_message"), message);
                }
                if let Some(long) = decoded.as_long {
                    self.put(format!("{name}_as_long"), long);
                }
                if let Some(warning) = &decoded.warning {
                    self.put(format!("{name}_warning"), warning);
                }
            }
            Err(error) => self.put(format!("{name}_error"), error.to_string()),
        }
    }

    fn take<T: DeserializeOwned>(
        &mut self,
        name: &str,
        expected: &'static str,
    ) -> Result<Option<T>, InvalidRecord> {
        let Some(json) = self.0.remove(name) else { return Ok(None) };
        serde_json::from_str(json.get()).map_err(|_| InvalidRecord::Type(name.to_owned(), expected))
    }

    /// Base64 is taken as it is. A string, or the text of any other JSON value, passes through the encoder.
    fn take_bytes(&mut self, name: &'static str, encoder: &Encoder) -> Result<Option<Bytes>, InvalidRecord> {
        let base64_name = format!("{name}_base64");
        let base64 = self.take::<String>(&base64_name, "base64")?;
        let encoded = match self.0.get(name).map(|it| it.get()) {
            Some(json) if json != "null" && !json.starts_with('"') => {
                self.0.remove(name).map(|it| encoder.encode(it.to_string().into()))
            }
            _ => self.take(name, "valid Unicode")?.map(|text: String| {
                if self.is_stored_form(name, &text, encoder) {
                    Ok(text.into())
                } else {
                    encoder.encode_string(text)
                }
            }),
        };
        match (encoded, base64) {
            (Some(_), Some(_)) => Err(InvalidRecord::Both(name)),
            (Some(encoded), None) => encoded.map(Some).map_err(|error| InvalidRecord::Encoding(name, error)),
            (None, Some(base64)) => STANDARD
                .decode(base64)
                .map(|it| Some(it.into()))
                .map_err(|_| InvalidRecord::Type(base64_name, "base64")),
            (None, None) => Ok(None),
        }
    }

    /// Whether the other fields of `consume` show that a string is a record's bytes, and not a value to encode.
    fn is_stored_form(&self, name: &str, text: &str, encoder: &Encoder) -> bool {
        let field = |suffix: &str| self.0.get(&format!("{name}_{suffix}")).map(|it| it.get());
        if encoder.is_framed() {
            any_schema_id(text.as_bytes()).is_some_and(|id| field("schema_id") == Some(&id.to_string()))
        } else {
            field("decoded").is_some_and(|decoded| encoder.is_encoding_of(text.as_bytes(), decoded))
        }
    }

    /// A misspelt `value` must not become a tombstone.
    fn finish(self) -> Result<(), InvalidRecord> {
        let is_ignored = |name: &str| match name.split_once('_') {
            Some(("key" | "value", suffix)) => IGNORED_SUFFIXES.contains(&suffix),
            _ => IGNORED.contains(&name),
        };
        self.0
            .into_keys()
            .find(|it| !is_ignored(it))
            .map_or(Ok(()), |it| Err(InvalidRecord::UnknownField(it)))
    }
}

pub(super) fn encode(encoder: &Encoder, part: &'static str, text: Bytes) -> Result<Bytes, InvalidRecord> {
    encoder.encode(text).map_err(|error| InvalidRecord::Encoding(part, error))
}

pub(super) fn print(record: &ConsumerRecord, key: &Decoding, value: &Decoding) -> Vec<u8> {
    let mut object = Object::default();
    object.put("topic", &*record.topic);
    object.put("partition", record.partition.0);
    object.put("offset", record.offset.0);
    object.put("timestamp", record.timestamp.0);
    object.put("leader_epoch", record.leader_epoch.map(|epoch| epoch.0));
    object.put_bytes("key", record.key.as_deref());
    object.put_bytes("value", record.value.as_deref());
    object.put_decoding("key", key);
    object.put_decoding("value", value);
    let headers = record.headers.iter().map(|header| {
        let mut entry = Object::default();
        entry.put_bytes("key", Some(&header.key));
        entry.put_bytes("value", header.value.as_deref());
        entry
    });
    object.put("headers", headers.collect::<Vec<_>>());
    let mut line = serde_json::to_vec(&object).expect("all keys are strings");
    line.push(b'\n');
    line
}

pub(super) fn parse(
    topic: &str,
    line: &[u8],
    (key, value): &(Encoder, Encoder),
) -> Result<Record, InvalidRecord> {
    let mut object: Object = serde_json::from_slice(line)?;
    let mut record = Record::to(topic);
    let gets_framed = |(part, encoder): &(&str, &Encoder)| {
        encoder.is_framed() && object.0.get(*part).is_some_and(|it| it.get() != "null")
    };
    let framed_parts: Vec<_> = [("key", key), ("value", value)].into_iter().filter(gets_framed).collect();

    record.key = object.take_bytes("key", key)?;
    record.value = object.take_bytes("value", value)?;
    for (part, bytes) in [("key", &record.key), ("value", &record.value)] {
        let decoded = format!("{part}_decoded");
        if bytes.is_none() && object.0.contains_key(&decoded) {
            return Err(InvalidRecord::UnknownField(decoded));
        }
    }
    record.partition = object.take("partition", "an integer")?.map(PartitionIndex);
    // A record without a timestamp is printed with -1.
    record.timestamp = object.take::<i64>("timestamp", "an integer")?.filter(|it| *it != -1).map(WallMs);
    for mut header in
        object.take::<Vec<Object>>("headers", "a list of objects with a key and a value")?.unwrap_or_default()
    {
        let key = header.take_bytes("key", &Encoder::default())?.ok_or(InvalidRecord::HeaderKey)?;
        record.headers.push(Header { key, value: header.take_bytes("value", &Encoder::default())? });
        header.finish()?;
    }

    for (part, _) in framed_parts {
        if (Origin { topic, part, headers: &record.headers }).schema_header().is_some() {
            return Err(InvalidRecord::FramedTwice(part));
        }
    }
    object.finish().map(|()| record)
}
