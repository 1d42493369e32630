//! A file that reports the bound ports to scripts. It is written atomically once the process is ready.

use std::io::Write;
use std::path::{Path, PathBuf};

use minikafka_storage::Disk;
use rustix::fs::OFlags;
use serde::Serialize;

use crate::OsDisk;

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
    /// A path inside the node's directory is written through `locked`, like every other file there.
    ///
    /// # Errors
    /// The directory is missing or not writable.
    pub fn write(&self, locked: &OsDisk, path: &Path) -> Result<(), ReadyFileError> {
        let fail = |source| ReadyFileError { path: path.to_owned(), source };
        let temporary = path.with_extension("tmp");
        let text = serde_json::to_vec(self).map_err(|e| fail(e.into()))?;
        let disk = if locked.resolve(path).is_ok() { locked } else { &OsDisk::BY_PATH };
        let write =
            |path| disk.open_with(path, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC)?.write_all(&text);
        match write(&temporary).and_then(|()| disk.rename(&temporary, path)) {
            Err(error) if minikafka_storage::is_resource_exhaustion(&error) => {
                let _ = disk.remove_file(&temporary);
                if let Err(error) = write(path) {
                    let _ = disk.remove_file(path);
                    tracing::warn!("{}", fail(error));
                }
                Ok(())
            }
            written => written.map_err(fail),
        }
    }
}
