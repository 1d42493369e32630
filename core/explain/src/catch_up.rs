//! How fast a follower outside the ISR catches up, and what limits it.

use minikafka_model::BrokerId;
use serde::{Deserialize, Serialize};

/// A limit on the rate at which replicas outside the ISR are copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationThrottle {
    /// `leader.replication.throttled.rate` or its counterpart for followers.
    pub key: String,
    pub broker: BrokerId,
    pub bytes_per_second: i64,
}

impl ReplicationThrottle {
    /// The rate of a broker that shows only that one is set.
    pub(crate) const HIDDEN_RATE: i64 = -1;
}

impl std::fmt::Display for ReplicationThrottle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.bytes_per_second {
            Self::HIDDEN_RATE => write!(f, "{} on broker {}", self.key, self.broker),
            rate => write!(f, "{}={rate} on broker {}", self.key, self.broker),
        }
    }
}

/// The lag of a follower that advances, in records, a few seconds ago and now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LagTrend {
    pub from: i64,
    pub to: i64,
    pub over_ms: u64,
}
