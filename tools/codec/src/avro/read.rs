//! Turns Avro's binary encoding into JSON. A union is written as its value alone.

use apache_avro::Schema;
use apache_avro::schema::{RecordSchema, UuidSchema};
use serde::Serialize;

use super::logical::{Temporal, format_bytes};
use super::{AvroType, fixed};
use crate::budget::{BoundedText, Budget, take};
use crate::error::Error;
use crate::varint;

impl AvroType {
    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<String, Error> {
        let mut reader = Reader { avro: self, bytes, out: BoundedText::default(), budget: Budget::default() };
        reader.value(&self.root, 0)?;
        match reader.bytes.len() {
            0 => reader.out.finish(),
            left => Err(Error::invalid(format_args!(
                "the value ends after {} of {} bytes",
                bytes.len() - left,
                bytes.len()
            ))),
        }
    }
}

struct Reader<'a> {
    avro: &'a AvroType,
    bytes: &'a [u8],
    out: BoundedText,
    budget: Budget,
}

impl<'a> Reader<'a> {
    fn value(&mut self, schema: &Schema, depth: usize) -> Result<(), Error> {
        self.budget.spend_values(1, depth)?;
        match self.avro.resolve(schema)? {
            Schema::Record(record) => self.record(record, depth + 1),
            // A union cannot directly contain another, so it needs no level of its own.
            Schema::Union(union) => self.choose(union.variants()).and_then(|it| self.value(it, depth)),
            Schema::Array(array) => self.blocks(*b"[]", |reader| reader.value(&array.items, depth + 1)),
            Schema::Map(map) => self.blocks(*b"{}", |reader| {
                reader.simple(&Schema::String)?;
                reader.out.push(b":")?;
                reader.value(&map.types, depth + 1)
            }),
            other => self.simple(other),
        }
    }

    fn record(&mut self, record: &RecordSchema, depth: usize) -> Result<(), Error> {
        self.out.push(b"{")?;
        for (index, field) in record.fields.iter().enumerate() {
            if index > 0 {
                self.out.push(b",")?;
            }
            self.out.push_json(&field.name)?;
            self.out.push(b":")?;
            self.value(&field.schema, depth).map_err(|error| error.in_field(&field.name))?;
        }
        self.out.push(b"}")
    }

    fn blocks(
        &mut self,
        [open, close]: [u8; 2],
        item: impl Fn(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.out.push(&[open])?;
        let mut separator: &[u8] = b"";
        loop {
            let count = self.long()?;
            if count == 0 {
                return self.out.push(&[close]);
            }
            if count < 0 {
                // The size of the block follows, for readers that skip it.
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.out.push(separator)?;
                separator = b",";
                item(self)?;
            }
        }
    }

    fn simple(&mut self, schema: &Schema) -> Result<(), Error> {
        if let Some(temporal) = Temporal::of(schema) {
            let count = self.long()?;
            return match temporal.format(count) {
                Some(text) => self.out.push_json(text),
                None => self.out.push_json(count),
            };
        }
        match schema {
            Schema::Null => self.out.push(b"null"),
            Schema::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.out.push_json(byte == 1),
                [byte] => Err(Error::invalid(format_args!("{byte} is not a boolean"))),
            },
            Schema::Int => {
                let number =
                    i32::try_from(self.long()?).map_err(|_| Error::invalid("an int is out of range"))?;
                self.out.push_json(number)
            }
            Schema::Long => self.long().and_then(|it| self.out.push_json(it)),
            Schema::Float => self.array().and_then(|it| self.float(f32::from_le_bytes(it))),
            Schema::Double => self.array().and_then(|it| self.float(f64::from_le_bytes(it))),
            Schema::Enum(all) => self.choose(&all.symbols).and_then(|it| self.out.push_json(it)),
            Schema::String | Schema::Uuid(UuidSchema::String) => {
                let text = str::from_utf8(self.binary(schema)?).map_err(Error::invalid)?;
                self.out.push_json(text)
            }
            _ => match format_bytes(schema, self.binary(schema)?) {
                Some(text) => self.out.push_json(text),
                None => Err(Error::invalid("a decimal is too long, or a UUID does not have 16 bytes")),
            },
        }
    }

    fn float(&mut self, number: impl Into<f64> + Serialize + Copy) -> Result<(), Error> {
        match number.into() {
            f64::INFINITY => self.out.push_json("Infinity"),
            f64::NEG_INFINITY => self.out.push_json("-Infinity"),
            wide if wide.is_nan() => self.out.push_json("NaN"),
            _ => self.out.push_json(number),
        }
    }

    fn choose<'c, T>(&mut self, choices: &'c [T]) -> Result<&'c T, Error> {
        let index = self.long()?;
        usize::try_from(index).ok().and_then(|it| choices.get(it)).ok_or_else(|| {
            Error::invalid(format_args!(
                "the index is {index}, but the union or enum has {} members",
                choices.len()
            ))
        })
    }

    fn binary(&mut self, schema: &Schema) -> Result<&'a [u8], Error> {
        match fixed(schema) {
            Some(fixed) => take(&mut self.bytes, fixed.size),
            None if self.avro.is_bare_bytes() => Ok(std::mem::take(&mut self.bytes)),
            None => self.long().and_then(|size| take(&mut self.bytes, size)),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        take(&mut self.bytes, N)?.try_into().map_err(|_| Error::Truncated)
    }

    fn long(&mut self) -> Result<i64, Error> {
        varint::read(&mut self.bytes)
    }
}
