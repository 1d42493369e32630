//! The controller process: threads, gRPC services and HTTP handlers around [`minikafka_quorum::Engine`].
//!
//! [`Controller::start`] builds one from [`ControllerSettings`]; [`run()`] is a whole process. `raft_thread`
//! drives the engine, `peers` carries Raft's messages, `cluster_service` serves the brokers' requests and
//! `feed_stream` sends them the committed metadata.

mod address_book;
mod admin_codec;
mod cluster_codec;
mod cluster_service;
mod counters;
mod crash_detector;
mod diagnostics;
mod directory;
mod discovery;
mod feed_stream;
mod handshake;
mod http;
mod initial_credentials;
mod metrics;
mod peers;
mod raft_codec;
mod raft_thread;
mod refusals;
mod run;
mod server;
mod settings;
mod shared;

pub use directory::DirectoryProblem;
pub use minikafka_quorum::{
    ControllerEvent, MetadataLog, MetadataLogError, QuorumEvent, VOTE_FILE, VoteFile, read_entries,
};
pub use run::run;
pub use server::{Controller, ControllerAddresses, ControllerHandle, StartError};
pub use settings::ControllerSettings;
