//! Errors from creating and supervising a cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use minikafka_node::{CertificateError, DirLockError};

use crate::process::Exit;

/// Why a cluster or one of its nodes could not be started or stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("{}", .0.join("\n       "))]
    Config(Vec<String>),
    #[error("cannot access {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("data directory {path} was not created by `minikafka up`: it contains {entry}")]
    ForeignDirectory { path: PathBuf, entry: String },
    #[error(
        "the name of data directory {0:?} is not UTF-8; change into its parent and give a relative path, or use a symbolic link"
    )]
    NotUnicode(PathBuf),
    #[error("nothing was removed, because {0} was not created by `minikafka up`")]
    ForeignFile(PathBuf),
    #[error("cannot store the cluster's credentials in {0}, which exists already; move it away")]
    CredentialsPathTaken(PathBuf),
    #[error("cannot issue certificates with {path}: {source}; delete the file to create a new CA")]
    Certificate { path: PathBuf, source: CertificateError },
    #[error("cannot sign tokens with {0}, which is not a P-256 key in PKCS#8; delete it to create a new key")]
    SigningKey(PathBuf),
    #[error("{path} is malformed: {source}")]
    MalformedManifest { path: PathBuf, source: serde_json::Error },
    #[error("{path} has format {found}, written by a newer minikafka; this one reads up to {supported}")]
    NewerManifest { path: PathBuf, found: u32, supported: u32 },
    #[error(
        "data directory {path} is in use by another `minikafka up`{}",
        pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
    )]
    Locked { path: PathBuf, pid: Option<u32> },
    #[error("a node of an earlier cluster is still running: {0}")]
    NodeRunning(DirLockError),
    #[error("cannot use port {port} ({listener} listener of {node}): {source}")]
    Port { port: u16, listener: &'static str, node: String, source: io::Error },
    #[error("a cluster's ports cannot start at {port}; choose a port from 1 to {max}")]
    BasePort { port: u16, max: u16 },
    #[error("cannot read the state of {node}: {reason}")]
    MalformedState { node: String, reason: String },
    #[error("found no free range of ports for a cluster")]
    NoFreePorts,
    #[error("the cluster has no node {0}")]
    UnknownNode(i32),
    #[error("cannot start {node} with {program}: {source}")]
    Spawn { node: String, program: PathBuf, source: io::Error },
    #[error("{0}")]
    Exited(Box<Exit>),
    #[error("{node} was not ready after {timeout:?}: {reason}")]
    NotReady { node: String, timeout: Duration, reason: String },
    #[error("cannot install a signal handler: {0}")]
    SignalHandler(io::Error),
}

impl Error {
    /// Returns a function that attaches `path` to an I/O error.
    pub fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}
