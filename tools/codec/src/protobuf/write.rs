//! Turns JSON into a Protobuf message, and refuses the input that Google's libraries refuse.

use std::collections::HashSet;

use prost::Message;
use prost_reflect::prost_types::Any;
use prost_reflect::{Cardinality, DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Syntax};
use serde_json::{Number, Value};

use super::walk::for_each_child;
use super::{any, input};
use crate::budget::SMALL_RECORD_BYTES;
use crate::error::Error;
use crate::json::Parsed;

/// Encodes a JSON value as a message of the type `descriptor`.
pub(crate) fn encode(descriptor: &MessageDescriptor, json: Parsed) -> Result<Vec<u8>, Error> {
    let Parsed { mut value, rounded } = json;
    input::adapt(&Kind::Message(descriptor.clone()), &mut value);
    let mut message = convert(descriptor, &value).map_err(|error| error.at(descriptor.full_name()))?;

    // Only floating-point fields may take a number that lost digits in parsing. Each such number is replaced
    // with "NaN", and the value is converted again. That fails if one of the numbers is in an integer field.
    if !rounded.is_empty() {
        replace_with_nan(&mut value, &rounded);
        convert(descriptor, &value).map_err(|_| {
            Error::invalid("an integer is out of range, or too long to have a fraction or an exponent")
                .at(descriptor.full_name())
        })?;
    }

    check_and_unwrap(&mut message)?;
    // `encode_to_vec` would walk the fields once more, for the length.
    let mut bytes = Vec::with_capacity(SMALL_RECORD_BYTES);
    message.encode_raw(&mut bytes);
    Ok(bytes)
}

/// Builds a message from JSON. An error names the path of its field.
fn convert(descriptor: &MessageDescriptor, value: &Value) -> Result<DynamicMessage, Error> {
    DynamicMessage::deserialize(descriptor.clone(), value).map_err(|error| {
        // Tracking the path copies the name of every field, so only a value that has failed pays for it.
        let mut track = serde_path_to_error::Track::new();
        let tracking = serde_path_to_error::Deserializer::new(value, &mut track);
        let _ = DynamicMessage::deserialize(descriptor.clone(), tracking);
        match track.path().to_string().as_str() {
            "." => Error::invalid(error),
            path => Error::invalid(error).in_field(path),
        }
    })
}

/// Checks each message, also within an `Any`, and unwraps the payloads of unknown types.
///
/// An `Any` of an unknown type is shown in JSON as a `minikafka.Unknown` that holds its URL and its bytes (see
/// [`any::wrap_unknown`]). Unwrapping restores the original `Any`, so that such JSON can be produced again.
fn check_and_unwrap(message: &mut DynamicMessage) -> Result<(), Error> {
    let descriptor = message.descriptor();
    let Some(mut content) = any::unpack(message)? else {
        check_proto2_rules(message).map_err(|error| error.at(descriptor.full_name()))?;
        return for_each_child(message, &mut check_and_unwrap);
    };

    if content.type_url == any::UNKNOWN_URL {
        content = Any::decode(&content.value[..]).map_err(Error::invalid)?;
    } else if let Some(payload_type) = any::payload_type(descriptor.parent_pool(), &content.type_url) {
        let mut payload = DynamicMessage::decode(payload_type, &content.value[..]).map_err(Error::invalid)?;
        check_and_unwrap(&mut payload)?;
        content.value = payload.encode_to_vec();
    }
    any::pack(message, &content)
}

/// Checks that the message has its required fields, and only declared values in proto2 enums. It does not
/// look at nested messages.
pub(super) fn check_proto2_rules(message: &DynamicMessage) -> Result<(), Error> {
    for field in message.descriptor().fields() {
        if field.cardinality() == Cardinality::Required && !message.has_field(&field) {
            return Err(Error::invalid("it is required, but missing").in_field(field.name()));
        }
        if let kind @ (Kind::Enum(_) | Kind::Message(_)) = field.kind()
            && message.has_field(&field)
        {
            check_closed_enums(&kind, &message.get_field(&field))
                .map_err(|error| error.in_field(field.name()))?;
        }
    }
    Ok(())
}

/// Refuses a number that its proto2 enum lacks, because a reader would drop it.
fn check_closed_enums(kind: &Kind, value: &prost_reflect::Value) -> Result<(), Error> {
    use prost_reflect::Value::{EnumNumber, List, Map};
    match (kind, value) {
        (_, List(items)) => items.iter().try_for_each(|item| check_closed_enums(kind, item)),
        (Kind::Message(entry), Map(items)) => items
            .values()
            .try_for_each(|item| check_closed_enums(&entry.map_entry_value_field().kind(), item)),
        (Kind::Enum(enum_type), EnumNumber(number))
            if enum_type.parent_file().syntax() == Syntax::Proto2
                && enum_type.get_value(*number).is_none() =>
        {
            Err(Error::invalid(format_args!("{} has no value {number}", enum_type.full_name())))
        }
        _ => Ok(()),
    }
}

fn replace_with_nan(value: &mut Value, numbers: &HashSet<Number>) {
    match value {
        Value::Number(number) if numbers.contains(number) => *value = "NaN".into(),
        Value::Array(items) => items.iter_mut().for_each(|it| replace_with_nan(it, numbers)),
        Value::Object(fields) => fields.values_mut().for_each(|it| replace_with_nan(it, numbers)),
        _ => {}
    }
}
