//! Turns text into the bytes of a key or value.

use bytes::Bytes;
use serde_json::Value;

use crate::decoded::Decoded;
use crate::error::Error;
use crate::framing::any_schema_id;
use crate::json;
use crate::scalar::Scalar;
use crate::schema::Type;

/// Encodes text in one format. The default encoder returns its input unchanged.
#[derive(Debug, Clone, Default)]
pub struct Encoder(pub(crate) Encoding);

#[derive(Debug, Clone, Default)]
pub(crate) enum Encoding {
    #[default]
    Raw,
    Scalar(Scalar),
    /// A value of a schema's type. `framing` goes before each payload, and is empty for `type:NAME`.
    Typed {
        framing: Vec<u8>,
        kind: Type,
    },
}

impl Encoder {
    pub fn is_raw(&self) -> bool {
        matches!(self.0, Encoding::Raw)
    }

    /// Whether the encoder puts a schema id before the bytes.
    pub fn is_framed(&self) -> bool {
        matches!(&self.0, Encoding::Typed { framing, .. } if !framing.is_empty())
    }

    /// Whether the schema is a JSON Schema. It is not applied, so any valid JSON is accepted.
    pub fn checks_only_syntax(&self) -> bool {
        matches!(self.0, Encoding::Typed { kind: Type::Json, .. })
    }

    /// Decodes a payload that has no framing. Returns `None` for the raw format, or if decoding fails.
    pub fn text_of(&self, bytes: &[u8]) -> Option<String> {
        let read = match &self.0 {
            Encoding::Raw => return None,
            Encoding::Scalar(scalar) => Decoded::scalar(*scalar, bytes),
            Encoding::Typed { kind, .. } => kind.decode(bytes),
        };
        read.ok().map(|decoded| decoded.text)
    }

    /// Encodes a value from a JSON document, where a UUID and a number that is not finite are in quotes.
    pub fn encode_json(&self, json: &str) -> Result<Bytes, Error> {
        match (&self.0, serde_json::from_str::<String>(json)) {
            (Encoding::Scalar(_), Ok(text)) => self.encode(text.into()),
            _ => self.encode(json.to_owned().into()),
        }
    }

    /// Encodes a string from JSON input. It is encoded as a string if the schema accepts that, and is
    /// otherwise parsed as the text of a value.
    pub fn encode_string(&self, text: String) -> Result<Bytes, Error> {
        if let Some(id) = any_schema_id(text.as_bytes())
            && self.is_framed()
        {
            return Err(Error::invalid(format_args!(
                "it is already framed, with schema {id}; leave out the format to store it as it is"
            )));
        }
        self.encode_quoted(&text).map_or_else(|| self.encode(text.into()), Ok)
    }

    /// Encodes the text of one value, which is JSON if the format has a schema.
    pub fn encode(&self, text: Bytes) -> Result<Bytes, Error> {
        let lacks_quotes = || {
            json::validate(&text).is_err() && self.encode_quoted(&String::from_utf8_lossy(&text)).is_some()
        };
        match &self.0 {
            Encoding::Raw => Ok(text),
            Encoding::Scalar(scalar) => Ok(scalar.encode(&String::from_utf8_lossy(&text))?.into()),
            Encoding::Typed { framing, kind } => match kind.encode(&text) {
                Ok(payload) => Ok([&framing[..], &payload].concat().into()),
                Err(error) if lacks_quotes() => Err(error.at("a string needs double quotes")),
                Err(error) => Err(error),
            },
        }
    }

    /// Encodes `text` as if it were in double quotes. Returns `None` unless the type is an Avro or Protobuf
    /// type that takes this string.
    fn encode_quoted(&self, text: &str) -> Option<Bytes> {
        let Encoding::Typed { framing, kind: kind @ (Type::Avro(_) | Type::Protobuf(_)) } = &self.0 else {
            return None;
        };
        let payload = kind.encode(Value::from(text).to_string().as_bytes()).ok()?;
        Some([&framing[..], &payload].concat().into())
    }
}
