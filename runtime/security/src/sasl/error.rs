//! Failures of a SASL exchange.

use crate::oauth::TokenError;

/// Why an exchange failed. The message is for the local log, and never quotes a token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SaslError {
    /// A message does not follow the mechanism's syntax.
    #[error("malformed SASL message")]
    Malformed,
    /// The user has no credential. The name is omitted, since it may be a password in the wrong field.
    #[error("unknown user")]
    UnknownUser,
    /// The password of this user is wrong.
    #[error("wrong password for user {0:?}")]
    WrongPassword(String),
    /// The client asked to act as another user.
    #[error("the authorization id differs from the user name")]
    Impersonation,
    /// A SCRAM message belongs to another exchange.
    #[error("the nonce or channel binding does not match")]
    Mismatch,
    /// The server asked for too few or too many iterations.
    #[error("the server's SCRAM iteration count {0} is out of range")]
    Iterations(u32),
    /// The server did not prove that it has the user's credential.
    #[error("the server's SCRAM signature is wrong")]
    ServerSignature,
    /// The client's bearer token is invalid.
    #[error("its OAuth token {0}")]
    Token(#[from] TokenError),
}
