//! Why a scenario ends before its output is judged.

use std::io;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The scenario's trigger cannot occur in this application.
    #[error("{0}")]
    NotApplicable(&'static str),
    /// The application or the fault did not do what the scenario needs.
    #[error("{0}")]
    Inconclusive(String),
    /// The application produced no output after its start.
    #[error("{0}")]
    NoOutput(String),
    /// The command of `--repair` failed.
    #[error("{0}; the destination may still be broken")]
    Unrepaired(String),
    #[error(
        "the results have ids that this run has not fed; empty them with --setup, and use -j 1 if scenarios share them"
    )]
    StaleResults,
    #[error("cannot run {0:?}: {1}{hint}", hint = if .0.contains(' ') { "; do not quote the program together with its arguments" } else { "" })]
    Spawn(String, io::Error),
    #[error("the cluster failed: {0}")]
    Cluster(#[from] minikafka_cluster::Error),
    /// The cluster refused or did not finish something that the check needs.
    #[error("{0}")]
    ClusterOperation(String),
    #[error("the lab failed: {0}")]
    Lab(#[from] minikafka_lab_engine::Error),
    #[error("a request of the check failed: {0}")]
    Client(#[from] minikafka_client::Error),
    #[error("cannot feed the input: {0}")]
    Input(String),
    #[error(transparent)]
    Config(#[from] minikafka_client::ConfigError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Error {
    pub(crate) fn input(error: impl std::fmt::Display) -> Self {
        Self::Input(error.to_string())
    }

    /// Wraps the failure of a write that the check itself has made.
    pub(crate) fn own_write(error: impl std::fmt::Display) -> Self {
        Self::ClusterOperation(format!("a write of the check failed: {error}"))
    }

    /// Whether the check's own cluster has failed, which says nothing about the application.
    pub(crate) fn is_cluster_failure(&self) -> bool {
        matches!(self, Self::Cluster(_) | Self::ClusterOperation(_) | Self::Lab(_) | Self::Client(_))
    }
}
