//! Enforces client quotas. A client above its quota gets its response at once, with a throttle time, and its
//! connection starts no further request for that long (KIP-219).
//!
//! `minikafka_metadata::quota` has the rules. While the cluster has no quota, a request costs one atomic load.

mod manager;
mod meter;
mod mute;
mod throttler;

pub(crate) use manager::QuotaManager;
pub(super) use meter::metered;
pub(super) use mute::hold;
pub(crate) use throttler::Throttler;
