//! The names of the scenarios. `script` has their steps.

/// A failure that the application is run through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    WriteRejected,
    WriteRetried,
    ResponseLost,
    TooFewReplicas,
    LeaderKilled,
    RollingRestart,
    CoordinatorMoved,
    CommitFailed,
    Rebalance,
    KillBeforeWrite,
    KillBeforeCommit,
    Zombie,
    AbortedInput,
    Throttled,
    TokenExpired,
}

impl Scenario {
    /// All scenarios, in the order of a report.
    pub const ALL: [Self; 15] = [
        Self::WriteRejected,
        Self::WriteRetried,
        Self::ResponseLost,
        Self::TooFewReplicas,
        Self::LeaderKilled,
        Self::RollingRestart,
        Self::CoordinatorMoved,
        Self::CommitFailed,
        Self::Rebalance,
        Self::KillBeforeWrite,
        Self::KillBeforeCommit,
        Self::Zombie,
        Self::AbortedInput,
        Self::Throttled,
        Self::TokenExpired,
    ];

    /// The name for `--only`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::WriteRejected => "write-rejected",
            Self::WriteRetried => "write-retried",
            Self::ResponseLost => "response-lost",
            Self::TooFewReplicas => "too-few-replicas",
            Self::LeaderKilled => "leader-killed",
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
        }
    }

    /// What happens to the application.
    pub const fn summary(self) -> &'static str {
        match self {
            Self::WriteRejected => "A write is rejected for good",
            Self::WriteRetried => "A write must be retried while later ones are in flight",
            Self::ResponseLost => "A write and a commit succeed, but their responses are lost",
            Self::TooFewReplicas => "The output has too few in-sync replicas for seven seconds",
            Self::LeaderKilled => "The output's leader is killed while it is ahead of its followers",
            Self::RollingRestart => "The brokers restart one by one",
            Self::CoordinatorMoved => "The coordinators move while a commit is in flight",
            Self::CommitFailed => "An offset commit fails",
            Self::Rebalance => "The group rebalances in the middle of a batch",
            Self::KillBeforeWrite => "The application is killed after any commit, before its write",
            Self::KillBeforeCommit => "The application is killed after its write, before its commit",
            Self::Zombie => "A paused instance returns after another one has taken over",
            Self::AbortedInput => "The input contains an aborted transaction",
            Self::Throttled => "Another client uses up the quota, and a write is throttled for seconds",
            Self::TokenExpired => "The OAuth token expires during a short outage of the token endpoint",
        }
    }
}
