//! Enforces client quotas. A client above its quota gets its response at once, with a throttle time, and its
//! connection is *muted*: it starts no further request for that long (KIP-219).
//!
//! 1. `throttler.rs` finds the quotas of a request's user and client id.
//! 2. `meter.rs` measures the request, and charges it to the windows in `manager.rs`, which connections
//!    share.
//! 3. After a throttle time, `mute.rs` holds the connection's next request.
//!
//! `minikafka_metadata::quota` has the rules. While the cluster has no quota, a request costs one atomic
//! load.

mod manager;
mod meter;
mod mute;
mod throttler;

pub(crate) use manager::QuotaManager;
pub(super) use meter::metered;
pub(super) use mute::hold;
pub(crate) use throttler::Throttler;
