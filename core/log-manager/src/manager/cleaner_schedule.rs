//! When the log cleaner takes its next step, and on which log. `cleaner.rs` performs the steps.
//!
//! A *search* queues the logs that are due, and a *round* compacts one of them in many steps. The I/O
//! throttle sets the pause after a step. The backoff sets the pause after the last round. On a full disk the
//! logs of internal topics are *urgent*, because only compaction can free their space.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::config::{Key, keys};
use minikafka_model::{Mono, TopicPartition};
use minikafka_storage::Round;

use super::logs::Hosted;
use crate::config::LogManagerConfig;
use crate::metadata::RegisteredImage;
use crate::runtime::Runtime;

/// The longest pause, which bounds how long changed settings take to apply.
pub(super) const MAX_PAUSE: Duration = Duration::from_millis(500);
const MIN_BACKOFF: Duration = Duration::from_millis(10);
/// A log that keeps failing is retried after at most 64 times the backoff.
const MAX_BACKOFF_DOUBLINGS: u32 = 6;
/// The I/O budget of one step, unless the throttle makes it smaller.
const MAX_STEP_BYTES: u64 = 1 << 20;
const THROTTLED_STEPS_PER_SECOND: u64 = 10;

/// The `log.cleaner.*` keys that can change at run time, and the state of the disk.
pub(super) struct Limits {
    /// `log.cleaner.backoff.ms`: the pause when no log is left to compact.
    pub(super) backoff: Duration,
    pub(super) disk_full: bool,
    /// `log.cleaner.dedupe.buffer.size`: the memory for the keys of one round.
    pub(super) buffer_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`. A value below 1 means no limit, so this is never 0.
    bytes_per_second: u64,
}

impl Limits {
    /// Reads the current values. A dynamic setting overrides the static configuration.
    pub(super) fn resolve(config: &LogManagerConfig, image: &RegisteredImage, disk_full: bool) -> Limits {
        let rate_key = keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND;
        let dynamic = image.dynamic_configs(config.broker);
        let number = |key: Key<i64>| config.defaults.int_now(key.name(), dynamic).max(0).unsigned_abs();
        let rate = [dynamic.broker, dynamic.all]
            .into_iter()
            .find_map(|values| values?.get(rate_key.name())?.trim().parse().ok())
            .unwrap_or_else(|| config.defaults.get(rate_key));

        Limits {
            backoff: Duration::from_millis(number(keys::LOG_CLEANER_BACKOFF_MS)).max(MIN_BACKOFF),
            disk_full,
            buffer_bytes: number(keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE).try_into().unwrap_or(usize::MAX),
            bytes_per_second: if rate >= 1.0 { rate as u64 } else { u64::MAX },
        }
    }

    /// The backoff for internal topics on a full disk.
    fn urgent_backoff(&self) -> Duration {
        self.backoff.min(MAX_PAUSE)
    }

    /// How much one step may read and write.
    pub(super) fn step_bytes(&self) -> u64 {
        (self.bytes_per_second / THROTTLED_STEPS_PER_SECOND).min(MAX_STEP_BYTES)
    }
}

/// A log that a search has found to need compaction.
pub(super) struct DueLog {
    pub(super) at: TopicPartition,
    pub(super) is_urgent: bool,
    pub(super) dirty_ratio: f64,
}

/// A round in progress.
#[derive(Debug)]
pub(super) struct Running<H> {
    /// The replica, with the settings that the round started with.
    pub(super) hosted: Hosted<H>,
    pub(super) round: Round,
    pub(super) started: Mono,
}

/// What one call of the cleaner does.
pub(super) enum Step<H> {
    Search,
    Start(TopicPartition),
    Continue(Box<Running<H>>),
}

/// The consecutive failures of one log. Each attempt may fill the disk, so retries become rarer.
#[derive(Debug)]
pub(super) struct Failures {
    pub(super) count: u32,
    pub(super) last: Mono,
}

impl Failures {
    /// Whether the delay since the last failure is over. It starts at `backoff`, and doubles with each
    /// further failure.
    fn may_retry(&self, backoff: Duration, now: Mono) -> bool {
        debug_assert!(self.count > 0, "only a log that has failed waits for a retry");
        let doublings = (self.count - 1).min(MAX_BACKOFF_DOUBLINGS);
        now.since(self.last) >= backoff.saturating_mul(1 << doublings)
    }
}

/// What the cleaner remembers between its steps.
#[derive(Debug)]
pub(super) struct Cleaner<H> {
    /// The logs that were due at the last search. The next is taken from the end.
    pub(super) queue: Vec<TopicPartition>,
    /// The rounds that wait for their next step. There are several only after a step has hung.
    pub(super) running: Vec<Running<H>>,
    /// The logs that have a round, or that a search is working on. Other steps pass over them.
    pub(super) busy: BTreeSet<TopicPartition>,
    /// A round ended with a full buffer, so the next search follows without a backoff.
    pub(super) behind: bool,
    /// The logs whose last attempt failed.
    pub(super) failed: BTreeMap<TopicPartition, Failures>,
    /// When the last step ended, which began the current pause.
    pub(super) last_step: Mono,
    /// The bytes that the last step read and wrote, which the throttle turns into a pause.
    pub(super) last_step_bytes: u64,
}

impl<H> Cleaner<H> {
    pub(super) fn new(now: Mono) -> Cleaner<H> {
        Cleaner {
            queue: Vec::new(),
            running: Vec::new(),
            busy: BTreeSet::new(),
            behind: false,
            failed: BTreeMap::new(),
            last_step: now,
            last_step_bytes: 0,
        }
    }

    /// Replaces the queue, so that urgent logs are compacted first and then the dirtiest. It leaves out those
    /// that have failed too recently.
    pub(super) fn set_queue(&mut self, rt: &impl Runtime, mut due: Vec<DueLog>, limits: &Limits) {
        due.retain(|log| {
            let backoff = if log.is_urgent { limits.urgent_backoff() } else { limits.backoff };
            self.failed.get(&log.at).is_none_or(|failures| failures.may_retry(backoff, rt.now().mono))
        });

        due.sort_by(|a, b| a.is_urgent.cmp(&b.is_urgent).then(a.dirty_ratio.total_cmp(&b.dirty_ratio)));
        self.queue = due.into_iter().map(|log| log.at).collect();
        self.behind = false;
    }

    /// Chooses the next step, and marks its log as busy. Nothing new begins unless the metadata `is_current`,
    /// because the topics' settings may be stale.
    pub(super) fn next_step(&mut self, is_current: bool) -> Option<Step<H>> {
        if let Some(running) = self.running.pop() {
            return Some(Step::Continue(Box::new(running)));
        }
        if !is_current {
            return None;
        }
        while let Some(at) = self.queue.pop() {
            if self.busy.insert(at) {
                return Some(Step::Start(at));
            }
        }
        Some(Step::Search)
    }

    /// The time until the backoff or the throttle allows the next step, but at most [`MAX_PAUSE`].
    pub(super) fn pause(&self, limits: &Limits, now: Mono) -> Duration {
        let is_idle = self.running.is_empty() && self.queue.is_empty() && !self.behind;
        let pause = if is_idle {
            if limits.disk_full { limits.urgent_backoff() } else { limits.backoff }
        } else {
            Duration::from_micros(self.last_step_bytes * 1_000_000 / limits.bytes_per_second)
        };
        pause.saturating_sub(now.since(self.last_step)).min(MAX_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_of_a_retry_doubles_up_to_a_limit() {
        let last = Mono::default();
        let backoff = Duration::from_secs(1);
        let delay =
            |count| (0..100).find(|n| Failures { count, last }.may_retry(backoff, last.after(backoff * *n)));
        assert_eq!([1, 2, 3, 7, u32::MAX].map(delay), [1, 2, 4, 64, 64].map(Some));
    }
}
