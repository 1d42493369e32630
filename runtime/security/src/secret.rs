//! Passwords and tokens.

use std::fmt;

/// Text that must not be logged.
#[derive(Clone)]
pub struct Secret(String);

impl Secret {
    /// Wraps the text.
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(text.into())
    }

    /// Returns the text.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Compares in constant time. Digests are compared, so that a wrong length does not fail sooner.
    #[cfg(feature = "crypto")]
    pub fn matches(&self, candidate: &[u8]) -> bool {
        use ring::digest::{SHA256, digest};
        use subtle::ConstantTimeEq;

        digest(&SHA256, self.0.as_bytes()).as_ref().ct_eq(digest(&SHA256, candidate).as_ref()).into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Returns 192 random bits as 32 URL-safe characters, for a password, salt or nonce.
#[cfg(feature = "crypto")]
pub fn random_token() -> String {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
    use ring::rand::{SecureRandom, SystemRandom};

    let mut bytes = [0; 24];
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides random bytes");
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}
