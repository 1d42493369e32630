//! Decides which branch of a union a JSON value means. Reading and writing share this, so that a printed
//! value is written back into the same branch.

use apache_avro::Schema;
use serde_json::Value;

use super::logical::Temporal;
use super::{AvroType, UuidSchema, defined_name};
use crate::error::Error;

/// How a value selects a branch.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Spelling {
    /// The value alone.
    Plain,
    /// `{"NAME": value}`, with the name of [`branch_name`].
    Named,
    /// A decimal under the name of the type that stores it, as in `{"bytes": "2"}`. In Avro's own JSON, that
    /// string holds the decimal's bytes and not its digits.
    StoredDecimal,
}

/// One way to read a JSON value as a branch of a union.
pub(super) struct Candidate<'a> {
    pub(super) index: usize,
    pub(super) schema: &'a Schema,
    /// The value without the name of its branch.
    pub(super) value: &'a Value,
    pub(super) spelling: Spelling,
}

impl AvroType {
    /// The possible meanings of a value, best first. The first that fits is written.
    ///
    /// A named branch comes first, as in Avro's own JSON. But a schema's default (`is_default`) names no
    /// branch, and goes by the order of the branches alone.
    pub(super) fn candidates<'a>(
        &'a self,
        branches: &'a [Schema],
        value: &'a Value,
        is_default: bool,
    ) -> Result<Vec<Candidate<'a>>, Error> {
        let sole_entry = value.as_object().filter(|it| it.len() == 1).and_then(|it| it.iter().next());
        let mut candidates = Vec::new();
        for (index, branch) in branches.iter().enumerate() {
            let schema = self.resolve(branch)?;
            candidates.push(Candidate { index, schema, value, spelling: Spelling::Plain });

            let Some((name, value)) = sole_entry else { continue };
            if *name == branch_name(schema) {
                candidates.push(Candidate { index, schema, value, spelling: Spelling::Named });
            } else if *name == type_name(schema) {
                candidates.push(Candidate { index, schema, value, spelling: Spelling::StoredDecimal });
            }
        }

        // Lower ranks are tried first. The sort is stable, so equal ranks keep the order of the branches.
        candidates.sort_by_key(|candidate| match (candidate.spelling, candidate.schema) {
            (Spelling::Plain, _) if is_default => 0,
            (Spelling::Named | Spelling::StoredDecimal, _) => 1,
            // These go last, because they accept values that another branch keeps more exactly: a `double`
            // also takes an integer, and `bytes` a string.
            (Spelling::Plain, Schema::Double | Schema::Bytes) => 3,
            (Spelling::Plain, Schema::Float) => 4,
            (Spelling::Plain, _) => 2,
        });
        Ok(candidates)
    }
}

/// The name under which a branch is printed.
pub(super) fn branch_name(schema: &Schema) -> String {
    match (schema, defined_name(schema)) {
        (Schema::Decimal(_), Some(name)) => format!("decimal:{}", name.fullname(None)),
        (Schema::Decimal(_), None) => "decimal".to_owned(),
        _ => type_name(schema),
    }
}

/// The name of a union's branch in Avro's JSON encoding. There, a logical type is named after the type that
/// stores it: a date is an `int`, for example.
pub(super) fn type_name(schema: &Schema) -> String {
    match (schema, defined_name(schema)) {
        (Schema::Ref { name }, _) | (_, Some(name)) => name.fullname(None),
        (Schema::Date | Schema::TimeMillis, _) => "int".to_owned(),
        (Schema::Uuid(UuidSchema::String), _) => "string".to_owned(),
        (Schema::Decimal(_) | Schema::BigDecimal | Schema::Uuid(_), _) => "bytes".to_owned(),
        _ if Temporal::of(schema).is_some() => "long".to_owned(),
        _ => schema.to_string().to_lowercase(),
    }
}
