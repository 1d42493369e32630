//! A compiled schema of any kind, and a type within one.

use std::sync::Arc;

use prost_reflect::{FileDescriptor, MessageDescriptor};

use crate::avro::AvroType;
use crate::budget::check_size;
use crate::decoded::Decoded;
use crate::error::Error;
use crate::framing::Framing;
use crate::limits::MAX_BYTES;
use crate::protobuf::MapEntries;
use crate::{json, protobuf};

/// What a schema id stands for.
#[derive(Debug, Clone)]
pub(crate) enum Schema {
    Avro(Arc<AvroType>),
    Protobuf(FileDescriptor),
    /// JSON describes itself, so a JSON Schema is not kept.
    Json,
}

/// The type of one key or value.
#[derive(Debug, Clone)]
pub(crate) enum Type {
    Avro(Arc<AvroType>),
    Protobuf(MessageDescriptor),
    Json,
}

impl Schema {
    /// Decodes a framed payload. If the framing fits several Protobuf messages, `message` names the one to
    /// take.
    pub(crate) fn decode(&self, framing: Framing<'_>, message: Option<&str>) -> Result<Decoded, Error> {
        let Framing { mut payload, mut indexes, .. } = framing;
        let kind = match self {
            Self::Avro(avro) => Type::Avro(Arc::clone(avro)),
            Self::Protobuf(file) => {
                let messages = protobuf::read_indexes(file, indexes.as_mut().unwrap_or(&mut payload))?;
                Type::Protobuf(protobuf::choose(messages, message, payload)?)
            }
            Self::Json => Type::Json,
        };
        let mut decoded = kind.decode(payload)?;

        // The text does not name its message type. Warn if encoding it again would succeed with another type.
        if let Type::Protobuf(read) = &kind
            && let Ok(Type::Protobuf(written)) =
                self.write_type(message, MapEntries::Counted, &mut Vec::new())
            && written != *read
            && json::parse(decoded.text.as_bytes()).and_then(|it| protobuf::encode(&written, it)).is_ok()
        {
            decoded.warn(&format!(
                "it is a {0}, but its text is written as a {1} unless the format ends in #{0}",
                read.full_name(),
                written.full_name()
            ));
        }
        Ok(decoded)
    }

    /// Returns the type to encode with. For Protobuf, it also appends the message indexes, which follow the
    /// schema id, to `out`.
    pub(crate) fn write_type(
        &self,
        message: Option<&str>,
        map_entries: MapEntries,
        out: &mut Vec<u8>,
    ) -> Result<Type, Error> {
        match (self, message) {
            (Self::Protobuf(file), _) => {
                protobuf::write_indexes(file, message, map_entries, out).map(Type::Protobuf)
            }
            (_, Some(message)) => Err(Error::UnknownMessage(message.to_owned())),
            (Self::Avro(avro), None) => Ok(Type::Avro(Arc::clone(avro))),
            (Self::Json, None) => Ok(Type::Json),
        }
    }

    /// The types that have a name, by their full names.
    pub(crate) fn named_types(&self) -> Vec<(String, Type)> {
        match self {
            Self::Avro(avro) => avro.named().map(|(name, it)| (name, Type::Avro(Arc::new(it)))).collect(),
            Self::Protobuf(file) => {
                let messages = file.parent_pool().all_messages();
                messages.map(|it| (it.full_name().to_owned(), Type::Protobuf(it))).collect()
            }
            Self::Json => Vec::new(),
        }
    }
}

impl Type {
    /// Whether two types are defined alike. It compares their fields, but not the records or messages that
    /// those refer to.
    pub(crate) fn has_definition_of(&self, other: &Type) -> bool {
        match (self, other) {
            (Self::Avro(ours), Self::Avro(theirs)) => ours.definition() == theirs.definition(),
            (Self::Protobuf(ours), Self::Protobuf(theirs)) => {
                let enums = |message: &MessageDescriptor| {
                    Vec::from_iter(
                        message
                            .fields()
                            .filter_map(|it| Some(it.kind().as_enum()?.enum_descriptor_proto().clone())),
                    )
                };
                ours.descriptor_proto() == theirs.descriptor_proto() && enums(ours) == enums(theirs)
            }
            _ => false,
        }
    }

    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<Decoded, Error> {
        check_size(bytes.len(), MAX_BYTES)?;
        match self {
            Self::Avro(avro) => avro.decode(bytes),
            Self::Protobuf(message) => protobuf::decode(message, bytes),
            Self::Json => json::readable(bytes).map(|text| Decoded::new("json", text)),
        }
    }

    pub(crate) fn encode(&self, text: &[u8]) -> Result<Vec<u8>, Error> {
        match self {
            Self::Avro(avro) => avro.encode(&json::parse(text)?),
            Self::Protobuf(message) => protobuf::encode(message, json::parse(text)?),
            Self::Json => json::validate(text).map(Vec::from),
        }
    }
}
