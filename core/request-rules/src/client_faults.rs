//! The request and response of `POST /v1/faults/clients`.
//!
//! The lab repeats its entire set of rules to each broker, so a broker that restarts gets them again. A rule's
//! count applies to the cluster. The lab therefore hands it out in quotas: a request that matches beyond its
//! broker's quota waits until the lab raises the quota or ends the rule.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::request_log::{LoggedRequest, RecordIds};
use crate::rule::Rule;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientFaults {
    Rules(RuleSet),
    /// Forces a rebalance of this group.
    Rebalance(String),
}

/// Replaces the rules of one lab on one broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RuleSet {
    /// Identifies the lab, because a cluster may have several.
    pub owner: u64,
    /// The broker process that the quotas and the log cursor refer to. In any other, they are zero.
    pub incarnation: u64,
    pub rules: Vec<PlacedRule>,
    pub log: Option<LogRequest>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PlacedRule {
    pub id: u64,
    pub rule: Rule,
    pub expires_in_ms: u64,
    /// The most hits on this broker, including past ones.
    pub quota: Option<u64>,
    /// Whether the lab may still raise the quota.
    pub may_grow: bool,
    /// Closes the connections of held requests and delayed responses.
    pub discard: bool,
}

/// Makes the broker log client requests for a few more seconds, and returns the new entries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LogRequest {
    /// The sequence number of the last entry received.
    pub after: u64,
    /// The ids to look for in written records.
    pub ids: Option<RecordIds>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClientFaultsReport {
    pub incarnation: u64,
    /// By rule id.
    pub rules: BTreeMap<u64, RuleCounts>,
    pub requests: Vec<LoggedRequest>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct RuleCounts {
    pub hits: u64,
    /// The requests that wait for a higher quota.
    pub waiting: u64,
}
