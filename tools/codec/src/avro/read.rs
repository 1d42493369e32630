//! Turns Avro's binary encoding into JSON.
//!
//! A union is normally printed as its value alone. That can be ambiguous: in `["int", "long"]`, the text `1`
//! does not say which branch it came from. A value with such a union is therefore decoded again, into texts
//! that name the branch, as in `{"long": 1}`.

use apache_avro::Schema;
use apache_avro::schema::{RecordSchema, UuidSchema};
use serde::Serialize;

use super::logical::{Temporal, format_bytes};
use super::union::{branch_name, type_name};
use super::{AvroType, fixed};
use crate::budget::{BoundedText, Budget, take};
use crate::decoded::Decoded;
use crate::error::Error;
use crate::varint;

/// Where the branch of a union is printed as `{"NAME": value}`.
#[derive(Clone, Copy)]
enum Naming {
    Never,
    /// Where encoding the value alone would select another branch, or give another value.
    WhereNeeded,
    /// In every union that is more than an optional value.
    Always,
}

impl AvroType {
    /// Decodes one value. If it has unions whose branch is not obvious, the result also has texts that name
    /// the branches.
    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<Decoded, Error> {
        let (text, has_ambiguous_union) = self.read(bytes, Naming::Never)?;
        let mut decoded = Decoded::new("avro", text);
        if has_ambiguous_union {
            let [needed, all] = [Naming::WhereNeeded, Naming::Always].map(|naming| self.read(bytes, naming));
            if let Err(error) = &all {
                decoded.warn(&format!("branches may lack their names, because with them {error}"));
            }
            decoded.with_needed_branches = needed.ok().map(|(text, _)| text);
            decoded.with_branches = all.ok().map(|(text, _)| text);
        }
        Ok(decoded)
    }

    /// Returns the JSON text, and whether another `naming` could give a different text.
    fn read(&self, bytes: &[u8], naming: Naming) -> Result<(String, bool), Error> {
        let mut reader = Reader {
            avro: self,
            bytes,
            naming,
            has_ambiguous_union: false,
            out: BoundedText::default(),
            budget: Budget::default(),
            trial_budget: Budget::default(),
        };
        reader.value(&self.root, 0)?;
        match reader.bytes.len() {
            0 => Ok((reader.out.finish()?, reader.has_ambiguous_union)),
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
    /// The input that is still unread.
    bytes: &'a [u8],
    out: BoundedText,
    budget: Budget,
    naming: Naming,
    /// Whether any union so far had a value whose text alone may not identify its branch.
    has_ambiguous_union: bool,
    /// Limits the work of test-encoding such values, which shows whether they need their branch's name.
    trial_budget: Budget,
}

impl<'a> Reader<'a> {
    fn value(&mut self, schema: &Schema, depth: usize) -> Result<(), Error> {
        self.budget.spend_values(1, depth)?;
        match self.avro.resolve(schema)? {
            Schema::Record(record) => self.record(record, depth + 1),
            // A union cannot directly contain another, so it needs no level of its own.
            Schema::Union(union) => self.union(union.variants(), depth),
            Schema::Array(array) => self.blocks(*b"[]", |reader| reader.value(&array.items, depth + 1)),
            Schema::Map(map) => self.blocks(*b"{}", |reader| {
                reader.simple(&Schema::String)?;
                reader.out.push(b":")?;
                reader.value(&map.types, depth + 1)
            }),
            other => self.simple(other),
        }
    }

    /// Reads the index and the value of a branch, and wraps the value in the branch's name if `naming` asks
    /// for it.
    fn union(&mut self, branches: &[Schema], depth: usize) -> Result<(), Error> {
        let index = self.index(branches.len())?;
        let branch = self.avro.resolve(&branches[index])?;
        let start = self.out.len();
        self.value(branch, depth)?;

        let text = self.out.since(start);
        let has_several_non_null = branches.iter().filter(|it| !matches!(it, Schema::Null)).nth(1).is_some();
        // A value can be mistaken for `{"NAME": value}`: an optional map can have the key `map`, for example.
        let looks_named = |key: &[u8]| {
            branches.iter().any(|it| key.starts_with(format!("{}\":", type_name(it)).as_bytes()))
        };
        let is_ambiguous = has_several_non_null || text.strip_prefix(b"{\"").is_some_and(looks_named);
        if !is_ambiguous || matches!(branch, Schema::Null) {
            return Ok(());
        }

        self.has_ambiguous_union = true;
        let is_named = match self.naming {
            Naming::Never => false,
            // Naming the branch is always correct, so do that if the test exceeds its budget.
            Naming::WhereNeeded => {
                self.avro.needs_name(branches, index, text, &mut self.trial_budget).unwrap_or(true)
            }
            Naming::Always => true,
        };
        if is_named { self.out.wrap_since(start, &branch_name(branch)) } else { Ok(()) }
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

    /// Reads the items of an array or a map, and prints them between `open` and `close`. Avro stores them in
    /// blocks that each begin with a count. A count of 0 ends them.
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

    /// Reads a value that contains no other values.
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
            Schema::Long => self.long().and_then(|number| self.out.push_json(number)),
            Schema::Float => self.array().and_then(|bytes| self.float(f32::from_le_bytes(bytes))),
            Schema::Double => self.array().and_then(|bytes| self.float(f64::from_le_bytes(bytes))),
            Schema::Enum(enumeration) => {
                let index = self.index(enumeration.symbols.len())?;
                self.out.push_json(&enumeration.symbols[index])
            }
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

    /// Prints a number, or its name as a string if JSON cannot express it.
    fn float(&mut self, number: impl Into<f64> + Serialize + Copy) -> Result<(), Error> {
        match number.into() {
            f64::INFINITY => self.out.push_json("Infinity"),
            f64::NEG_INFINITY => self.out.push_json("-Infinity"),
            wide if wide.is_nan() => self.out.push_json("NaN"),
            _ => self.out.push_json(number),
        }
    }

    /// Reads the index of a branch or a symbol, which must be below `members`.
    fn index(&mut self, members: usize) -> Result<usize, Error> {
        let index = self.long()?;
        usize::try_from(index).ok().filter(|it| *it < members).ok_or_else(|| {
            Error::invalid(format_args!("the index is {index}, but the union or enum has {members} members"))
        })
    }

    /// Reads the content of a `fixed`, `bytes` or `string`.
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
