//! Rewrites the valid JSON that prost-reflect would refuse or round wrongly.

use prost_reflect::{Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use super::any::{ANY, UNKNOWN_URL, payload_type};

/// Rewrites `json`, a value of the type `kind`, and all values within it.
pub(super) fn adapt(kind: &Kind, json: &mut Value) {
    let name = kind.as_message().map(MessageDescriptor::full_name);
    let is_float = *kind == Kind::Float || name == Some("google.protobuf.FloatValue");
    match (kind, &mut *json) {
        // A float becomes a string. As a number it would pass through a double, which puts the largest
        // float out of range.
        (_, Value::Number(number)) if is_float && number.to_string().parse().is_ok_and(f32::is_finite) => {
            *json = number.to_string().into();
        }
        (Kind::Message(any), Value::Object(object)) if name == Some(ANY) => adapt_any(any, object),
        (Kind::Message(message), Value::Object(object)) => adapt_fields(message, object),
        _ => {}
    }
}

/// Rewrites the payload of an `Any`. An empty object becomes an empty `minikafka.Unknown`.
fn adapt_any(any: &MessageDescriptor, object: &mut Map<String, Value>) {
    if object.is_empty() {
        object.insert("@type".to_owned(), UNKNOWN_URL.into());
    }
    let type_url = object.get("@type").and_then(Value::as_str).unwrap_or_default();
    let Some(payload) = payload_type(any.parent_pool(), type_url) else { return };

    // Google's libraries disagree on whether an `Empty` has a value.
    if matches!(payload.full_name(), ANY | "google.protobuf.Empty") {
        adapt(&Kind::Message(payload), object.entry("value").or_insert_with(|| json!({})));
    } else {
        adapt_fields(&payload, object);
    }
}

fn adapt_fields(message: &MessageDescriptor, object: &mut Map<String, Value>) {
    for (name, value) in object.iter_mut().filter(|(_, value)| !value.is_string()) {
        let field = message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name));
        let Some(field) = field else { continue };
        match (field.kind(), value) {
            (Kind::Message(entry), Value::Object(map)) if field.is_map() => {
                map.values_mut().for_each(|item| adapt(&entry.map_entry_value_field().kind(), item));
            }
            (kind, Value::Array(items)) => items.iter_mut().for_each(|item| adapt(&kind, item)),
            (kind, single) => adapt(&kind, single),
        }
    }
}
