//! Converts between Protobuf and JSON with `prost-reflect`, after compiling the schemas with `protox`.

mod any;
mod built_in;
mod compile;
mod descriptor;
mod indexes;
mod input;
mod read;
mod roots;
mod walk;
mod write;

pub(crate) use any::with_payloads;
pub(crate) use compile::compile;
pub(crate) use indexes::{MapEntries, choose, read_indexes, write_indexes};
pub(crate) use read::decode;
pub(crate) use roots::compile_file;
pub(crate) use write::encode;
