//! What a node compares with its peers beyond the cluster id, and how an operator overrules a refused
//! registration.
//!
//! A *successor* is a node that has registered with this node's id from another directory, as after the
//! replacement of a host. The earlier node is then refused, unless the operator forces its registration.

use std::io;
use std::path::Path;

use minikafka_model::config::{Resolved, keys};
use minikafka_model::{DirectoryId, Founding};
use minikafka_storage::Disk;
use parking_lot::Mutex;

/// The file that an operator creates in a data directory to force its registration.
const FORCE_REGISTRATION_FILE: &str = "force-registration";

/// Tells apart clusters that have the same id. The transports of one broker or controller share it.
#[derive(Debug, Default)]
pub struct ClusterIdentity {
    /// `minikafka.cluster.copy.name`, which tells a restored copy from its original.
    copy_name: Option<String>,
    /// Identifies the creation of the cluster. It is `None` until a new node has received metadata.
    founding: Mutex<Option<Founding>>,
}

impl ClusterIdentity {
    pub(crate) fn new(copy_name: Option<&str>) -> ClusterIdentity {
        ClusterIdentity { copy_name: copy_name.map(str::to_owned), founding: Mutex::default() }
    }

    pub fn copy_name(&self) -> Option<&str> {
        self.copy_name.as_deref()
    }

    pub fn founding(&self) -> Option<Founding> {
        *self.founding.lock()
    }

    pub fn set_founding(&self, founding: Option<Founding>) {
        *self.founding.lock() = founding;
    }
}

/// Reads `minikafka.force.registration.over`: the directory ids of the successors from which this node may
/// take its id back.
///
/// # Errors
/// An entry is not a directory id.
pub fn forced_over(config: &Resolved) -> io::Result<Vec<DirectoryId>> {
    let key = keys::MINIKAFKA_FORCE_REGISTRATION_OVER;
    let invalid = |error| {
        let text =
            format!("{}: {error}; copy the successor's directory id from the refusal in the log", key.name());
        io::Error::new(io::ErrorKind::InvalidInput, text)
    };
    config.get(key).iter().map(|id| id.parse().map(DirectoryId).map_err(invalid)).collect()
}

/// Whether the operator lets this directory take its node id back from a successor.
pub fn is_registration_forced(disk: &dyn Disk, directory: &Path) -> bool {
    disk.exists(&directory.join(FORCE_REGISTRATION_FILE)).unwrap_or(false)
}

/// Like [`is_registration_forced`], and removes the marker file, so that it does not still apply when the
/// host is next replaced.
///
/// # Errors
/// The file cannot be removed.
pub fn take_forced_registration(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    if !is_registration_forced(disk, directory) {
        return Ok(false);
    }
    let path = directory.join(FORCE_REGISTRATION_FILE);
    disk.remove_file(&path).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot remove {}: {error}", path.display()))
    })?;
    tracing::warn!("removed {}: this process may take its node id back from a successor", path.display());
    Ok(true)
}
