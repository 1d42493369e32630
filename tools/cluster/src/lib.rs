//! Starts and supervises a local cluster of real processes, for `minikafka up`, `check`, `bench` and `chaos`.
//!
//! [`Cluster::create`] validates a [`Spec`] and prepares the data directory. The caller then starts, signals
//! and restarts nodes by id, and queries them through [`Http`].

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod cluster;
mod credentials;
mod data_dir;
mod environment;
mod error;
mod http;
mod layout;
mod ports;
mod process;
mod signals;
mod timers;
mod token_endpoint;

pub use cluster::{Cluster, Spec};
pub use credentials::OAUTH_CLIENT_FILES;
pub use data_dir::{
    bootstrap_file, has_lock_open, recorded_shape, supervisor_log_file, supervisor_pid, ui_address_file,
};
pub use environment::Environment;
pub use error::Error;
pub use http::{Health, Http, HttpError, LAB_KEY_HEADER};
pub use layout::{HOST, Node, Role, Shape};
pub use ports::PortRange;
pub use process::Exit;
pub use rustix::process::Signal;
pub use signals::StopSignals;
pub use timers::FAST_TIMERS;
pub use token_endpoint::TokenEndpoint;
