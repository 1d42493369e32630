//! Turns the error of a disk operation into a [`LogError`].

use std::path::Path;

use minikafka_storage::{DiskOp, LogError};

/// Returns a function for `map_err` that adds the operation and the path to an error.
pub(crate) fn io_error(op: DiskOp, path: &Path) -> impl FnOnce(std::io::Error) -> LogError {
    move |source| LogError::Io { op, path: path.to_owned(), source }
}
