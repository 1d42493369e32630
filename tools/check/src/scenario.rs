//! Lists the scenarios, each of which tests one fault. The `script` module injects the faults.

use serde::{Deserialize, Serialize};
use strum::VariantArray;

/// A failure that the application is run through.
///
/// The discriminant is added to `--seed`, so it must not change when a scenario is inserted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, VariantArray)]
pub enum Scenario {
    WriteRejected,
    WriteRetried,
    ResponseLost,
    TooFewReplicas,
    LeaderKilled,
    LeaderMoved = 27,
    RollingRestart = 5,
    CoordinatorMoved,
    CommitFailed,
    Rebalance,
    KillBeforeWrite,
    KillBeforeCommit,
    Zombie,
    AbortedInput,
    Throttled,
    TokenExpired,
    Backlog,
    Sigterm,
    WriteHeld,
    Outage,
    ClusterOutage,
    PartitionsAdded,
    BrokerDownAtStart,
    DestinationFailed,
    KillWhileBlocked,
    Tombstone,
    MalformedInput,
    FallbackRejected,
}

impl Scenario {
    /// All scenarios, in the order of a report.
    pub const ALL: [Self; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// All names, separated by commas, for an error message.
    pub(crate) fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }

    /// The name for `--only`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::WriteRejected => "write-rejected",
            Self::WriteRetried => "write-retried",
            Self::ResponseLost => "response-lost",
            Self::TooFewReplicas => "too-few-replicas",
            Self::LeaderKilled => "leader-killed",
            Self::LeaderMoved => "leader-moved",
            Self::RollingRestart => "rolling-restart",
            Self::CoordinatorMoved => "coordinator-moved",
            Self::CommitFailed => "commit-failed",
            Self::Rebalance => "rebalance",
            Self::KillBeforeWrite => "kill-before-write",
            Self::KillBeforeCommit => "kill-before-commit",
            Self::Zombie => "zombie",
            Self::AbortedInput => "aborted-input",
            Self::Throttled => "throttled",
            Self::TokenExpired => "token-expired",
            Self::Backlog => "backlog",
            Self::Sigterm => "sigterm",
            Self::WriteHeld => "write-held",
            Self::Outage => "outage",
            Self::ClusterOutage => "cluster-outage",
            Self::PartitionsAdded => "partitions-added",
            Self::BrokerDownAtStart => "broker-down-at-start",
            Self::DestinationFailed => "destination-failed",
            Self::KillWhileBlocked => "kill-while-blocked",
            Self::Tombstone => "tombstone",
            Self::MalformedInput => "malformed-input",
            Self::FallbackRejected => "fallback-rejected",
        }
    }

    /// The flag that adds the scenario, if it does not run by default.
    pub const fn flag(self) -> Option<&'static str> {
        match self {
            Self::TokenExpired => Some("--oauth"),
            Self::DestinationFailed | Self::KillWhileBlocked => Some("--break"),
            Self::Tombstone | Self::MalformedInput => Some("--bad-input"),
            Self::FallbackRejected => Some("--dead-letter"),
            _ => None,
        }
    }

    pub(crate) const fn has_bad_input(self) -> bool {
        matches!(self, Self::Tombstone | Self::MalformedInput)
    }

    /// What happens to the application.
    pub const fn summary(self) -> &'static str {
        match self {
            Self::WriteRejected => "A write is rejected for good",
            Self::WriteRetried => "A write must be retried while later ones are in flight",
            Self::ResponseLost => "A write and a commit succeed, but their responses are lost",
            Self::TooFewReplicas => "The output has too few in-sync replicas for seven seconds",
            Self::LeaderKilled => "The output's leader is killed while it is ahead of its followers",
            Self::LeaderMoved => "A partition's leader moves between two batches",
            Self::RollingRestart => "The brokers restart one by one",
            Self::CoordinatorMoved => "The coordinators move while a commit is in flight",
            Self::CommitFailed => "A commit of offsets or of a transaction fails",
            Self::Rebalance => "The group rebalances in the middle of a batch, and between commits",
            Self::KillBeforeWrite => "The application is killed before its write has finished",
            Self::KillBeforeCommit => "The application is killed after its write, before its commit",
            Self::Zombie => "A paused instance returns after another one has taken over",
            Self::AbortedInput => "The input contains an aborted transaction",
            Self::Throttled => "Another client uses up the quota, and a write is throttled for seconds",
            Self::TokenExpired => "The OAuth token expires during a short outage of the token endpoint",
            Self::Backlog => "The application is killed at a commit during a deep backlog",
            Self::Sigterm => "The application gets SIGTERM while it works",
            Self::WriteHeld => "One write is held while later ones finish, and the application is killed",
            Self::Outage => "Every write to a topic fails for the time of --outage, while the input flows",
            Self::ClusterOutage => "All brokers are down for the time of --outage",
            Self::PartitionsAdded => "The input gets another partition, with records, during a deployment",
            Self::BrokerDownAtStart => "The application starts while a broker is down",
            Self::DestinationFailed => "The destination fails for the time of --outage",
            Self::KillWhileBlocked => "The application is killed while its destination fails",
            Self::Tombstone => "An input record has no value",
            Self::MalformedInput => "An input record cannot be parsed",
            Self::FallbackRejected => "A write fails, and so does the one to the dead-letter or retry topic",
        }
    }
}
