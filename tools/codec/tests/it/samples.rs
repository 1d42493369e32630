//! The recorded records, and builders for those that a test makes itself.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Deserializer, de};
use serde_json::{Value, json};

/// One value, as the reference library writes and reads it.
#[derive(Deserialize)]
pub(crate) struct Sample {
    /// An Avro schema, or the text of a `.proto` file.
    #[serde(default)]
    pub(crate) schema: Value,
    #[serde(deserialize_with = "from_base64")]
    pub(crate) bytes: Vec<u8>,
    pub(crate) value: Value,
}

impl Sample {
    pub(crate) fn proto_file(&self) -> &str {
        self.schema.as_str().expect("a Protobuf sample")
    }
}

fn from_base64<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u8>, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(input)?).map_err(de::Error::custom)
}

pub(crate) fn sample(name: &str) -> &'static Sample {
    static ALL: LazyLock<BTreeMap<String, Sample>> =
        LazyLock::new(|| serde_json::from_str(include_str!("../data/samples.json")).unwrap());
    ALL.get(name).unwrap_or_else(|| panic!("no sample {name:?} is recorded"))
}

/// Puts Confluent's framing before a payload.
pub(crate) fn framed(schema_id: u32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &schema_id.to_be_bytes(), payload].concat()
}

/// The schema of an Avro record.
pub(crate) fn record_of(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields: Vec<_> = fields.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

pub(crate) fn proto3(definitions: &str) -> String {
    format!(r#"syntax = "proto3"; {definitions}"#)
}

pub(crate) fn parse(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|error| panic!("{json}: {error}"))
}
