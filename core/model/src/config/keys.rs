//! Typed constants for the keys that minikafka's own code reads. Each constant is declared by its key's row
//! in `broker_keys.rs`, `minikafka_keys.rs` or `topic_keys.rs`. A constant whose type does not match its row
//! fails to compile.

pub use super::broker_keys::constants::*;
pub use super::minikafka_keys::constants::*;

/// Topic keys.
pub mod topic {
    pub use crate::config::topic_keys::constants::*;
}
