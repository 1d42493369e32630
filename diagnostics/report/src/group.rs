//! What a broker reports about one consumer group.

use minikafka_model::group::CoordinatorStatus;
use minikafka_model::{BrokerId, WallMs};
use serde::{Deserialize, Serialize};

use crate::client_problems::ThrottledClient;

/// What one broker knows about a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorDiagnostics {
    pub broker: BrokerId,
    /// The time of the report on that broker's clock.
    pub now: WallMs,
    /// `offsets.commit.timeout.ms`.
    pub write_timeout_ms: u64,
    /// The state of the coordinator and the group.
    pub status: CoordinatorStatus,
    /// The consumers of any group that a quota throttles on this broker.
    pub throttled_consumers: Vec<ThrottledClient>,
}
