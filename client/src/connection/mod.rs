//! Broker connections, with pipelined requests and in-order responses.

mod actor;
mod connector;
mod pool;
#[cfg(feature = "security")]
mod sasl;
#[cfg_attr(not(feature = "security"), path = "plaintext.rs")]
mod secured;
mod socket;
mod throttle;
mod versions;

pub(crate) use actor::{Connection, PendingResponse};
pub use connector::Connector;
pub(crate) use pool::{Lane, OwnLane, Pool};
pub(crate) use throttle::Request;
pub use versions::OfferedVersions;
