//! Reads the records of `__consumer_offsets` and `__transaction_state`, by walking the field tables from
//! which the coordinators' codecs are generated. The web UI and Kafka's tools format the result.

use bytes::Bytes;
use minikafka_wire::table::{Field, Table, Type};
use minikafka_wire::transaction_state::{TransactionKey, TransactionValue};
use minikafka_wire::{Reader, WireError, consumer_offsets as offsets, embedded};
use serde_json::Value;

/// A type of record.
#[derive(Debug)]
pub struct RecordType {
    /// The number that starts the key.
    pub number: i16,
    key: Table,
    value: Table,
    /// The first flexible version of the value.
    flexible: i16,
}

/// Describes a record type by the number in its key, its two tables, and the first flexible version of its
/// value.
const fn record(number: i16, key: Table, value: Table, flexible: i16) -> RecordType {
    RecordType { number, key, value, flexible }
}

const LEGACY_COMMIT: RecordType = RecordType { number: 0, ..COMMIT };
const COMMIT: RecordType = record(1, offsets::OffsetKey::TABLE, offsets::OffsetCommit::TABLE, 4);
pub const CLASSIC_GROUP: RecordType = record(2, offsets::GroupKey::TABLE, offsets::GroupMetadata::TABLE, 4);
pub const REGEX: RecordType = record(16, offsets::GroupItemKey::TABLE, offsets::ResolvedRegex::TABLE, 0);

pub const COMMITS: &[RecordType] = &[LEGACY_COMMIT, COMMIT];
pub const CLASSIC_GROUPS: &[RecordType] = &[CLASSIC_GROUP];
pub const TRANSACTIONS: &[RecordType] = &[record(0, TransactionKey::TABLE, TransactionValue::TABLE, 1)];
pub const CONSUMER_OFFSETS: &[RecordType] = &[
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

/// The names of the transaction states, by their stored number. Only Kafka writes the last two.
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

/// A key, a value or a structure nested in one.
#[derive(Debug)]
pub struct Structure {
    /// The name of its table.
    pub name: &'static str,
    /// The fields that are present, in the order of the bytes.
    pub fields: Vec<(&'static Field, FieldValue)>,
}

#[derive(Debug)]
pub enum FieldValue {
    /// A number, string, boolean or null.
    Plain(Value),
    Bytes(Bytes),
    Array(Vec<FieldValue>),
    Structure(Structure),
}

impl RecordType {
    pub fn name(&self) -> &'static str {
        self.value.name
    }

    pub fn read_key(&self, bytes: &Bytes) -> Result<Structure, WireError> {
        read_versioned(bytes, &self.key, false)
    }

    pub fn read_value(&self, bytes: &Bytes) -> Result<Structure, WireError> {
        read_versioned(bytes, &self.value, embedded::version(bytes)? >= self.flexible)
    }
}

/// Reads a structure that starts with its version.
pub fn read_versioned(bytes: &Bytes, table: &Table, flexible: bool) -> Result<Structure, WireError> {
    let mut from = Reader::new(bytes, embedded::version(bytes)?.max(0), flexible);
    from.int16()?;
    read_structure(&mut from, table)
}

/// Reads the fields of the reader's version in their order, and then the tagged ones.
fn read_structure(from: &mut Reader<'_>, table: &Table) -> Result<Structure, WireError> {
    let version = from.version();
    let declared = || table.fields.iter().filter(|it| it.versions.contains(version));
    let mut fields = Vec::new();
    for field in declared().filter(|it| it.tag.is_none()) {
        fields.push((field, read_field(from, field)?));
    }

    let tags = if from.flexible() { from.uvarint()? } else { 0 };
    for _ in 0..tags {
        let tag = from.uvarint()?;
        let end = from.uvarint()? as usize + from.position();
        if let Some(field) = declared().find(|it| it.tag == Some(tag)) {
            fields.push((field, read_field(from, field)?));
        }
        // Skips an unknown tag, or the unread rest of a known one.
        while from.position() < end {
            from.int8()?;
        }
    }
    Ok(Structure { name: table.name, fields })
}

fn read_field(from: &mut Reader<'_>, field: &Field) -> Result<FieldValue, WireError> {
    if field.name == "TransactionStatus" {
        let state = TRANSACTION_STATES.get(from.int8()? as usize).copied().unwrap_or("Unknown");
        return Ok(FieldValue::Plain(state.into()));
    }
    let has_presence_byte = matches!(field.kind, Type::Struct(_)) && field.nullable.contains(from.version());
    if has_presence_byte && from.int8()? <= 0 {
        return Ok(FieldValue::Plain(Value::Null));
    }
    read_value(from, field.kind)
}

fn read_value(from: &mut Reader<'_>, kind: Type) -> Result<FieldValue, WireError> {
    Ok(FieldValue::Plain(match kind {
        Type::Bool => (from.int8()? != 0).into(),
        Type::Int8 => from.int8()?.into(),
        Type::Int16 => from.int16()?.into(),
        Type::Uint16 => from.uint16()?.into(),
        Type::Int32 => from.int32()?.into(),
        Type::Int64 => from.int64()?.into(),
        Type::Float64 => f64::from_bits(from.int64()?.cast_unsigned()).into(),
        Type::Uuid => from.uuid()?.to_string().into(),
        Type::String => from.string()?.into(),
        Type::Bytes | Type::Records => match from.bytes()? {
            Some(bytes) => return Ok(FieldValue::Bytes(bytes)),
            None => Value::Null,
        },
        Type::Array(element) => return read_array(from, *element),
        Type::Struct(table) => return read_structure(from, table).map(FieldValue::Structure),
    }))
}

fn read_array(from: &mut Reader<'_>, element: Type) -> Result<FieldValue, WireError> {
    // A flexible version stores the count plus one. Either way, a negative count means null.
    let count = if from.flexible() { i64::from(from.uvarint()?) - 1 } else { from.int32()?.into() };
    if count < 0 {
        return Ok(FieldValue::Plain(Value::Null));
    }
    (0..count).map(|_| read_value(from, element)).collect::<Result<_, _>>().map(FieldValue::Array)
}
