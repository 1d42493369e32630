//! Protobuf. `protox` compiles the schemas, and `prost-reflect` converts between bytes and JSON.

mod bounded;
mod compile;

use std::collections::HashSet;

use prost::Message;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, SerializeOptions};
use serde_json::{Number, Value};

use crate::budget::{BoundedText, Budget};
use crate::error::Error;
use crate::json::Parsed;
use crate::varint;
pub(crate) use compile::compile;

pub(crate) fn decode(message: &MessageDescriptor, bytes: &[u8]) -> Result<String, Error> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false)
        .stringify_64_bit_integers(false);
    let mut serializer = serde_json::Serializer::new(BoundedText::default());
    let decoded = bounded::decode(message, bytes, &mut Budget::default(), 0)?;
    decoded.serialize_with_options(&mut serializer, &options).map_err(Error::invalid)?;
    serializer.into_inner().finish()
}

pub(crate) fn encode(message: &MessageDescriptor, json: Parsed) -> Result<Vec<u8>, Error> {
    let Parsed { mut value, rounded } = json;
    let convert = |value: &Value| DynamicMessage::deserialize(message.clone(), value);
    let converted = convert(&value).map_err(|error| Error::invalid(error).at(message.full_name()))?;
    // Only floating-point fields may take a rounded number, and no integer field takes "NaN" in its place.
    if !rounded.is_empty() {
        replace_with_nan(&mut value, &rounded);
        convert(&value).map_err(|_| {
            Error::invalid("an integer is out of range, or too long to have a fraction or an exponent")
                .at(message.full_name())
        })?;
    }
    Ok(converted.encode_to_vec())
}

fn replace_with_nan(value: &mut Value, numbers: &HashSet<Number>) {
    match value {
        Value::Number(number) if numbers.contains(number) => *value = "NaN".into(),
        Value::Array(items) => items.iter_mut().for_each(|it| replace_with_nan(it, numbers)),
        Value::Object(fields) => fields.values_mut().for_each(|it| replace_with_nan(it, numbers)),
        _ => {}
    }
}

/// Reads which of the file's messages a record holds: a count, then an index for each level of nesting.
/// A count of zero means the first message.
pub(crate) fn read_indexes(file: &FileDescriptor, bytes: &mut &[u8]) -> Result<MessageDescriptor, Error> {
    let missing = || Error::invalid("the record names a message that the schema does not have");
    let mut next = || usize::try_from(varint::read(bytes)?).map_err(|_| missing());
    let count = next()?;
    let mut message = file.messages().nth(if count == 0 { 0 } else { next()? }).ok_or_else(missing)?;
    for _ in 1..count {
        let index = next()?;
        // No record is the entry of a map, so a writer that points at one has not counted them.
        let is_declared = |it: &MessageDescriptor| !it.is_map_entry();
        let child = message.child_messages().nth(index).filter(is_declared);
        message =
            child.or_else(|| message.child_messages().filter(is_declared).nth(index)).ok_or_else(missing)?;
    }
    Ok(message)
}

/// Writes the indexes of the message with this name, whose package is optional, or else of the first.
pub(crate) fn write_indexes(
    file: &FileDescriptor,
    name: Option<&str>,
    out: &mut Vec<u8>,
) -> Result<MessageDescriptor, Error> {
    let find =
        |name: &str| file.parent_pool().get_message_by_name(name).filter(|it| it.parent_file() == *file);
    let message = match name {
        Some(name) => find(name)
            .or_else(|| find(&format!("{}.{name}", file.package_name())))
            .ok_or_else(|| Error::UnknownMessage(name.to_owned()))?,
        None => file.messages().next().ok_or_else(|| Error::invalid("the schema has no message"))?,
    };
    // The path alternates between a field of the descriptor and an index in it.
    let mut indexes: Vec<i32> = message.path().iter().copied().skip(1).step_by(2).collect();
    if indexes == [0] {
        indexes.clear();
    }
    varint::write(indexes.len() as i64, out);
    indexes.into_iter().for_each(|index| varint::write(index.into(), out));
    Ok(message)
}
