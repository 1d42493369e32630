//! Describes the fields of each message at run time, for the sample generator and the tests.

use std::fmt;

use crate::Versions;

/// The type of a field on the wire.
#[derive(Debug, Clone, Copy)]
pub enum Type {
    /// One byte, 0 or 1.
    Bool,
    /// A signed byte.
    Int8,
    /// Two bytes, signed.
    Int16,
    /// Two bytes, unsigned (a port).
    Uint16,
    /// Four bytes, signed.
    Int32,
    /// Eight bytes, signed.
    Int64,
    /// Eight bytes, IEEE 754.
    Float64,
    /// Sixteen bytes.
    Uuid,
    /// Text with a length before it.
    String,
    /// Bytes with a length before them.
    Bytes,
    /// Record batches. They are encoded like bytes, but null is read as empty and never written.
    Records,
    /// A count, followed by that many elements.
    Array(&'static Type),
    /// A nested structure.
    Struct(&'static Table),
}

/// One field of a message or of a nested structure.
#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// Kafka's name of the field.
    pub name: &'static str,
    /// The name of the field in the Rust struct.
    pub rust_name: &'static str,
    pub kind: Type,
    /// The versions that carry it.
    pub versions: Versions,
    /// The versions in which it may be null.
    pub nullable: Versions,
    /// The tag of a tagged field, which is written only if it differs from its default.
    pub tag: Option<u32>,
    /// The default as written in the table. Without one, the default is zero, empty or null.
    pub default: Option<&'static str>,
}

/// The fields of a message or of a nested structure, in the order of the wire.
#[derive(Debug, Clone, Copy)]
pub struct Table {
    /// The name of the Rust struct.
    pub name: &'static str,
    /// The fields. Tagged fields are encoded last, in the order of their tags.
    pub fields: &'static [Field],
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Bool => f.write_str("bool"),
            Type::Int8 => f.write_str("int8"),
            Type::Int16 => f.write_str("int16"),
            Type::Uint16 => f.write_str("uint16"),
            Type::Int32 => f.write_str("int32"),
            Type::Int64 => f.write_str("int64"),
            Type::Float64 => f.write_str("float64"),
            Type::Uuid => f.write_str("uuid"),
            Type::String => f.write_str("string"),
            Type::Bytes => f.write_str("bytes"),
            Type::Records => f.write_str("records"),
            Type::Array(element) => write!(f, "[]{element}"),
            Type::Struct(table) => f.write_str(table.name),
        }
    }
}
