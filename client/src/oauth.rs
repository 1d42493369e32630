//! The token that an application provides for SASL/OAUTHBEARER.

use std::time::Duration;

use minikafka_security::Secret;

/// The result of a [token provider](crate::ClientBuilder::oauth_token_provider). `Debug` hides the token.
#[derive(Debug, Clone)]
pub struct OAuthToken {
    pub(crate) value: Secret,
    pub(crate) lifetime: Duration,
}

impl OAuthToken {
    /// A token, without the word `Bearer`, that is valid for `lifetime` from now. If it is a JWT that expires
    /// sooner, that counts.
    pub fn new(value: impl Into<String>, lifetime: Duration) -> OAuthToken {
        OAuthToken { value: Secret::new(value.into()), lifetime }
    }
}
