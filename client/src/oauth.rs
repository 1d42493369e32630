//! The token that an application provides for SASL/OAUTHBEARER.

use std::time::Duration;

use futures::TryFutureExt;
use minikafka_security::Secret;
use minikafka_security::oauth::TokenProvider;

use crate::client::ClientBuilder;

/// The result of a [token provider](ClientBuilder::oauth_token_provider). `Debug` hides the token.
#[derive(Debug, Clone)]
pub struct OAuthToken {
    value: Secret,
    lifetime: Duration,
}

impl OAuthToken {
    /// Creates a token that is valid for `lifetime` from now. `value` does not include the word `Bearer`. If
    /// it is a JWT that expires sooner, the JWT's expiry applies.
    pub fn new(value: impl Into<String>, lifetime: Duration) -> OAuthToken {
        OAuthToken { value: Secret::new(value.into()), lifetime }
    }
}

impl ClientBuilder {
    /// Sets the source of tokens for `sasl.mechanism=OAUTHBEARER`, such as a cloud's SDK.
    ///
    /// All connections share a token. The function is called again after half of its lifetime, or after a broker
    /// has refused it, but at most once a second. If a call fails or exceeds `sasl.login.read.timeout.ms`, the
    /// old token serves until it expires. Then connections fail with the function's error, and are retried.
    ///
    /// ```
    /// # async fn sign_in() -> std::io::Result<String> { Ok(String::new()) }
    /// use std::time::Duration;
    ///
    /// use minikafka_client::{Client, OAuthToken};
    ///
    /// let builder = Client::builder().oauth_token_provider(|| async {
    ///     sign_in().await.map(|token| OAuthToken::new(token, Duration::from_secs(900)))
    /// });
    /// ```
    pub fn oauth_token_provider<F, E>(
        mut self,
        provide: impl Fn() -> F + Send + Sync + 'static,
    ) -> ClientBuilder
    where
        F: Future<Output = Result<OAuthToken, E>> + Send + 'static,
        E: std::fmt::Display + 'static,
    {
        self.settings.security.token_provider = Some(TokenProvider::new(move || {
            provide().map_ok(|token| (token.value, token.lifetime)).map_err(|error| error.to_string())
        }));
        self
    }
}
