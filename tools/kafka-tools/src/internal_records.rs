//! Prints the records of `__consumer_offsets` and `__transaction_state` as Kafka's JSON, by walking the field
//! tables from which the coordinators' codecs are generated.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use minikafka_wire::consumer_protocol::{Assignment, PROTOCOL_TYPE, Subscription};
use minikafka_wire::table::{Table, Type};
use minikafka_wire::transaction_state::{TransactionKey, TransactionValue};
use minikafka_wire::{Reader, WireError, consumer_offsets as offsets, embedded};
use serde_json::Value;

/// A type of record. Its number starts the key.
#[derive(Debug)]
pub(crate) struct RecordType {
    number: i16,
    key: Table,
    value: Table,
    /// The first flexible version of the value.
    flexible: i16,
}

const fn record(number: i16, key: Table, value: Table, flexible: i16) -> RecordType {
    RecordType { number, key, value, flexible }
}

const LEGACY_COMMIT: RecordType = RecordType { number: 0, ..COMMIT };
const COMMIT: RecordType = record(1, offsets::OffsetKey::TABLE, offsets::OffsetCommit::TABLE, 4);
const CLASSIC_GROUP: RecordType = record(2, offsets::GroupKey::TABLE, offsets::GroupMetadata::TABLE, 4);
const REGEX: RecordType = record(16, offsets::GroupItemKey::TABLE, offsets::ResolvedRegex::TABLE, 0);

pub(crate) const COMMITS: &[RecordType] = &[LEGACY_COMMIT, COMMIT];
pub(crate) const CLASSIC_GROUPS: &[RecordType] = &[CLASSIC_GROUP];
pub(crate) const TRANSACTIONS: &[RecordType] =
    &[record(0, TransactionKey::TABLE, TransactionValue::TABLE, 1)];
pub(crate) const CONSUMER_OFFSETS: &[RecordType] = &[
    LEGACY_COMMIT,
    COMMIT,
    CLASSIC_GROUP,
    record(3, offsets::GroupKey::TABLE, offsets::ConsumerGroupMetadata::TABLE, 0),
    record(5, offsets::GroupItemKey::TABLE, offsets::MemberMetadata::TABLE, 0),
    record(6, offsets::GroupKey::TABLE, offsets::TargetAssignmentMetadata::TABLE, 0),
    record(7, offsets::GroupItemKey::TABLE, offsets::TargetAssignment::TABLE, 0),
    record(8, offsets::GroupItemKey::TABLE, offsets::CurrentAssignment::TABLE, 0),
    record(10, offsets::GroupItemKey::TABLE, offsets::ShareMemberMetadata::TABLE, 0),
    record(11, offsets::GroupKey::TABLE, offsets::ShareGroupMetadata::TABLE, 0),
    REGEX,
    record(1000, offsets::SharePartitionKey::TABLE, offsets::SharePartitionState::TABLE, 0),
    record(1001, offsets::ShareUpdateKey::TABLE, offsets::SharePartitionState::TABLE, 0),
];

/// The names of the stored states. Only Kafka writes the last two.
const TRANSACTION_STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

/// Kafka's two tools print the same record differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    Formatter,
    /// Types and versions are strings, and the subscriptions and assignments of consumers are decoded.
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
    let mut walker = Walker { number, style, decodes_members: false };
    let quote = if style == Style::Dump { "\"" } else { "" };
    let mut part = |label: &str, bytes: &Bytes, table: &Table, flexible: Option<i16>| {
        let version = embedded::version(bytes)?;
        let data = walker.embedded(bytes, table, flexible.is_some_and(|first| version >= first))?;
        Ok::<_, WireError>(format!(r#"{{"{label}":{quote}{version}{quote},"data":{data}}}"#))
    };
    let key = part("type", key, &kind.key, None)?;
    Ok((key, value.map(|value| part("version", value, &kind.value, Some(kind.flexible))).transpose()?))
}

struct Walker {
    /// The record's type.
    number: i16,
    style: Style,
    decodes_members: bool,
}

impl Walker {
    fn embedded(&mut self, bytes: &Bytes, table: &Table, flexible: bool) -> Result<String, WireError> {
        let mut from = Reader::new(bytes, embedded::version(bytes)?.max(0), flexible);
        from.int16()?;
        self.structure(&mut from, table)
    }

    fn structure(&mut self, from: &mut Reader<'_>, table: &Table) -> Result<String, WireError> {
        let version = from.version();
        let mut fields = Vec::new();
        for field in table.fields.iter().filter(|it| it.tag.is_none() && it.versions.contains(version)) {
            fields.push((field.name, self.value(from, field.name, field.kind)?));
        }
        let tags = if from.flexible() { from.uvarint()? } else { 0 };
        for _ in 0..tags {
            let tag = from.uvarint()?;
            let end = from.uvarint()? as usize + from.position();
            if let Some(field) = table.fields.iter().find(|it| it.tag == Some(tag)) {
                // A tagged structure is nullable, and starts with a byte that says whether it is present.
                let is_null = matches!(field.kind, Type::Struct(_)) && from.int8()? <= 0;
                let json =
                    if is_null { "null".to_owned() } else { self.value(from, field.name, field.kind)? };
                fields.push((field.name, json));
            }
            while from.position() < end {
                from.int8()?;
            }
        }
        // Kafka declares a transaction's tagged producer ids next to the current one.
        fields.sort_by_key(|(name, _)| !name.ends_with("ProducerId"));
        let members = fields.iter().map(|(name, json)| format!("\"{}\":{json}", self.json_name(table, name)));
        Ok(format!("{{{}}}", members.collect::<Vec<_>>().join(",")))
    }

    /// Tables that several records share do not have Kafka's name for each use.
    fn json_name(&self, table: &Table, name: &str) -> String {
        let name = match name {
            "Group" if self.number > CLASSIC_GROUP.number => "GroupId",
            "Item" if self.number == REGEX.number => "RegularExpression",
            "Item" => "MemberId",
            "Partitions" if table.name == "TransactionTopic" => "PartitionIds",
            name => name,
        };
        name[..1].to_ascii_lowercase() + &name[1..]
    }

    fn value(&mut self, from: &mut Reader<'_>, name: &str, kind: Type) -> Result<String, WireError> {
        let value: Value = match kind {
            Type::Bool => (from.int8()? != 0).into(),
            Type::Int8 if name == "TransactionStatus" => {
                TRANSACTION_STATES.get(from.int8()? as usize).copied().unwrap_or("Unknown").into()
            }
            Type::Int8 => from.int8()?.into(),
            Type::Int16 => from.int16()?.into(),
            Type::Uint16 => from.uint16()?.into(),
            Type::Int32 => from.int32()?.into(),
            Type::Int64 => from.int64()?.into(),
            Type::Float64 => f64::from_bits(from.int64()? as u64).into(),
            Type::Uuid => from.uuid()?.to_string().into(),
            Type::String => {
                let text = from.string()?;
                if name == "ProtocolType" {
                    self.decodes_members =
                        self.style == Style::Dump && text.as_deref() == Some(PROTOCOL_TYPE);
                }
                text.into()
            }
            Type::Bytes | Type::Records => match from.bytes()? {
                Some(bytes) => return Ok(self.bytes(name, &bytes)),
                None => Value::Null,
            },
            Type::Array(element) => return self.array(from, *element),
            Type::Struct(table) => return self.structure(from, table),
        };
        Ok(value.to_string())
    }

    fn bytes(&mut self, name: &str, bytes: &Bytes) -> String {
        let table = [Subscription::TABLE, Assignment::TABLE].into_iter().find(|table| table.name == name);
        let decoded =
            table.filter(|_| self.decodes_members).and_then(|it| self.embedded(bytes, &it, false).ok());
        decoded.unwrap_or_else(|| format!("\"{}\"", STANDARD.encode(bytes)))
    }

    fn array(&mut self, from: &mut Reader<'_>, element: Type) -> Result<String, WireError> {
        let count = if from.flexible() { i64::from(from.uvarint()?) - 1 } else { from.int32()?.into() };
        let items: Vec<String> =
            (0..count).map(|_| self.value(from, "", element)).collect::<Result<_, _>>()?;
        Ok(if count < 0 { "null".to_owned() } else { format!("[{}]", items.join(",")) })
    }
}
