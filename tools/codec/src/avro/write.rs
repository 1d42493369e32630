//! Turns JSON into Avro's binary encoding. It accepts what `read` prints, and also Avro's own JSON for unions.

use std::collections::HashSet;

use apache_avro::Schema;
use apache_avro::schema::{RecordSchema, UuidSchema};
use serde_json::{Map, Number, Value};
use uuid::Uuid;

use super::document::DEFAULT;
use super::logical::{Temporal, format_bytes, parse_bytes};
use super::union::{Candidate, Spelling, branch_name, type_name};
use super::{AvroType, fixed};
use crate::budget::Budget;
use crate::error::Error;
use crate::json::Parsed;
use crate::varint;

impl AvroType {
    pub(crate) fn encode(&self, Parsed { value, rounded }: &Parsed) -> Result<Vec<u8>, Error> {
        let mut writer = Writer {
            avro: self,
            rounded,
            out: Vec::new(),
            budget: &mut Budget::default(),
            in_default: false,
        };
        writer.value(&self.root, value, 0)?;
        Ok(writer.out)
    }

    /// Whether `text`, a value of branch `index`, needs the branch's name to encode to the same value.
    pub(super) fn needs_name(
        &self,
        branches: &[Schema],
        index: usize,
        text: &[u8],
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        budget.spend_bytes(text.len())?;
        let Parsed { value, rounded } = &crate::json::parse(text)?;
        let mut writer = Writer { avro: self, rounded, out: Vec::new(), budget, in_default: false };

        for candidate in self.candidates(branches, value, false)? {
            match writer.branch(&candidate, 0) {
                Ok(()) => return Ok(candidate.index != index || candidate.spelling != Spelling::Plain),
                Err(error) if error.is_limit() => return Err(error),
                Err(_) => {}
            }
        }
        Ok(false)
    }
}

struct Writer<'a> {
    avro: &'a AvroType,
    /// The numbers that lost digits in parsing, which a decimal must not accept.
    rounded: &'a HashSet<Number>,
    out: Vec<u8>,
    /// Limits the work, including that for the branches of unions that were tried in vain.
    budget: &'a mut Budget,
    /// Whether the current value is a field's default. A schema gives the default of a decimal or a binary
    /// UUID as plain bytes.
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

    /// Writes the first candidate branch that accepts the value.
    fn union(&mut self, branches: &[Schema], value: &Value, depth: usize) -> Result<(), Error> {
        let start = self.out.len();
        let mut problems = Vec::new();
        for candidate in self.avro.candidates(branches, value, self.in_default)? {
            match self.branch(&candidate, depth) {
                Err(error) if !error.is_limit() => problems.push((candidate, error)),
                result => return result,
            }
            self.out.truncate(start);
        }

        // No branch fits, so report the most useful error. Prefer the error of a branch that the user named,
        // and avoid the error of the `null` branch.
        let most_useful = problems.into_iter().max_by_key(|(candidate, _)| {
            (candidate.spelling != Spelling::Plain, !matches!(candidate.schema, Schema::Null))
        });
        Err(most_useful.map_or_else(|| Error::invalid("the union is empty"), |(_, error)| error))
    }

    fn branch(&mut self, candidate: &Candidate<'_>, depth: usize) -> Result<(), Error> {
        varint::write(candidate.index as i64, &mut self.out);
        match (candidate.spelling, candidate.value) {
            (Spelling::StoredDecimal, Value::String(text)) => {
                self.value(candidate.schema, &decimal_digits(candidate.schema, text)?.into(), depth)
            }
            (_, value) => self.value(candidate.schema, value, depth),
        }
    }

    /// Writes the items of an array or a map as one block, followed by the count 0 that ends them.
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

    /// Writes a value that contains no other values. Returns `None` if it does not fit the schema.
    fn simple(&mut self, schema: &Schema, value: &Value) -> Option<()> {
        let temporal = Temporal::of(schema);
        let integer = || value.as_i64().or_else(|| temporal.as_ref()?.parse(value.as_str()?));

        match schema {
            // Refuse a time of day that is out of range and a malformed UUID, because common Avro libraries
            // could not read them back. A default comes from the schema, and is written as it is.
            Schema::TimeMillis | Schema::TimeMicros
                if temporal.as_ref()?.format(integer()?).is_none() && !self.in_default =>
            {
                return None;
            }
            Schema::Uuid(UuidSchema::String)
                if Uuid::try_parse(value.as_str()?).is_err() && !self.in_default =>
            {
                return None;
            }
            Schema::Boolean => self.out.push(value.as_bool()?.into()),
            Schema::Int | Schema::Date | Schema::TimeMillis => {
                varint::write(i32::try_from(integer()?).ok()?.into(), &mut self.out);
            }
            _ if matches!(schema, Schema::Long) || temporal.is_some() => {
                varint::write(integer()?, &mut self.out);
            }
            Schema::Float => {
                let number = float(value)?;
                let overflows = number.is_finite() && !(number as f32).is_finite();
                if overflows {
                    return None;
                }
                // The text was already rounded to an `f64`. A cast to `f32` would round again and can miss
                // the nearest float, so the decimal form is parsed as an `f32` instead.
                self.out.extend(format!("{number:e}").parse::<f32>().ok()?.to_le_bytes());
            }
            Schema::Double => self.out.extend(float(value)?.to_le_bytes()),
            Schema::Enum(enumeration) => {
                let index = enumeration.symbols.iter().position(|symbol| value == symbol)?;
                varint::write(index as i64, &mut self.out);
            }
            Schema::String | Schema::Uuid(UuidSchema::String) => self.sized(value.as_str()?.as_bytes()),
            _ => self.binary(schema, value)?,
        }
        Some(())
    }

    /// Writes a type that is stored as `bytes` or `fixed`. Returns `None` if the value does not fit.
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

    /// Writes bytes after their length.
    fn sized(&mut self, bytes: &[u8]) {
        varint::write(bytes.len() as i64, &mut self.out);
        self.out.extend(bytes);
    }
}

/// Returns the digits of the decimal that `{"bytes": text}` stands for.
///
/// In Avro's JSON encoding, each character of `text` is one byte of the unscaled value, so `"2"` means 50. A
/// user may instead mean the number 2. This takes whichever reading fits the schema, and fails if both are
/// plausible.
fn decimal_digits(schema: &Schema, text: &str) -> Result<String, Error> {
    let fits = |digits: &str| parse_bytes(schema, digits).is_some();
    let looks_like_number = text.chars().all(|it| it.is_ascii_digit() || "+-., ".contains(it)) || fits(text);
    let bytes = parse_bytes(&Schema::Bytes, text)
        .filter(|it| fixed(schema).is_none_or(|fixed| fixed.size == it.len()));
    match bytes.and_then(|it| format_bytes(schema, &it)).filter(|it| fits(it)) {
        Some(stored) if looks_like_number => Err(Error::invalid(format_args!(
            "\"{text}\" may be that number or, as in Avro's JSON, the bytes of {stored}; give the number as \
             {{\"{}\": \"NUMBER\"}}",
            branch_name(schema)
        ))),
        Some(stored) => Ok(stored),
        None => Ok(text.to_owned()),
    }
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => value.as_f64(),
    }
}

fn mismatch(schema: &Schema, value: &Value) -> Error {
    let expected = match schema {
        Schema::Decimal(it) => {
            format!("a decimal in quotes with precision {} and scale {}", it.precision, it.scale)
        }
        Schema::Enum(it) => format!("a symbol of {}", it.name),
        Schema::Uuid(_) => "a UUID".to_owned(),
        Schema::TimeMillis | Schema::TimeMicros => "a time of day as an integer or in ISO 8601".to_owned(),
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
