//! Splits the text of an Avro schema into its named types, so that they can be used in any order and from any file.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::budget::check_name;
use crate::error::Error;

/// A field's `default` is renamed to this attribute, because `apache-avro` would expand it without a limit.
pub(super) const DEFAULT: &str = "minikafka.default";
/// The attributes that affect a value. Definitions that differ only in the rest, such as `doc`, are equal.
const ATTRIBUTES: [&str; 9] =
    ["type", "fields", "items", "values", "symbols", "size", "logicalType", "precision", "scale"];

/// One file, or one schema of a registry.
#[derive(Debug)]
pub(crate) struct Document {
    /// How errors refer to this document, such as a file's path.
    pub(super) origin: String,
    /// The top-level schema, with each definition replaced by its name.
    pub(super) root: Value,
    /// The named types, by full name. A definition that was nested in another is replaced there by its
    /// [`absolute`] name.
    pub(super) definitions: BTreeMap<String, Value>,
}

impl Document {
    /// Parses the JSON text of a schema, and takes out its named types. Comments are allowed, as in Avro for
    /// Java.
    pub(crate) fn parse(origin: String, mut text: String) -> Result<Self, Error> {
        json_strip_comments::strip(&mut text).map_err(|error| Error::invalid(error).at("invalid JSON"))?;
        let mut root = crate::json::parse(text.as_bytes())?.value;

        let mut definitions = BTreeMap::new();
        extract_definitions(&mut root, "", &mut definitions)?;
        Ok(Self { origin, root, definitions })
    }
}

/// Moves every named type within `schema` to `definitions`, and leaves its absolute name in its place.
fn extract_definitions(
    schema: &mut Value,
    namespace: &str,
    definitions: &mut BTreeMap<String, Value>,
) -> Result<(), Error> {
    let name = match schema.as_object_mut() {
        Some(object) => normalize(object, namespace)?,
        None => None,
    };
    let inner_namespace = name.as_deref().map_or(namespace, namespace_of);
    for inner in inner_schemas(schema) {
        extract_definitions(inner, inner_namespace, definitions)?;
    }

    let Some(name) = name else { return Ok(()) };
    let definition = std::mem::replace(schema, absolute(&name).into());
    if definitions.get(&name).is_some_and(|earlier| *earlier != definition) {
        return Err(Error::invalid(format_args!("it has two different definitions of {name}")));
    }
    definitions.insert(name, definition);
    Ok(())
}

/// Reduces a type to its [`ATTRIBUTES`]. Returns the full name that it defines, if any.
fn normalize(object: &mut Map<String, Value>, enclosing_namespace: &str) -> Result<Option<String>, Error> {
    // A logical type may be wrapped around the definition of its `fixed`.
    if let Some(Value::Object(inner)) = object.get("type")
        && inner.get("type").is_some_and(|it| it == "fixed")
    {
        let inner = inner.clone();
        object.remove("namespace");
        object.extend(inner);
    }

    let text = |key: &str| object.get(key).and_then(Value::as_str);
    let is_error = text("type") == Some("error") && object.contains_key("fields");
    let is_named = is_error || matches!(text("type"), Some("record" | "enum" | "fixed"));
    let name = match text("name") {
        Some(name) if is_named => {
            let namespace = text("namespace").unwrap_or(enclosing_namespace);
            check_name(name.len().max(namespace.len()))?;
            Some(full_name(name, namespace))
        }
        _ => None,
    };

    // Avro ignores an unknown logical type, but `apache-avro` would keep it on these types.
    let ignores_logical_type = match text("type") {
        Some("fixed") => !matches!(text("logicalType"), Some("decimal" | "duration" | "uuid")),
        Some("array" | "map") => true,
        _ => is_named,
    };
    if ignores_logical_type {
        object.remove("logicalType");
    }

    object.retain(|key, _| ATTRIBUTES.contains(&key.as_str()));
    if let Some(name) = &name {
        object.insert("name".to_owned(), absolute(name).into());
    }
    if is_error {
        object.insert("type".to_owned(), "record".into());
    }

    for field in object.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten() {
        let field = field.as_object_mut().ok_or_else(|| Error::invalid("a field is not an object"))?;
        check_name(field.get("name").and_then(Value::as_str).map_or(0, str::len))?;
        let default = field.remove("default");
        field.retain(|key, _| key == "name" || key == "type");
        field.extend(default.map(|value| (DEFAULT.to_owned(), value)));
    }
    Ok(name)
}

/// The schemas directly within this one: branches, items, values or the types of fields.
pub(super) fn inner_schemas(schema: &mut Value) -> Vec<&mut Value> {
    let kind = schema.get("type").and_then(Value::as_str).map(str::to_owned);
    match (schema, kind.as_deref()) {
        (Value::Array(branches), _) => branches.iter_mut().collect(),
        (record, Some("record")) => {
            let fields = record.get_mut("fields").and_then(Value::as_array_mut);
            fields.into_iter().flatten().filter_map(|field| field.get_mut("type")).collect()
        }
        (array, Some("array")) => Vec::from_iter(array.get_mut("items")),
        (map, Some("map")) => Vec::from_iter(map.get_mut("values")),
        (_, Some("enum" | "fixed")) => Vec::new(),
        (wrapper, _) => Vec::from_iter(wrapper.get_mut("type")),
    }
}

/// Qualifies `name` with `namespace`, unless it has a dot and so is a full name already.
pub(super) fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

pub(super) fn namespace_of(full_name: &str) -> &str {
    full_name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
}

/// Spells a full name so that it means the same in every namespace: `Item` becomes `.Item`, and `a.B` stays.
pub(super) fn absolute(full_name: &str) -> String {
    if full_name.contains('.') { full_name.to_owned() } else { format!(".{full_name}") }
}
