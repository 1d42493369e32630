//! What the UI server shows of the cluster, as the lab's commands read it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

/// The UI server's view of the cluster, from `/v1/snapshot`.
#[derive(Deserialize)]
pub(super) struct Snapshot {
    pub(super) time_ms: u64,
    pub(super) tables: Tables,
}

/// The tables of a snapshot. Their rows stay JSON values, because `-o json` prints them as the server sent
/// them.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Tables {
    pub(super) meta: Value,
    pub(super) nodes: BTreeMap<i32, Value>,
    pub(super) partitions: BTreeMap<String, Value>,
    pub(super) details: BTreeMap<String, Value>,
    pub(super) actions: BTreeMap<String, Value>,
}

impl Tables {
    /// The topic that the lab's producer writes to, if it runs.
    pub(super) fn producer_topic(&self) -> Option<&str> {
        let producer = &self.meta["producer"];
        if producer["running"] == true { producer["topic"].as_str() } else { None }
    }
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.replace('_', " "),
        other => other.to_string(),
    }
}
