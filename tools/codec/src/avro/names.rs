//! Makes `apache-avro` accept names that the specification forbids, such as `shop-db.orders` or `größe`.
//! Common libraries register schemas with such names, a consumer cannot change them, and they do not affect
//! the bytes.

use apache_avro::AvroResult;
use apache_avro::validator::{self, EnumSymbolNameValidator, RecordFieldNameValidator, SchemaNameValidator};

/// Installs validators that accept every name. They are global, so only the first call has an effect.
pub(super) fn accept_any_name() {
    let _ = validator::set_schema_name_validator(Box::new(AnyName));
    let _ = validator::set_record_field_name_validator(Box::new(AnyName));
    let _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
}

struct AnyName;

impl SchemaNameValidator for AnyName {
    /// Returns where the name begins, after its namespace.
    fn validate(&self, full_name: &str) -> AvroResult<usize> {
        Ok(full_name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}
