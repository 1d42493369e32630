//! Signs tokens with an ECDSA P-256 key (ES256), as an identity provider does.

use std::time::Duration;

use jsonwebtoken::{Algorithm, EncodingKey};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde::Serialize;

use super::jwks::Document;
use super::jwt;
use crate::secret::random_token;

const COORDINATE_BYTES: usize = 32;
/// The key id is this many bytes of the public key's hash.
const KEY_ID_BYTES: usize = 9;

/// A private key, and the issuer and audience of its tokens.
pub struct TokenSigner {
    key: EncodingKey,
    public: PublicKey,
    issuer: String,
    audience: String,
}

/// The public key as a JWK (RFC 7517).
#[derive(Serialize)]
struct PublicKey {
    kty: &'static str,
    crv: &'static str,
    alg: &'static str,
    r#use: &'static str,
    kid: String,
    x: String,
    y: String,
}

#[derive(Serialize)]
struct Claims<'a> {
    iss: &'a str,
    aud: &'a str,
    sub: &'a str,
    iat: u64,
    exp: u64,
    jti: String,
}

impl TokenSigner {
    /// Returns a new private key for [`TokenSigner::new`].
    pub fn generate_key() -> String {
        let key = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        pem::encode(&pem::Pem::new("PRIVATE KEY", key.expect("the system has a random source").as_ref()))
    }

    /// Creates a signer from a private key. Returns `None` unless `pem` is a P-256 key in PKCS#8.
    pub fn new(pem: &str, issuer: &str, audience: &str) -> Option<TokenSigner> {
        let der = pem::parse(pem).ok()?.into_contents();
        let pair =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &der, &SystemRandom::new()).ok()?;
        // Skip the first byte, which only says that the point is not compressed.
        let point = pair.public_key().as_ref().get(1..)?;
        let (x, y) = point.split_at_checked(COORDINATE_BYTES)?;
        let kid = jwt::encode(&digest(&SHA256, point).as_ref()[..KEY_ID_BYTES]);
        let [x, y] = [x, y].map(jwt::encode);
        Some(TokenSigner {
            key: EncodingKey::from_ec_der(&der),
            public: PublicKey { kty: "EC", crv: "P-256", alg: "ES256", r#use: "sig", kid, x, y },
            issuer: issuer.to_owned(),
            audience: audience.to_owned(),
        })
    }

    /// Returns the JWKS with the public key.
    pub fn jwks(&self) -> String {
        serde_json::to_string(&Document { keys: vec![&self.public] }).expect("all keys are strings")
    }

    /// Returns a token that is valid for `lifetime`, and up to a second longer.
    pub fn sign(&self, subject: &str, lifetime: Duration) -> String {
        let now = jwt::now();
        let iat = now.as_secs();
        let exp = now.saturating_add(lifetime).as_secs().saturating_add(1);
        let claims =
            Claims { iss: &self.issuer, aud: &self.audience, sub: subject, iat, exp, jti: random_token() };
        let header = format!(r#"{{"alg":"ES256","typ":"JWT","kid":"{}"}}"#, self.public.kid);
        let claims = serde_json::to_vec(&claims).expect("all keys are strings");
        let signed = format!("{}.{}", jwt::encode(header), jwt::encode(claims));
        let signature = jsonwebtoken::crypto::sign(signed.as_bytes(), &self.key, Algorithm::ES256);
        format!("{signed}.{}", signature.expect("the key was parsed before"))
    }
}
