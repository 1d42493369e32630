//! The requests and responses of the lab that concern more than one node: healing, rolling restarts, consumer
//! groups and request rules.

use minikafka_request_rules::Rule;
use serde::{Deserialize, Serialize};

/// The body of `POST /v1/lab/heal`.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Heal {
    /// Whether to respond only when the cluster is healthy and has its preferred leaders.
    pub wait: bool,
}

/// The body of `POST /v1/lab/rolling-restart`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RollingRestart {
    /// The nodes in the order of their restarts. Empty for all.
    pub nodes: Vec<i32>,
}

/// The body of `POST /v1/lab/groups`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case", deny_unknown_fields)]
pub enum GroupAction {
    Rebalance {
        group: String,
    },
    Expire {
        group: String,
        /// A member id, instance id or client id. The default is all members.
        member: Option<String>,
    },
    MoveCoordinator {
        group: String,
        /// The new coordinator. The default is the next in-sync replica.
        to: Option<i32>,
    },
}

/// The response to a [`GroupAction`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GroupOutcome {
    /// The coordinator after the action.
    pub coordinator: i32,
    /// The ids of the members that the action affected.
    pub members: Vec<String>,
}

/// A request rule of the lab.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RuleStatus {
    pub id: u64,
    pub rule: Rule,
    /// How many requests the rule has hit, summed over all brokers.
    pub hits: u64,
    /// Whether it may hit more requests, or still holds some.
    pub active: bool,
    pub ends_at_ms: u64,
}
