//! Authenticates Kafka clients with TLS certificates and SASL. PLAINTEXT listeners bypass this module.

mod handshake;
mod principal_mapping;
mod sasl_session;
mod settings;

pub(super) use handshake::serve_secured;
pub(crate) use settings::{ListenerSecurity, SecuredListeners};
