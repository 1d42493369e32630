//! The errors of the embedded cluster.

use std::io;

/// Why a cluster did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A configuration key or value is invalid.
    #[error("{0}")]
    Config(String),
    /// A node did not start, or did not become ready.
    #[error("node {id}: {reason}")]
    Node {
        /// The node's id.
        id: i32,
        /// The cause of the failure.
        reason: String,
    },
    /// A port, directory or thread could not be allocated.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A thread or task of a node panicked, and the node stopped serving.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("minikafka node {id} stopped: {message}")]
#[non_exhaustive]
pub struct NodePanic {
    /// The node's id.
    pub id: i32,
    /// Thread, source location and message of the panic.
    pub message: String,
}

impl From<NodePanic> for StartError {
    fn from(panic: NodePanic) -> StartError {
        StartError::Node { id: panic.id, reason: panic.message }
    }
}

/// Why a topic was not created, or a partition did not reach a state.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// A request failed, or a broker refused it.
    #[error(transparent)]
    Client(#[from] minikafka_client::Error),
    /// A broker did not receive the new topic.
    #[error(transparent)]
    Metadata(#[from] StartError),
    /// The state was not reached within 30 s.
    #[error("{topic}-{partition} did not get {wanted} within 30 s: {found}")]
    #[non_exhaustive]
    TimedOut {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The state that the test waited for.
        wanted: String,
        /// What a broker reported last.
        found: String,
    },
}
