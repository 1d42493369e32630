//! Parses `sasl.jaas.config`: `CLASS FLAG name=value ...;`.

use std::collections::BTreeMap;

use crate::error::SetupError;
use crate::secret::Secret;

const MODULES: [&str; 3] = [
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
];
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// The options of a PlainLoginModule, ScramLoginModule or OAuthBearerLoginModule.
#[derive(Debug, Clone)]
pub struct LoginModule(BTreeMap<String, Secret>);

/// A token of JAAS syntax. `Open` and `Close` are the braces around a section of a JAAS file.
pub(super) enum Token {
    Text(String),
    Equals,
    Semicolon,
    Open,
    Close,
}

impl LoginModule {
    /// Parses the value of `key`.
    ///
    /// # Errors
    /// The syntax is wrong or the module is not supported. The message does not quote the value.
    pub fn parse(key: &str, text: &str) -> Result<LoginModule, SetupError> {
        LoginModule::read(key, text, false)
    }

    /// Like [`LoginModule::parse`], but also reads `\a`, `\b`, `\f`, `\v` and octal escapes, as Java does.
    ///
    /// # Errors
    /// As [`LoginModule::parse`].
    pub fn parse_as_java(key: &str, text: &str) -> Result<LoginModule, SetupError> {
        LoginModule::read(key, text, true)
    }

    fn read(key: &str, text: &str, as_java: bool) -> Result<LoginModule, SetupError> {
        let invalid = |problem: &str| SetupError::invalid(key, problem);
        let tokens =
            tokenize(text, as_java).ok_or_else(|| invalid("a quotation or comment is not closed"))?;
        let [Token::Text(class), Token::Text(flag), options @ .., Token::Semicolon] = &tokens[..] else {
            return Err(invalid("expected `CLASS required name=\"value\" ...;` with the final semicolon"));
        };
        // Programs that shade the Kafka client put a prefix before the package.
        if !MODULES.iter().any(|module| class.ends_with(module)) {
            return Err(invalid(&format!("the login module must be {}", MODULES.join(" or "))));
        }
        if !FLAGS.contains(&flag.to_ascii_lowercase().as_str()) {
            return Err(invalid("expected `required` after the login module"));
        }
        let options = options.chunks(3).zip(1..).map(|(option, number)| match option {
            [Token::Text(name), Token::Equals, Token::Text(value)] => Ok((name.clone(), Secret::new(value))),
            _ => Err(invalid(&format!("option {number} is not name=\"value\""))),
        });
        options.collect::<Result<_, _>>().map(LoginModule)
    }

    /// Returns an option such as `username`.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.0.get(name)
    }

    /// Returns the options whose names start with `prefix`, with that prefix removed.
    pub fn options<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value.expose())))
    }

    /// Returns the password of each `user_NAME` option by name.
    pub fn users(self) -> BTreeMap<String, Secret> {
        let options = self.0.into_iter();
        options
            .filter_map(|(name, password)| Some((name.strip_prefix("user_")?.to_owned(), password)))
            .collect()
    }
}

/// Splits JAAS text into tokens. Returns `None` if a quotation or comment is not closed. With `as_java`, all
/// of Java's escapes apply, and braces are tokens.
pub(super) fn tokenize(mut text: &str, as_java: bool) -> Option<Vec<Token>> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let rest = &text[first.len_utf8()..];
        let (token, rest) = match first {
            '=' => (Some(Token::Equals), rest),
            ';' => (Some(Token::Semicolon), rest),
            '{' if as_java => (Some(Token::Open), rest),
            '}' if as_java => (Some(Token::Close), rest),
            '"' | '\'' => {
                quoted(rest, first, as_java).map(|(value, rest)| (Some(Token::Text(value)), rest))?
            }
            '/' if rest.starts_with('*') => (None, rest.split_once("*/")?.1),
            '/' if rest.starts_with('/') => (None, rest.split_once(['\n', '\r']).unwrap_or_default().1),
            // A line continuation is left over when the value comes from an environment variable.
            _ if first.is_whitespace() || first == '\\' => (None, rest),
            _ => {
                let delimiters = if as_java { "=;\"'{}" } else { "=;\"'" };
                let end =
                    text.find(|c: char| c.is_whitespace() || delimiters.contains(c)).unwrap_or(text.len());
                (Some(Token::Text(text[..end].to_owned())), &text[end..])
            }
        };
        tokens.extend(token);
        text = rest;
    }
    Some(tokens)
}

/// Returns the unescaped text up to the closing quote, and what follows it.
fn quoted(text: &str, quote: char, as_java: bool) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.chars();
    loop {
        match chars.next()? {
            c if c == quote => return Some((value, chars.as_str())),
            '\\' => value.push(match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'a' if as_java => '\x07',
                'b' if as_java => '\x08',
                'f' if as_java => '\x0c',
                'v' if as_java => '\x0b',
                first @ '0'..='7' if as_java => {
                    let mut code = first as u8 - b'0';
                    // An octal escape is at most `\377`, so three digits must start with 0 to 3.
                    let further_digits = if code < 4 { 2 } else { 1 };
                    for _ in 0..further_digits {
                        let Some(digit @ '0'..='7') = chars.clone().next() else { break };
                        code = code * 8 + (digit as u8 - b'0');
                        chars.next();
                    }
                    code.into()
                }
                other => other,
            }),
            c => value.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_escapes_and_comments() {
        let text = format!(
            "{} REQUIRED username=a /* x */ user_é = 'p;=\"' // y\n user_b=\"\\\"\\\\\" ; ",
            MODULES[0]
        );
        let users = LoginModule::parse("key", &text).expect("valid").users();
        let users: Vec<_> = users.iter().map(|(user, password)| (&**user, password.expose())).collect();
        assert_eq!(users, [("b", "\"\\"), ("é", "p;=\"")]);
    }

    #[test]
    fn a_comment_ends_with_any_line_end() {
        for end in ["\n", "\r", "\r\n"] {
            let text = format!("{} required // comment{end}user_a=b;", MODULES[0]);
            assert_eq!(LoginModule::parse("key", &text).expect("valid").users().len(), 1);
        }
    }

    #[test]
    fn errors_do_not_quote_the_value() {
        for (text, expected) in [
            ("M required password=hunter2", "semicolon"),
            ("M required password=\"hunter2;", "not closed"),
            ("M required a=b hunter2;", "option 2"),
            ("M required; M required password=hunter2;", "option 1"),
            ("M hunter2;", "`required`"),
            ("hunter2 required;", "login module must be"),
        ] {
            let error =
                LoginModule::parse("key", &text.replace('M', MODULES[1])).expect_err(text).to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
