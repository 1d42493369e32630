//! The text of a key or value, and what is uncertain about it.

use serde_json::Value;

use crate::error::Error;
use crate::json;
use crate::scalar::Scalar;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decoded {
    /// `avro`, `protobuf`, `json` or the name of a [`Scalar`].
    pub format: &'static str,
    pub schema_id: Option<u32>,
    /// The full name of a Protobuf message.
    pub message: Option<String>,
    /// One line. It is JSON, except for a UUID and a number that is not finite. An Avro union is its value alone.
    pub text: String,
    /// `text` with the name of the branch in each union that has a choice, if there is such a union.
    pub with_branches: Option<String>,
    /// The same with only the names that writing needs.
    pub with_needed_branches: Option<String>,
    /// The other reading of bytes that may have no schema at all.
    pub as_long: Option<i64>,
    /// Why the text may be wrong or incomplete.
    pub warning: Option<String>,
}

impl Decoded {
    pub(crate) fn new(format: &'static str, text: String) -> Self {
        Self { format, text, ..Self::default() }
    }

    pub(crate) fn scalar(scalar: Scalar, bytes: &[u8]) -> Result<Self, Error> {
        Ok(Self::new(scalar.name(), scalar.decode(bytes)?.to_string()))
    }

    /// The text for people. Writing it gives the same value again.
    pub fn exact_text(&self) -> &str {
        self.with_needed_branches.as_ref().unwrap_or(&self.text)
    }

    pub(crate) fn warn(&mut self, text: &str) {
        self.warning = Some(match &self.warning {
            Some(earlier) => format!("{earlier}; {text}"),
            None => text.to_owned(),
        });
    }

    /// Takes four or eight bytes for an integer if they begin with its sign extension, as no text does.
    pub fn guess_integer(bytes: &[u8]) -> Option<Self> {
        match (bytes.len(), bytes) {
            (4, [0, ..] | [0xff, 0xff, ..]) => Self::scalar(Scalar::Int, bytes).ok(),
            (8, [0, ..] | [0xff, 0xff, ..]) => Self::scalar(Scalar::Long, bytes).ok(),
            _ => None,
        }
    }
}

/// How a text of [`Decoded`] compares with JSON that may have passed through an editor or `jq`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Likeness {
    /// The same value, in any layout and order of fields.
    Same,
    /// The same, except for digits of an integer that a double does not keep.
    Rounded,
    Different,
}

impl Likeness {
    pub fn of(original: &str, other: &str) -> Self {
        if original == other {
            return Self::Same;
        }
        let value = |text: &str| json::parse(text.as_bytes()).map_or_else(|_| text.into(), |it| it.value);
        Self::of_values(&value(original), &value(other))
    }

    fn of_values(original: &Value, other: &Value) -> Self {
        match (original, other) {
            (Value::Array(original), Value::Array(other)) if original.len() == other.len() => {
                let items =
                    original.iter().zip(other).map(|(original, other)| Self::of_values(original, other));
                items.max().unwrap_or(Self::Same)
            }
            (Value::Object(original), Value::Object(other)) if original.len() == other.len() => {
                let fields = original.iter().map(|(name, original)| {
                    other.get(name).map_or(Self::Different, |other| Self::of_values(original, other))
                });
                fields.max().unwrap_or(Self::Same)
            }
            _ if original == other => Self::Same,
            (Value::Number(original), Value::Number(other)) if original.as_f64() == other.as_f64() => {
                let exceeds_double =
                    original.as_i128().is_some_and(|it| it.abs() >= 1 << f64::MANTISSA_DIGITS);
                if exceeds_double { Self::Rounded } else { Self::Same }
            }
            _ => Self::Different,
        }
    }
}
