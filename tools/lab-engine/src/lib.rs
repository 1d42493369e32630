//! Watches, records, breaks and heals a running cluster, for the web UI, `minikafka lab` and `minikafka check`.
//!
//! ```text
//! node ◄── agent ◄── link ◄── collector ──► hub ──► recording
//!                     ▲                      ▲
//!                     └────── lab: actions, rules, scenarios
//! ```
//!
//! [`Lab`] is the entry point. An [`Agent`] runs next to each node's supervisor: in this process for a local
//! cluster, and in the entry point of a container under Compose. Nodes are polled only while a viewer, a
//! prediction or a scenario needs their state.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod agent;
mod collector;
mod error;
mod events;
mod headlines;
mod hub;
mod injected_faults;
mod lab;
mod lag;
mod link;
mod recording;

pub use agent::{Agent, POLL_TIMEOUT, Supervisor};
pub use error::Error;
pub use hub::{Access, FIRST_VIEW_WAIT, Hub, Launcher, Replay, State};
pub use lab::{Lab, Progress, Status, all_accepted, role_of};
pub use lag::{GroupLag, Lags, Sample, led};
pub use link::serve_agent;
pub use recording::Recording;
