//! Handles `google.protobuf.Any`, whose payload may have a type that the schema does not import.
//!
//! prost-reflect fails a whole message for one payload of an unknown type. Decoding therefore wraps such an
//! `Any` in a `minikafka.Unknown`, which has the same two fields. Encoding unwraps it again.

use std::collections::BTreeSet;

use prost::Message;
use prost_reflect::prost_types::Any;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage};

use crate::error::Error;

pub(super) const ANY: &str = "google.protobuf.Any";
pub(super) const UNKNOWN_URL: &str = "type.googleapis.com/minikafka.Unknown";
/// The built-in files whose messages an `Any` may hold without a `--schema`.
pub(super) const IMPLIED_FILES: [&str; 7] = [
    "google/protobuf/duration.proto",
    "google/protobuf/empty.proto",
    "google/protobuf/field_mask.proto",
    "google/protobuf/struct.proto",
    "google/protobuf/timestamp.proto",
    "google/protobuf/wrappers.proto",
    "minikafka/unknown.proto",
];

pub(super) fn is_used(pool: &DescriptorPool) -> bool {
    pool.get_message_by_name(ANY).is_some()
}

/// Returns `file` in a pool that also has the messages of the `payloads`.
pub(crate) fn with_payloads(file: FileDescriptor, payloads: &[FileDescriptor]) -> FileDescriptor {
    let mut pool = file.parent_pool().clone();
    if !is_used(&pool) {
        return file;
    }

    // Add the imports of all payload files first, under their original names, because files refer to them by
    // name. Skip a payload file if the pool has a different file under the name of one of its imports. Errors
    // are ignored, so a file that redefines a type is left out too.
    let mut usable = Vec::new();
    for payload in payloads {
        let imports = || payload.parent_pool().files().filter(|it| it != payload);
        let differs = |import: FileDescriptor| {
            pool.get_file_by_name(import.name())
                .is_some_and(|it| it.file_descriptor_proto() != import.file_descriptor_proto())
        };
        if !imports().any(differs) {
            let _ = pool.add_file_descriptor_protos(imports().map(|it| it.file_descriptor_proto().clone()));
            usable.push(payload.file_descriptor_proto().clone());
        }
    }
    for (index, mut payload) in usable.into_iter().enumerate() {
        // Files from different directories can have the same name.
        payload.name = Some(format!("{index}/{}", payload.name()));
        let _ = pool.add_file_descriptor_proto(payload);
    }
    pool.get_file_by_name(file.name()).unwrap_or(file)
}

/// Returns the type URL and the payload of `message` if it is an `Any`, and otherwise `None`.
pub(super) fn unpack(message: &DynamicMessage) -> Result<Option<Any>, Error> {
    if message.descriptor().full_name() != ANY {
        return Ok(None);
    }
    message.transcode_to().map(Some).map_err(Error::invalid)
}

/// Replaces the content of `message`, which must be an `Any`.
pub(super) fn pack(message: &mut DynamicMessage, any: &Any) -> Result<(), Error> {
    message.clear();
    message.transcode_from(any).map_err(Error::invalid)
}

pub(super) fn payload_type(pool: &DescriptorPool, type_url: &str) -> Option<MessageDescriptor> {
    pool.get_message_by_name(type_url.rsplit_once('/')?.1)
}

/// Wraps an `Any` of an unknown type in a `minikafka.Unknown`, and adds a warning unless it is empty.
pub(super) fn wrap_unknown(any: &Any, warnings: &mut BTreeSet<String>) -> Any {
    if *any != Any::default() {
        warnings.insert(format!(
            "an Any holds {:.200}, which stays base64; pass one version of its file with --schema",
            any.type_url
        ));
    }
    Any { type_url: UNKNOWN_URL.to_owned(), value: any.encode_to_vec() }
}

/// Shows each empty `Any` as `{}`, as Google's libraries do. A plain replacement is safe, because inside a
/// JSON string the pattern's quotes would be escaped.
pub(super) fn shorten_empty(text: String) -> String {
    if !text.contains("@type") {
        return text;
    }
    text.replace(&format!(r#"{{"@type":"{UNKNOWN_URL}","type_url":"","value":""}}"#), "{}")
}
