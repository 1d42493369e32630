//! Errors that prevent a broker from starting.

use std::io;

use minikafka_node::{HttpStartError, ReadyFileError};

use crate::kafka::BindError;
use crate::log_dir::StoreError;
use crate::settings::SettingsError;

/// Why a broker failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log directory cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A listener cannot be bound.
    #[error("{0}")]
    Bind(String),
    /// The HTTP server or its fault injection endpoint cannot start.
    #[error(transparent)]
    Http(#[from] HttpStartError),
    /// The configuration is not valid for a broker.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The ready file cannot be written.
    #[error(transparent)]
    ReadyFile(#[from] ReadyFileError),
    /// The operating system is out of threads, file descriptors or sockets.
    #[error("the broker cannot start: {0}")]
    System(#[from] io::Error),
}

impl From<BindError> for StartError {
    fn from(error: BindError) -> StartError {
        StartError::Bind(error.to_string())
    }
}
