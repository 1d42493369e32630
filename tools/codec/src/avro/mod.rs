//! Converts between Avro and JSON. `apache-avro` only parses the schemas, and `read` and `write` convert.
//!
//! A record must be walked along its schema to enforce the limits, and that walk is already the conversion.

mod document;
mod link;
mod logical;
mod names;
mod read;
mod union;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use apache_avro::Schema;
use apache_avro::schema::{DecimalSchema, FixedSchema, InnerDecimalSchema, Name, UuidSchema};
use serde_json::{Value, json};

use crate::error::Error;
pub(crate) use document::Document;

/// An Avro type, with the definitions of all the named types that it may refer to.
#[derive(Debug)]
pub(crate) struct AvroType {
    root: Schema,
    names: Arc<HashMap<Name, Schema>>,
}

impl AvroType {
    /// Compiles the top-level type of `main`, which may use the named types of the `others`.
    pub(crate) fn compile(main: &Document, others: &[Document]) -> Result<Self, Error> {
        names::accept_any_name();
        let (root, definitions) = link::link(main, others)?;

        // Make all types the fields of one record, so that they are parsed in order and without recursion.
        // The parser does not support forward references, so each name is first declared as an empty type,
        // which its definition then replaces.
        let declarations: Vec<Value> =
            definitions.iter().map(|it| json!({"type": "fixed", "name": it["name"], "size": 0})).collect();
        let types = declarations.into_iter().chain(definitions).chain([root]);
        let fields = types.enumerate().map(|(index, it)| json!({"name": format!("f{index}"), "type": it}));
        let all =
            json!({"type": "record", "name": "minikafka_references", "fields": Value::from_iter(fields)});

        let mut names = HashMap::new();
        let mut root = Schema::Null;
        if let Schema::Record(all) = Schema::parse(all).map_err(Error::invalid)? {
            for field in all.fields {
                names.extend(defined_name(&field.schema).map(|name| (name.clone(), field.schema.clone())));
                root = field.schema;
            }
        }
        Ok(Self { root, names: Arc::new(names) })
    }

    /// Each named type with its full name, as a type of its own.
    pub(crate) fn named(&self) -> impl Iterator<Item = (String, AvroType)> {
        self.names.keys().map(|name| {
            let root = Schema::Ref { name: name.clone() };
            (name.fullname(None), Self { root, names: Arc::clone(&self.names) })
        })
    }

    /// The type's definition as JSON, for comparing it with another.
    pub(crate) fn definition(&self) -> Option<Value> {
        serde_json::to_value(self.resolve(&self.root).ok()?).ok()
    }

    /// Whether the entire schema is `bytes`. Confluent's serializers then omit the length.
    fn is_bare_bytes(&self) -> bool {
        matches!(self.root, Schema::Bytes)
    }

    /// Follows a reference to its definition. Any other schema is returned as it is.
    fn resolve<'a>(&'a self, schema: &'a Schema) -> Result<&'a Schema, Error> {
        let Schema::Ref { name } = schema else { return Ok(schema) };
        self.names.get(name).ok_or_else(|| Error::invalid(format_args!("the type {name} is not defined")))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn definition(schema: &Value) -> Value {
        let document = Document::parse("test".to_owned(), schema.to_string()).unwrap();
        AvroType::compile(&document, &[]).unwrap().definition().unwrap()
    }

    #[test]
    fn an_unknown_logical_type_does_not_change_a_definition() {
        for plain in [
            json!({"type": "record", "name": "R", "fields": []}),
            json!({"type": "enum", "name": "E", "symbols": ["A"]}),
            json!({"type": "fixed", "name": "F", "size": 4}),
            json!({"type": "array", "items": "int"}),
            json!({"type": "map", "values": "int"}),
        ] {
            let mut annotated = plain.clone();
            annotated["logicalType"] = "custom".into();
            assert_eq!(definition(&annotated), definition(&plain));
        }
    }
}
