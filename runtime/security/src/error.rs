//! Errors in security settings, and in reading from a URL.

use std::fmt;

/// Why security settings cannot be used. The message never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// A required setting is absent.
    #[error("{key} is missing: {remedy}")]
    Missing {
        /// The configuration key.
        key: String,
        /// What to set it to.
        remedy: String,
    },
    /// A setting, or the file that it names, is invalid.
    #[error("{setting}: {problem}")]
    Invalid {
        /// The configuration key, with the path if it names a file.
        setting: String,
        /// What is wrong.
        problem: String,
    },
}

impl SetupError {
    /// Reports an absent setting.
    pub fn missing(key: impl Into<String>, remedy: impl Into<String>) -> SetupError {
        SetupError::Missing { key: key.into(), remedy: remedy.into() }
    }

    /// Reports an invalid setting.
    pub fn invalid(setting: &str, problem: impl fmt::Display) -> SetupError {
        SetupError::Invalid { setting: setting.to_owned(), problem: problem.to_string() }
    }
}

/// Why a URL could not be read. The message contains no secret.
#[cfg(feature = "crypto")]
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{url}: {problem}")]
pub struct EndpointError {
    pub(crate) url: String,
    pub(crate) problem: String,
    pub(crate) is_retriable: bool,
    /// The HTTP status, if the server has responded with an unsuccessful one.
    pub(crate) status: Option<u16>,
}

#[cfg(feature = "crypto")]
impl EndpointError {
    /// Whether the response had the HTTP status 404.
    pub fn is_not_found(&self) -> bool {
        self.status == Some(404)
    }

    /// Whether the server has responded with a status that is worth a retry, such as 429 or 503.
    pub fn is_busy(&self) -> bool {
        self.status.is_some() && self.is_retriable
    }

    /// Whether the same request may succeed later, as after a timeout or a server error.
    pub fn is_retriable(&self) -> bool {
        self.is_retriable
    }
}

/// Quotes a peer's text for a log line: escaped, and of bounded length.
#[cfg(feature = "crypto")]
pub(crate) fn quoted(text: &str) -> String {
    const MAX_CHARS: usize = 200;
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
