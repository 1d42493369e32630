//! The gRPC connections between nodes.
//!
//! Every connection comes from a [`Target`], which dials a node and confirms its identity and its release.
//! [`NodeConnections`] carries diagnostic queries over such connections, and [`witness`] helps a node to serve them.

pub mod channel;
mod connections;
mod dial;
mod identity;
mod response_timeout;
mod route;
pub mod witness;

pub use connections::{DIAGNOSTICS_TIMEOUT, NodeConnections, Peer};
pub use dial::{DialError, Reached, Target};
pub use route::{NoRoute, Route};
