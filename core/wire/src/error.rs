//! Encoding and decoding errors.

use std::fmt::{self, Write};

/// A failure to decode or encode a message, with the message type, field and byte position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WireError(Box<Detail>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Detail {
    /// The name and version of the message.
    message: Option<(&'static str, i16)>,
    /// The path to the field, innermost step first. Steps are added as the error propagates, so that valid
    /// input pays nothing for them.
    path: Vec<Step>,
    /// The byte position in the frame.
    at: usize,
    problem: Problem,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Field(&'static str),
    Element(usize),
}

/// The kind of error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The bytes end before the value does.
    #[error("needs {wanted} more bytes, {left} left")]
    Truncated {
        /// Bytes the value needs.
        wanted: usize,
        /// Bytes that are there.
        left: usize,
    },
    /// A null where this version allows none.
    #[error("null in a non-nullable field")]
    UnexpectedNull,
    /// A length or count below -1.
    #[error("negative length {0}")]
    NegativeLength(i64),
    /// An array declares more elements than the remaining bytes could hold.
    #[error("array length is {count}, but the remaining {left} bytes hold at most {most} elements")]
    TooManyElements {
        /// Elements announced.
        count: usize,
        /// Bytes left.
        left: usize,
        /// How many elements of the minimum size would fit.
        most: usize,
    },
    /// The decoded message would take far more memory than its encoding. This is detected before allocating.
    #[error("decoding would take more than {limit} bytes of memory for a message of {len} bytes")]
    TooMuchMemory {
        /// The limit, see [`crate::MEMORY_PER_BYTE`].
        limit: usize,
        /// Length of the message.
        len: usize,
    },
    /// A variable-length number of more than five bytes or above 2^32 - 1.
    #[error("variable-length number too long")]
    VarintTooLong,
    /// A text, byte string or array too long for its length field (when encoding).
    #[error("{len} {what} exceed the limit of {most}")]
    TooLong {
        /// The unit of the length.
        what: &'static str,
        /// Its length.
        len: usize,
        /// The maximum length that the encoding can represent.
        most: usize,
    },
    /// A message that this codec does not read or write in this version.
    #[error("version not supported, only {0}")]
    UnsupportedVersion(crate::Versions),
    /// A number of an API that this codec does not know.
    #[error("unknown API key {0}")]
    UnknownApiKey(i16),
    /// The correlation id of a response differs from that of the request.
    #[error("correlation id {found} where {expected} was awaited")]
    Correlation {
        /// The id in the request.
        expected: i32,
        /// Id in the response.
        found: i32,
    },
}

impl WireError {
    #[cold]
    pub(crate) fn new(at: usize, problem: Problem) -> WireError {
        WireError(Box::new(Detail { message: None, path: Vec::new(), at, problem }))
    }

    #[cold]
    pub(crate) fn in_field(mut self, name: &'static str) -> WireError {
        self.0.path.push(Step::Field(name));
        self
    }

    #[cold]
    pub(crate) fn in_element(mut self, index: usize) -> WireError {
        self.0.path.push(Step::Element(index));
        self
    }

    /// Names the message, unless an inner call has already done so.
    #[cold]
    pub(crate) fn in_message(mut self, name: &'static str, version: i16) -> WireError {
        self.0.message.get_or_insert((name, version));
        self
    }

    /// The kind of error.
    pub fn problem(&self) -> &Problem {
        &self.0.problem
    }

    /// The message and version that was read or written, once known.
    pub fn message(&self) -> Option<(&'static str, i16)> {
        self.0.message
    }

    /// The byte position of the error in the frame. The length prefix counts only when encoding.
    pub fn position(&self) -> usize {
        self.0.at
    }

    /// The field, for example `TopicData[3].PartitionData[0].Records`; empty before the first field.
    pub fn field_path(&self) -> String {
        let mut text = String::new();
        for step in self.0.path.iter().rev() {
            match step {
                Step::Field(name) => {
                    if !text.is_empty() {
                        text.push('.');
                    }
                    text.push_str(name);
                }
                Step::Element(index) => write!(text, "[{index}]").expect("a String takes all text"),
            }
        }
        text
    }
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((name, version)) = self.0.message {
            write!(f, "{name} version {version}, ")?;
        }
        let path = self.field_path();
        if !path.is_empty() {
            write!(f, "field {path}, ")?;
        }
        write!(f, "byte {}: {}", self.0.at, self.0.problem)
    }
}

impl std::error::Error for WireError {}
