//! What one pair of brokers carries of a cluster's load, if leaders and load are spread evenly.
//!
//! With 6 brokers and 3 replicas, each record is copied twice, over one of 30 pairs of a leader and a follower.
//! So a pair carries a fifteenth of the load. A broker that has been away leads nothing when it returns. It
//! follows in all its replicas instead of two thirds of them, and its pairs carry a tenth. That is the most that
//! a pair needs, also while a broker is away.

use std::time::Duration;

use serde::Serialize;

/// The replication factor, unless there are fewer brokers.
const REPLICAS: u64 = 3;
/// For how long the broker is away before it catches up.
pub(super) const OUTAGE: Duration = Duration::from_secs(5 * 60);

/// The user's cluster.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Workload {
    /// What all producers write.
    pub(super) mb_per_s: f64,
    /// At least 2.
    pub(super) brokers: u64,
    pub(super) partitions: u64,
    pub(super) rtt_ms: u64,
}

/// What a follower copies from one leader.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(super) struct Share {
    pub(super) partitions: u64,
    pub(super) mb_per_s: f64,
}

impl Workload {
    pub(super) fn replicas(self) -> u64 {
        REPLICAS.min(self.brokers)
    }

    /// The share of a pair while every broker leads its own partitions.
    pub(super) fn usual_share(self) -> Share {
        self.share(self.replicas() - 1)
    }

    /// The share of a pair whose follower has just returned.
    pub(super) fn share_after_outage(self) -> Share {
        self.share(self.replicas())
    }

    /// How many leaders a broker that has just returned copies from.
    pub(super) fn leaders(self) -> u64 {
        (self.brokers - 1).min((self.partitions * self.replicas()).div_ceil(self.brokers))
    }

    /// Spreads this many copies of each partition over the pairs. A partition is not divided, so this is the
    /// busiest pair.
    fn share(self, copies: u64) -> Share {
        let partitions = (self.partitions * copies).div_ceil(self.brokers * (self.brokers - 1));
        Share { partitions, mb_per_s: self.mb_per_s * partitions as f64 / self.partitions as f64 }
    }
}

impl Share {
    /// The seconds in which a follower that copies at this rate makes up for [`OUTAGE`], while the load goes on.
    pub(super) fn catch_up_seconds(self, copied_mb_per_s: f64) -> Option<f64> {
        let spare = copied_mb_per_s - self.mb_per_s;
        (spare > 0.0).then(|| OUTAGE.as_secs_f64() * self.mb_per_s / spare)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(brokers: u64, partitions: u64) -> [(u64, f64); 2] {
        let workload = Workload { mb_per_s: 150.0, brokers, partitions, rtt_ms: 35 };
        [workload.usual_share(), workload.share_after_outage()].map(|it| (it.partitions, it.mb_per_s))
    }

    #[test]
    fn a_pair_carries_its_part_of_the_copies() {
        assert_eq!(shares(6, 600), [(40, 10.0), (60, 15.0)]);
        assert_eq!(shares(3, 6), [(2, 50.0), (3, 75.0)]);
        assert_eq!(shares(2, 10), [(5, 75.0), (10, 150.0)], "two brokers have two replicas");
        assert_eq!(shares(6, 2), [(1, 75.0), (1, 75.0)], "a partition is not divided");
    }

    #[test]
    fn only_the_spare_rate_shrinks_the_backlog() {
        let share = Share { partitions: 1, mb_per_s: 15.0 };
        assert_eq!(share.catch_up_seconds(45.0), Some(150.0));
        assert_eq!(share.catch_up_seconds(15.0), None);
    }
}
