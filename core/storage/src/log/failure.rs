//! Remembers the error that has taken a log offline.

use std::fmt::Display;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use crate::error::LogError;

/// The first disk failure of a log. The log shares it with the syncs that run without its lock.
#[derive(Debug, Clone, Default)]
pub(super) struct FirstFailure(Arc<OnceLock<String>>);

impl FirstFailure {
    pub(super) fn record(&self, cause: impl Display) {
        self.0.get_or_init(|| cause.to_string());
    }

    /// Returns [`LogError::Offline`] if a failure was recorded.
    pub(super) fn check(&self, dir: &Path) -> Result<(), LogError> {
        match self.0.get() {
            Some(cause) => Err(LogError::Offline { dir: dir.to_path_buf(), cause: cause.clone() }),
            None => Ok(()),
        }
    }
}
