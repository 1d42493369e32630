//! A compiled schema of any kind, and a type within one.

use std::sync::Arc;

use prost_reflect::{FileDescriptor, MessageDescriptor};

use crate::avro::AvroType;
use crate::budget::check_size;
use crate::error::Error;
use crate::limits::MAX_BYTES;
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
    /// Reads the part of the framing that follows the id.
    pub(crate) fn read_type(&self, bytes: &mut &[u8]) -> Result<Type, Error> {
        match self {
            Self::Avro(avro) => Ok(Type::Avro(Arc::clone(avro))),
            Self::Protobuf(file) => protobuf::read_indexes(file, bytes).map(Type::Protobuf),
            Self::Json => Ok(Type::Json),
        }
    }

    /// Writes the part of the framing that follows the id.
    pub(crate) fn write_type(&self, message: Option<&str>, out: &mut Vec<u8>) -> Result<Type, Error> {
        match (self, message) {
            (Self::Protobuf(file), _) => protobuf::write_indexes(file, message, out).map(Type::Protobuf),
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
    pub(crate) fn format(&self) -> &'static str {
        match self {
            Self::Avro(_) => "avro",
            Self::Protobuf(_) => "protobuf",
            Self::Json => "json",
        }
    }

    /// Compares the fields, but not the definitions of the types that they name.
    pub(crate) fn has_definition_of(&self, other: &Type) -> bool {
        match (self, other) {
            (Self::Avro(ours), Self::Avro(theirs)) => ours.definition() == theirs.definition(),
            (Self::Protobuf(ours), Self::Protobuf(theirs)) => {
                ours.descriptor_proto() == theirs.descriptor_proto()
            }
            _ => false,
        }
    }

    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<String, Error> {
        check_size(bytes.len(), MAX_BYTES)?;
        match self {
            Self::Avro(avro) => avro.decode(bytes),
            Self::Protobuf(message) => protobuf::decode(message, bytes),
            Self::Json => json::readable(bytes),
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
