//! The OAuth 2 tokens of SASL/OAUTHBEARER (KIP-255, KIP-768).
//!
//! A client's [`TokenRetriever`] gets a token from the identity provider. A broker's [`TokenValidator`]
//! checks it with the provider's public keys, without a request to the provider. For local clusters,
//! [`TokenSigner`] issues tokens in place of a provider.

mod error;
mod jwks;
mod jwt;
mod key_cache;
mod provider;
mod retriever;
mod signer;
mod unsecured;
mod validator;

pub use crate::error::EndpointError;
pub use error::TokenError;
pub use provider::TokenProvider;
pub use retriever::TokenRetriever;
pub use signer::TokenSigner;
pub use validator::{Grant, TokenValidator};

/// Returns the value of a configuration key, or `None` if it is not set or empty.
pub type Settings<'a> = &'a dyn Fn(&str) -> Option<&'a str>;
