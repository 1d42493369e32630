//! Turns the records of `__consumer_offsets` and `__transaction_state` into JSON.

use bytes::Bytes;
use minikafka_model::batch::Record;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_wire::consumer_offsets::{
    ConsumerGroupMetadata, CurrentAssignment, GroupItemKey, GroupKey, GroupMetadata, MemberMetadata,
    OffsetCommit, OffsetKey, ResolvedRegex, ShareGroupMetadata, ShareMemberMetadata, SharePartitionKey,
    SharePartitionState, ShareUpdateKey, TargetAssignment, TargetAssignmentMetadata,
};
use minikafka_wire::table::{Table, Type};
use minikafka_wire::transaction_state::{TransactionKey, TransactionValue};
use minikafka_wire::{Reader, embedded};
use serde_json::{Map, Value, json};

pub(crate) const TRANSACTION_TOPIC: &str = "__transaction_state";

/// Kafka's names of the values of `TransactionStatus`.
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

pub(super) fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTION_TOPIC
}

/// The layouts of a record type's key and value, and the value's first flexible version.
fn layouts(topic: &str, kind: i16) -> Option<(Table, Table, i16)> {
    Some(match (topic, kind) {
        (TRANSACTION_TOPIC, 0) => (TransactionKey::TABLE, TransactionValue::TABLE, 1),
        (OFFSETS_TOPIC, 0 | 1) => (OffsetKey::TABLE, OffsetCommit::TABLE, 4),
        (OFFSETS_TOPIC, 2) => (GroupKey::TABLE, GroupMetadata::TABLE, 4),
        (OFFSETS_TOPIC, 3) => (GroupKey::TABLE, ConsumerGroupMetadata::TABLE, 0),
        (OFFSETS_TOPIC, 5) => (GroupItemKey::TABLE, MemberMetadata::TABLE, 0),
        (OFFSETS_TOPIC, 6) => (GroupKey::TABLE, TargetAssignmentMetadata::TABLE, 0),
        (OFFSETS_TOPIC, 7) => (GroupItemKey::TABLE, TargetAssignment::TABLE, 0),
        (OFFSETS_TOPIC, 8) => (GroupItemKey::TABLE, CurrentAssignment::TABLE, 0),
        (OFFSETS_TOPIC, 10) => (GroupItemKey::TABLE, ShareMemberMetadata::TABLE, 0),
        (OFFSETS_TOPIC, 11) => (GroupKey::TABLE, ShareGroupMetadata::TABLE, 0),
        (OFFSETS_TOPIC, 1000) => (SharePartitionKey::TABLE, SharePartitionState::TABLE, 0),
        (OFFSETS_TOPIC, 1001) => (ShareUpdateKey::TABLE, SharePartitionState::TABLE, 0),
        (OFFSETS_TOPIC, 16) => (GroupItemKey::TABLE, ResolvedRegex::TABLE, 0),
        _ => return None,
    })
}

/// Replaces the key and the value with JSON. Returns false and leaves them if they are of an unknown kind.
pub(super) fn decode(topic: &str, record: &mut Record) -> bool {
    let decoded = || {
        let key = record.key.as_ref()?;
        let (key_layout, value_layout, flexible_from) = layouts(topic, embedded::version(key).ok()?)?;
        let mut key = read(key, &key_layout, i16::MAX)?;
        key["type"] = json!(value_layout.name);
        let Some(value) = &record.value else { return Some((key, None)) };
        let mut value = read(value, &value_layout, flexible_from)?;
        if let Some(status) = value.get_mut("status") {
            *status = json!(TRANSACTION_STATES.get(status.as_u64()? as usize)?);
        }
        Some((key, Some(value)))
    };
    let Some((key, value)) = decoded() else { return false };
    (record.key, record.value) = (Some(key.to_string().into()), value.map(|it| it.to_string().into()));
    true
}

fn read(bytes: &Bytes, layout: &Table, flexible_from: i16) -> Option<Value> {
    let (version, body) = (embedded::version(bytes).ok()?, bytes.slice(2..));
    read_struct(&mut Reader::new(&body, version, version >= flexible_from), layout)
}

fn read_struct(from: &mut Reader, layout: &Table) -> Option<Value> {
    let (version, mut object) = (from.version(), Map::new());
    let fields = || layout.fields.iter().filter(|it| it.versions.contains(version));
    for field in fields().filter(|it| it.tag.is_none()) {
        object.insert(
            field.rust_name.to_owned(),
            read_value(from, field.kind, field.nullable.contains(version))?,
        );
    }
    for _ in 0..if from.flexible() { from.uvarint().ok()? } else { 0 } {
        let (tag, size) = (from.uvarint().ok()?, from.uvarint().ok()?);
        let end = from.position() + size as usize;
        if let Some(field) = fields().find(|it| it.tag == Some(tag)) {
            let value = read_value(from, field.kind, field.nullable.contains(version))?;
            object.insert(field.rust_name.to_owned(), value);
        }
        while from.position() < end {
            from.int8().ok()?;
        }
    }
    Some(object.into())
}

fn read_value(from: &mut Reader, kind: Type, nullable: bool) -> Option<Value> {
    Some(match kind {
        Type::Bool => json!(from.int8().ok()? != 0),
        Type::Int8 => json!(from.int8().ok()?),
        Type::Int16 => json!(from.int16().ok()?),
        Type::Uint16 => json!(from.uint16().ok()?),
        Type::Int32 => json!(from.int32().ok()?),
        Type::Int64 => json!(from.int64().ok()?),
        Type::Float64 => json!(f64::from_bits(from.int64().ok()?.cast_unsigned())),
        Type::Uuid => json!(from.uuid().ok()?.to_string()),
        Type::String => json!(from.string().ok()?),
        Type::Bytes | Type::Records => json!(from.bytes().ok()?.map(|it| it.escape_ascii().to_string())),
        Type::Struct(_) if nullable && from.int8().ok()? < 0 => Value::Null,
        Type::Struct(layout) => read_struct(from, layout)?,
        Type::Array(item) => {
            let count =
                if from.flexible() { i64::from(from.uvarint().ok()?) - 1 } else { from.int32().ok()?.into() };
            if count < 0 {
                Value::Null
            } else {
                (0..count).map(|_| read_value(from, *item, false)).collect::<Option<_>>()?
            }
        }
    })
}
