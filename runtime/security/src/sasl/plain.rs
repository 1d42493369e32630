//! The PLAIN mechanism (RFC 4616).

use std::collections::BTreeMap;

use super::error::SaslError;
use super::jaas::LoginModule;
use crate::error::SetupError;
use crate::secret::Secret;

/// Returns the client's only SASL message, its *token*.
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

/// The users of a `sasl.jaas.config`.
///
/// Different clients derive different credentials from the same JAAS text. Java knows more escapes, such as
/// `\101` for `A`, and reads a UTF-8 file as Latin-1, so that `ü` becomes `Ã¼`. The text is therefore parsed
/// in each of these ways, and a client may log in with any of the resulting *spellings*.
#[derive(Debug, Clone, Default)]
pub struct Users {
    /// For each spelling, the passwords by user name: as written, with Java's escapes, and with Java's
    /// escapes after reading the text as Latin-1.
    spellings: Vec<BTreeMap<String, Secret>>,
    /// Maps each name as Java reads it to the name as written, such as `Ã¼` to `ü`.
    names: BTreeMap<String, String>,
}

impl Users {
    /// Parses the value of `key`.
    ///
    /// # Errors
    /// As [`LoginModule::parse`].
    pub fn parse(key: &str, text: &str) -> Result<Users, SetupError> {
        let latin1 = |text: &str| text.bytes().map(char::from).collect::<String>();
        let written = LoginModule::parse(key, text)?.users();
        let latin1_names = written.keys().map(|name| (latin1(name), name.clone()));
        let names = latin1_names.filter(|(latin1_name, _)| !written.contains_key(latin1_name)).collect();

        let java_spellings =
            [LoginModule::parse_as_java(key, text), LoginModule::parse_as_java(key, &latin1(text))];
        let mut users = Users { spellings: Vec::new(), names };
        let mut java_spellings: Vec<_> =
            java_spellings.into_iter().flatten().map(LoginModule::users).collect();
        if let Some(latin1_users) = java_spellings.get_mut(1) {
            // If both `ü` and `Ã¼` are configured users, the Latin-1 spelling of `ü` is dropped. Otherwise
            // the password of `ü` would log in as `Ã¼`.
            latin1_users.retain(|name, _| name.is_ascii() || users.names.contains_key(name));
        }
        users.spellings = [written].into_iter().chain(java_spellings).collect();
        Ok(users)
    }

    /// Whether no user is configured.
    pub fn is_empty(&self) -> bool {
        self.spellings.iter().all(BTreeMap::is_empty)
    }

    /// Checks a token, and returns the user as the configuration writes it.
    ///
    /// # Errors
    /// As [`verify`].
    pub fn verify(&self, token: &[u8]) -> Result<String, SaslError> {
        let results = self.spellings.iter().map(|users| verify(token, users));
        // Prefer a success, and then any error that says more than "unknown user".
        let rank = |it: &Result<String, SaslError>| (it.is_err(), *it == Err(SaslError::UnknownUser));
        let user = results.min_by_key(rank).unwrap_or(Err(SaslError::UnknownUser))?;
        Ok(self.names.get(&user).cloned().unwrap_or(user))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_accepted_as_written_and_as_java_reads_it() {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let users = Users::parse("key", &format!(r#"{module} user_a="x\b\101" user_ü="ä";"#)).unwrap();
        for (token, user) in [("\0a\0xb101", "a"), ("\0a\0x\x08A", "a"), ("\0ü\0ä", "ü"), ("\0Ã¼\0Ã¤", "ü")]
        {
            assert_eq!(users.verify(token.as_bytes()).as_deref(), Ok(user), "{token:?}");
        }
        assert_eq!(users.verify(b"\0a\0x"), Err(SaslError::WrongPassword("a".to_owned())));
        let users = Users::parse("key", &format!(r#"{module} user_ü="one" user_Ã¼="two";"#)).unwrap();
        assert!(users.verify("\0Ã¼\0one".as_bytes()).is_err());
    }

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
