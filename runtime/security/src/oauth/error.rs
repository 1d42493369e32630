//! Why a token is refused.

/// Why a broker refuses a token. The message is for its log, and never quotes the token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The token is not a JWT.
    #[error("is not a JWT: {0}")]
    Malformed(&'static str),
    /// The token's algorithm is `none`.
    #[error("is unsigned, but this listener requires a signature")]
    Unsigned,
    /// The token is signed, but the listener is configured for unsigned tokens and so has no keys.
    #[error("is signed, but this listener is configured for unsigned tokens")]
    Signed,
    /// The token's algorithm is symmetric or unknown.
    #[error(
        "is signed with {0}; use one of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512, EdDSA"
    )]
    Algorithm(String),
    /// No JWKS has been loaded yet.
    #[error("cannot be verified, because the keys are not loaded: {0}")]
    NoKeys(String),
    /// The JWKS has no key with the token's key id and algorithm.
    #[error("needs the {key}, which is not in {url}")]
    UnknownKey {
        /// The algorithm and id of the key.
        key: String,
        /// The address of the JWKS.
        url: String,
    },
    /// The token was altered, or signed with another key.
    #[error("has a signature that does not match the {0}")]
    Signature(String),
    /// A required claim is absent or has another type.
    #[error("needs {expected} as its {name:?} claim")]
    Claim {
        /// The claim.
        name: String,
        /// The type that it must have.
        expected: &'static str,
    },
    /// The token's `exp` has passed.
    #[error("of {principal} expired on {date}; the client must get a new one, or a clock is wrong")]
    Expired {
        /// The token's subject.
        principal: String,
        /// When the token expired.
        date: String,
    },
    /// The token's `nbf`, or an unsigned token's `iat`, is in the future.
    #[error("is not valid until {0}; check the clocks and sasl.oauthbearer.clock.skew.seconds")]
    NotYetValid(String),
    /// The token's `exp` is before its `iat` or `nbf`.
    #[error("expires before it becomes valid")]
    NeverValid,
    /// The token's `iss` or `aud` is not the expected one.
    #[error("has the {claim} {found}, but sasl.oauthbearer.expected.{claim} is {expected:?}")]
    Mismatch {
        /// `issuer` or `audience`.
        claim: &'static str,
        /// The token's value.
        found: String,
        /// The configured value.
        expected: String,
    },
    /// The token lacks one of these scopes.
    #[error("does not have all scopes of unsecuredValidatorRequiredScope ({})", .0.join(" "))]
    Scope(Vec<String>),
}

impl TokenError {
    /// The server's challenge (RFC 7628). As in Kafka, it does not give the reason.
    pub fn challenge(&self) -> String {
        match self {
            TokenError::Scope(required) => {
                let scope = serde_json::Value::from(format!("[{}]", required.join(", ")));
                format!(r#"{{"status":"insufficient_scope", "scope":{scope}}}"#)
            }
            _ => r#"{"status":"invalid_token"}"#.to_owned(),
        }
    }
}
