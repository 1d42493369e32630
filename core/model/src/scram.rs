//! Stored SCRAM credentials (RFC 5802, KIP-554).

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// The iteration counts that a credential may have.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

coded_enum! {
    /// The hash function of a credential.
    pub enum ScramMechanism {
        Sha256 = 1 "SCRAM-SHA-256",
        Sha512 = 2 "SCRAM-SHA-512",
    }
}

/// What a server stores in place of a password. `Debug` omits the keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    /// The salt of the password hash.
    pub salt: Vec<u8>,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Signs the server's final message.
    pub server_key: Vec<u8>,
    /// The iteration count of the password hash.
    pub iterations: u32,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// The text of a credential is malformed. The message never quotes the text, which holds a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidPasswordSpec {
    /// A field is unknown or has no value.
    #[error("expected the fields name, iterations and password, as in [iterations=8192,password=secret]")]
    Syntax,
    /// There is no password.
    #[error("the password is missing or empty")]
    NoPassword,
    /// The iteration count is out of range.
    #[error("iterations must be a number from {} to {}", ITERATIONS.start(), ITERATIONS.end())]
    Iterations,
    /// The text could be read in two ways.
    #[error("a field appears twice or follows the password; write [iterations=8192,password=secret]")]
    Ambiguous,
}

/// The text between the brackets of `SCRAM-SHA-256=[name=alice,iterations=8192,password=secret]`.
#[derive(Clone, Copy)]
#[allow(missing_debug_implementations, reason = "it holds a password")]
pub struct PasswordSpec<'a> {
    /// The user, or an empty string if the text names none.
    pub name: &'a str,
    /// The password in clear text.
    pub password: &'a str,
    /// The iteration count, by default the lowest allowed.
    pub iterations: u32,
}

impl<'a> PasswordSpec<'a> {
    /// Parses the fields in any order. A comma separates fields only if a field name follows it, so
    /// `password=a,b` gives the password `a,b`.
    ///
    /// # Errors
    /// A field is unknown, repeated or out of range, or the password is missing.
    pub fn parse(mut text: &'a str) -> Result<PasswordSpec<'a>, InvalidPasswordSpec> {
        let mut spec = PasswordSpec { name: "", password: "", iterations: *ITERATIONS.start() };
        let mut seen = Vec::new();
        while !text.is_empty() {
            let end = end_of_field(text);
            let field = text[..end].trim_start().split_once('=');
            let field_name = field.map(|(name, _)| name);
            if seen.contains(&field_name) {
                return Err(InvalidPasswordSpec::Ambiguous);
            }
            seen.push(field_name);
            match field {
                Some(("name", name)) => spec.name = name,
                Some(("password", password)) => spec.password = password,
                Some(("iterations", count)) => {
                    let count = count.parse().ok().filter(|count| ITERATIONS.contains(count));
                    spec.iterations = count.ok_or(InvalidPasswordSpec::Iterations)?;
                }
                _ => return Err(InvalidPasswordSpec::Syntax),
            }
            // Skip the field and the comma after it, if there is one.
            text = text.get(end + 1..).unwrap_or_default();
        }
        if spec.password.is_empty() { Err(InvalidPasswordSpec::NoPassword) } else { Ok(spec) }
    }

    /// Parses the form of `kafka-configs.sh`, in which the password is everything after `password=`.
    ///
    /// # Errors
    /// As [`PasswordSpec::parse`]. A password that contains `,iterations=` is also rejected, because that is
    /// more likely a misplaced field.
    pub fn parse_password_last(text: &'a str) -> Result<PasswordSpec<'a>, InvalidPasswordSpec> {
        let Some(start) = text.find("password=").map(|at| at + "password=".len()) else {
            return Self::parse(text);
        };
        let password = &text[start..];
        if password.contains(",iterations=") {
            return Err(InvalidPasswordSpec::Ambiguous);
        }

        // `parse` reads the fields before the password. It gets only the first character of the password:
        // that is enough for its check that the password is not empty, and keeps it from taking a part of the
        // password, such as `,name=x`, for another field.
        let first_char_len = password.chars().next().map_or(0, char::len_utf8);
        Ok(PasswordSpec { password, ..Self::parse(&text[..start + first_char_len])? })
    }
}

/// Returns where the first field ends: at the first comma that a field name follows, or at the end of the
/// text.
fn end_of_field(text: &str) -> usize {
    const FIELDS: [&str; 5] = ["name=", "iterations=", "password=", "salt=", "saltedpassword="];
    let ends_field =
        |comma: &usize| FIELDS.iter().any(|field| text[comma + 1..].trim_start().starts_with(field));
    text.match_indices(',').map(|(comma, _)| comma).find(ends_field).unwrap_or(text.len())
}
