//! The errors that end a run.

use std::io;
use std::time::Duration;

/// Why a run could not start or continue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error(transparent)]
    Cluster(#[from] minikafka_cluster::Error),
    #[error(transparent)]
    ClientConfig(#[from] minikafka_client::ConfigError),
    #[error("cannot inject a fault: {0}")]
    Inject(#[from] minikafka_cluster::HttpError),
    #[error("cannot listen on a loopback port: {0}")]
    Proxy(io::Error),
    #[error(
        "a single node has only the faults sleep, pause-all, starve-cpu, stall-disk, stop-one and stop-all"
    )]
    NeedsThreeNodes,
    #[error("no recovery within {timeout:?}: {reason}")]
    NotRecovered { timeout: Duration, reason: String },
    #[error("interrupted before the final check")]
    Interrupted,
}
