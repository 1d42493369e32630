//! Replica configuration. Every setting can change at runtime.

use std::time::Duration;

use crate::batch_cache::BatchCacheBudget;
use crate::seeded::SeededBug;

/// The settings of one replica: broker keys, with the topic's overrides already applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// `min.insync.replicas` as configured; the effective value is capped by the number of replicas.
    pub min_insync_replicas: usize,
    /// `unclean.leader.election.enable`.
    pub allows_unclean_elections: bool,
    /// Whether the partition may resume with an empty log, as after an unclean election, if the leader and
    /// every follower that fetches from it have started without their logs.
    ///
    /// This is set for `__transaction_state` if the cluster allows unclean elections. That topic never has
    /// unclean elections itself, but once all of its logs are gone, no transaction is left to protect.
    pub allows_empty_start: bool,
    /// `broker.session.timeout.ms`. A leader that has lost its log, and may resume without the lost records,
    /// waits this long for an absent broker that could have them.
    pub session_timeout: Duration,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max: Duration,
    /// `minikafka.replica.straggler.ms`: how long a write waits for a follower that is slower than the
    /// others, before the leader proposes to remove it from the ISR. `None` turns that rule off.
    pub straggler_wait: Option<Duration>,
    /// `replica.fetch.backoff.ms`: the delay before a follower retries a partition after an error.
    pub fetch_backoff: Duration,
    /// `message.timestamp.type=LogAppendTime`: the leader stamps the records.
    pub log_append_time: bool,
    /// Memory budget for caching batches that are not fully replicated, shared by a broker's leaders.
    pub recent: BatchCacheBudget,
    /// The seeded bug to enable, if any.
    #[cfg(feature = "seeded-bugs")]
    pub seeded: Option<SeededBug>,
}

impl Default for ReplicaConfig {
    /// Kafka's defaults.
    fn default() -> ReplicaConfig {
        ReplicaConfig {
            min_insync_replicas: 1,
            allows_unclean_elections: false,
            allows_empty_start: false,
            session_timeout: Duration::from_secs(9),
            lag_time_max: Duration::from_secs(30),
            straggler_wait: None,
            fetch_backoff: Duration::from_secs(1),
            log_append_time: false,
            recent: BatchCacheBudget::default(),
            #[cfg(feature = "seeded-bugs")]
            seeded: None,
        }
    }
}

impl ReplicaConfig {
    /// How often a leader checks for lagging ISR members: half of `replica.lag.time.max.ms`.
    pub fn isr_check_interval(&self) -> Duration {
        self.lag_time_max / 2
    }

    /// Enables this bug.
    #[cfg(feature = "seeded-bugs")]
    pub(crate) fn seed_bug(&mut self, bug: SeededBug) {
        self.seeded = Some(bug);
    }

    /// Does nothing without the `seeded-bugs` feature.
    #[cfg(not(feature = "seeded-bugs"))]
    #[expect(clippy::unused_self, reason = "the same call with and without the feature")]
    pub(crate) const fn seed_bug(&mut self, _bug: SeededBug) {}

    /// Whether this bug is enabled.
    #[cfg(feature = "seeded-bugs")]
    pub(crate) fn has(&self, bug: SeededBug) -> bool {
        self.seeded == Some(bug)
    }

    /// Always false without the `seeded-bugs` feature.
    #[cfg(not(feature = "seeded-bugs"))]
    #[expect(clippy::unused_self, reason = "the same call with and without the feature")]
    pub(crate) const fn has(&self, _bug: SeededBug) -> bool {
        false
    }
}
