//! Turns a Protobuf message into JSON, after checking its depth and its number of values.

use std::collections::BTreeSet;

use prost::Message;
use prost::encoding::{WireType, decode_key};
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, SerializeOptions};

use super::any;
use super::walk::for_each_child;
use super::write::check_proto2_rules;
use crate::budget::{BoundedText, Budget, take};
use crate::decoded::Decoded;
use crate::error::{Error, excerpt};
use crate::varint::read_unsigned;

/// The nesting depth of the outermost message.
const TOP_LEVEL_DEPTH: usize = 1;

/// Decodes `bytes` as a message of the given type. Returns its JSON, with a warning if that omits anything.
pub(crate) fn decode(descriptor: &MessageDescriptor, bytes: &[u8]) -> Result<Decoded, Error> {
    let mut reader = Reader::default();
    let message = reader.read_message(descriptor, bytes, TOP_LEVEL_DEPTH)?;

    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false)
        .stringify_64_bit_integers(false);
    let mut serializer = serde_json::Serializer::new(BoundedText::default());
    message.serialize_with_options(&mut serializer, &options).map_err(Error::invalid)?;

    let mut decoded = Decoded::new("protobuf", any::shorten_empty(serializer.into_inner().finish()?));
    decoded.message = Some(message.descriptor().full_name().to_owned());
    if !reader.warnings.is_empty() {
        decoded.warn(&excerpt(Vec::from_iter(reader.warnings).join("; ")));
    }
    Ok(decoded)
}

/// Whether the bytes decode as this type, and the type declares every top-level field that they contain.
pub(super) fn fits(descriptor: &MessageDescriptor, bytes: &[u8]) -> bool {
    let result = Reader::default().read_message(descriptor, bytes, TOP_LEVEL_DEPTH);
    result.is_ok_and(|message| message.unknown_fields().next().is_none())
}

/// Decodes one message, including the payloads of its `Any` fields, within one budget.
#[derive(Default)]
struct Reader {
    budget: Budget,
    /// Warnings for the user, such as that the JSON leaves out an unknown field or shows NaN as null.
    warnings: BTreeSet<String>,
}

impl Reader {
    /// Checks the bytes against the budget, decodes them, and makes the message ready to be printed as JSON.
    fn read_message(
        &mut self,
        descriptor: &MessageDescriptor,
        bytes: &[u8],
        depth: usize,
    ) -> Result<DynamicMessage, Error> {
        self.budget.spend_bytes(bytes.len())?;
        charge_values(Some(descriptor), &mut &*bytes, &mut self.budget, depth)?;
        let mut message = DynamicMessage::decode(descriptor.clone(), bytes).map_err(Error::invalid)?;
        self.prepare_for_json(&mut message, depth)?;
        Ok(message)
    }

    /// Visits a message and all messages nested in it. It collects their warnings, and rewrites each `Any`.
    fn prepare_for_json(&mut self, message: &mut DynamicMessage, depth: usize) -> Result<(), Error> {
        self.collect_warnings(message);
        match any::unpack(message)? {
            Some(content) => self.rewrite_any(message, content, depth),
            None => for_each_child(message, &mut |child| self.prepare_for_json(child, depth + 1)),
        }
    }

    /// Warns of an unknown field, a broken proto2 rule, or a wrapped float that JSON cannot express. It does not look
    /// at nested messages.
    fn collect_warnings(&mut self, message: &DynamicMessage) {
        let descriptor = message.descriptor();
        if let Some(field) = message.unknown_fields().next() {
            self.warnings.insert(format!(
                "field {} is left out, because {} lacks it",
                field.number(),
                descriptor.name()
            ));
        }
        if let Err(broken) = check_proto2_rules(message) {
            self.warnings.insert(broken.at(descriptor.name()).to_string());
        }
        if let Some(number) = wrapped_float(message).filter(|it| !it.is_finite()) {
            self.warnings.insert(format!("a {} of {number} is shown as null", descriptor.name()));
        }
    }

    /// Replaces the `content` of an `Any` with a form that can be printed.
    ///
    /// The payload is plain bytes that may hold further `Any`s, so the checks of the outer message have not seen
    /// into it. A payload of a known type is therefore read like any message, and encoded again. One of an unknown
    /// type is wrapped, and shown as base64.
    fn rewrite_any(
        &mut self,
        message: &mut DynamicMessage,
        mut content: Any,
        depth: usize,
    ) -> Result<(), Error> {
        match any::payload_type(message.descriptor().parent_pool(), &content.type_url) {
            Some(payload_type) => {
                content.value = self.read_message(&payload_type, &content.value, depth + 1)?.encode_to_vec();
            }
            None => content = any::wrap_unknown(&content, &mut self.warnings),
        }
        any::pack(message, &content)
    }
}

/// Returns the number in a `FloatValue` or `DoubleValue`, or `None` for any other type.
fn wrapped_float(message: &DynamicMessage) -> Option<f64> {
    match message.descriptor().full_name() {
        "google.protobuf.FloatValue" => message.get_field_by_number(1)?.as_f32().map(f64::from),
        "google.protobuf.DoubleValue" => message.get_field_by_number(1)?.as_f64(),
        _ => None,
    }
}

/// Walks to the end of a message or group, and charges its values to the budget. An unknown group has no
/// descriptor.
fn charge_values(
    descriptor: Option<&MessageDescriptor>,
    bytes: &mut &[u8],
    budget: &mut Budget,
    depth: usize,
) -> Result<(), Error> {
    while !bytes.is_empty() {
        budget.spend_values(1, depth)?;
        let (number, wire_type) = decode_key(bytes).map_err(Error::invalid)?;
        let kind = descriptor.and_then(|descriptor| match descriptor.get_field(number) {
            Some(field) => Some(field.kind()),
            None => descriptor.get_extension(number).map(|extension| extension.kind()),
        });

        match wire_type {
            WireType::Varint => _ = read_unsigned(bytes)?,
            WireType::ThirtyTwoBit => _ = take(bytes, 4)?,
            WireType::SixtyFourBit => _ = take(bytes, 8)?,
            WireType::StartGroup => {
                charge_values(kind.as_ref().and_then(Kind::as_message), bytes, budget, depth + 1)?;
            }
            WireType::EndGroup => break,
            WireType::LengthDelimited => {
                let size = read_unsigned(bytes)?;
                let mut content = take(bytes, size)?;
                match kind {
                    Some(Kind::Message(inner)) => {
                        charge_values(Some(&inner), &mut content, budget, depth + 1)?;
                    }
                    Some(kind) => budget.spend_values(packed_count(&kind, content), depth)?,
                    None => {}
                }
            }
        }
    }
    Ok(())
}

/// The number of values in a packed repeated field. Only the last byte of a varint is below 0x80.
fn packed_count(kind: &Kind, content: &[u8]) -> usize {
    match kind.wire_type() {
        WireType::Varint => content.iter().filter(|byte| **byte < 0x80).count(),
        WireType::ThirtyTwoBit => content.len() / 4,
        WireType::SixtyFourBit => content.len() / 8,
        _ => 0,
    }
}
