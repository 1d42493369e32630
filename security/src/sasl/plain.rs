//! The PLAIN mechanism (RFC 4616).

use std::collections::BTreeMap;

use super::error::SaslError;
use crate::secret::Secret;

/// Returns the client's only token.
pub fn token(user: &str, password: &Secret) -> String {
    format!("\0{user}\0{}", password.expose())
}

/// Checks a token against the passwords of all users, and returns the user.
///
/// # Errors
/// The token is malformed or the credentials are wrong.
pub fn verify(token: &[u8], users: &BTreeMap<String, Secret>) -> Result<String, SaslError> {
    let parts: Vec<&str> = str::from_utf8(token).map_err(|_| SaslError::Malformed)?.splitn(4, '\0').collect();
    let [acting_as, user, password] = parts[..] else { return Err(SaslError::Malformed) };
    if user.is_empty() || password.is_empty() {
        return Err(SaslError::Malformed);
    }
    if !acting_as.is_empty() && acting_as != user {
        return Err(SaslError::Impersonation);
    }
    if !users.get(user).ok_or(SaslError::UnknownUser)?.matches(password.as_bytes()) {
        return Err(SaslError::WrongPassword(user.to_owned()));
    }
    Ok(user.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_users_own_password_is_accepted() {
        let users = [("a", "pw"), ("b", "")].map(|(user, it)| (user.to_owned(), Secret::new(it))).into();
        for (token, expected) in [
            ("\0a\0pw", Ok("a".to_owned())),
            ("a\0a\0pw", Ok("a".to_owned())),
            ("b\0a\0pw", Err(SaslError::Impersonation)),
            ("\0a\0p", Err(SaslError::WrongPassword("a".to_owned()))),
            ("\0c\0pw", Err(SaslError::UnknownUser)),
            ("\0b\0", Err(SaslError::Malformed)),
            ("\0a\0pw\0", Err(SaslError::Malformed)),
            ("", Err(SaslError::Malformed)),
        ] {
            assert_eq!(verify(token.as_bytes(), &users), expected, "{token:?}");
        }
    }
}
