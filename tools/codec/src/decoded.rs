//! The text of a key or value, and what is uncertain about it.

use crate::error::Error;
use crate::scalar::Scalar;

/// A key or value as text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decoded {
    /// `avro`, `protobuf`, `json` or the name of a [`Scalar`].
    pub format: &'static str,
    pub schema_id: Option<u32>,
    /// The full name of a Protobuf message.
    pub message: Option<String>,
    /// The value on one line. It is JSON, except for a UUID and a number that is not finite. An Avro union is
    /// printed without the name of its branch.
    pub text: String,
    /// `text` with the name of the branch in each union that has a choice, if there is such a union.
    pub with_branches: Option<String>,
    /// Like `with_branches`, with only the names that are needed to write the same value again.
    pub with_needed_branches: Option<String>,
    /// The bytes as a long, if they may be one instead of a framed value.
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

    /// The text with only the necessary names of union branches. Encoding it gives the same value again.
    pub fn exact_text(&self) -> &str {
        self.with_needed_branches.as_ref().unwrap_or(&self.text)
    }

    pub(crate) fn warn(&mut self, text: &str) {
        self.warning = Some(match &self.warning {
            Some(earlier) => format!("{earlier}; {text}"),
            None => text.to_owned(),
        });
    }

    /// Reads four or eight bytes as an integer if they begin with 0x00 or with 0xff 0xff. Small integers do,
    /// and no text does.
    pub fn guess_integer(bytes: &[u8]) -> Option<Self> {
        match (bytes.len(), bytes) {
            (4, [0, ..] | [0xff, 0xff, ..]) => Self::scalar(Scalar::Int, bytes).ok(),
            (8, [0, ..] | [0xff, 0xff, ..]) => Self::scalar(Scalar::Long, bytes).ok(),
            _ => None,
        }
    }
}
