//! Writes one record that a user has typed.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use minikafka_client::{Persisted, Record};
use minikafka_lab_engine::{Error, Hub};
use serde::Deserialize;
use serde_json::{Value, json};

use super::topics;

const SETTINGS: [(&str, &str); 6] = [
    ("acks", "all"),
    ("linger.ms", "0"),
    // The topic's `max.message.bytes` decides.
    ("max.request.size", "16777216"),
    ("request.timeout.ms", "4000"),
    ("delivery.timeout.ms", "8000"),
    ("max.block.ms", "4000"),
];

/// Keys and values are in base64, and may be null.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewRecord {
    partition: Option<i32>,
    key: Option<String>,
    value: Option<String>,
    #[serde(default)]
    headers: Vec<(String, String)>,
}

fn decode(field: &str, base64: &str) -> Result<Bytes, Error> {
    let bytes =
        STANDARD.decode(base64).map_err(|error| Error::Invalid(format!("{field} is not base64: {error}")));
    bytes.map(Bytes::from)
}

pub(crate) async fn send(hub: &Hub, topic: &str, new: NewRecord) -> Result<Value, Error> {
    topics::find(hub, topic).await;
    let count = topics::partitions(&hub.lock(), topic)?.len();
    let mut record = Record::to(topic);
    if let Some(partition) = new.partition {
        if !usize::try_from(partition).is_ok_and(|index| index < count) {
            return Err(Error::Invalid(format!("the partitions of {topic} are 0 to {}", count - 1)));
        }
        record = record.partition(partition);
    }
    record.key = new.key.map(|key| decode("the key", &key)).transpose()?;
    record.value = new.value.map(|value| decode("the value", &value)).transpose()?;
    for (name, value) in new.headers {
        record = record.header(name, decode("a header's value", &value)?);
    }
    let client =
        SETTINGS.into_iter().try_fold(hub.client()?, |it, (key, value)| it.set(key, value))?.build()?;
    let producer = client.producer();
    let not_written =
        |error: &dyn std::fmt::Display| Error::Query(format!("the record was not written: {error}"));
    let stored = producer.send(record).await.map_err(|error| not_written(&error))?.await;
    let stored = stored.map_err(|error| match error.persisted() {
        Persisted::No => not_written(&error),
        Persisted::Maybe => {
            Error::Query(format!("the record may be in the log, but was not acknowledged: {error}"))
        }
    })?;
    Ok(json!({"partition": stored.partition.0, "offset": stored.offset.map(|it| it.0)}))
}
