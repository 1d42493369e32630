//! Replica fetchers: OS threads that copy records from leaders, `num.replica.fetchers` per source broker.
//!
//! Read `stream.rs` first: it has the fetch loop. `pool.rs` decides which thread owns a partition. The rules
//! for each partition are in `minikafka_replication`.

mod append;
mod call;
mod connection;
mod inbox;
mod messages;
mod owners;
mod pool;
mod received;
mod session;
mod spread;
mod state;
mod stream;
mod thread;
mod throttle;
mod truncations;

pub(crate) use connection::connect;
pub(crate) use pool::ReplicaFetcherManager;
pub(crate) use state::FetcherContext;
pub(crate) use truncations::Truncations;
