//! Quotes paths for the printed commands that the user pastes into a shell.

use std::path::Path;

/// Quotes a path if a shell would split or expand it.
pub(crate) fn quoted(path: &Path) -> String {
    minikafka_model::text::shell_word(&path.to_string_lossy()).into_owned()
}
