//! JSON as text. It is rewritten token by token, so that large numbers and the order of fields stay.

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::error::Error;
use crate::limits::{Budget, MAX_BYTES, check_size};

/// Checks the syntax, which serde_json does without recursion if it builds no value.
pub(crate) fn validate(bytes: &[u8]) -> Result<&str, Error> {
    check_size(bytes.len(), MAX_BYTES)?;
    serde_json::from_slice::<IgnoredAny>(bytes).map_err(|error| Error::invalid(error).at("invalid JSON"))?;
    str::from_utf8(bytes).map_err(Error::invalid)
}

/// Parses JSON that is within the limits.
pub(crate) fn parse(bytes: &[u8]) -> Result<Value, Error> {
    let text = validate(bytes)?;
    let mut budget = Budget::default();
    let mut depth = 0;
    for token in tokens(text) {
        match token {
            "{" | "[" => depth += 1,
            "}" | "]" => depth -= 1,
            _ => {}
        }
        budget.spend_values(matches!(token, "{" | "[" | ",").into(), depth)?;
    }
    serde_json::from_str(text).map_err(Error::invalid)
}

/// Returns the JSON on one line, with characters in place of escapes such as `\u5317`.
pub(crate) fn readable(bytes: &[u8]) -> Result<String, Error> {
    let mut out = String::new();
    for token in tokens(validate(bytes)?).filter(|it| !matches!(*it, "\n" | "\r")) {
        // A string with half a surrogate pair does not parse, and keeps its escapes.
        match token.contains('\\').then(|| serde_json::from_str::<Value>(token)) {
            Some(Ok(string)) => out.push_str(&string.to_string()),
            _ => out.push_str(token),
        }
    }
    Ok(out)
}

/// Splits valid JSON into its strings and the single characters between them.
fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let bytes = text.as_bytes();
        let mut last = 0;
        if *bytes.first()? == b'"' {
            last = 1;
            while *bytes.get(last)? != b'"' {
                last += if bytes[last] == b'\\' { 2 } else { 1 };
            }
        }
        let (token, rest) = text.split_at_checked(last + 1)?;
        text = rest;
        Some(token)
    })
}
