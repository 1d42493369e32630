//! Decodes a message after checking its depth and its number of values.

use prost::encoding::{WireType, decode_key};
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};

use crate::budget::{Budget, take};
use crate::error::Error;
use crate::varint::read_unsigned;

pub(super) fn decode(
    message: &MessageDescriptor,
    bytes: &[u8],
    budget: &mut Budget,
    depth: usize,
) -> Result<DynamicMessage, Error> {
    budget.spend_bytes(bytes.len())?;
    measure(Some(message), &mut &*bytes, budget, depth + 1)?;
    let decoded = DynamicMessage::decode(message.clone(), bytes).map_err(Error::invalid)?;
    measure_any(&decoded, budget, depth + 1)?;
    Ok(decoded)
}

/// Walks to the end of a message or group. An unknown group has no descriptor.
fn measure(
    message: Option<&MessageDescriptor>,
    bytes: &mut &[u8],
    budget: &mut Budget,
    depth: usize,
) -> Result<(), Error> {
    while !bytes.is_empty() {
        budget.spend_values(1, depth)?;
        let (number, wire_type) = decode_key(bytes).map_err(Error::invalid)?;
        let kind = message.and_then(|message| match message.get_field(number) {
            Some(field) => Some(field.kind()),
            None => message.get_extension(number).map(|it| it.kind()),
        });
        match wire_type {
            WireType::Varint => _ = read_unsigned(bytes)?,
            WireType::ThirtyTwoBit => _ = take(bytes, 4)?,
            WireType::SixtyFourBit => _ = take(bytes, 8)?,
            WireType::StartGroup => {
                measure(kind.as_ref().and_then(Kind::as_message), bytes, budget, depth + 1)?;
            }
            WireType::EndGroup => break,
            WireType::LengthDelimited => {
                let size = read_unsigned(bytes)?;
                let mut content = take(bytes, size)?;
                match kind {
                    Some(Kind::Message(inner)) => measure(Some(&inner), &mut content, budget, depth + 1)?,
                    Some(kind) => budget.spend_values(packed_count(&kind, content), depth)?,
                    None => {}
                }
            }
        }
    }
    Ok(())
}

fn packed_count(kind: &Kind, content: &[u8]) -> usize {
    match kind.wire_type() {
        WireType::Varint => content.iter().filter(|byte| **byte < 0x80).count(),
        WireType::ThirtyTwoBit => content.len() / 4,
        WireType::SixtyFourBit => content.len() / 8,
        _ => 0,
    }
}

/// An `Any` holds plain bytes until it is printed, and those can hold the next `Any`.
fn measure_any(message: &DynamicMessage, budget: &mut Budget, depth: usize) -> Result<(), Error> {
    let descriptor = message.descriptor();
    if descriptor.full_name() == "google.protobuf.Any" {
        let any: Any = message.transcode_to().map_err(Error::invalid)?;
        let name = any.type_url.rsplit('/').next().unwrap_or_default();
        let inner = descriptor.parent_pool().get_message_by_name(name).ok_or_else(|| {
            Error::invalid(format_args!("an Any holds {name:?}, which the schema does not import"))
        })?;
        return decode(&inner, &any.value, budget, depth).map(drop);
    }
    let mut visit =
        |value: &Value| value.as_message().map_or(Ok(()), |it| measure_any(it, budget, depth + 1));
    let mut values = message.fields().map(|(_, it)| it).chain(message.extensions().map(|(_, it)| it));
    values.try_for_each(|value| match value {
        Value::List(items) => items.iter().try_for_each(&mut visit),
        Value::Map(items) => items.values().try_for_each(&mut visit),
        single => visit(single),
    })
}
