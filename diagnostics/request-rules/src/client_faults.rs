//! The request and response of `POST /v1/faults/clients`, with which the lab (the fault-injection tool behind
//! `minikafka lab`) installs its [`Rule`]s on a broker. Each request to which a rule applies is a *hit*.
//!
//! The lab keeps resending all its rules to each broker, so a broker that restarts gets them again. A rule's
//! `count` limits its hits in the whole cluster, so the lab divides the count into a *quota* per broker. A
//! request that matches beyond its broker's quota waits until the lab raises the quota or ends the rule.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::request_log::{LoggedRequest, RecordIds};
use crate::rule::Rule;

/// What the lab requests from a broker.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientFaults {
    /// Replaces the lab's rules on the broker.
    Rules(RuleSet),
    /// Forces a rebalance of this group.
    Rebalance(String),
}

/// Replaces the rules of one lab on one broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RuleSet {
    /// Identifies the lab, because a cluster may have several.
    pub owner: u64,
    /// The broker process that the quotas and [`LogRequest::after`] refer to. A broker that has restarted
    /// since has another incarnation, and treats both as zero.
    pub incarnation: u64,
    pub rules: Vec<PlacedRule>,
    /// Set if the lab also wants the broker's request log.
    pub log: Option<LogRequest>,
}

/// A rule as one broker gets it, with that broker's quota.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PlacedRule {
    pub id: u64,
    pub rule: Rule,
    pub expires_in_ms: u64,
    /// The most hits on this broker, including past ones.
    pub quota: Option<u64>,
    /// Whether the lab may still raise the quota.
    pub may_grow: bool,
    /// Whether to close the connections of held requests and delayed responses.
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

/// The broker's response: how often its rules have applied, and the new entries of its request log.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClientFaultsReport {
    pub incarnation: u64,
    /// The counts of each rule, by rule id.
    pub rules: BTreeMap<u64, RuleCounts>,
    pub requests: Vec<LoggedRequest>,
}

/// What one rule has done on one broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct RuleCounts {
    pub hits: u64,
    /// The requests that wait for a higher quota.
    pub waiting: u64,
}
