//! The SASL mechanisms. They turn tokens into tokens, and the caller transports them.

mod error;
mod jaas;
mod jaas_file;
mod mechanism;
pub mod oauthbearer;
pub mod plain;
pub mod scram;

pub use error::SaslError;
pub use jaas::LoginModule;
pub use jaas_file::JaasFile;
pub use mechanism::Mechanism;
