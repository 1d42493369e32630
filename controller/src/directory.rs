//! Locks the metadata directory, and defines the errors for a directory that cannot be used.

use std::path::PathBuf;

use minikafka_model::ClusterId;
use minikafka_node::{DirLock, DirLockError, OsDisk};
use minikafka_storage::LogError;

use crate::settings::ControllerSettings;

/// A metadata directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryProblem {
    /// The directory cannot be locked.
    #[error(transparent)]
    Lock(#[from] DirLockError),
    /// The directory's files cannot be read or written.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The directory cannot be created.
    #[error("the metadata directory {} cannot be created: {source}", path.display())]
    Make {
        /// The directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The directory belongs to another cluster.
    #[error(
        "{} belongs to the cluster {found}, but minikafka.cluster.id (CLUSTER_ID) is {configured}: \
         correct it. With an empty directory instead, this node starts without any of its metadata or records",
        path.display()
    )]
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster id in `meta.properties`.
        found: ClusterId,
        /// The cluster id in the configuration.
        configured: String,
    },
    /// The directory belongs to another node.
    #[error(
        "{} belongs to the node {found}, but node.id is {configured}: correct it. With an empty directory \
         instead, this node starts without any of its metadata or records",
        path.display()
    )]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node id in `meta.properties`.
        found: i32,
        /// The node id in the configuration.
        configured: i32,
    },
    /// The directory is new, and no cluster id is configured.
    #[error(
        "{} is new, and no cluster id is given: set minikafka.cluster.id (or CLUSTER_ID) to the same \
         value on all nodes",
        path.display()
    )]
    NoClusterId {
        /// The directory.
        path: PathBuf,
    },
}

/// Creates the directory and locks it, unless the process has done that. Returns the disk that keeps to it.
pub(crate) fn lock(settings: &ControllerSettings) -> Result<(OsDisk, Option<DirLock>), DirectoryProblem> {
    if let Some(disk) = &settings.shared_directory {
        return Ok((disk.clone(), None));
    }
    let path = &settings.directory;
    std::fs::create_dir_all(path).map_err(|source| DirectoryProblem::Make { path: path.clone(), source })?;
    let lock = DirLock::take(path)?;
    Ok((lock.disk().clone(), Some(lock)))
}
