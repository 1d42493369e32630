//! The SASL mechanisms. They turn tokens into tokens, and the caller transports them.

mod error;
mod jaas;
mod mechanism;
pub mod plain;
pub mod scram;

pub use error::SaslError;
pub use jaas::LoginModule;
pub use mechanism::Mechanism;
