//! Validates, parses and reformats JSON. Reformatting works on tokens, to keep large numbers and field order.

use std::collections::HashSet;

use serde::de::IgnoredAny;
use serde_json::{Map, Number, Value};

use crate::budget::{Budget, check_size};
use crate::error::Error;
use crate::limits::MAX_BYTES;

/// Checks the size and the syntax, and returns the text. serde_json does not recurse if it builds no value,
/// so any depth is safe.
pub(crate) fn validate(bytes: &[u8]) -> Result<&str, Error> {
    check_size(bytes.len(), MAX_BYTES)?;
    serde_json::from_slice::<IgnoredAny>(bytes).map_err(|error| Error::invalid(error).at("invalid JSON"))?;
    str::from_utf8(bytes).map_err(Error::invalid)
}

pub(crate) struct Parsed {
    pub(crate) value: Value,
    /// The numbers whose text had more digits than a double is sure to keep.
    pub(crate) rounded: HashSet<Number>,
}

/// Parses JSON that is within the limits.
pub(crate) fn parse(bytes: &[u8]) -> Result<Parsed, Error> {
    let mut tokens =
        tokens(validate(bytes)?).filter(|it| !matches!(*it, " " | "\t" | "\n" | "\r" | "," | ":"));
    let first = tokens.next().ok_or(Error::Truncated)?;
    let mut builder = Builder { tokens, budget: Budget::default(), rounded: HashSet::new() };
    Ok(Parsed { value: builder.value(first, 1)?, rounded: builder.rounded })
}

/// Builds a value from the tokens of valid JSON. serde_json does not tell which numbers it has rounded, and
/// by default it often misses the nearest double.
struct Builder<T> {
    tokens: T,
    budget: Budget,
    rounded: HashSet<Number>,
}

impl<'a, T: Iterator<Item = &'a str>> Builder<T> {
    /// Builds the value that begins with `token`. Only arrays and objects count towards the depth limit.
    fn value(&mut self, token: &str, depth: usize) -> Result<Value, Error> {
        self.budget.spend_values(1, if matches!(token, "[" | "{") { depth } else { 0 })?;
        match token {
            "[" => {
                let mut items = Vec::new();
                while let Some(first) = self.tokens.next().filter(|it| *it != "]") {
                    items.push(self.value(first, depth + 1)?);
                }
                Ok(items.into())
            }
            "{" => {
                let mut fields = Map::new();
                while let Some(name) = self.tokens.next().filter(|it| *it != "}") {
                    let name = string(name)?;
                    let first = self.tokens.next().ok_or(Error::Truncated)?;
                    fields.insert(name, self.value(first, depth + 1)?);
                }
                Ok(fields.into())
            }
            "true" => Ok(true.into()),
            "false" => Ok(false.into()),
            "null" => Ok(Value::Null),
            _ if token.starts_with('"') => string(token).map(Value::String),
            _ => self.number(token).map(Value::Number),
        }
    }

    /// Parses a number, and adds it to `rounded` if a double may have lost some of its digits.
    fn number(&mut self, text: &str) -> Result<Number, Error> {
        if let Some(integer) = text.parse().ok().and_then(Number::from_i128) {
            return Ok(integer);
        }
        let number = text.parse().ok().and_then(Number::from_f64);
        let number = number.ok_or_else(|| Error::invalid(format_args!("{text:.40} is out of range")))?;
        let significant = text.split(['e', 'E']).next().unwrap_or(text).trim_matches(['-', '0', '.']);
        // A normal double keeps 15 significant digits. A subnormal one, or an underflow to zero, may keep
        // none.
        let kept = if number.as_f64().is_some_and(f64::is_normal) { f64::DIGITS as usize } else { 0 };
        if significant.bytes().filter(u8::is_ascii_digit).count() > kept {
            self.rounded.insert(number.clone());
        }
        Ok(number)
    }
}

/// Returns the text of a string token.
fn string(token: &str) -> Result<String, Error> {
    if token.contains('\\') {
        serde_json::from_str(token).map_err(Error::invalid)
    } else {
        Ok(token[1..token.len() - 1].to_owned())
    }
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

/// Splits valid JSON into its strings, numbers and literals, and the single characters between them.
pub(crate) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let bytes = text.as_bytes();
        // The index of the token's last byte.
        let mut last;
        if *bytes.first()? == b'"' {
            last = 1;
            while *bytes.get(last)? != b'"' {
                last += if bytes[last] == b'\\' { 2 } else { 1 };
            }
        } else {
            let word = bytes.iter().take_while(|it| it.is_ascii_alphanumeric() || b"+-.".contains(it));
            last = word.count().saturating_sub(1);
        }
        let (token, rest) = text.split_at_checked(last + 1)?;
        text = rest;
        Some(token)
    })
}
