//! Quotes paths for the printed commands that the user pastes into a shell.

use std::path::Path;

/// Quotes a path if a shell would split or expand it.
pub(crate) fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    if text.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it)) {
        return text.into_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}
