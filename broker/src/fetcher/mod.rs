//! Replica fetchers: OS threads that copy records from leaders, `num.replica.fetchers` per source broker.

mod call;
mod inbox;
mod messages;
mod pool;
mod spread;
mod state;
mod stream;
mod thread;
mod throttle;

pub(crate) use pool::ReplicaFetcherManager;
pub(crate) use state::FetcherContext;
pub(crate) use stream::connect;
