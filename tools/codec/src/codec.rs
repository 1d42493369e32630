//! Decodes keys and values and creates encoders, by finding the schema that a [`Format`] refers to.
//!
//! Bytes are *framed* if they come with a schema id. In Confluent's framing, that is a zero byte and a
//! four-byte id before the payload, or an id in a record header. The id is looked up in the `--schema` files,
//! and then in the registry.

use std::path::PathBuf;
use std::sync::Arc;

use crate::decoded::Decoded;
use crate::encoder::{Encoder, Encoding};
use crate::error::Error;
use crate::files::{Files, SchemaFile, is_built_in};
use crate::format::{Format, SchemaChoice};
use crate::framing::{Framing, MAGIC, Origin, SchemaId, schema_id};
use crate::json;
use crate::protobuf::MapEntries;
use crate::registry::{Certainty, Lookup, Registry};
use crate::schema::{Schema, Type};

/// Where schemas come from.
#[derive(Default)]
pub struct Sources {
    /// The URL of a registry with Confluent's API, or several with commas. Each may contain `USER:PASSWORD@`.
    pub registry: Option<String>,
    pub registry_ca: Option<PathBuf>,
    pub files: Vec<SchemaFile>,
}

/// Decodes keys and values, and makes their encoders, with the schemas of a registry and of files. Clones
/// share their schemas. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Codec {
    registry: Option<Arc<Registry>>,
    files: Arc<Files>,
    /// Why the sources could not be loaded.
    failure: Option<Arc<Error>>,
}

impl Codec {
    /// Reads the files. The registry is not contacted until a schema is needed.
    pub fn new(sources: &Sources) -> Result<Self, Error> {
        let files = Files::load(&sources.files)?;
        let ca_file = sources.registry_ca.as_deref();
        let registry =
            sources.registry.as_ref().map(|urls| Registry::new(urls, ca_file, files.payloads.clone()));
        Ok(Self { registry: registry.transpose()?.map(Arc::new), files: Arc::new(files), failure: None })
    }

    /// Creates a codec for a server that must run without its schemas. Whatever needs a schema fails with
    /// `error`.
    pub fn failed(error: Error) -> Self {
        let error = error.at("no schemas are loaded until this is fixed and minikafka is restarted");
        Self { failure: Some(Arc::new(error)), ..Self::default() }
    }

    /// Returns the error for a schema that was not found: `missing`, unless loading the schemas failed, in
    /// which case that failure is the real cause.
    fn failure_or(&self, missing: Error) -> Error {
        self.failure.as_deref().cloned().unwrap_or(missing)
    }

    /// The framed formats to offer for writing: `subject` with a registry, and `id:N` for each
    /// `--schema N=FILE`.
    pub fn framed_formats(&self) -> impl Iterator<Item = String> {
        let subject = self.registry.iter().map(|_| "subject".to_owned());
        subject.chain(self.files.by_id.keys().map(|id| format!("id:{id}")))
    }

    /// The names for [`Format::Type`].
    pub fn type_names(&self) -> impl Iterator<Item = &str> {
        self.files.by_name.keys().map(String::as_str).filter(|it| !is_built_in(it))
    }

    /// Checks the format that a user has named. If none is given, it is `auto` where schema ids can be
    /// resolved, and otherwise `raw`.
    pub fn reading_format(&self, given: Option<&Format>) -> Result<Format, Error> {
        match given {
            Some(format @ Format::Type(name)) => self.named(name).map(|_| format.clone()),
            Some(format) => Ok(format.clone()),
            None if self.registry.is_some() || !self.files.by_id.is_empty() => Ok(Format::Auto),
            None => Ok(Format::Raw),
        }
    }

    /// Decodes a key or value. Returns `None` if the format leaves these bytes as they are.
    pub async fn decode(
        &self,
        origin: Origin<'_>,
        format: &Format,
        bytes: &[u8],
    ) -> Result<Option<Decoded>, Error> {
        match format {
            Format::Raw => Ok(None),
            Format::Scalar(scalar) => Decoded::scalar(*scalar, bytes).map(Some),
            Format::Type(name) => {
                self.named(name)?.decode(bytes).map(Some).map_err(|error| match schema_id(bytes) {
                    Some(id) => error.at(format_args!("it may be framed (--schema {id}=FILE, format auto)")),
                    None => error,
                })
            }
            Format::Auto | Format::Framed { .. } => {
                match self.detect_framing_and_decode(origin, format, bytes).await {
                    Err(Error::Unframed) if *format == Format::Auto => Ok(unescaped_json(bytes)),
                    result => result.map(Some),
                }
            }
        }
    }

    /// Tries the places in which serializers put a schema id. As in Confluent's clients, a header comes first.
    async fn detect_framing_and_decode(
        &self,
        origin: Origin<'_>,
        format: &Format,
        bytes: &[u8],
    ) -> Result<Decoded, Error> {
        let decode = |framing| self.decode_framed(origin, format, framing, Certainty::Framed);
        let looks_framed = schema_id(bytes).is_some();
        if let Some(header) = origin.schema_header() {
            let decoded = match Framing::in_header(header, bytes) {
                Some(framing) => decode(framing).await,
                None => {
                    Err(Error::invalid(format_args!("the header __{}_schema_id is malformed", origin.part)))
                }
            };
            // An application may have copied the header from another record. So if decoding with it fails and
            // the bytes have an id of their own, go on and try that.
            if decoded.is_ok() || !looks_framed {
                return decoded;
            }
        }

        if let Some(header) = origin.apicurio_header()
            && !looks_framed
            && json::validate(bytes).is_err()
        {
            return Err(Error::invalid(format_args!(
                "Apicurio's header {} names its schema, which is not looked up; pass --schema FILE and the \
                 format type:NAME",
                String::from_utf8_lossy(&header.key)
            )));
        }
        // Apicurio's eight-byte id starts with zeros, so it also reads as Confluent's id 0. That reading wins
        // only if the user has given a file for id 0.
        if let Some(framing) = Framing::of_apicurio(bytes)
            && !self.files.by_id.contains_key(&0)
        {
            if self.file_of(framing.id).is_some() {
                return decode(framing).await;
            }
            // A global id is not the number that Apicurio gives the same schema in Confluent's API.
            return Err(Error::invalid(format_args!(
                "it seems to have Apicurio's global id {0} in eight bytes, which is not looked up; pass \
                 --schema {0}=FILE",
                framing.id
            )));
        }

        let framing = Framing::in_prefix(bytes).ok_or(Error::Unframed)?;
        // `try_into` succeeds only for exactly eight bytes, which may be a plain long and not a framed value.
        match (format, bytes.try_into().map(i64::from_be_bytes)) {
            (Format::Auto, _) if !looks_framed => Err(Error::Unframed),
            (Format::Auto, Ok(long)) => self.decode_possible_long(origin, framing, long).await,
            _ => decode(framing).await,
        }
    }

    /// Decodes eight bytes that may be a long or a framed value: every long from 2^24 to 2^55 is also a
    /// schema id with three bytes of payload. The registry's subjects decide which it is. Without them, the
    /// result has both readings.
    async fn decode_possible_long(
        &self,
        origin: Origin<'_>,
        framing: Framing<'_>,
        long: i64,
    ) -> Result<Decoded, Error> {
        let Origin { topic, part, .. } = origin;
        let subject = format!("{topic}-{part}");
        let has_subject = match &self.registry {
            Some(registry) => registry.has_subject(&subject).await,
            None => None,
        };
        if has_subject == Some(true) {
            return self.decode_framed(origin, &Format::Auto, framing, Certainty::Framed).await;
        }

        let certainty = if part == "key" { Certainty::GuessedKey } else { Certainty::GuessedValue };
        let other_reading = format!("it may be the long {long} (--{part}-format long)");
        let decoded = self.decode_framed(origin, &Format::Auto, framing, certainty).await;
        let mut decoded = decoded.map_err(|error| error.at(&other_reading))?;

        let is_unregistered_key =
            part == "key" && has_subject == Some(false) && self.file_of(framing.id).is_none();
        if let Some(registry) = &self.registry
            && is_unregistered_key
            && registry.rules_out_key(topic, framing.id).await
        {
            return Err(Error::invalid(format_args!(
                "it is taken for the long {long} (--key-format long), because the registry has no subject \
                 {subject}; --key-format subject reads it with schema {}",
                framing.id
            )));
        }
        decoded.as_long = Some(long);
        decoded.warn(&format!(
            "{other_reading}, or a record of schema {0} (--{part}-format id:{0})",
            framing.id
        ));
        Ok(decoded)
    }

    /// Decodes a payload with the schema that its framing names. A JSON object or array is decoded even if
    /// that lookup fails.
    async fn decode_framed(
        &self,
        origin: Origin<'_>,
        format: &Format,
        framing: Framing<'_>,
        certainty: Certainty,
    ) -> Result<Decoded, Error> {
        let Framing { id, payload, .. } = framing;
        let lookup = Lookup { id, subject: subject(format, origin.topic, origin.part) };
        let schema = match self.schema(lookup, certainty).await {
            Err(_) if matches!(payload, [b'{' | b'[', ..]) && json::validate(payload).is_ok() => Schema::Json,
            schema => schema?,
        };

        let message = if let Format::Framed { message, .. } = format { message.as_deref() } else { None };
        let decoded = schema
            .decode(framing, message)
            .map_err(|error| error.at(format_args!("reading with schema {id}")))?;
        Ok(Decoded { schema_id: framing.number(), ..decoded })
    }

    /// Creates the encoder for a format, after looking up its schema. `part` is `key` or `value`, as in the
    /// subject `TOPIC-value`.
    pub async fn encoder(&self, format: &Format, topic: &str, part: &str) -> Result<Encoder, Error> {
        Ok(Encoder(match format {
            Format::Raw => Encoding::Raw,
            Format::Auto => return Err(Error::WritingAuto),
            Format::Scalar(scalar) => Encoding::Scalar(*scalar),
            Format::Type(name) => Encoding::Typed { framing: Vec::new(), kind: self.named(name)?.clone() },
            Format::Framed { schema, message } => {
                let registry = self.registry.as_ref().ok_or_else(|| self.failure_or(Error::NoRegistry));
                let subject = subject(format, topic, part);
                let number = match schema {
                    SchemaChoice::Id(id) => *id,
                    SchemaChoice::Subject(_) | SchemaChoice::TopicSubject => {
                        registry?.latest_id(&subject).await?
                    }
                };

                let id = SchemaId::Number(number);
                let schema = self.schema(Lookup { id, subject }, Certainty::Framed).await?;
                let map_entries =
                    if self.file_of(id).is_some() { MapEntries::Counted } else { MapEntries::Skipped };
                let mut framing = [&[MAGIC][..], &number.to_be_bytes()].concat();
                let kind = schema.write_type(message.as_deref(), map_entries, &mut framing)?;
                Encoding::Typed { framing, kind }
            }
        }))
    }

    /// The schema that a `--schema ID=FILE` gives for this id.
    fn file_of(&self, id: SchemaId) -> Option<&Schema> {
        match id {
            SchemaId::Number(number) => self.files.by_id.get(&number),
            SchemaId::Guid(_) => None,
        }
    }

    async fn schema(&self, lookup: Lookup, certainty: Certainty) -> Result<Schema, Error> {
        match (self.file_of(lookup.id), &self.registry) {
            (Some(schema), _) => Ok(schema.clone()),
            (None, Some(registry)) => registry.schema(lookup, certainty).await,
            (None, None) => Err(self.failure_or(match lookup.id {
                SchemaId::Number(number) => Error::UnknownId(number),
                SchemaId::Guid(guid) => Error::invalid(format_args!(
                    "schema {guid} is unknown; pass --schema-registry URL, or --schema FILE and type:NAME"
                )),
            })),
        }
    }

    fn named(&self, name: &str) -> Result<&Type, Error> {
        if let Some(disagreement) = self.files.ambiguous.get(name) {
            return Err(disagreement.clone());
        }
        self.files.by_name.get(name).ok_or_else(|| self.failure_or(Error::UnknownType(name.to_owned())))
    }
}

/// The subject that the format names, or else the topic's.
fn subject(format: &Format, topic: &str, part: &str) -> String {
    match format {
        Format::Framed { schema: SchemaChoice::Subject(subject), .. } => subject.clone(),
        _ => format!("{topic}-{part}"),
    }
}

/// Decodes unframed JSON if it has escapes such as `\u5317`. Other JSON needs no decoding.
fn unescaped_json(bytes: &[u8]) -> Option<Decoded> {
    let has_escapes = bytes.contains(&b'\\') && bytes.windows(2).any(|it| it == b"\\u");
    if has_escapes { Type::Json.decode(bytes).ok() } else { None }
}
