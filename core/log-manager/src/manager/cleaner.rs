//! Chooses the logs to compact and drives one round at a time.
//!
//! A round changes a log only while the metadata is current, the topic still has the settings that the round
//! started with, and the replica is not known to be damaged.
//!
//! Only compaction can free the space of an internal topic. So on a full disk those logs are urgent: they are
//! rolled and compacted at once, and their copies may use the reserve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_metadata::TRANSACTION_TOPIC;
use minikafka_model::config::{Key, keys};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{Mono, Offset, TopicPartition, seeded_bug};
use minikafka_storage::{Backlog, CompactionError, Log, LogError, Round, Shortage, SyncUpto};

use super::syncs::sync_now;
use super::{Hosted, LogManager, Logs, lock};
use crate::config::{LogManagerConfig, SeededBug};
use crate::event::LogEvent;
use crate::metadata::RegisteredImage;
use crate::runtime::Runtime;

/// The longest pause, which bounds how long changed settings take to apply.
const MAX_PAUSE: Duration = Duration::from_millis(500);
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF_DOUBLINGS: u32 = 6;
const MAX_STEP_BYTES: u64 = 1 << 20;
const THROTTLED_STEPS_PER_SECOND: u64 = 10;
const MAX_REPORTED_TOPICS: usize = 20;

/// The cleaner's metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CleanerStats {
    /// Searches for logs to compact.
    pub searches: u64,
    /// The time of the last search, or of the broker's start.
    pub last_search: Mono,
    /// The highest dirty ratio in that search.
    pub max_dirty_percent: u64,
    /// Completed rounds.
    pub rounds: u64,
    /// The records that they removed.
    pub removed_records: u64,
    /// Bytes read and written.
    pub io_bytes: u64,
    /// The memory that the keys of the current round take.
    pub buffer_bytes: usize,
    /// Logs whose last round failed.
    pub uncleanable: usize,
}

/// The `log.cleaner.*` keys that can change at run time, and the state of the disk.
struct Limits {
    backoff: Duration,
    disk_full: bool,
    buffer_bytes: usize,
    bytes_per_second: u64,
}

impl Limits {
    fn resolve(config: &LogManagerConfig, image: &RegisteredImage, disk_full: bool) -> Limits {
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

    fn urgent_backoff(&self) -> Duration {
        self.backoff.min(MAX_PAUSE)
    }
}

#[derive(Debug)]
struct Running<H> {
    hosted: Hosted<H>,
    round: Round,
    started: Mono,
}

/// The consecutive failures of one log. Each attempt may fill the disk, so retries become rarer.
#[derive(Debug)]
struct Failures {
    count: u32,
    last: Mono,
}

impl Failures {
    fn may_retry(&self, backoff: Duration, now: Mono) -> bool {
        now.since(self.last) >= backoff.saturating_mul(1 << (self.count - 1).min(MAX_BACKOFF_DOUBLINGS))
    }
}

#[derive(Debug)]
pub(super) struct Cleaner<H> {
    /// The logs that were due at the last search, the urgent and the dirtiest last.
    queue: Vec<TopicPartition>,
    running: Option<Running<H>>,
    /// A round ended with a full buffer, so the next search follows without a backoff.
    behind: bool,
    failed: BTreeMap<TopicPartition, Failures>,
    last_step: Mono,
    last_step_bytes: u64,
}

impl<H> Cleaner<H> {
    pub(super) fn new(now: Mono) -> Cleaner<H> {
        Cleaner {
            queue: Vec::new(),
            running: None,
            behind: false,
            failed: BTreeMap::new(),
            last_step: now,
            last_step_bytes: 0,
        }
    }

    /// The time until the backoff or the throttle allows the next step.
    fn pause(&self, limits: &Limits, now: Mono) -> Duration {
        let pause = if self.running.is_none() && self.queue.is_empty() && !self.behind {
            if limits.disk_full { limits.urgent_backoff() } else { limits.backoff }
        } else {
            Duration::from_micros(self.last_step_bytes * 1_000_000 / limits.bytes_per_second)
        };
        pause.saturating_sub(now.since(self.last_step)).min(MAX_PAUSE)
    }
}

impl<H: Clone> LogManager<H> {
    /// The cleaner's metrics.
    pub fn cleaner_stats(&self) -> CleanerStats {
        *lock(&self.cleaner_stats)
    }

    /// Takes one step of log compaction. Returns the time until the next, or `None` if it is disabled.
    pub fn clean(&self, rt: &impl Runtime<Handle = H>) -> Option<Duration> {
        if !self.cleaner_enabled() {
            return None;
        }
        let Some(limits) =
            self.with_logs(|logs| Limits::resolve(&self.config, &logs.image, self.is_disk_full()))
        else {
            return Some(MAX_PAUSE);
        };
        let cleaner = &mut *lock(&self.cleaner);
        if cleaner.pause(&limits, rt.now().mono).is_zero() {
            cleaner.last_step_bytes = 0;
            if let Some(running) = cleaner.running.take() {
                let hosted = running.hosted.clone();
                self.with_reserve(rt, &hosted, || self.continue_round(rt, cleaner, running, &limits));
            } else if lock(&self.lease).current(rt.now().mono).is_none() {
                return Some(limits.backoff.min(MAX_PAUSE));
            } else if let Some(at) = cleaner.queue.pop() {
                cleaner.running = self.start_round(rt, cleaner, at, &limits);
            } else {
                self.search(rt, cleaner, &limits);
            }
            cleaner.last_step = rt.now().mono;
            let mut stats = lock(&self.cleaner_stats);
            stats.io_bytes += cleaner.last_step_bytes;
            stats.buffer_bytes = cleaner.running.as_ref().map_or(0, |running| running.round.buffer_bytes());
            stats.uncleanable = cleaner.failed.len();
        }
        Some(cleaner.pause(&limits, rt.now().mono))
    }

    fn cleaner_enabled(&self) -> bool {
        self.config.defaults.get(keys::LOG_CLEANER_ENABLE)
    }

    fn is_disk_full(&self) -> bool {
        self.shortage() == Some(Shortage::Space)
    }

    fn is_urgent(&self, hosted: &Hosted<H>) -> bool {
        hosted.is_internal() && self.is_disk_full()
    }

    /// The size in bytes of the largest log that may have to be compacted from the reserve.
    pub(super) fn largest_internal_log(&self, rt: &impl Runtime<Handle = H>) -> u64 {
        let internal =
            self.with_logs(|logs| Vec::from_iter(logs.compacted().filter(|it| it.is_internal()).cloned()));
        let internal = internal.filter(|_| self.cleaner_enabled()).unwrap_or_default();
        internal.iter().filter_map(|it| it.with_log(rt, |log| log.size())).max().unwrap_or(0)
    }

    /// Runs `work`, and lends it the reserve if the log is that of an internal topic.
    fn with_reserve<T>(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        work: impl FnOnce() -> T,
    ) -> T {
        if hosted.is_internal()
            && let Some(dir) = hosted.with_log(rt, |log| log.dir().to_owned())
        {
            return self.reserve.lend(&dir, work);
        }
        work()
    }

    /// Abandons the current round and removes its temporary file.
    pub(super) fn stop_cleaner(&self) {
        lock(&self.cleaner).running = None;
    }

    pub(super) fn report_compacted_topics(&self, rt: &impl Runtime, logs: &Logs<H>) {
        let topics: BTreeSet<&str> = logs.compacted().map(|hosted| &*hosted.topic).collect();
        if !topics.is_empty() {
            rt.emit(LogEvent::CompactedTopics {
                count: topics.len(),
                topics: topics.into_iter().take(MAX_REPORTED_TOPICS).map(str::to_owned).collect(),
                cleaner_enabled: self.cleaner_enabled(),
            });
        }
    }

    fn search(&self, rt: &impl Runtime<Handle = H>, cleaner: &mut Cleaner<H>, limits: &Limits) {
        let compacted: Vec<_> =
            self.with_logs(|logs| logs.compacted().cloned().collect()).unwrap_or_default();
        cleaner.failed.retain(|at, _| compacted.binary_search_by_key(at, |hosted| hosted.at).is_ok());
        let mut due = Vec::new();
        let mut max_ratio = 0.0;
        let now = rt.now().mono;
        let only_urgent = limits.disk_full
            && !cleaner.behind
            && now.since(self.cleaner_stats().last_search) < limits.backoff;
        for hosted in compacted.iter().filter(|it| !only_urgent || it.is_internal()) {
            let closed = self.with_reserve(rt, hosted, || self.close_segments(rt, hosted));
            match closed.and_then(|()| self.assess(rt, hosted)) {
                Ok(backlog) => {
                    max_ratio = backlog.dirty_ratio.max(max_ratio);
                    if backlog.due {
                        due.push((self.is_urgent(hosted), backlog.dirty_ratio, hosted.at));
                    } else {
                        cleaner.failed.remove(&hosted.at);
                    }
                }
                Err(error) => self.round_failed(rt, cleaner, hosted, &error),
            }
        }
        due.retain(|(is_urgent, _, at)| {
            let backoff = if *is_urgent { limits.urgent_backoff() } else { limits.backoff };
            cleaner.failed.get(at).is_none_or(|it| it.may_retry(backoff, rt.now().mono))
        });
        due.sort_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        cleaner.queue = due.into_iter().map(|(.., at)| at).collect();
        cleaner.behind = false;
        if only_urgent {
            return;
        }
        let mut stats = lock(&self.cleaner_stats);
        stats.searches += 1;
        stats.last_search = rt.now().mono;
        stats.max_dirty_percent = (max_ratio * 100.0) as u64;
    }

    /// Rolls an overdue active segment and syncs the closed ones, which makes them eligible.
    fn close_segments(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
    ) -> Result<(), CompactionError> {
        let config = hosted.settings.compaction.ok_or(CompactionError::Interrupted)?;
        self.with_cleanable_log(rt, hosted, |log, _| match self.is_urgent(hosted) {
            true => log.roll_for_space(rt.now().wall),
            false => log.roll_for_compaction(&config, rt.now().wall),
        })??;
        Ok(sync_now(rt, &hosted.handle, SyncUpto::Sealed)?)
    }

    fn assess(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) -> Result<Backlog, CompactionError> {
        let config = hosted.settings.compaction.ok_or(CompactionError::Interrupted)?;
        let (earliest, latest) = self.clock_range(rt);
        let mut candidate = self.with_cleanable_log(rt, hosted, |log, high_watermark| {
            seeded_bug!(self.config, CompactionAboveHighWatermark => let high_watermark = log.end_offset());
            log.compaction_candidate(config, high_watermark, earliest)
        })?;
        candidate.set_latest_time(latest);
        if !rt.update(&hosted.handle, |replica, _| replica.all_replicas_in_sync()) {
            candidate.keep_markers();
        }
        if self.is_urgent(hosted) {
            candidate.make_urgent();
        }
        candidate.assess()
    }

    fn start_round(
        &self,
        rt: &impl Runtime<Handle = H>,
        cleaner: &mut Cleaner<H>,
        at: TopicPartition,
        limits: &Limits,
    ) -> Option<Running<H>> {
        let hosted = self.hosted(at)?;
        let backlog =
            self.assess(rt, &hosted).inspect_err(|error| self.round_failed(rt, cleaner, &hosted, error));
        let backlog = backlog.ok().filter(|backlog| backlog.due)?;
        let round = hosted.with_log(rt, |log| log.start_round(backlog, limits.buffer_bytes, rt.random()))?;
        Some(Running { hosted, round, started: rt.now().mono })
    }

    fn continue_round(
        &self,
        rt: &impl Runtime<Handle = H>,
        cleaner: &mut Cleaner<H>,
        mut running: Running<H>,
        limits: &Limits,
    ) {
        let Running { hosted, round, started } = &mut running;
        let io_before = round.stats().io_bytes;
        let complete = if round.needs_log() {
            self.with_cleanable_log(rt, hosted, |log, _| log.advance_round(round)).and_then(|result| result)
        } else if self.with_logs(|logs| logs.still_compacts(hosted)) == Some(true) {
            round
                .work((limits.bytes_per_second / THROTTLED_STEPS_PER_SECOND).min(MAX_STEP_BYTES))
                .map(|()| false)
        } else {
            Err(CompactionError::Interrupted)
        };
        let done = round.stats();
        cleaner.last_step_bytes = done.io_bytes - io_before;
        match complete {
            Ok(false) => cleaner.running = Some(running),
            Ok(true) => {
                cleaner.behind |= done.buffer_full;
                cleaner.failed.remove(&hosted.at);
                rt.emit(LogEvent::LogCompacted {
                    topic: hosted.topic.to_string(),
                    partition: hosted.at.partition.0,
                    end_offset: round.end_offset(),
                    removed_records: done.removed_records,
                    bytes_before: done.bytes_before,
                    bytes_after: done.bytes_after,
                    took_ms: rt.now().mono.since(*started).as_millis() as u64,
                });
                let mut stats = lock(&self.cleaner_stats);
                stats.rounds += 1;
                stats.removed_records += done.removed_records;
            }
            Err(error) => self.round_failed(rt, cleaner, hosted, &error),
        }
    }

    /// Runs `work` with the log and its high watermark, under the conditions at the top of this file. No
    /// metadata is applied to this replica meanwhile.
    fn with_cleanable_log<T>(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        work: impl FnOnce(&mut Log, Offset) -> T,
    ) -> Result<T, CompactionError> {
        let version = || self.settings_version.load(Ordering::Acquire);
        let mut work = Some(work);
        // The manager's lock is not held meanwhile, or the metadata of all partitions would wait for this log's files.
        while let Some((true, checked)) = self.with_logs(|logs| (logs.still_compacts(hosted), version()))
            && rt.wait_until_available(&hosted.handle)
        {
            let result = rt.update(&hosted.handle, |replica, out| {
                let work = work.take_if(|_| version() == checked)?;
                lock(&self.lease).current(rt.now().mono).filter(|_| replica.damage().is_none())?;
                replica.with_log(out, |log, high_watermark| Ok(work(log, high_watermark)))
            });
            if work.is_none() {
                return result.ok_or(CompactionError::Interrupted);
            }
        }
        Err(CompactionError::Interrupted)
    }

    fn round_failed(
        &self,
        rt: &impl Runtime<Handle = H>,
        cleaner: &mut Cleaner<H>,
        hosted: &Hosted<H>,
        error: &CompactionError,
    ) {
        match error {
            CompactionError::Interrupted => return,
            // Damage in deleted records needs no repair. Retention removes the segment in time.
            CompactionError::Log(LogError::Unreadable(damage))
                if hosted.with_log(rt, |log| log.start_offset()) > Some(damage.offset) => {}
            CompactionError::Log(error) => self.replica_error(rt, &hosted.handle, error),
            _ => {}
        }
        let count = cleaner.failed.get(&hosted.at).map_or(1, |failures| failures.count.saturating_add(1));
        cleaner.failed.insert(hosted.at, Failures { count, last: rt.now().mono });
        if count == 1 {
            let topic = hosted.topic.to_string();
            let partition = hosted.at.partition.0;
            rt.emit(LogEvent::CompactionFailed { topic, partition, reason: error.to_string() });
        }
    }
}

impl<H> Hosted<H> {
    fn is_internal(&self) -> bool {
        [OFFSETS_TOPIC, TRANSACTION_TOPIC].contains(&&*self.topic)
    }
}

impl<H> Logs<H> {
    fn compacted(&self) -> impl Iterator<Item = &Hosted<H>> {
        self.hosted.values().filter(|hosted| hosted.settings.compaction.is_some())
    }

    fn still_compacts(&self, earlier: &Hosted<H>) -> bool {
        self.hosted.get(&earlier.at).is_some_and(|now| now.settings.compaction == earlier.settings.compaction)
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
