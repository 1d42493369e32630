//! Finds the schema for a format, and applies it.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use crate::error::Error;
use crate::files::{Files, SchemaFile};
use crate::format::{Format, SchemaChoice};
use crate::json;
use crate::registry::Registry;
use crate::scalar::Scalar;
use crate::schema::{Schema, Type};

/// The first byte of Confluent's framing. A schema id of four bytes follows.
const MAGIC: u8 = 0;

/// Where schemas come from.
#[derive(Default)]
pub struct Sources {
    /// The URL of a registry with Confluent's API. It may contain `USER:PASSWORD@`.
    pub registry: Option<String>,
    pub registry_ca: Option<PathBuf>,
    pub files: Vec<SchemaFile>,
}

/// Clones share their schemas. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Codec {
    registry: Option<Arc<Registry>>,
    files: Arc<Files>,
    /// Why the sources could not be loaded.
    failure: Option<Arc<Error>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// `avro`, `protobuf`, `json` or the name of a [`Scalar`].
    pub format: &'static str,
    pub schema_id: Option<u32>,
    /// One line. It is JSON, except for a UUID and a number that is not finite.
    pub text: String,
}

fn split_framing(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (id, rest) = bytes.strip_prefix(&[MAGIC])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), rest))
}

/// The schema id, if the bytes seem to have Confluent's framing. Registries count from 1, in a signed integer.
pub fn schema_id(bytes: &[u8]) -> Option<u32> {
    split_framing(bytes).map(|(id, _)| id).filter(|id| id.cast_signed() > 0)
}

impl Decoded {
    fn scalar(scalar: Scalar, bytes: &[u8]) -> Result<Self, Error> {
        Ok(Self { format: scalar.name(), schema_id: None, text: scalar.decode(bytes)?.to_string() })
    }

    fn typed(kind: &Type, schema_id: Option<u32>, bytes: &[u8]) -> Result<Self, Error> {
        Ok(Self { format: kind.format(), schema_id, text: kind.decode(bytes)? })
    }

    /// Takes four or eight bytes for an integer if they begin with its sign extension, as no text does.
    pub fn guess_integer(bytes: &[u8]) -> Option<Self> {
        match (bytes.len(), bytes) {
            (4, [0, ..] | [0xff, 0xff, ..]) => Self::scalar(Scalar::Int, bytes).ok(),
            (8, [0, ..] | [0xff, 0xff, ..]) => Self::scalar(Scalar::Long, bytes).ok(),
            _ => None,
        }
    }
}

impl Codec {
    /// Reads the files. The registry is not contacted until a schema is needed.
    pub fn new(sources: &Sources) -> Result<Self, Error> {
        let registry =
            sources.registry.as_ref().map(|url| Registry::new(url, sources.registry_ca.as_deref()));
        Ok(Self {
            registry: registry.transpose()?.map(Arc::new),
            files: Arc::new(Files::load(&sources.files)?),
            failure: None,
        })
    }

    /// For a server that must run without its schemas: whatever needs one fails with this error.
    pub fn failed(error: Error) -> Self {
        let error = error.at("no schemas are loaded until this is fixed and minikafka is restarted");
        Self { failure: Some(Arc::new(error)), ..Self::default() }
    }

    fn failure_or(&self, missing: Error) -> Error {
        self.failure.as_deref().cloned().unwrap_or(missing)
    }

    /// The framed formats to offer for writing: the topic's subject, and the ids of the files.
    pub fn framed_formats(&self) -> impl Iterator<Item = String> {
        let subject = self.registry.iter().map(|_| "subject".to_owned());
        subject.chain(self.files.by_id.keys().map(|id| format!("id:{id}")))
    }

    /// The names for [`Format::Type`].
    pub fn type_names(&self) -> impl Iterator<Item = &str> {
        self.files.by_name.keys().map(String::as_str).filter(|it| !it.starts_with("google.protobuf."))
    }

    /// Checks the format that a user has named. The default decodes only if schema ids can be resolved.
    pub fn reading_format(&self, given: Option<&Format>) -> Result<Format, Error> {
        match given {
            Some(format @ Format::Type(name)) => self.named(name).map(|_| format.clone()),
            Some(format) => Ok(format.clone()),
            None if self.registry.is_some() || !self.files.by_id.is_empty() => Ok(Format::Auto),
            None => Ok(Format::Raw),
        }
    }

    /// Returns `None` if the format leaves these bytes as they are.
    pub async fn decode(&self, format: &Format, bytes: &[u8]) -> Result<Option<Decoded>, Error> {
        match format {
            Format::Raw => Ok(None),
            Format::Auto if schema_id(bytes).is_none() => {
                let has_escapes = bytes.contains(&b'\\') && bytes.windows(2).any(|it| it == b"\\u");
                let text = has_escapes.then(|| json::readable(bytes).ok()).flatten();
                Ok(text.map(|text| Decoded { format: Type::Json.format(), schema_id: None, text }))
            }
            Format::Auto | Format::Framed { .. } => self.decode_framed(bytes).await.map(Some),
            Format::Scalar(scalar) => Decoded::scalar(*scalar, bytes).map(Some),
            Format::Type(name) => Decoded::typed(self.named(name)?, None, bytes).map(Some),
        }
    }

    async fn decode_framed(&self, bytes: &[u8]) -> Result<Decoded, Error> {
        let (id, mut rest) = split_framing(bytes).ok_or(Error::Unframed)?;
        let schema = match self.schema(id).await {
            Err(_) if matches!(rest, [b'{' | b'[', ..]) && json::validate(rest).is_ok() => Schema::Json,
            schema => schema?,
        };
        let decoded = schema.read_type(&mut rest).and_then(|kind| Decoded::typed(&kind, Some(id), rest));
        decoded.map_err(|error| error.at(format_args!("reading with schema {id}")))
    }

    /// Looks up the schema of a format. `part` is `key` or `value`, and completes the topic's subject.
    pub async fn encoder(&self, format: &Format, topic: &str, part: &str) -> Result<Encoder, Error> {
        Ok(Encoder(match format {
            Format::Raw => Encoding::Raw,
            Format::Auto => return Err(Error::WritingAuto),
            Format::Scalar(scalar) => Encoding::Scalar(*scalar),
            Format::Type(name) => Encoding::Typed { framing: Vec::new(), kind: self.named(name)?.clone() },
            Format::Framed { schema, message } => {
                let registry = self.registry.as_ref().ok_or_else(|| self.failure_or(Error::NoRegistry));
                let id = match schema {
                    SchemaChoice::Id(id) => *id,
                    SchemaChoice::Subject(subject) => registry?.latest_id(subject).await?,
                    SchemaChoice::TopicSubject => registry?.latest_id(&format!("{topic}-{part}")).await?,
                };
                let mut framing = [&[MAGIC][..], &id.to_be_bytes()].concat();
                let kind = self.schema(id).await?.write_type(message.as_deref(), &mut framing)?;
                Encoding::Typed { framing, kind }
            }
        }))
    }

    async fn schema(&self, id: u32) -> Result<Schema, Error> {
        match self.files.by_id.get(&id) {
            Some(schema) => Ok(schema.clone()),
            None => {
                self.registry.as_ref().ok_or_else(|| self.failure_or(Error::UnknownId(id)))?.schema(id).await
            }
        }
    }

    fn named(&self, name: &str) -> Result<&Type, Error> {
        if self.files.ambiguous.contains(name) {
            return Err(Error::AmbiguousType(name.to_owned()));
        }
        self.files.by_name.get(name).ok_or_else(|| self.failure_or(Error::UnknownType(name.to_owned())))
    }
}

/// Turns text into the bytes of one format. The default changes nothing.
#[derive(Debug, Clone, Default)]
pub struct Encoder(Encoding);

#[derive(Debug, Clone, Default)]
enum Encoding {
    #[default]
    Raw,
    Scalar(Scalar),
    Typed {
        framing: Vec<u8>,
        kind: Type,
    },
}

impl Encoder {
    /// Encodes a string from JSON input: as a string if the schema takes it, and otherwise as the text of a value.
    pub fn encode_string(&self, text: String) -> Result<Bytes, Error> {
        if matches!(self.0, Encoding::Typed { kind: Type::Avro(_) | Type::Protobuf(_), .. })
            && let Ok(bytes) = self.encode(serde_json::Value::from(text.as_str()).to_string().into())
        {
            return Ok(bytes);
        }
        self.encode(text.into())
    }

    pub fn encode(&self, text: Bytes) -> Result<Bytes, Error> {
        Ok(match &self.0 {
            Encoding::Raw => text,
            Encoding::Scalar(scalar) => scalar.encode(&String::from_utf8_lossy(&text))?.into(),
            Encoding::Typed { framing, kind } => [&framing[..], &kind.encode(&text)?].concat().into(),
        })
    }
}
