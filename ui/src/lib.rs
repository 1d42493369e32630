//! The server of the web UI and the failure lab.
//!
//! ```text
//! node ◄── agent ◄── link ◄── collector ──► hub ──► recording ──► http ──► browser
//!                     ▲                      ▲                     │
//!                     └────── lab: actions, rules, scenarios ◄─────┤
//! node ◄──── Kafka protocol ◄── console: topics, records, groups ◄─┘
//! ```
//!
//! An [`Agent`] runs next to each node's supervisor: in this process under `minikafka up`, and in the entry
//! point of a container under Compose. Nodes are polled only while a viewer, a prediction or a scenario needs
//! their state.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod agent;
mod collector;
mod console;
mod error;
mod events;
mod http;
mod hub;
mod lab;
mod lag;
mod link;
mod recording;
mod server;

pub use agent::{Agent, Supervisor};
pub use console::OWN_CLIENTS;
pub use error::Error;
pub use hub::Launcher;
pub use lab::Lab;
pub use link::serve_agent;
pub use server::{Options, Server};
