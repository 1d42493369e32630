//! Kafka's log cleaner: chooses the logs to compact, and drives one *round*, the compaction of one log, at a
//! time. The `log-cleaner` thread calls [`LogManager::clean`] for each step, and pauses in between:
//!
//! ```text
//! search for due logs --> start a round --> continue it, in throttled steps
//!        ^                      ^------ the next log ------+
//!        +------ none is left: log.cleaner.backoff.ms -----+
//! ```
//!
//! If a step hangs on the disk, the broker starts another thread. So a step holds no lock of the cleaner while it
//! works, and marks its log as busy instead.
//!
//! A round changes a log only while the metadata is current, the topic still has the settings that the round
//! started with, and the replica is not known to be damaged.
//!
//! Only compaction can free the space of an internal topic. So on a full disk its logs are *urgent*: they are
//! rolled and compacted at once, and their copies may use the *reserve*, disk space that the broker holds
//! back.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_metadata::TRANSACTION_TOPIC;
use minikafka_model::config::keys;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{Mono, Offset, TopicPartition, seeded_bug};
use minikafka_storage::{Backlog, CompactionError, Log, LogError, Shortage, SyncUpto};

use super::cleaner_schedule::{DueLog, Failures, Limits, MAX_PAUSE, Running, Step};
use super::syncs::sync_now;
use super::{Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::LogEvent;
use crate::runtime::Runtime;

/// The most topics that [`LogEvent::CompactedTopics`] names.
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
    /// The records that the completed rounds have removed.
    pub removed_records: u64,
    /// Bytes read and written.
    pub io_bytes: u64,
    /// The memory that the keys of the current round take.
    pub buffer_bytes: usize,
    /// Logs whose last round failed.
    pub uncleanable: usize,
}

impl<H: Clone> LogManager<H> {
    /// The cleaner's metrics.
    pub fn cleaner_stats(&self) -> CleanerStats {
        *lock(&self.cleaner_stats)
    }

    /// Takes one compaction step. Returns the time until the next one, or `None` if the cleaner is disabled.
    pub fn clean(&self, rt: &impl Runtime<Handle = H>) -> Option<Duration> {
        if !self.cleaner_enabled() {
            return None;
        }
        let Some(limits) =
            self.with_logs(|logs| Limits::resolve(&self.config, &logs.image, self.is_disk_full()))
        else {
            return Some(MAX_PAUSE);
        };

        let pause = lock(&self.cleaner).pause(&limits, rt.now().mono);
        if !pause.is_zero() {
            return Some(pause);
        }
        let is_current = lock(&self.lease).current(rt.now().mono).is_some();
        let Some(step) = lock(&self.cleaner).next_step(is_current) else {
            return Some(limits.backoff.min(MAX_PAUSE));
        };

        let mut io_bytes = 0;
        match step {
            Step::Search => self.search(rt, &limits),
            Step::Start(at) => self.keep_round(at, self.start_round(rt, at, &limits)),
            Step::Continue(mut running) => {
                let hosted = running.hosted.clone();
                let io_before = running.round.stats().io_bytes;
                let goes_on =
                    self.with_reserve(rt, &hosted, || self.continue_round(rt, &mut running, &limits));
                io_bytes = running.round.stats().io_bytes - io_before;
                self.keep_round(hosted.at, goes_on.then_some(*running));
            }
        }

        let mut cleaner = lock(&self.cleaner);
        cleaner.last_step = rt.now().mono;
        cleaner.last_step_bytes = io_bytes;
        let mut stats = lock(&self.cleaner_stats);
        stats.io_bytes += io_bytes;
        stats.buffer_bytes = cleaner.running.iter().map(|running| running.round.buffer_bytes()).sum();
        stats.uncleanable = cleaner.failed.len();
        Some(cleaner.pause(&limits, rt.now().mono))
    }

    /// Keeps a log's round for its next step. Without a round, the log is no longer busy.
    fn keep_round(&self, at: TopicPartition, running: Option<Running<H>>) {
        let mut cleaner = lock(&self.cleaner);
        if running.is_none() {
            cleaner.busy.remove(&at);
        }
        cleaner.running.extend(running);
    }

    fn cleaner_enabled(&self) -> bool {
        self.config.defaults.get(keys::LOG_CLEANER_ENABLE)
    }

    fn is_disk_full(&self) -> bool {
        self.shortage() == Some(Shortage::Space)
    }

    /// Whether a log must be compacted at once: it belongs to an internal topic, and the disk is full.
    fn is_urgent(&self, hosted: &Hosted<H>) -> bool {
        hosted.is_internal() && self.is_disk_full()
    }

    /// The size in bytes of the largest log that may have to be compacted from the reserve.
    pub(super) fn largest_internal_log(&self, rt: &impl Runtime<Handle = H>) -> u64 {
        let internal = self.with_logs(|logs| {
            Vec::from_iter(logs.compacted().filter(|hosted| hosted.is_internal()).cloned())
        });
        if !self.cleaner_enabled() {
            return 0;
        }
        internal
            .iter()
            .flatten()
            .filter_map(|hosted| hosted.with_log(rt, |log| log.size()))
            .max()
            .unwrap_or(0)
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

    /// Abandons the rounds in progress and removes their temporary files.
    pub(super) fn stop_cleaner(&self) {
        lock(&self.cleaner).running.clear();
    }

    /// Tells the operator at start-up which topics are subject to compaction.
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

    /// Assesses the compacted logs, and queues those that are due.
    fn search(&self, rt: &impl Runtime<Handle = H>, limits: &Limits) {
        let compacted: Vec<_> =
            self.with_logs(|logs| logs.compacted().cloned().collect()).unwrap_or_default();
        // Forget the failures of logs that are gone, or no longer compacted.
        lock(&self.cleaner)
            .failed
            .retain(|at, _| compacted.binary_search_by_key(at, |hosted| hosted.at).is_ok());

        // A full disk makes searches more frequent. The additional ones visit only the internal topics, and
        // stay out of the metrics.
        let now = rt.now().mono;
        let is_behind = lock(&self.cleaner).behind;
        let only_urgent =
            limits.disk_full && !is_behind && now.since(self.cleaner_stats().last_search) < limits.backoff;

        let mut due = Vec::new();
        let mut max_ratio = 0.0;
        for hosted in compacted.iter().filter(|hosted| !only_urgent || hosted.is_internal()) {
            if !lock(&self.cleaner).busy.insert(hosted.at) {
                continue;
            }
            let closed = self.with_reserve(rt, hosted, || self.roll_and_sync_segments(rt, hosted));
            let assessed = closed.and_then(|()| self.assess(rt, hosted));
            lock(&self.cleaner).busy.remove(&hosted.at);

            match assessed {
                Ok(backlog) => {
                    max_ratio = backlog.dirty_ratio.max(max_ratio);
                    if backlog.due {
                        let is_urgent = self.is_urgent(hosted);
                        due.push(DueLog { at: hosted.at, is_urgent, dirty_ratio: backlog.dirty_ratio });
                    } else {
                        lock(&self.cleaner).failed.remove(&hosted.at);
                    }
                }
                Err(error) => self.round_failed(rt, hosted, &error),
            }
        }
        lock(&self.cleaner).set_queue(rt, due, limits);

        if only_urgent {
            return;
        }
        let mut stats = lock(&self.cleaner_stats);
        stats.searches += 1;
        stats.last_search = rt.now().mono;
        stats.max_dirty_percent = (max_ratio * 100.0) as u64;
    }

    /// Rolls an overdue active segment and syncs the closed segments, which makes them eligible for
    /// compaction.
    ///
    /// The cleaner counts a transaction as decided only once its commit or abort marker is durable. So if the
    /// active segment has the unsynced marker of a transaction in the closed segments, it is synced too.
    fn roll_and_sync_segments(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
    ) -> Result<(), CompactionError> {
        let config = hosted.settings.compaction.ok_or(CompactionError::Interrupted)?;
        self.with_cleanable_log(rt, hosted, |log, _| {
            if self.is_urgent(hosted) {
                log.roll_for_space(rt.now().wall)
            } else {
                log.roll_for_compaction(&config, rt.now().wall)
            }
        })??;

        let has_unsynced_markers =
            hosted.with_log(rt, |log| log.oldest_unsynced_transaction()).flatten().is_some();
        Ok(sync_now(rt, &hosted.handle, if has_unsynced_markers { SyncUpto::End } else { SyncUpto::Sealed })?)
    }

    /// Measures how dirty a log is, and whether a round is due. Only committed records count: an uncommitted
    /// one may be truncated, so it must not supersede another.
    fn assess(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) -> Result<Backlog, CompactionError> {
        let config = hosted.settings.compaction.ok_or(CompactionError::Interrupted)?;

        // After a jump of the clock, the time is known only as a range. Records age by its earliest time, and
        // new delete horizons count from its latest, so that nothing is removed too soon.
        let (earliest, latest) = self.clock_range(rt);
        let mut candidate = self.with_cleanable_log(rt, hosted, |log, high_watermark| {
            seeded_bug!(self.config, CompactionAboveHighWatermark => let high_watermark = log.end_offset());
            log.compaction_candidate(config, high_watermark, earliest)
        })?;
        candidate.set_latest_time(latest);

        // A replica that is behind may have a transaction's records, but not yet its marker, and would never
        // get the marker if it were removed here. So markers are kept unless all replicas are in sync. Once
        // all are in sync, the next round removes the expired ones.
        if !rt.update(&hosted.handle, |replica, _| replica.all_replicas_in_sync()) {
            candidate.keep_markers();
        }
        if self.is_urgent(hosted) {
            candidate.make_urgent();
        }
        candidate.assess()
    }

    /// Starts to compact a queued log. It is assessed again, because other rounds may have run since the
    /// search. Returns `None` if it is gone, no longer due or cannot be read.
    fn start_round(
        &self,
        rt: &impl Runtime<Handle = H>,
        at: TopicPartition,
        limits: &Limits,
    ) -> Option<Running<H>> {
        let hosted = self.hosted(at)?;
        let backlog = match self.assess(rt, &hosted) {
            Ok(backlog) if backlog.due => backlog,
            Ok(_) => return None,
            Err(error) => {
                self.round_failed(rt, &hosted, &error);
                return None;
            }
        };
        let round = hosted.with_log(rt, |log| log.start_round(backlog, limits.buffer_bytes, rt.random()))?;

        // Sync the entire log. Later batches can be the reason why a round drops the last tombstone of a key,
        // a fencing marker or a producer's older batch headers, so those batches should survive a crash.
        // Dropping these changes no key's value, so the round goes ahead even if a full disk prevents the
        // sync.
        if let Err(error) = self.with_reserve(rt, &hosted, || sync_now(rt, &hosted.handle, SyncUpto::End))
            && !error.is_resource_exhaustion()
        {
            self.round_failed(rt, &hosted, &error.into());
            return None;
        }
        Some(Running { hosted, round, started: rt.now().mono })
    }

    /// Takes one step of a round, and returns whether the round goes on.
    fn continue_round(
        &self,
        rt: &impl Runtime<Handle = H>,
        running: &mut Running<H>,
        limits: &Limits,
    ) -> bool {
        let Running { hosted, round, .. } = running;
        let is_complete = if round.needs_log() {
            self.with_cleanable_log(rt, hosted, |log, _| log.advance_round(round)).and_then(|result| result)
        } else if self.with_logs(|logs| logs.still_compacts(hosted)) == Some(true) {
            // Reading and copying leave the log as it is, so they need neither its lock nor current metadata.
            round.work(limits.step_bytes()).map(|()| false)
        } else {
            Err(CompactionError::Interrupted)
        };

        match is_complete {
            Ok(false) => return true,
            Ok(true) => self.round_completed(rt, running),
            Err(error) => self.round_failed(rt, hosted, &error),
        }
        false
    }

    /// Reports a completed round, and adds it to the metrics.
    fn round_completed(&self, rt: &impl Runtime, running: &Running<H>) {
        let Running { hosted, round, started } = running;
        let done = round.stats();
        let mut cleaner = lock(&self.cleaner);
        cleaner.behind |= done.buffer_full;
        cleaner.failed.remove(&hosted.at);
        drop(cleaner);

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

    /// Runs `work` with the log and its high watermark, under the replica's lock. Returns `Interrupted`
    /// instead if the compaction settings differ from those in `hosted`, the metadata is not current, or the
    /// replica is damaged or unavailable.
    ///
    /// The settings are checked under the log manager's main lock. That lock is released before `work` runs,
    /// because otherwise metadata changes for all partitions would wait for this log's files. The settings
    /// could change in between. So `settings_version` is read again under the replica's lock, and the loop
    /// starts over if it has changed.
    fn with_cleanable_log<T>(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        work: impl FnOnce(&mut Log, Offset) -> T,
    ) -> Result<T, CompactionError> {
        let version = || self.settings_version.load(Ordering::Acquire);
        // `work` can be called only once. It stays in this `Option` if an attempt finds a newer version.
        let mut work = Some(work);
        while let Some((still_compacts, checked_version)) =
            self.with_logs(|logs| (logs.still_compacts(hosted), version()))
            && still_compacts
            && rt.wait_until_available(&hosted.handle)
        {
            let result = rt.update(&hosted.handle, |replica, out| {
                if version() != checked_version {
                    return None;
                }

                let work = work.take()?;
                let is_current = self.current_for(rt, hosted).is_some();
                if !is_current || replica.damage().is_some() {
                    return None;
                }
                replica.with_log(out, |log, high_watermark| Ok(work(log, high_watermark)))
            });

            let must_check_again = work.is_some();
            if !must_check_again {
                return result.ok_or(CompactionError::Interrupted);
            }
        }
        Err(CompactionError::Interrupted)
    }

    /// Counts a failure, which delays the log's next attempt, and reports the first of a series. An
    /// interruption does not count as a failure.
    fn round_failed(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>, error: &CompactionError) {
        match error {
            CompactionError::Interrupted => return,
            // Damage below the log start offset needs no repair, because retention will delete that segment.
            CompactionError::Log(LogError::Unreadable(damage))
                if hosted
                    .with_log(rt, |log| log.start_offset())
                    .is_some_and(|start| start > damage.offset) => {}
            CompactionError::Log(error) => self.replica_error(rt, &hosted.handle, error),
            _ => {}
        }

        let mut cleaner = lock(&self.cleaner);
        let count = cleaner.failed.get(&hosted.at).map_or(1, |failures| failures.count.saturating_add(1));
        cleaner.failed.insert(hosted.at, Failures { count, last: rt.now().mono });
        drop(cleaner);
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
    /// The replicas whose `cleanup.policy` includes `compact`, sorted by partition.
    fn compacted(&self) -> impl Iterator<Item = &Hosted<H>> {
        self.hosted.values().filter(|hosted| hosted.settings.compaction.is_some())
    }

    /// Whether the partition is still hosted, with the same compaction settings.
    fn still_compacts(&self, earlier: &Hosted<H>) -> bool {
        self.hosted
            .get(&earlier.at)
            .is_some_and(|hosted| hosted.settings.compaction == earlier.settings.compaction)
    }
}
