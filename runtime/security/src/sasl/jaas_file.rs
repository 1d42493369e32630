//! Reads the JAAS file that `KAFKA_OPTS=-Djava.security.auth.login.config=FILE` names.

use std::collections::BTreeMap;
use std::fs::File;

use minikafka_model::encoding::{Comments, read_text};

use super::jaas::{Token, tokenize};
use crate::error::SetupError;

const PROPERTY: &str = "java.security.auth.login.config";
/// The variables from which Kafka's scripts and the JVM take options, in increasing precedence.
const VARIABLES: [&str; 4] = ["JAVA_TOOL_OPTIONS", "KAFKA_OPTS", "EXTRA_ARGS", "_JAVA_OPTIONS"];

/// A JAAS file that has not been read yet.
#[derive(Debug, Clone)]
pub struct JaasFile {
    /// The file's name.
    pub path: String,
    /// The JVM's `-D` options, to which values may refer as `${name}`.
    properties: BTreeMap<String, String>,
}

impl JaasFile {
    /// Refers to the file at `path`, without any system properties.
    pub fn at(path: String) -> JaasFile {
        JaasFile { path, properties: BTreeMap::new() }
    }

    /// Returns the file that the environment names, if any.
    pub fn from_environment(variable: &dyn Fn(&str) -> Option<String>) -> Option<JaasFile> {
        let options = VARIABLES.iter().filter_map(|name| variable(name)).collect::<Vec<_>>().join(" ");
        let definitions = options
            .split_whitespace()
            .filter_map(|it| it.trim_matches(['"', '\'']).strip_prefix("-D")?.split_once('='));
        let properties: BTreeMap<String, String> = definitions
            .map(|(name, value)| (name.to_owned(), value.trim_matches(['"', '\'']).to_owned()))
            .collect();
        let path = properties.get(PROPERTY)?.trim_start_matches('=');
        Some(JaasFile { path: path.strip_prefix("file:").unwrap_or(path).to_owned(), properties })
    }

    /// Returns a login module in the form of `sasl.jaas.config`, from the first of `sections` that exists.
    /// It merges all modules whose name ends with `class`, and the first value of an option wins.
    ///
    /// # Errors
    /// The file cannot be read, is malformed or lacks the module. The message quotes no value.
    pub fn module(&self, sections: &[&str], class: &str) -> Result<String, SetupError> {
        let invalid = |problem: String| SetupError::invalid(&format!("{PROPERTY}={}", self.path), problem);
        let text =
            File::open(&self.path).and_then(|file| read_text(file, self.path.as_ref(), Comments::Slashes));
        let text = text.map_err(|error| invalid(format!("cannot be read: {error}")))?;
        let tokens = tokenize(&text, true)
            .ok_or_else(|| invalid("a quotation or comment is not closed".to_owned()))?;

        let section = sections.last().copied().unwrap_or_default();
        let body = sections
            .iter()
            .find_map(|section| section_body(&tokens, section))
            .ok_or_else(|| invalid(format!("has no {section} section")))?;

        let mut head = None;
        let mut options = BTreeMap::new();
        for module in body.split(|token| matches!(token, Token::Semicolon)) {
            let [Token::Text(name), Token::Text(flag), rest @ ..] = module else { continue };
            if !name.ends_with(class) {
                continue;
            }
            head.get_or_insert(format!("{name} {flag}"));
            for (option, number) in rest.chunks(3).zip(1..) {
                let [Token::Text(key), Token::Equals, Token::Text(value)] = option else {
                    return Err(invalid(format!("option {number} of {class} is not name=\"value\"")));
                };
                let unset =
                    || invalid(format!("{key} refers to a system property that KAFKA_OPTS does not set"));
                options.entry(key).or_insert(self.expand(value).ok_or_else(unset)?);
            }
        }

        let head = head.ok_or_else(|| invalid(format!("the {section} section has no {class}")))?;
        let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let options = options.iter().map(|(key, value)| format!(" {}={}", quoted(key), quoted(value)));
        Ok(format!("{head}{};", options.collect::<String>()))
    }

    /// Replaces each `${name}` with that system property. Returns `None` if one is not set.
    fn expand(&self, mut value: &str) -> Option<String> {
        let mut expanded = String::new();
        while let Some((before, after)) = value.split_once("${")
            && let Some((name, after)) = after.split_once('}')
        {
            expanded.extend([before, self.properties.get(name)?]);
            value = after;
        }
        Some(expanded + value)
    }
}

/// The tokens between the braces of `section { ... }`.
fn section_body<'a>(tokens: &'a [Token], section: &str) -> Option<&'a [Token]> {
    let is_start = |pair: &[Token]| matches!(pair, [Token::Text(name), Token::Open] if name == section);
    let start = tokens.windows(2).position(is_start)?;
    tokens[start + 2..].split(|token| matches!(token, Token::Close)).next()
}
