//! A file that reports the bound ports to scripts. It is written atomically once the process is ready.

use std::path::{Path, PathBuf};

use serde::Serialize;

/// The ready file could not be written.
#[derive(Debug, thiserror::Error)]
#[error("the ready file {} could not be written: {source}", path.display())]
pub struct ReadyFileError {
    path: PathBuf,
    source: std::io::Error,
}

/// The contents of the ready file.
#[derive(Debug, Clone, Serialize)]
pub struct ReadyFile {
    /// `broker`, `controller` or `node`.
    pub role: String,
    /// `node.id`.
    pub id: i32,
    /// Process id.
    pub pid: u32,
    /// The bound `host:port` of each listener, by name.
    pub listeners: std::collections::BTreeMap<String, String>,
    /// The `host:port` of the HTTP server, if the node has one.
    pub http: Option<String>,
}

impl ReadyFile {
    /// Writes the JSON to a temporary file and renames that. On a full disk, it overwrites `path` in place
    /// instead. If that fails too, it only logs a warning, because a node must start to free the disk.
    ///
    /// # Errors
    /// The directory is missing or not writable.
    pub fn write(&self, path: &Path) -> Result<(), ReadyFileError> {
        let fail = |source| ReadyFileError { path: path.to_owned(), source };
        let temporary = path.with_extension("tmp");
        let text = serde_json::to_vec(self).map_err(|e| fail(e.into()))?;
        match std::fs::write(&temporary, &text).and_then(|()| std::fs::rename(&temporary, path)) {
            Err(error) if minikafka_storage::is_resource_exhaustion(&error) => {
                let _ = std::fs::remove_file(&temporary);
                if let Err(error) = std::fs::write(path, &text) {
                    let _ = std::fs::remove_file(path);
                    tracing::warn!("{}", fail(error));
                }
                Ok(())
            }
            written => written.map_err(fail),
        }
    }
}
