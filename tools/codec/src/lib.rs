//! Converts keys and values between bytes and text, for the web UI, `consume`, `produce` and `check`.
//!
//! A [`Codec`] has the schemas, from a registry and from files. A [`Format`] says how to use them. Neither
//! records nor schemas are trusted: a stack overflow or a failed allocation would abort the process, so `budget`
//! bounds each input before a library recurses into it.

mod avro;
mod budget;
mod codec;
mod decoded;
mod encoder;
mod error;
mod files;
mod fingerprint;
mod format;
mod framing;
pub mod internal;
mod json;
mod limits;
mod protobuf;
mod registry;
mod scalar;
mod schema;
mod schema_text;
mod varint;

pub use codec::{Codec, Sources};
pub use decoded::Decoded;
pub use encoder::Encoder;
pub use error::Error;
pub use files::SchemaFile;
pub use fingerprint::{Fingerprint, Likeness, lost_to_rounding, possibly_rounded, respell};
pub use format::{Format, SchemaChoice};
pub use framing::{Origin, any_schema_id, schema_id};
pub use scalar::{Scalar, ScalarError, ScalarValue};
