//! The errors of this crate. Their kind decides what a controller does:
//!
//! - After a lack of space or file descriptors, the write is repeated.
//! - Damaged files are moved aside when the directory is opened, if other voters have the metadata.
//! - An entry that cannot be read back makes the engine open its directory again.
//! - Anything else stops the node. That includes an intact file of a newer release, which is not damage.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use minikafka_metadata::{ApplyError, CodecError, SnapshotError};
use minikafka_model::{ClusterId, MetadataOffset};
use minikafka_raft::{Broken, ConfigError, LogReadError};
use minikafka_storage::{DiskOp, LogError};

/// A file in the metadata directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetadataLogError {
    /// A disk operation failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A file is intact, but this version cannot use it.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file is damaged, stale or missing.
    #[error("{}: {what}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong, and where.
        what: String,
    },
}

impl MetadataLogError {
    pub(crate) fn damaged(path: &Path, what: impl Display) -> MetadataLogError {
        MetadataLogError::Malformed { path: path.to_owned(), what: what.to_string() }
    }

    pub(crate) fn unsupported(path: &Path, what: impl Display) -> MetadataLogError {
        let source = io::Error::new(io::ErrorKind::Unsupported, what.to_string());
        MetadataLogError::File { path: path.to_owned(), source }
    }
}

/// Why an engine cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// A forced recovery was requested, and the configured voters are not those of the log.
    #[error(
        "forced recovery needs controller.quorum.voters to list the current voters, on every voter; this \
         one knows of {known:?}. To cancel the recovery, delete the file force-recovery"
    )]
    RecoveryNeedsVoters { known: Vec<i32> },
    /// A file cannot be used.
    #[error(transparent)]
    Storage(#[from] MetadataLogError),
    /// The only copy of the metadata is damaged.
    #[error(
        "the cluster metadata is damaged: {damage}. This controller is the only voter, so there is no other \
         copy. The damaged files were not changed. To keep the metadata before the damage and lose every \
         later change, run `touch {}` and start again. Or restore __cluster_metadata-0, quorum-state and \
         quorum-checkpoint from a backup, which loses every change since then. Either way the records of lost \
         topics are no longer served (see docs/operating/lost-quorum.md)",
        marker.display()
    )]
    SoleVoterDamaged {
        /// The file and the position in it.
        damage: Box<MetadataLogError>,
        /// The file that requests a forced recovery.
        marker: PathBuf,
    },
    /// The directory, or a snapshot from the leader, belongs to another cluster.
    #[error("the metadata belongs to cluster {found}, but this controller belongs to cluster {configured}")]
    OtherCluster {
        /// The id in the metadata.
        found: ClusterId,
        /// The id that was expected.
        configured: String,
    },
    /// The directory belongs to another node.
    #[error("the metadata directory belongs to node {found}")]
    OtherNode {
        /// The id in the directory.
        found: i32,
    },
    /// A directory must be formatted, and no cluster id is configured.
    #[error("the metadata directory has no cluster id, and none is configured")]
    NoClusterId,
    /// The configured voters do not match the log.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A Raft invariant does not hold.
    #[error("the quorum is broken: {0}")]
    Broken(Broken),
    /// The leader has another history than this controller.
    #[error(
        "the quorum is broken: {0}. This controller's metadata is kept. That happens if a restore or a forced recovery \
         left out a controller. If the leader's history is the right one, set this metadata log aside and start it with an \
         empty one: move only __cluster_metadata-0, quorum-state and quorum-checkpoint out of its directory (\"Two \
         histories\" in docs/operating/lost-quorum.md)"
    )]
    OtherHistory(String),
    /// An entry cannot be read back from the log.
    #[error(transparent)]
    Read(#[from] LogReadError),
    /// The records of an intact entry do not decode.
    #[error("metadata entry {offset}: {source}")]
    Decode {
        /// The offset of the entry.
        offset: MetadataOffset,
        /// The cause.
        source: CodecError,
    },
    /// An entry does not apply to the entries before it.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The image in an intact snapshot does not decode.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The leader's snapshot is larger than the limit.
    #[error("the leader's metadata snapshot has {size} bytes; the limit is {limit}")]
    SnapshotTooLarge {
        /// The size in bytes.
        size: u64,
        /// The limit in bytes.
        limit: u64,
    },
}

impl QuorumError {
    /// Whether the cause is a lack of space, quota or file descriptors.
    pub fn is_resource_exhaustion(&self) -> bool {
        matches!(self, QuorumError::Storage(MetadataLogError::Log(error)) if error.is_resource_exhaustion())
    }
}

/// Adds the operation and the path to an I/O error.
pub(crate) trait At<T> {
    fn at(self, op: DiskOp, path: &Path) -> Result<T, MetadataLogError>;
}

impl<T> At<T> for io::Result<T> {
    fn at(self, op: DiskOp, path: &Path) -> Result<T, MetadataLogError> {
        self.map_err(|source| LogError::Io { op, path: path.to_owned(), source }.into())
    }
}

/// Separates damage, which the caller handles (the inner error), from other failures (the outer one).
pub(crate) fn catch_damage<T>(
    result: Result<T, MetadataLogError>,
) -> Result<Result<T, MetadataLogError>, MetadataLogError> {
    match result {
        Err(damage @ MetadataLogError::Malformed { .. }) => Ok(Err(damage)),
        other => other.map(Ok),
    }
}
