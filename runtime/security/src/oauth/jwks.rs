//! A JSON Web Key Set (RFC 7517): the public keys with which a provider's tokens are verified.

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use jsonwebtoken::DecodingKey;
use p521::ecdsa::signature::Verifier;
use serde::{Deserialize, Serialize};

use super::error::TokenError;
use super::jwt::{self, Jwt};
use crate::error::quoted;

/// A token without a key id is tried with at most this many keys.
const MAX_ATTEMPTS: usize = 4;
/// Smaller RSA keys are too weak (RFC 7518).
const MIN_MODULUS_BYTES: usize = 256;
const RSA: &[&str] = &["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];
const ELLIPTIC: &[&str] = &["ES256", "ES384", "ES512", "EdDSA"];
/// Starts a point that has both coordinates (SEC 1).
const UNCOMPRESSED_POINT: u8 = 4;

/// The JSON form of a key set.
#[derive(Serialize, Deserialize)]
pub(super) struct Document<K> {
    pub(super) keys: Vec<K>,
}

/// One key as it appears in JSON. Unlike `jsonwebtoken`'s type, this one lets a set contain keys of unknown
/// kinds.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    #[serde(deserialize_with = "or_empty")]
    crv: String,
    #[serde(deserialize_with = "or_empty")]
    n: String,
    #[serde(deserialize_with = "or_empty")]
    e: String,
    #[serde(deserialize_with = "or_empty")]
    x: String,
    #[serde(deserialize_with = "or_empty")]
    y: String,
}

/// Reads null as an empty string. A provider may write null for the fields of other key types.
fn or_empty<'de, D: serde::Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    Option::<String>::deserialize(input).map(Option::unwrap_or_default)
}

struct Key {
    id: Option<String>,
    /// The algorithms that this key may verify. A token cannot choose one for which the key was not made.
    algorithms: Vec<&'static str>,
    key: PublicKey,
}

enum PublicKey {
    Ring(DecodingKey),
    /// A key on the curve P-521, which `ring` lacks.
    P521(Box<p521::ecdsa::VerifyingKey>),
}

impl PublicKey {
    fn has_signed(&self, token: &Jwt<'_>) -> bool {
        let signature = token.signature.trim_end_matches('=');
        let signed = token.signed.as_bytes();
        match self {
            PublicKey::Ring(key) => token
                .algorithm
                .parse::<jsonwebtoken::Algorithm>()
                .and_then(|algorithm| jsonwebtoken::crypto::verify(signature, signed, key, algorithm))
                .unwrap_or(false),
            PublicKey::P521(key) => jwt::decode(signature)
                .and_then(|bytes| p521::ecdsa::Signature::from_slice(&bytes).ok())
                .is_some_and(|signature| key.verify(signed, &signature).is_ok()),
        }
    }
}

/// The keys of a JWKS that can verify signatures. A symmetric key is not among them.
pub(super) struct Jwks(Vec<Key>);

// The size of one coordinate on each curve.
const P256_BYTES: usize = 32;
const P384_BYTES: usize = 48;
const P521_BYTES: usize = 66;

impl Jwk {
    /// Returns `None` for a key that is malformed, too short, unsupported, or not meant to verify signatures.
    fn into_key(self) -> Option<Key> {
        let is_for_signatures = self.r#use.is_none_or(|it| it == "sig");
        let may_verify = self.key_ops.is_none_or(|operations| operations.iter().any(|it| it == "verify"));
        if !is_for_signatures || !may_verify {
            return None;
        }

        let x = &*self.x;
        let y = &*self.y;
        let (algorithms, key) = match (&*self.kty, &*self.crv) {
            ("RSA", _) => {
                let modulus = integer(&self.n).filter(|it| it.len() >= MIN_MODULUS_BYTES)?;
                (RSA, PublicKey::Ring(DecodingKey::from_rsa_raw_components(&modulus, &integer(&self.e)?)))
            }
            ("EC", "P-256") => (&["ES256"][..], elliptic_key(x, y, P256_BYTES)?),
            ("EC", "P-384") => (&["ES384"][..], elliptic_key(x, y, P384_BYTES)?),
            ("EC", "P-521") => {
                let point =
                    [vec![UNCOMPRESSED_POINT], coordinate(x, P521_BYTES)?, coordinate(y, P521_BYTES)?]
                        .concat();
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(&point).ok()?;
                (&["ES512"][..], PublicKey::P521(Box::new(key)))
            }
            ("OKP", "Ed25519") => {
                let key = DecodingKey::from_ed_components(&jwt::encode(decode(x)?)).ok()?;
                (&["EdDSA"][..], PublicKey::Ring(key))
            }
            _ => return None,
        };

        // A key that names its algorithm verifies no other.
        let named = self.alg.as_deref();
        if named.is_some_and(|it| !is_supported(it)) {
            return None;
        }
        let algorithms = algorithms.iter().copied().filter(|it| named.is_none_or(|named| named == *it));
        Some(Key { id: self.kid, algorithms: algorithms.collect(), key })
    }
}

fn is_supported(algorithm: &str) -> bool {
    RSA.iter().chain(ELLIPTIC).any(|it| *it == algorithm)
}

/// Decodes a key's field as leniently as Kafka does. It accepts either base64 alphabet, padding, line breaks
/// and non-zero trailing bits.
fn decode(text: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose =
        GeneralPurpose::new(&base64::alphabet::URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
    let text = text.replace('+', "-").replace('/', "_").replace(char::is_whitespace, "");
    LENIENT.decode(text.trim_end_matches('=')).ok()
}

/// Decodes a big-endian number and strips its leading zeros. Providers written in Java often add one, which
/// `ring` would refuse.
fn integer(text: &str) -> Option<Vec<u8>> {
    Some(decode(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Decodes a coordinate and pads it to exactly `width` bytes. Some providers write a coordinate like any
/// other number, with a byte too few or too many.
fn coordinate(text: &str, width: usize) -> Option<Vec<u8>> {
    let digits = integer(text)?;
    Some([vec![0; width.checked_sub(digits.len())?], digits].concat())
}

fn elliptic_key(x: &str, y: &str, width: usize) -> Option<PublicKey> {
    let [x, y] = [coordinate(x, width)?, coordinate(y, width)?].map(jwt::encode);
    DecodingKey::from_ec_components(&x, &y).ok().map(PublicKey::Ring)
}

impl Jwks {
    /// Parses a key set, and skips the keys that are unusable. The error does not quote the content, in case
    /// the URL names a secret by mistake.
    pub(super) fn parse(json: &[u8]) -> Result<Jwks, String> {
        let json = minikafka_model::encoding::decode(json);
        let document: Document<serde_json::Value> = serde_json::from_str(&json).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            format!(r#"expected a JWKS such as {{"keys": [...]}}, at line {line}, column {column}"#)
        })?;
        // A malformed key does not invalidate the others (RFC 7517).
        let keys = document.keys.into_iter().filter_map(|it| serde_json::from_value(it).ok());
        Ok(Jwks(keys.filter_map(Jwk::into_key).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The key ids, for the log.
    pub(super) fn ids(&self) -> String {
        quoted(&self.0.iter().map(|key| key.id.as_deref().unwrap_or("-")).collect::<Vec<_>>().join(", "))
    }

    /// Verifies the signature. `url` is where the keys came from.
    pub(super) fn verify(&self, token: &Jwt<'_>, url: &str) -> Result<(), TokenError> {
        let algorithm: &str = &token.algorithm;
        if algorithm == jwt::UNSIGNED {
            return Err(TokenError::Unsigned);
        }
        if !is_supported(algorithm) {
            return Err(TokenError::Algorithm(quoted(algorithm)));
        }
        let name = || match &token.key_id {
            Some(id) => format!("{algorithm} key {}", quoted(id)),
            None => format!("{algorithm} key"),
        };
        let fits = |key: &&Key| {
            key.algorithms.contains(&algorithm) && (token.key_id.is_none() || key.id == token.key_id)
        };
        let mut keys = self.0.iter().filter(fits).take(MAX_ATTEMPTS).peekable();
        if keys.peek().is_none() {
            return Err(TokenError::UnknownKey { key: name(), url: url.to_owned() });
        }
        if keys.any(|key| key.key.has_signed(token)) { Ok(()) } else { Err(TokenError::Signature(name())) }
    }
}

#[cfg(test)]
mod tests {
    use p256::ecdsa::signature::Signer;
    use p256::ecdsa::{Signature, SigningKey};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_set_is_read_as_providers_and_editors_write_it() {
        let with_point = |seed: u16| {
            let key = SigningKey::from_slice(&[&[1; 30][..], &seed.to_be_bytes()].concat()).unwrap();
            let point = key.verifying_key().to_sec1_bytes();
            (key, point)
        };
        let (key, point) = (0..).map(with_point).find(|(_, point)| point[1] == 0).unwrap();
        let (short_x, long_y) = (jwt::encode(&point[2..33]), jwt::encode([&[0], &point[33..]].concat()));
        let keys = json!({"keys": [{"kty": "EC", "kid": 7}, {"kty": "EC", "crv": "P-256", "x": short_x, "y": long_y}]});
        let signed = format!("{}.{}", jwt::encode(r#"{"alg":"ES256"}"#), jwt::encode("{}"));
        let signature: Signature = key.sign(signed.as_bytes());
        let token = format!("{signed}.{}", jwt::encode(signature.to_bytes()));
        let with_mark = format!("\u{feff}{keys}");
        let utf16: Vec<u8> = with_mark.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [keys.to_string().as_bytes(), with_mark.as_bytes(), &utf16] {
            assert_eq!(Jwks::parse(file).unwrap().verify(&Jwt::parse(&token).unwrap(), "url"), Ok(()));
        }
    }
}
