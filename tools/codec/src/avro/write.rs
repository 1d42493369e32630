//! Turns JSON into Avro's binary encoding. It accepts what `read` prints, and also Avro's own JSON for unions.

use std::collections::HashSet;

use apache_avro::Schema;
use apache_avro::schema::{RecordSchema, UuidSchema};
use serde_json::{Map, Number, Value};

use super::logical::{Temporal, parse_bytes};
use super::{AvroType, DEFAULT, defined_name, fixed};
use crate::budget::Budget;
use crate::error::Error;
use crate::json::Parsed;
use crate::varint;

impl AvroType {
    pub(crate) fn encode(&self, Parsed { value, rounded }: &Parsed) -> Result<Vec<u8>, Error> {
        let mut writer =
            Writer { avro: self, rounded, out: Vec::new(), budget: Budget::default(), in_default: false };
        writer.value(&self.root, value, 0)?;
        Ok(writer.out)
    }
}

struct Writer<'a> {
    avro: &'a AvroType,
    rounded: &'a HashSet<Number>,
    out: Vec<u8>,
    /// Also counts the branches of unions that were tried in vain.
    budget: Budget,
    /// A schema gives the default of a decimal or a binary UUID as plain bytes.
    in_default: bool,
}

impl Writer<'_> {
    fn value(&mut self, schema: &Schema, value: &Value, depth: usize) -> Result<(), Error> {
        self.budget.spend_values(1, depth)?;
        match (self.avro.resolve(schema)?, value) {
            (Schema::Union(union), _) => self.union(union.variants(), value, depth)?,
            (Schema::Record(record), Value::Object(object)) => self.record(record, object, depth + 1)?,
            (Schema::Array(array), Value::Array(items)) => {
                self.block(items.iter(), |writer, item| writer.value(&array.items, item, depth + 1))?;
            }
            (Schema::Map(map), Value::Object(object)) => {
                self.block(object.iter(), |writer, (key, item)| {
                    writer.budget.spend_bytes(key.len())?;
                    writer.sized(key.as_bytes());
                    writer.value(&map.types, item, depth + 1)
                })?;
            }
            (Schema::Null, Value::Null) => {}
            (other @ (Schema::Null | Schema::Record(_) | Schema::Array(_) | Schema::Map(_)), _) => {
                return Err(mismatch(other, value));
            }
            (other, _) => {
                let padding = fixed(other).map_or(0, |it| it.size);
                self.budget.spend_bytes(value.as_str().map_or(0, str::len).max(padding))?;
                self.simple(other, value).ok_or_else(|| mismatch(other, value))?;
            }
        }
        Ok(())
    }

    fn record(
        &mut self,
        record: &RecordSchema,
        object: &Map<String, Value>,
        depth: usize,
    ) -> Result<(), Error> {
        if let Some(unknown) = object.keys().find(|it| !record.lookup.contains_key(*it)) {
            return Err(Error::invalid(format_args!("{} has no field \"{unknown:.80}\"", record.name)));
        }
        let in_default = self.in_default;
        for field in &record.fields {
            let given = object.get(&field.name);
            self.in_default |= given.is_none();
            let written = match given.or_else(|| field.custom_attributes.get(DEFAULT)) {
                Some(value) => self.value(&field.schema, value, depth),
                None => Err(Error::invalid("it is missing, and has no default")),
            };
            self.in_default = in_default;
            written.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    /// Writes the first branch that fits the value, or else the one that `{"TYPE": value}` names.
    fn union(&mut self, branches: &[Schema], value: &Value, depth: usize) -> Result<(), Error> {
        let mut candidates: Vec<_> = (0..).zip(branches).map(|(index, it)| (index, it, value)).collect();
        // These would take a value that a later branch keeps better.
        candidates.sort_by_key(|(_, branch, _)| match branch {
            _ if self.in_default => 0,
            Schema::Float => 2,
            Schema::Double | Schema::Bytes => 1,
            _ => 0,
        });
        if let Some((name, inner)) =
            value.as_object().filter(|it| it.len() == 1).and_then(|it| it.iter().next())
        {
            let named = (0..).zip(branches).find(|(_, it)| type_name(it) == *name);
            candidates.extend(named.map(|(index, it)| (index, it, inner)));
        }
        let start = self.out.len();
        let mut problem = None;
        for (index, branch, value) in candidates {
            varint::write(index, &mut self.out);
            match self.value(branch, value, depth) {
                Err(error) if !error.is_limit() => {
                    self.out.truncate(start);
                    if problem.is_none() || !matches!(branch, Schema::Null) {
                        problem = Some(error);
                    }
                }
                result => return result,
            }
        }
        Err(problem.unwrap_or_else(|| Error::invalid("the union is empty")))
    }

    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if items.len() > 0 {
            varint::write(items.len() as i64, &mut self.out);
            items.try_for_each(|item| write(self, item))?;
        }
        varint::write(0, &mut self.out);
        Ok(())
    }

    /// Returns `None` if the value does not fit.
    fn simple(&mut self, schema: &Schema, value: &Value) -> Option<()> {
        let temporal = Temporal::of(schema);
        let integer = || value.as_i64().or_else(|| temporal.as_ref()?.parse(value.as_str()?));
        match schema {
            Schema::Boolean => self.out.push(value.as_bool()?.into()),
            Schema::Int | Schema::Date | Schema::TimeMillis => {
                varint::write(i32::try_from(integer()?).ok()?.into(), &mut self.out);
            }
            _ if matches!(schema, Schema::Long) || temporal.is_some() => {
                varint::write(integer()?, &mut self.out);
            }
            Schema::Float => {
                let number = float(value).filter(|it| it.is_finite() == (*it as f32).is_finite())?;
                self.out.extend((number as f32).to_le_bytes());
            }
            Schema::Double => self.out.extend(float(value)?.to_le_bytes()),
            Schema::Enum(all) => {
                varint::write(all.symbols.iter().position(|it| value == it)? as i64, &mut self.out);
            }
            Schema::String | Schema::Uuid(UuidSchema::String) => self.sized(value.as_str()?.as_bytes()),
            _ => self.binary(schema, value)?,
        }
        Some(())
    }

    fn binary(&mut self, schema: &Schema, value: &Value) -> Option<()> {
        let bytes = match (schema, value) {
            (Schema::Decimal(_), Value::Number(number)) if !self.rounded.contains(number) => {
                parse_bytes(schema, &number.to_string())?
            }
            _ if self.in_default => parse_bytes(&Schema::Bytes, value.as_str()?)?,
            _ => parse_bytes(schema, value.as_str()?)?,
        };
        match fixed(schema) {
            Some(fixed) if fixed.size != bytes.len() => return None,
            None if !self.avro.is_bare_bytes() => self.sized(&bytes),
            _ => self.out.extend(bytes),
        }
        Some(())
    }

    fn sized(&mut self, bytes: &[u8]) {
        varint::write(bytes.len() as i64, &mut self.out);
        self.out.extend(bytes);
    }
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => value.as_f64(),
    }
}

/// The name of a union's branch in Avro's JSON, where a logical type has that of its storage.
fn type_name(schema: &Schema) -> String {
    match (schema, defined_name(schema)) {
        (Schema::Ref { name }, _) | (_, Some(name)) => name.fullname(None),
        (Schema::Date | Schema::TimeMillis, _) => "int".to_owned(),
        (Schema::Uuid(UuidSchema::String), _) => "string".to_owned(),
        (Schema::Decimal(_) | Schema::BigDecimal | Schema::Uuid(_), _) => "bytes".to_owned(),
        _ if Temporal::of(schema).is_some() => "long".to_owned(),
        _ => schema.to_string().to_lowercase(),
    }
}

fn mismatch(schema: &Schema, value: &Value) -> Error {
    let expected = match schema {
        Schema::Decimal(it) => {
            format!("a decimal in quotes with precision {} and scale {}", it.precision, it.scale)
        }
        Schema::Enum(it) => format!("a symbol of {}", it.name),
        Schema::Fixed(it) => format!("{} bytes", it.size),
        _ if Temporal::of(schema).is_some() => format!("{schema} as an integer or in ISO 8601"),
        _ => type_name(schema),
    };
    let found = match value {
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        Value::String(text) => format!("\"{text:.40}\""),
        other => other.to_string(),
    };
    Error::invalid(format_args!("expected {expected}, but found {found}"))
}
