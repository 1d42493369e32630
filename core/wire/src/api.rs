//! The APIs of the Kafka protocol, with their keys and versions.

pub use crate::api_table::*;
pub use crate::message::rewrite;
