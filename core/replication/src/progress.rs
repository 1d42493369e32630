//! Tracks on the leader how far each follower has come, and when it was last caught up.
//!
//! By Kafka's rule, a follower is caught up if it fetches from the leader's log end, or from where that log
//! ended at its previous fetch. Pipelined writes can keep a healthy follower several fetches behind. For a
//! member of the ISR, the last caught-up time therefore also follows from samples of the leader's log end.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use minikafka_model::{BrokerEpoch, Mono, Offset};

/// The number of samples per lag limit (`replica.lag.time.max.ms`). Samples that are closer together are
/// merged, so a last caught-up time can be too early by up to one interval, but never too late.
const SAMPLES_PER_LAG_LIMIT: u32 = 128;
/// Samples are kept for this many lag limits (`replica.lag.time.max.ms`).
const RETAINED_LAG_LIMITS: u32 = 2;
/// The limit on the number of stored samples.
const MAX_SAMPLES: usize = (SAMPLES_PER_LAG_LIMIT * RETAINED_LAG_LIMITS) as usize;

/// Timestamped log end offsets of the leader. A follower that acknowledges one was caught up at that time.
#[derive(Debug, Clone, Default)]
pub(crate) struct CaughtUpSamples {
    /// Oldest first.
    samples: VecDeque<Sample>,
}

/// Where the leader's log ended at one time.
#[derive(Debug, Clone, Copy)]
struct Sample {
    time: Mono,
    log_end: Offset,
}

impl CaughtUpSamples {
    /// Records a sample. The leader calls this before each append and for each follower fetch.
    pub(crate) fn record(&mut self, now: Mono, log_end: Offset, lag_time_max: Duration) {
        if let Some(newest) = self.samples.back_mut()
            && newest.log_end == log_end
        {
            // The log has not grown, so the newest sample is still true.
            newest.time = now.max(newest.time);
            return;
        }

        if let Some(second_newest) = self.samples.iter().rev().nth(1)
            && now.since(second_newest.time) < lag_time_max / SAMPLES_PER_LAG_LIMIT
        {
            // Too close to the second newest sample: replace the newest to keep the list short.
            self.samples.pop_back();
        }
        self.samples.push_back(Sample { time: now, log_end });

        let is_expired = |time: Mono| now.since(time) > lag_time_max * RETAINED_LAG_LIMITS;
        while self.samples.len() > MAX_SAMPLES
            || self.samples.front().is_some_and(|oldest| is_expired(oldest.time))
        {
            self.samples.pop_front();
        }
    }

    /// The last sampled time at which the leader had no record that a follower at `acknowledged` lacks.
    /// `None` if the follower is behind every sample.
    pub(crate) fn last_caught_up_at(&self, acknowledged: Offset) -> Option<Mono> {
        self.samples.iter().rev().find(|sample| sample.log_end <= acknowledged).map(|sample| sample.time)
    }
}

/// One follower as the leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Progress {
    /// The reported log end offset. `None` until the first fetch in this leader epoch.
    pub acknowledged: Option<Offset>,
    /// The reported log start offset.
    pub log_start: Option<Offset>,
    /// The broker epoch in the last fetch.
    pub broker_epoch: Option<BrokerEpoch>,
    /// When the follower was last caught up, if ever in this leader epoch.
    pub caught_up: Option<Mono>,
    /// When the follower last fetched.
    pub asked: Option<Mono>,
    /// The leader's log end offset at that fetch. An earlier value is kept while the records up to it are in
    /// flight.
    pub leader_end_at_last_fetch: Option<Offset>,
    /// When the leader's log ended at `leader_end_at_last_fetch`.
    pub leader_end_time: Option<Mono>,
    /// Whether the follower is behind, and lacks the disk space or file descriptors to catch up.
    pub cannot_append: bool,
}

impl Progress {
    /// The progress of a follower at the start of a leader epoch. A member of the ISR counts as caught up
    /// now, so it has the full lag time for its first fetch.
    pub(crate) fn at_epoch_start(is_in_isr: bool, now: Mono) -> Progress {
        Progress { caught_up: is_in_isr.then_some(now), ..Progress::default() }
    }

    /// Records the broker epoch of a fetch. If it has changed, the progress of the earlier incarnation is
    /// forgotten, because the follower may have lost records in its restart.
    pub(crate) fn set_broker_epoch(&mut self, broker_epoch: BrokerEpoch) {
        let previous = self.broker_epoch.replace(broker_epoch);
        if previous == Some(broker_epoch) {
            return;
        }

        self.acknowledged = None;
        self.leader_end_at_last_fetch = None;

        // The first fetch of a leader epoch is no sign of a restart, so a member keeps its full lag time.
        let has_restarted = previous.is_some();
        if has_restarted {
            self.caught_up = None;
        }
    }

    /// Updates the last caught-up time from a fetch. A fetch that acknowledges the log end shows that the
    /// follower is caught up. One that acknowledges where the log ended at its previous fetch shows that it
    /// was caught up then.
    ///
    /// That earlier log end is the follower's *goal*. `in_flight` holds the offsets that were sent but are
    /// not acknowledged, and a goal among them is kept. Otherwise, with several fetches in flight, each would
    /// set a new goal before the follower could reach the last one, and a distant follower of a busy
    /// partition would never return to the ISR.
    pub(crate) fn record_fetch(&mut self, now: Mono, in_flight: Range<Offset>, leader_end: Offset) {
        let Range { start: acknowledged, end: sent } = in_flight;
        let goal = self.leader_end_at_last_fetch;

        if acknowledged >= leader_end {
            self.caught_up = self.caught_up.max(Some(now));
        } else if goal.is_some_and(|end| acknowledged >= end) {
            self.caught_up = self.caught_up.max(self.leader_end_time);
        }
        self.asked = Some(now);

        let is_goal_in_flight = goal.is_some_and(|end| acknowledged < end && end <= sent);
        if !is_goal_in_flight {
            self.leader_end_at_last_fetch = Some(leader_end);
            self.leader_end_time = Some(now);
        }
    }

    /// Advances the last caught-up time to that of the newest sample that the follower has reached. Under
    /// steady load a follower never has the leader's *current* log end, and must not be removed from the ISR
    /// for that.
    ///
    /// Call it only for members of the ISR. A new replica of a young log reaches the oldest sample with its
    /// first records. If that counted as caught up, the high watermark would wait for the replica while it
    /// copies the rest.
    pub(crate) fn refresh_caught_up(&mut self, samples: &CaughtUpSamples) {
        if let Some(acknowledged) = self.acknowledged {
            self.caught_up = self.caught_up.max(samples.last_caught_up_at(acknowledged));
        }
    }

    /// Whether the follower was last caught up longer ago than the limit. Equal log end offsets always count
    /// as in sync (KAFKA-7152).
    pub(crate) fn is_out_of_sync(&self, now: Mono, log_end: Offset, limit: Duration) -> bool {
        self.acknowledged != Some(log_end) && !self.caught_up_within(now, limit)
    }

    /// Whether the follower was caught up within the limit.
    pub(crate) fn caught_up_within(&self, now: Mono, limit: Duration) -> bool {
        self.caught_up.is_some_and(|time| now.since(time) <= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(10);

    fn at(ms: u64) -> Mono {
        Mono(ms * 1000)
    }

    #[test]
    fn a_follower_that_is_always_a_little_behind_stays_caught_up() {
        let mut samples = CaughtUpSamples::default();
        for n in 0..1000 {
            samples.record(at(n * 20), Offset(n as i64), LAG);
        }
        // It has acknowledged what the log held half a second ago.
        let caught_up = samples.last_caught_up_at(Offset(975)).expect("a sample");
        assert!(caught_up <= at(975 * 20) && at(975 * 20).since(caught_up) <= LAG / 64, "{caught_up:?}");
        assert!(samples.samples.len() <= 2 * SAMPLES_PER_LAG_LIMIT as usize + 1);
        // A stalled follower is not caught up: its sample has expired.
        assert_eq!(samples.last_caught_up_at(Offset(3)), None);
    }

    #[test]
    fn the_newest_covered_sample_counts() {
        let mut samples = CaughtUpSamples::default();
        samples.record(at(0), Offset(0), LAG);
        samples.record(at(100), Offset(5), LAG);
        samples.record(at(300), Offset(9), LAG);
        assert_eq!(samples.last_caught_up_at(Offset(5)), Some(at(100)));
        assert_eq!(samples.last_caught_up_at(Offset(8)), Some(at(100)));
        assert_eq!(samples.last_caught_up_at(Offset(9)), Some(at(300)));
        samples.record(at(900), Offset(9), LAG);
        assert_eq!(samples.last_caught_up_at(Offset(9)), Some(at(900)));
    }

    /// Applies one fetch every 10 ms, each with its records in flight and the leader's log end.
    fn caught_up_after(fetches: &[(Range<i64>, i64)]) -> Option<Mono> {
        let mut progress = Progress::default();
        for (index, (in_flight, end)) in (0..).zip(fetches) {
            progress.record_fetch(
                at(10 * index),
                Offset(in_flight.start)..Offset(in_flight.end),
                Offset(*end),
            );
        }
        progress.caught_up
    }

    #[test]
    fn only_acknowledged_records_show_that_a_follower_was_caught_up() {
        assert_eq!(caught_up_after(&[(0..9, 9), (1..9, 9)]), None, "everything is sent");
        assert_eq!(
            caught_up_after(&[(0..3, 3), (1..4, 4), (2..5, 5), (3..6, 6)]),
            Some(at(0)),
            "it keeps pace"
        );
        assert_eq!(caught_up_after(&[(0..1, 3), (1..2, 4), (2..3, 5), (3..4, 6)]), None, "it has a backlog");
        assert_eq!(caught_up_after(&[(0..0, 3), (1..1, 4), (4..4, 5)]), Some(at(10)), "one fetch at a time");
    }

    #[test]
    fn equal_log_ends_are_in_sync_for_ever() {
        let mut progress = Progress::at_epoch_start(true, at(0));
        assert!(!progress.is_out_of_sync(at(9_000), Offset(5), LAG), "it has a full lag time to show up");
        assert!(progress.is_out_of_sync(at(10_001), Offset(5), LAG));
        progress.acknowledged = Some(Offset(5));
        assert!(!progress.is_out_of_sync(at(10_000_000), Offset(5), LAG));
        assert!(progress.is_out_of_sync(at(10_000_000), Offset(6), LAG));
    }
}
