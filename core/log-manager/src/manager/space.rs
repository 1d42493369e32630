//! Keeps the reserve of the log directory, and frees what it can at once when the disk is full or nearly so.

use std::time::Duration;

use minikafka_model::Mono;
use minikafka_storage::{Log, Shortage};

use super::{LogManager, lock};
use crate::config::LogManagerConfig;
use crate::event::LogEvent;
use crate::runtime::Runtime;

/// The reserve grows by its smallest size for this many replicas, which make the checkpoints longer.
const REPLICAS_PER_RESERVE: u64 = 256;
/// It also grows for compacted copies of the internal topics, by at most this many times its smallest size.
const MAX_COMPACTION_RESERVES: u64 = 64;
/// With less free space than this many reserves, deleted data is removed without the configured delays.
const LOW_SPACE_RESERVES: u64 = 32;
/// The time between passes over all logs while the disk is full, and otherwise.
const FULL_INTERVAL: Duration = Duration::from_millis(500);
const INTERVAL: Duration = Duration::from_secs(2);
/// How long the reserve stays smaller than wanted before the free space is probed again.
const GROWTH_BACKOFF: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Space {
    last_pass: Mono,
    /// The shortage has been reported.
    reported: bool,
    /// The logs have given up their preallocated space in this shortage.
    released: bool,
    /// The last size that the reserve could not have, and when to try it again.
    refused_bytes: u64,
    next_growth: Mono,
}

/// The bytes beyond its smallest size that the reserve needs for checkpoints.
pub(super) fn checkpoint_bytes(config: &LogManagerConfig, replicas: usize) -> u64 {
    config.reserve_bytes * replicas as u64 / REPLICAS_PER_RESERVE
}

/// More than half of the largest log of an internal topic, which is enough to compact a log that is mostly
/// garbage. It doubles, because growing takes a sync.
fn compaction_bytes(config: &LogManagerConfig, largest_internal_log: u64) -> u64 {
    let doublings = largest_internal_log.checked_div(config.reserve_bytes).and_then(u64::checked_ilog2);
    config.reserve_bytes * doublings.map_or(0, |it| MAX_COMPACTION_RESERVES.min(1 << it))
}

impl<H: Clone> LogManager<H> {
    /// What keeps this broker from appending, for its heartbeats. Never waits for the disk.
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

    pub(super) fn manage_space(&self, rt: &impl Runtime<Handle = H>) {
        let now = rt.now().mono;
        let space = &mut *lock(&self.space);
        if let Some(replicas) = self.with_logs(|logs| logs.hosted.len()) {
            self.scale_reserve(rt, space, replicas);
        }
        self.reserve.check(now);
        let shortage = self.describe_shortage();
        if std::mem::replace(&mut space.reported, shortage.is_some()) && shortage.is_none() {
            rt.emit(LogEvent::StorageAvailable);
        }
        shortage.into_iter().for_each(|reason| self.warn(rt, reason));

        let full = self.shortage() == Some(Shortage::Space);
        space.released &= full;
        if now.since(space.last_pass) < if full { FULL_INTERVAL } else { INTERVAL } {
            return;
        }
        space.last_pass = now;
        if full {
            if !space.released {
                for hosted in self.all_hosted() {
                    space.released |= hosted.with_log(rt, Log::release_preallocation).is_some();
                }
            }
            self.apply_retention(rt, rt.now().mono);
        } else if !self.has_deleted_data(rt)
            || self.reserve.is_free(self.config.reserve_bytes * LOW_SPACE_RESERVES)
        {
            return;
        }
        self.delete_below_log_starts(rt);
        self.expedite_garbage(rt);
    }

    /// Space for compaction is only a precaution, so it must not be what fills the disk.
    fn scale_reserve(&self, rt: &impl Runtime<Handle = H>, space: &mut Space, replicas: usize) {
        let now = rt.now().mono;
        let needed = checkpoint_bytes(&self.config, replicas);
        let wanted = needed + compaction_bytes(&self.config, self.largest_internal_log(rt));
        let kept = self.reserve.extra_bytes().clamp(needed, wanted);
        // Only the first attempt settles for a part. Repeated halves would add up to all of the free space.
        let is_first_attempt = space.refused_bytes != wanted;
        let mut growth = if is_first_attempt || now >= space.next_growth { wanted - kept } else { 0 };
        while growth >= self.config.reserve_bytes.max(1) && !self.reserve.is_free(2 * growth) {
            growth = if is_first_attempt { growth / 2 } else { 0 };
            space.refused_bytes = wanted;
            space.next_growth = now.after(GROWTH_BACKOFF);
        }
        self.reserve.set_extra_bytes(kept + growth);
    }

    fn has_deleted_data(&self, rt: &impl Runtime<Handle = H>) -> bool {
        let has_garbage = lock(&self.garbage).has_waiting();
        has_garbage
            || self
                .all_hosted()
                .iter()
                .any(|it| it.with_log(rt, |log| log.has_segments_below_start()) == Some(true))
    }
}
