//! Avro. `apache-avro` parses the schemas, and `read` and `write` go directly between bytes and JSON.
//!
//! A record must be walked along its schema to enforce the limits, and that walk is already the conversion.

mod logical;
mod read;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use apache_avro::Schema;
use apache_avro::schema::{DecimalSchema, FixedSchema, InnerDecimalSchema, Name, UuidSchema};
use serde_json::{Value, json};

use crate::budget::check_name;
use crate::error::Error;

/// The attribute to which [`simplify`] moves a field's default.
const DEFAULT: &str = "minikafka.default";

#[derive(Debug)]
pub(crate) struct AvroType {
    root: Schema,
    names: Arc<HashMap<Name, Schema>>,
}

impl AvroType {
    /// Each of the `references` may use those before it.
    pub(crate) fn compile(text: &str, references: &[String]) -> Result<Self, Error> {
        // As fields of one record, they are parsed in order. The parser's own lists recurse into each reference.
        let mut fields = Vec::new();
        for (index, text) in references.iter().map(String::as_str).chain([text]).enumerate() {
            let mut schema = crate::json::parse(text.as_bytes())?.value;
            simplify(&mut schema)?;
            fields.push(json!({"name": format!("f{index}"), "type": schema}));
        }
        let all = json!({"type": "record", "name": "minikafka_references", "fields": fields});
        let mut names = HashMap::new();
        let mut root = Schema::Null;
        if let Schema::Record(all) = Schema::parse(&all).map_err(Error::invalid)? {
            for field in all.fields {
                collect_names(&field.schema, &mut names);
                root = field.schema;
            }
        }
        Ok(Self { root, names: Arc::new(names) })
    }

    pub(crate) fn named(&self) -> impl Iterator<Item = (String, AvroType)> {
        self.names.keys().map(|name| {
            let root = Schema::Ref { name: name.clone() };
            (name.fullname(None), Self { root, names: Arc::clone(&self.names) })
        })
    }

    pub(crate) fn definition(&self) -> Option<&Schema> {
        self.resolve(&self.root).ok()
    }

    /// Confluent's serializers omit the length if the entire schema is `bytes`.
    fn is_bare_bytes(&self) -> bool {
        matches!(self.root, Schema::Bytes)
    }

    fn resolve<'a>(&'a self, schema: &'a Schema) -> Result<&'a Schema, Error> {
        let Schema::Ref { name } = schema else { return Ok(schema) };
        self.names.get(name).ok_or_else(|| Error::invalid(format_args!("the type {name} is not defined")))
    }
}

/// Hides what the parser handles without bounds: it expands defaults, and copies a type for each alias.
fn simplify(schema: &mut Value) -> Result<(), Error> {
    match schema {
        Value::Array(items) => items.iter_mut().try_for_each(simplify),
        Value::Object(object) => {
            object.remove("aliases");
            if let Some(default) = object.remove("default") {
                object.insert(DEFAULT.to_owned(), default);
            }
            object.iter_mut().try_for_each(|(key, value)| match key.as_str() {
                "type" | "fields" | "items" | "values" => simplify(value),
                "name" | "namespace" => check_name(value.as_str().map_or(0, str::len)),
                _ => Ok(()),
            })
        }
        _ => Ok(()),
    }
}

/// The `fixed` that stores a type, if any.
fn fixed(schema: &Schema) -> Option<&FixedSchema> {
    match schema {
        Schema::Fixed(fixed)
        | Schema::Duration(fixed)
        | Schema::Uuid(UuidSchema::Fixed(fixed))
        | Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Fixed(fixed), .. }) => Some(fixed),
        _ => None,
    }
}

fn defined_name(schema: &Schema) -> Option<&Name> {
    match schema {
        Schema::Record(record) => Some(&record.name),
        Schema::Enum(symbols) => Some(&symbols.name),
        other => fixed(other).map(|it| &it.name),
    }
}

fn collect_names(schema: &Schema, names: &mut HashMap<Name, Schema>) {
    names.extend(defined_name(schema).map(|name| (name.clone(), schema.clone())));
    match schema {
        Schema::Record(record) => record.fields.iter().for_each(|it| collect_names(&it.schema, names)),
        Schema::Union(union) => union.variants().iter().for_each(|it| collect_names(it, names)),
        Schema::Array(array) => collect_names(&array.items, names),
        Schema::Map(map) => collect_names(&map.types, names),
        _ => {}
    }
}
