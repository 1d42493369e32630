//! The names of the supported mechanisms.

use super::scram::ScramMechanism;
use crate::error::SetupError;

/// A SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// RFC 5802.
    Scram(ScramMechanism),
    /// RFC 7628.
    OAuthBearer,
}

impl Mechanism {
    /// Parses a name in any case, as the value of `key`.
    ///
    /// # Errors
    /// The mechanism is not supported.
    pub fn parse(key: &str, name: &str) -> Result<Mechanism, SetupError> {
        let all = [
            Self::Plain,
            Self::Scram(ScramMechanism::Sha256),
            Self::Scram(ScramMechanism::Sha512),
            Self::OAuthBearer,
        ];
        all.into_iter().find(|mechanism| mechanism.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
            let names = all.map(Mechanism::name).join(", ");
            SetupError::invalid(key, format!("{name:?} is not supported; choose from {names}"))
        })
    }

    /// The name in a SaslHandshake request.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(scram) => scram.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }
}
