//! Reads a compiled `.proto` file in base64. Confluent's serializer for Python registers that form, and Apicurio
//! returns it unchanged.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, ReflectMessage};

use super::walk::for_each_child;
use crate::budget::{Budget, check_name};
use crate::error::Error;

pub(super) const NO_EDITIONS: &str =
    "Protobuf editions are not supported; pass a copy in proto2 or proto3 syntax with --schema";

/// Decodes `text` as a file descriptor, and names it `name`. Returns `None` if the text is something else,
/// such as source code.
pub(super) fn from_base64(name: &str, text: &str) -> Result<Option<FileDescriptorProto>, Error> {
    let decoded = BASE64_STANDARD.decode(text).ok().and_then(|it| FileDescriptorProto::decode(&it[..]).ok());
    let Some(mut file) = decoded else { return Ok(None) };
    if !matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")) {
        return Err(Error::invalid(NO_EDITIONS));
    }

    file.name = Some(name.to_owned());
    file.source_code_info = None;
    check_limits(&mut file.transcode_to_dynamic(), &mut Budget::default(), 0)?;
    Ok(Some(file))
}

/// Checks the depth, the size and the names of a descriptor. It also refuses an uninterpreted option. protoc
/// never leaves one, and protox would recurse into it without a limit.
fn check_limits(part: &mut DynamicMessage, budget: &mut Budget, depth: usize) -> Result<(), Error> {
    budget.spend_values(1, depth)?;
    if part.descriptor().name() == "UninterpretedOption" {
        return Err(Error::invalid("the descriptor has an option that is not compiled"));
    }
    check_name(part.get_field_by_name("name").and_then(|it| it.as_str().map(str::len)).unwrap_or(0))?;
    for_each_child(part, &mut |child| check_limits(child, budget, depth + 1))
}
