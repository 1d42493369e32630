//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802). As in Kafka, there is no channel binding, and names and
//! passwords are used as UTF-8 without normalization.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
pub use minikafka_model::scram::{ScramCredential, ScramMechanism};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

use super::error::SaslError;
use crate::secret::{Secret, random_token};

/// The iteration counts that a client accepts from a server. Fewer would make the password easier to crack
/// from the client's proof, and more would keep the client busy hashing for too long.
const ITERATIONS: RangeInclusive<u32> = 4096..=131_072;

fn algorithms(mechanism: ScramMechanism) -> (hmac::Algorithm, pbkdf2::Algorithm) {
    match mechanism {
        ScramMechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        ScramMechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}

fn sign(mechanism: ScramMechanism, key: &[u8], message: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithms(mechanism).0, key), message.as_bytes()).as_ref().to_vec()
}

fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    digest::digest(algorithms(mechanism).0.digest_algorithm(), bytes).as_ref().to_vec()
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

/// Derives the salted password, which AlterUserScramCredentials carries.
pub fn salted_password(mechanism: ScramMechanism, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
    let (mac, kdf) = algorithms(mechanism);
    let mut salted = vec![0; mac.digest_algorithm().output_len()];
    pbkdf2::derive(kdf, NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN), salt, password, &mut salted);
    salted
}

/// Derives what a server stores from a salted password.
pub fn credential(
    mechanism: ScramMechanism,
    salted: &[u8],
    salt: Vec<u8>,
    iterations: u32,
) -> ScramCredential {
    let stored_key = hash(mechanism, &sign(mechanism, salted, "Client Key"));
    ScramCredential { salt, stored_key, server_key: sign(mechanism, salted, "Server Key"), iterations }
}

fn utf8(token: &[u8]) -> Result<&str, SaslError> {
    str::from_utf8(token).map_err(|_| SaslError::Malformed)
}

fn decode_base64(value: &str) -> Result<Vec<u8>, SaslError> {
    BASE64.decode(value).map_err(|_| SaslError::Malformed)
}

/// Returns the values of the leading attributes, which must have these prefixes. Extensions are ignored.
fn attributes<'a, const N: usize>(message: &'a str, prefixes: [&str; N]) -> Result<[&'a str; N], SaslError> {
    let values = message.split(',').zip(prefixes).map_while(|(part, prefix)| part.strip_prefix(prefix));
    let values: Vec<&str> = values.filter(|value| !value.is_empty()).collect();
    values.try_into().map_err(|_| SaslError::Malformed)
}

fn escape(user: &str) -> String {
    user.replace('=', "=3D").replace(',', "=2C")
}

/// A server that has sent its challenge and waits for the client's proof.
pub struct Server {
    mechanism: ScramMechanism,
    user: String,
    credential: ScramCredential,
    /// The GS2 header of the client's first message, which its final message must repeat.
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// The messages so far, which start the `AuthMessage` that both sides sign.
    transcript: String,
}

impl Server {
    /// Reads the client's first message and returns the challenge.
    ///
    /// # Errors
    /// The message is malformed, or `lookup` has no credential for the user.
    pub fn start(
        mechanism: ScramMechanism,
        token: &[u8],
        lookup: impl FnOnce(&str) -> Option<ScramCredential>,
    ) -> Result<(Server, String), SaslError> {
        let parts: Vec<&str> = utf8(token)?.splitn(3, ',').collect();
        // The GS2 header (channel binding flag and authorization id) precedes the `bare` part.
        let [binding @ ("n" | "y"), authzid, bare] = parts[..] else {
            return Err(SaslError::Malformed);
        };
        let [name, client_nonce] = attributes(bare, ["n=", "r="])?;
        let user = name.replace("=2C", ",").replace("=3D", "=");
        if escape(&user) != name {
            return Err(SaslError::Malformed);
        }
        if !authzid.is_empty() && authzid.strip_prefix("a=") != Some(name) {
            return Err(SaslError::Impersonation);
        }

        let credential = lookup(&user).ok_or(SaslError::UnknownUser)?;
        let nonce = format!("{client_nonce}{}", random_token());
        let challenge =
            format!("r={nonce},s={},i={}", BASE64.encode(&credential.salt), credential.iterations);
        let header = format!("{binding},{authzid},");
        let transcript = format!("{bare},{challenge}");
        let client_nonce = client_nonce.to_owned();
        Ok((Server { mechanism, user, credential, header, client_nonce, nonce, transcript }, challenge))
    }

    /// Checks the client's proof. Returns the user and the server's final message.
    ///
    /// # Errors
    /// The message is malformed or belongs to another exchange, or the password is wrong.
    pub fn finish(self, token: &[u8]) -> Result<(String, String), SaslError> {
        let (message, proof) = utf8(token)?.rsplit_once(",p=").ok_or(SaslError::Malformed)?;
        let [header, nonce] = attributes(message, ["c=", "r="])?;
        // librdkafka before 2.6.1 repeats its own nonce in front of the combined one.
        let nonce_ok = nonce == self.nonce || nonce.strip_prefix(&self.client_nonce) == Some(&self.nonce);
        if !nonce_ok || decode_base64(header)? != self.header.as_bytes() {
            return Err(SaslError::Mismatch);
        }

        let ScramCredential { stored_key, server_key, .. } = &self.credential;
        let transcript = format!("{},{message}", self.transcript);
        let proof = decode_base64(proof)?;
        // The proof is the client key XOR a signature of the transcript. Recover the key, whose hash must be
        // the stored key.
        let client_key = xor(&proof, &sign(self.mechanism, stored_key, &transcript));
        if proof.len() != stored_key.len() || hash(self.mechanism, &client_key).ct_ne(stored_key).into() {
            return Err(SaslError::WrongPassword(self.user));
        }
        Ok((self.user, format!("v={}", BASE64.encode(sign(self.mechanism, server_key, &transcript)))))
    }
}

/// The client's side of one exchange.
pub struct Client {
    mechanism: ScramMechanism,
    name: String,
    nonce: String,
}

/// The signature with which the server must end the exchange.
pub struct ServerSignature(Vec<u8>);

impl Client {
    /// Starts an exchange with a new nonce.
    pub fn new(mechanism: ScramMechanism, user: &str) -> Client {
        Client { mechanism, name: escape(user), nonce: random_token() }
    }

    /// Returns the first message.
    pub fn first(&self) -> String {
        format!("n,,n={},r={}", self.name, self.nonce)
    }

    /// Returns the response to the server's challenge.
    ///
    /// # Errors
    /// The challenge is malformed, belongs to another exchange or has an unsafe iteration count.
    pub fn prove(self, challenge: &[u8], password: &Secret) -> Result<(String, ServerSignature), SaslError> {
        let mechanism = self.mechanism;
        let challenge = utf8(challenge)?;
        let [nonce, salt, iterations] = attributes(challenge, ["r=", "s=", "i="])?;
        let salt = decode_base64(salt)?;
        let iterations = iterations.parse().map_err(|_| SaslError::Malformed)?;
        if !nonce.starts_with(&self.nonce) {
            return Err(SaslError::Mismatch);
        }
        if !ITERATIONS.contains(&iterations) {
            return Err(SaslError::Iterations(iterations));
        }

        let salted = salted_password(mechanism, password.expose().as_bytes(), &salt, iterations);
        let keys = credential(mechanism, &salted, salt, iterations);
        let message = format!("c={},r={nonce}", BASE64.encode("n,,"));
        let transcript = format!("n={},r={},{challenge},{message}", self.name, self.nonce);
        let proof =
            xor(&sign(mechanism, &salted, "Client Key"), &sign(mechanism, &keys.stored_key, &transcript));
        let signature = ServerSignature(sign(mechanism, &keys.server_key, &transcript));
        Ok((format!("{message},p={}", BASE64.encode(proof)), signature))
    }
}

impl ServerSignature {
    /// Checks the server's final message.
    ///
    /// # Errors
    /// The server does not have the user's credential.
    pub fn verify(&self, token: &[u8]) -> Result<(), SaslError> {
        let [signature] = attributes(utf8(token)?, ["v="])?;
        if decode_base64(signature)?.ct_eq(&self.0).into() { Ok(()) } else { Err(SaslError::ServerSignature) }
    }
}

#[cfg(test)]
mod tests {
    use super::ScramMechanism::{Sha256, Sha512};
    use super::*;

    const USER: &str = "a,=2Cé";

    fn start(first: &str) -> Result<(Server, String), SaslError> {
        let stored =
            || credential(Sha512, &salted_password(Sha512, b"pw", b"salt", 4096), b"salt".into(), 4096);
        Server::start(Sha512, first.as_bytes(), |user| (user == USER).then(stored))
    }

    fn exchange(password: &str, change: fn(&str) -> String) -> Result<String, SaslError> {
        let client = Client::new(Sha512, USER);
        let (server, challenge) = start(&client.first())?;
        let (proof, signature) = client.prove(challenge.as_bytes(), &Secret::new(password))?;
        let (user, last) = server.finish(change(&proof).as_bytes())?;
        signature.verify(last.as_bytes()).map(|()| user)
    }

    #[test]
    fn the_client_matches_the_example_of_rfc_7677() {
        let prove = |nonce: &str, iterations: u32| {
            let client = Client { nonce: "rOprNGfwEbeRWgbNEkqO".to_owned(), ..Client::new(Sha256, "user") };
            let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i={iterations}");
            client.prove(challenge.as_bytes(), &Secret::new("pencil"))
        };
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let (proof, signature) = prove(nonce, 4096).expect("valid");
        assert_eq!(proof, format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(signature.verify(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(()));
        assert_eq!(signature.verify(b"v=6rri"), Err(SaslError::ServerSignature));
        assert_eq!(prove(nonce, 1).err(), Some(SaslError::Iterations(1)));
        assert_eq!(prove("other", 4096).err(), Some(SaslError::Mismatch));
    }

    #[test]
    fn the_server_checks_proof_nonce_and_header() {
        assert_eq!(exchange("pw", str::to_owned).as_deref(), Ok(USER));
        assert_eq!(exchange("other", str::to_owned), Err(SaslError::WrongPassword(USER.to_owned())));
        assert_eq!(exchange("pw", |proof| proof.replace(",r=", ",r=x")), Err(SaslError::Mismatch));
        assert_eq!(exchange("pw", |proof| proof.replace("c=biws", "c=eSws")), Err(SaslError::Mismatch));
    }

    #[test]
    fn the_server_checks_the_first_message() {
        assert_eq!(start("n,a=admin,n=b,r=1").err(), Some(SaslError::Impersonation));
        assert_eq!(start("n,a=b,n=b,r=1").err(), Some(SaslError::UnknownUser));
        for first in ["", "n,,", "n,,n=b,r=", "n,,n=b=,r=1", "p=tls-unique,,n=b,r=1", "n,,m=x,n=b,r=1"] {
            assert_eq!(start(first).err(), Some(SaslError::Malformed), "{first}");
        }
    }
}
