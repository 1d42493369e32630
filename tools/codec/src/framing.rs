//! Finds the schema id of a key or value, before its bytes or in a header of its record.

use std::fmt;

use minikafka_model::batch::Header;
use uuid::Uuid;

/// Confluent's first byte before an id of four bytes.
pub(crate) const MAGIC: u8 = 0;
/// Confluent's first byte before a GUID.
const GUID_MAGIC: u8 = 1;

/// Where a key or value was found.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    pub topic: &'a str,
    /// `key` or `value`.
    pub part: &'static str,
    pub headers: &'a [Header],
}

impl<'a> Origin<'a> {
    /// Confluent's header with the schema id.
    pub fn schema_header(&self) -> Option<&'a [u8]> {
        self.header("__", "_schema_id")?.value.as_deref()
    }

    pub(crate) fn apicurio_header(&self) -> Option<&'a Header> {
        [".globalId", ".contentId", ".artifactId"]
            .into_iter()
            .find_map(|suffix| self.header("apicurio.", suffix))
    }

    /// The last header named `prefix` + `self.part` + `suffix`, such as `__value_schema_id`.
    fn header(&self, prefix: &str, suffix: &str) -> Option<&'a Header> {
        self.headers.iter().rfind(|header| {
            let middle =
                header.key.strip_prefix(prefix.as_bytes()).and_then(|it| it.strip_suffix(suffix.as_bytes()));
            middle == Some(self.part.as_bytes())
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SchemaId {
    Number(u32),
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value, split into its schema id and its payload.
#[derive(Clone, Copy)]
pub(crate) struct Framing<'a> {
    pub(crate) id: SchemaId,
    /// Protobuf's message indexes, if they are in a header and not before the payload.
    pub(crate) indexes: Option<&'a [u8]>,
    pub(crate) payload: &'a [u8],
}

impl<'a> Framing<'a> {
    /// Reads a magic byte and a schema id or GUID from the start of `bytes`.
    pub(crate) fn in_prefix(bytes: &'a [u8]) -> Option<Self> {
        let (id, payload) = match bytes.split_first()? {
            (&MAGIC, rest) => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Number(u32::from_be_bytes(*id)), rest))?,
            (&GUID_MAGIC, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (SchemaId::Guid(Uuid::from_bytes(*id)), rest))?
            }
            _ => return None,
        };
        Some(Self { id, indexes: None, payload })
    }

    /// Reads the schema id from a header's value. The rest of that value is Protobuf's message indexes.
    pub(crate) fn in_header(header: &'a [u8], payload: &'a [u8]) -> Option<Self> {
        let Self { id, payload: indexes, .. } = Self::in_prefix(header)?;
        Some(Self { id, indexes: Some(indexes), payload })
    }

    /// Reads the framing of Apicurio 2. Its id has eight bytes, of which the first four are zero in practice.
    pub(crate) fn of_apicurio(bytes: &'a [u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(&[0; 4])?;
        schema_id(rest).and_then(|_| Self::in_prefix(rest))
    }

    pub(crate) fn number(&self) -> Option<u32> {
        match self.id {
            SchemaId::Number(number) => Some(number),
            SchemaId::Guid(_) => None,
        }
    }
}

/// The schema id, if the bytes seem to have Confluent's framing. An id is a positive `i32`.
pub fn schema_id(bytes: &[u8]) -> Option<u32> {
    Framing::in_prefix(bytes)?.number().filter(|id| id.cast_signed() > 0)
}

/// Like [`schema_id`], but also recognises Apicurio's framing.
pub fn any_schema_id(bytes: &[u8]) -> Option<u32> {
    schema_id(bytes).or_else(|| Framing::of_apicurio(bytes)?.number())
}
