//! Keeps the reserve of the log directory, and frees what it can at once when the disk is full or nearly so.
//!
//! Freeing space takes space: deletion writes checkpoints, and compaction writes a copy. The *reserve* is a
//! file that holds space back for those writes. Its smallest size is `reserve_bytes`, and it grows with the
//! number of replicas and the size of the internal topics.

use std::time::Duration;

use minikafka_model::Mono;
use minikafka_storage::{Log, Shortage};

use super::{Hosted, LogManager, lock};
use crate::config::LogManagerConfig;
use crate::event::LogEvent;
use crate::runtime::Runtime;

/// More replicas make the checkpoints longer, so the reserve grows by `reserve_bytes` per this many replicas.
const REPLICAS_PER_RESERVE: u64 = 256;
/// For compacting the internal topics, the reserve grows by at most this many times `reserve_bytes`.
const MAX_COMPACTION_RESERVES: u64 = 64;
/// If less than this many times `reserve_bytes` is free, deleted data is removed without the usual delays.
const LOW_SPACE_RESERVES: u64 = 32;
/// The time between attempts to free space while the disk is full.
const FULL_INTERVAL: Duration = Duration::from_millis(500);
/// The time between checks for low space while the disk is not full.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long the reserve stays smaller than wanted before the free space is probed again.
const GROWTH_BACKOFF: Duration = Duration::from_secs(10);

/// What [`LogManager::manage_space`] remembers between its calls.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// When the logs were last searched for space to free.
    last_pass: Mono,
    /// The shortage has been reported.
    reported: bool,
    /// The logs have given up their preallocated space in this shortage.
    has_released_preallocations: bool,
    /// The last extra size of the reserve for which the disk had too little free space.
    refused_bytes: u64,
    /// When to try `refused_bytes` again.
    next_growth: Mono,
}

/// The bytes beyond its smallest size that the reserve needs for checkpoints.
pub(super) fn checkpoint_bytes(config: &LogManagerConfig, replicas: usize) -> u64 {
    config.reserve_bytes * replicas as u64 / REPLICAS_PER_RESERVE
}

/// The bytes that the reserve needs to compact the internal topics: more than half of their largest log, up
/// to a limit. That is enough for a log whose records are mostly superseded.
///
/// The result is a power of two times the smallest size, so that the reserve grows rarely: each growth takes
/// a sync. With a smallest size of 1 MiB, a log of 7 MiB gets 4 MiB, and one below 1 MiB gets nothing extra.
fn compaction_bytes(config: &LogManagerConfig, largest_internal_log: u64) -> u64 {
    let doublings = largest_internal_log.checked_div(config.reserve_bytes).and_then(u64::checked_ilog2);
    let reserves = doublings.map_or(0, |doublings| MAX_COMPACTION_RESERVES.min(1 << doublings));
    config.reserve_bytes * reserves
}

impl<H: Clone> LogManager<H> {
    /// Returns what keeps this broker from appending, for its heartbeats. Never waits for the disk.
    pub fn shortage(&self) -> Option<Shortage> {
        self.reserve.shortage()
    }

    /// Describes the shortage and names the directory.
    pub fn describe_shortage(&self) -> Option<String> {
        let path = self.store.directory.path().display();
        Some(match self.shortage()? {
            Shortage::Space => format!("the disk of {path} is full"),
            Shortage::Descriptors => format!("no file descriptor is left for the logs in {path}"),
        })
    }

    /// Resizes the reserve, reports a shortage, and frees space if it is low. Log maintenance calls it
    /// several times a second.
    pub(super) fn manage_space(&self, rt: &impl Runtime<Handle = H>) {
        let now = rt.now().mono;
        let space = &mut *lock(&self.space);
        if let Some(replicas) = self.with_logs(|logs| logs.hosted.len()) {
            self.scale_reserve(rt, space, replicas);
        }
        self.reserve.check(now);
        self.report_shortage(rt, space);

        let is_full = self.shortage() == Some(Shortage::Space);
        if !is_full {
            space.has_released_preallocations = false;
        }
        let interval = if is_full { FULL_INTERVAL } else { INTERVAL };
        if now.since(space.last_pass) < interval {
            return;
        }
        space.last_pass = now;

        if is_full {
            self.release_preallocations(rt, space);
            self.delete_unconfirmed_tails(rt);
            self.apply_retention(rt, rt.now().mono);
        }

        // The free space is probed only if there is something to remove.
        let is_space_low = || !self.reserve.is_free(self.config.reserve_bytes * LOW_SPACE_RESERVES);
        if is_full || (self.has_deleted_data(rt) && is_space_low()) {
            self.delete_below_log_starts(rt);
            self.expedite_garbage(rt);
        }
    }

    /// Warns while a shortage lasts, and reports its end once.
    fn report_shortage(&self, rt: &impl Runtime, space: &mut Space) {
        if let Some(reason) = self.describe_shortage() {
            space.reported = true;
            self.warn(rt, reason);
        } else if space.reported {
            space.reported = false;
            rt.emit(LogEvent::StorageAvailable);
        }
    }

    /// Has the logs give up their preallocated space, once in each shortage. A pass that reaches no log, as
    /// before the first metadata, does not count.
    fn release_preallocations(&self, rt: &impl Runtime<Handle = H>, space: &mut Space) {
        if space.has_released_preallocations {
            return;
        }
        for hosted in self.all_hosted() {
            if hosted.with_log(rt, Log::release_preallocation).is_some() {
                space.has_released_preallocations = true;
            }
        }
    }

    /// Deletes the `*.unconfirmed.torn` files of all logs, and reports the bytes that each log has freed.
    /// These files hold records that a truncation cut off, and are kept only in case those were committed
    /// after all.
    fn delete_unconfirmed_tails(&self, rt: &impl Runtime<Handle = H>) {
        for hosted in self.all_hosted() {
            if let Some(bytes @ 1..) = hosted.with_log(rt, Log::delete_unconfirmed_tails) {
                let topic = hosted.topic.to_string();
                rt.emit(LogEvent::TailsDeleted { topic, partition: hosted.at.partition.0, bytes });
            }
        }
    }

    /// Sets the size of the reserve. It always asks for what the checkpoints need. Space for compaction is
    /// only a precaution and must not be what fills the disk, so that part takes at most half of what is
    /// free.
    fn scale_reserve(&self, rt: &impl Runtime<Handle = H>, space: &mut Space, replicas: usize) {
        let now = rt.now().mono;
        let needed = checkpoint_bytes(&self.config, replicas);
        let wanted = needed + compaction_bytes(&self.config, self.largest_internal_log(rt));
        let kept = self.reserve.extra_bytes().clamp(needed, wanted);

        // The reserve grows only if twice the growth is free. The first attempt at a `wanted` size halves the
        // growth until that holds. Later attempts take all that is missing or nothing, because taking half of
        // the free space again and again would fill the disk.
        let is_first_attempt = space.refused_bytes != wanted;
        let mut growth = if is_first_attempt || now >= space.next_growth { wanted - kept } else { 0 };
        // Smaller steps are taken without a probe of the free space. The minimum of 1 ends the loop even if
        // `reserve_bytes` is 0.
        let min_probed_growth = self.config.reserve_bytes.max(1);
        while growth >= min_probed_growth && !self.reserve.is_free(2 * growth) {
            growth = if is_first_attempt { growth / 2 } else { 0 };
            space.refused_bytes = wanted;
            space.next_growth = now.after(GROWTH_BACKOFF);
        }

        let extra_bytes = kept + growth;
        debug_assert!(
            (needed..=wanted).contains(&extra_bytes),
            "the reserve covers the checkpoints, and takes no more than compaction wants"
        );
        self.reserve.set_extra_bytes(extra_bytes);
    }

    /// Whether deleted records still take space: in files that await their unlink, or below a log start.
    fn has_deleted_data(&self, rt: &impl Runtime<Handle = H>) -> bool {
        let has_garbage = lock(&self.garbage).has_waiting();
        let has_deleted_segments =
            |hosted: &Hosted<H>| hosted.with_log(rt, |log| log.has_segments_below_start()) == Some(true);
        has_garbage || self.all_hosted().iter().any(has_deleted_segments)
    }
}
