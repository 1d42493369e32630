//! Prints a record as one line of JSON, for `consume -o json` and `log dump --export`. `json.rs` reads it back.
//!
//! Valid UTF-8 is printed as a string. Other bytes go in base64 into a field with the suffix `_base64`. The fields
//! are in alphabetical order.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use minikafka_client::{ConsumerRecord, Header};
use minikafka_codec::Decoded;
use minikafka_model::{LeaderEpoch, PartitionIndex, batch};
use serde::Serialize;
use serde_json::value::RawValue;

use super::LINE_CAPACITY;
use super::checksum::Checksum;

/// The result of decoding a key or value. `Ok(None)` means that there is no decoded text.
pub(super) type Decoding = Result<Option<Decoded>, minikafka_codec::Error>;

/// A line that is being written. Each field and each element ends with a comma, until [`Line::close`].
struct Line(Vec<u8>);

impl Line {
    /// Begins a record's object with its headers.
    fn with_headers(headers: &[Header]) -> Line {
        let mut line = Line(Vec::with_capacity(LINE_CAPACITY));
        line.0.extend_from_slice(br#"{"headers":["#);
        for header in headers {
            line.0.push(b'{');
            line.put_part("key", Some(&header.key), &Ok(None));
            line.put_part("value", header.value.as_deref(), &Ok(None));
            line.close(b"},");
        }
        line.close(b"],");
        line
    }

    fn close(&mut self, end: &[u8]) {
        self.0.pop_if(|byte| *byte == b',');
        self.0.extend_from_slice(end);
    }

    fn finish(mut self) -> Vec<u8> {
        self.close(b"}\n");
        self.0
    }

    /// Adds the field `{name}{suffix}`, whose name must need no escapes.
    fn put(&mut self, name: &str, suffix: &str, value: impl Serialize) {
        for piece in ["\"", name, suffix, "\":"] {
            self.0.extend_from_slice(piece.as_bytes());
        }
        serde_json::to_writer(&mut self.0, &value).expect("no value has keys");
        self.0.push(b',');
    }

    /// Adds the text as JSON if it is valid JSON, and otherwise as a string.
    fn put_text(&mut self, name: &str, suffix: &str, text: &str) {
        match serde_json::from_str::<&RawValue>(text) {
            Ok(json) => self.put(name, suffix, json),
            Err(_) => self.put(name, suffix, text),
        }
    }

    /// Adds a key or value, and the fields about its decoding, such as `{name}_decoded` or `{name}_error`.
    fn put_part(&mut self, name: &str, bytes: Option<&[u8]>, decoding: &Decoding) {
        let text = bytes.map(str::from_utf8).transpose();
        if let Ok(text) = text {
            self.put(name, "", text);
        }
        if let Ok(Some(Decoded { as_long: Some(long), .. })) = decoding {
            self.put(name, "_as_long", long);
        }
        if text.is_err() {
            self.put(name, "_base64", bytes.map(|it| STANDARD.encode(it)));
        }

        let decoded = match decoding {
            Ok(None) => return,
            Ok(Some(decoded)) => decoded,
            Err(error) => return self.put(name, "_error", error.to_string()),
        };
        if let Some(text) = &decoded.with_branches {
            self.put_text(name, "_branches", text);
        }
        self.put(name, "_checksum", Checksum::of(bytes.unwrap_or_default(), decoded).to_string());
        self.put_text(name, "_decoded", &decoded.text);
        self.put(name, "_format", decoded.format);
        if let Some(message) = &decoded.message {
            self.put(name, "_message", message);
        }
        self.put(name, "_schema_id", decoded.schema_id);
        if let Some(warning) = &decoded.warning {
            self.put(name, "_warning", warning);
        }
    }

    /// Adds the fields between the key's and the value's.
    fn put_position(
        &mut self,
        partition: Option<(&str, PartitionIndex)>,
        leader_epoch: Option<LeaderEpoch>,
        offset: i64,
        timestamp: i64,
    ) {
        self.put("leader_epoch", "", leader_epoch.map(|epoch| epoch.0));
        self.put("offset", "", offset);
        if let Some((_, index)) = partition {
            self.put("partition", "", index.0);
        }
        self.put("timestamp", "", timestamp);
        if let Some((topic, _)) = partition {
            self.put("topic", "", topic);
        }
    }
}

/// Returns the line for a consumed record, including its newline.
pub(super) fn print(record: &ConsumerRecord, key: &Decoding, value: &Decoding) -> Vec<u8> {
    let mut line = Line::with_headers(&record.headers);
    line.put_part("key", record.key.as_deref(), key);
    let partition = Some((&*record.topic, record.partition));
    line.put_position(partition, record.leader_epoch, record.offset.0, record.timestamp.0);
    line.put_part("value", record.value.as_deref(), value);
    line.finish()
}

/// The line for a record in a log file, as `consume` would print it. Its topic and partition may be unknown.
pub fn stored_record_line(
    partition: Option<&(String, PartitionIndex)>,
    leader_epoch: Option<LeaderEpoch>,
    record: &batch::Record,
) -> Vec<u8> {
    let mut line = Line::with_headers(&record.headers);
    line.put_part("key", record.key.as_deref(), &Ok(None));
    let partition = partition.map(|(topic, index)| (topic.as_str(), *index));
    line.put_position(partition, leader_epoch, record.offset.0, record.timestamp);
    line.put_part("value", record.value.as_deref(), &Ok(None));
    line.finish()
}
