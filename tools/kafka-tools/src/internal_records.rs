//! Prints the records of `__consumer_offsets` and `__transaction_state` as Kafka's JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use minikafka_codec::internal::{CLASSIC_GROUP, FieldValue, REGEX, RecordType, Structure, read_versioned};
use minikafka_wire::consumer_protocol::{Assignment, PROTOCOL_TYPE, Subscription};
use minikafka_wire::{WireError, embedded};

/// Which of Kafka's tools to imitate. The console consumer and `kafka-dump-log.sh` print different JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    /// As in the console consumer's formatters: types and versions are numbers, and bytes are base64.
    Formatter,
    /// As in `kafka-dump-log.sh`: types and versions are strings, and the subscriptions and assignments of
    /// consumers are decoded.
    Dump,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("Could not read version from key's buffer.")]
    ShortKey,
    #[error("Unknown record type {0}")]
    UnknownType(i16),
    #[error("Could not read record: {0}")]
    Malformed(#[from] WireError),
}

/// Returns the JSON of a record's key, and of its value unless it is a tombstone.
pub(crate) fn to_json(
    types: &[RecordType],
    style: Style,
    key: &Bytes,
    value: Option<&Bytes>,
) -> Result<(String, Option<String>), DecodeError> {
    let number = embedded::version(key).map_err(|_| DecodeError::ShortKey)?;
    let kind = types.iter().find(|it| it.number == number).ok_or(DecodeError::UnknownType(number))?;
    let mut printer = Printer { record_type: number, style, decodes_members: false };
    let key = printer.versioned("type", number, kind.read_key(key)?);
    let Some(value) = value else { return Ok((key, None)) };
    Ok((key, Some(printer.versioned("version", embedded::version(value)?, kind.read_value(value)?))))
}

/// Converts the fields of one record to JSON.
struct Printer {
    /// The number of the record's type, which is the first field of its key.
    record_type: i16,
    style: Style,
    /// Whether to decode subscriptions and assignments. The group's `ProtocolType` field decides this.
    decodes_members: bool,
}

impl Printer {
    /// Formats `data` in an object that gives the record's type or version under `label`.
    fn versioned(&mut self, label: &str, version: i16, data: Structure) -> String {
        let quote = if self.style == Style::Dump { "\"" } else { "" };
        format!(r#"{{"{label}":{quote}{version}{quote},"data":{}}}"#, self.structure(data))
    }

    fn structure(&mut self, mut structure: Structure) -> String {
        // Kafka prints a transaction's previous and next producer ids right after the current one. They are
        // tagged fields, which our decoder returns last, so move all producer ids to the front. The sort is
        // stable, and keeps the order of the other fields.
        structure.fields.sort_by_key(|(field, _)| !field.name.ends_with("ProducerId"));
        let mut members = Vec::new();
        for (field, value) in structure.fields {
            let name = self.json_name(structure.name, field.name);
            members.push(format!("\"{name}\":{}", self.value(field.name, value)));
        }
        format!("{{{}}}", members.join(","))
    }

    /// Returns Kafka's JSON name of a field. `table` is the name of the structure that has the field.
    ///
    /// Several record types share one structure in our schemas, with a generic field name such as `Item`.
    /// Kafka has a different name for that field in each type, so the name depends on the record's type.
    fn json_name(&self, table: &str, name: &str) -> String {
        let name = match name {
            "Group" if self.record_type > CLASSIC_GROUP.number => "GroupId",
            "Item" if self.record_type == REGEX.number => "RegularExpression",
            "Item" => "MemberId",
            "Partitions" if table == "TransactionTopic" => "PartitionIds",
            name => name,
        };
        name[..1].to_ascii_lowercase() + &name[1..]
    }

    fn value(&mut self, name: &str, value: FieldValue) -> String {
        match value {
            FieldValue::Plain(plain) => {
                if name == "ProtocolType" {
                    self.decodes_members = self.style == Style::Dump && plain == PROTOCOL_TYPE;
                }
                plain.to_string()
            }
            FieldValue::Bytes(bytes) => self.bytes(name, &bytes),
            FieldValue::Array(items) => {
                let items: Vec<String> = items.into_iter().map(|item| self.value("", item)).collect();
                format!("[{}]", items.join(","))
            }
            FieldValue::Structure(structure) => self.structure(structure),
        }
    }

    /// Formats bytes as a decoded subscription or assignment if possible, and otherwise as base64.
    fn bytes(&mut self, name: &str, bytes: &Bytes) -> String {
        let table = [Subscription::TABLE, Assignment::TABLE].into_iter().find(|table| table.name == name);
        if self.decodes_members
            && let Some(table) = table
            && let Ok(decoded) = read_versioned(bytes, &table, false)
        {
            return self.structure(decoded);
        }
        format!("\"{}\"", STANDARD.encode(bytes))
    }
}
