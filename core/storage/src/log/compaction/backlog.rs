//! Decides how far a log may be compacted, and whether a compaction round is due.
//!
//! [`Log::compaction_candidate`] takes a snapshot under the log's lock, and [`Candidate::assess`] turns it
//! into a [`Backlog`] without the lock. As in Kafka, records are *dirty* until a round has covered them, and
//! a *delete horizon* is the time after which the tombstones of a batch may be removed.

use std::sync::Arc;

use minikafka_model::{Offset, WallMs};

use super::error::CompactionError;
use super::transactions::{Transactions, Undecided};
use crate::config::CompactionConfig;
use crate::error::LogError;
use crate::log::read::segments_from;
use crate::log::transactions::aborted_within;
use crate::log::{Cleaned, Log, LogReader};
use crate::segment::Segment;

/// On a full disk, the active segment is rolled for compaction only if it has at least this size.
const URGENT_SEGMENT_BYTES: u64 = 4096;
/// On a full disk, a round is due above this dirty ratio even if the topic's minimum is higher.
const URGENT_DIRTY_RATIO: f64 = 0.05;

/// A snapshot of a log, to be assessed without its lock.
#[derive(Debug)]
pub struct Candidate {
    pub(super) reader: LogReader,
    pub(super) config: CompactionConfig,
    /// The time against which delete horizons and the minimum lag are checked.
    pub(super) now: WallMs,
    /// The time from which new delete horizons and the maximum lag count.
    pub(super) latest_time: WallMs,
    pub(super) high_watermark: Offset,
    last_stable: Offset,
    /// See [`Candidate::keep_markers()`].
    pub(super) keep_markers: bool,
    /// The transactions that may still commit or abort.
    pub(super) undecided: Undecided,
    /// See [`Candidate::make_urgent`].
    is_urgent: bool,
    pub(super) recovery_point: Offset,
    /// How far earlier rounds have compacted the log.
    cleaned: Cleaned,
    /// The offset at which the last round ended, if the undecided transactions have not changed since.
    /// Segments below it then do not count as dirty, because another round would skip the same transactions
    /// and achieve nothing.
    last_round_end: Option<Offset>,
}

/// What the last round covered. `end` lies above the first dirty offset if the round had to skip an undecided
/// transaction, whose records remain dirty.
#[derive(Debug)]
pub(in crate::log) struct LastRound {
    pub(super) undecided: Undecided,
    pub(super) end: Offset,
}

/// A closed segment, and the base offset of the next.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) segment: Arc<Segment>,
    pub(super) end: Offset,
}

/// The part of a log that may be compacted.
#[derive(Debug)]
pub struct Backlog {
    /// The fraction of its bytes that has not been compacted.
    pub dirty_ratio: f64,
    /// Whether the dirty ratio, the maximum lag or an expired tombstone calls for a round.
    pub due: bool,
    pub(super) candidate: Candidate,
    /// The segments that a round would process, oldest first.
    pub(super) sources: Vec<Source>,
    /// The offset from which a round maps keys.
    pub(super) first_dirty: Offset,
    /// Whether the round is due only because tombstones have expired. Such a round does not read the dirty
    /// records. It would give their tombstones new delete horizons, each of which would trigger another round
    /// regardless of the dirty ratio.
    pub(super) expiry_only: bool,
}

impl Backlog {
    /// A round's initial knowledge of transactions: the aborted ones that overlap the sources.
    pub(super) fn transactions(&self) -> Transactions {
        let (Some(first), Some(last)) = (self.sources.first(), self.sources.last()) else {
            return Transactions::new(&[]);
        };
        let aborted = aborted_within(&self.candidate.reader.segments, first.segment.base..last.end);
        Transactions::new(&aborted)
    }
}

impl Log {
    /// The offset below which compaction may have removed records, here or on the leader.
    pub fn compacted_below(&self) -> Offset {
        self.dir.compacted_below()
    }

    /// Whether truncating to `to` may discard a record after compaction has removed the older values of its
    /// key. The key would then be lost altogether.
    pub fn truncation_loses_keys(&self, to: Offset, high_watermark: Offset) -> bool {
        let compacted = self.compacted_below();
        let has_compacted_data = self.start < compacted;
        // The records that superseded the removed ones usually lie below `compacted`. If the leader did the
        // compaction, they may reach up to its high watermark at the time of the fetch, which
        // `superseding_below` records. That offset also covers the transaction markers that a local round has
        // relied on.
        let superseding_end = compacted.max(self.superseding_below.min(high_watermark));
        has_compacted_data && to < superseding_end
    }

    /// Rolls the active segment, which is never compacted, if it has exceeded `max.compaction.lag.ms`.
    ///
    /// # Errors
    /// As [`Log::roll_now`].
    pub fn roll_for_compaction(&mut self, config: &CompactionConfig, now: WallMs) -> Result<(), LogError> {
        let since = self.tail.first_timestamp.unwrap_or(self.tail.created).0;
        if now.0.saturating_sub(since) > config.max_lag_ms { self.roll_now(now) } else { Ok(()) }
    }

    /// Rolls the active segment if compacting it could free space on a full disk.
    ///
    /// # Errors
    /// As [`Log::roll_now`].
    pub fn roll_for_space(&mut self, now: WallMs) -> Result<(), LogError> {
        if self.newest().size() >= URGENT_SEGMENT_BYTES { self.roll_now(now) } else { Ok(()) }
    }

    /// Takes the snapshot that a compaction round starts from.
    pub fn compaction_candidate(
        &self,
        config: CompactionConfig,
        high_watermark: Offset,
        now: WallMs,
    ) -> Candidate {
        let Log { recovery_point, cleaned, .. } = *self;
        let last_stable = self.last_stable_offset(high_watermark);
        // A marker that is not replicated or not synced can still be lost, which would reopen its
        // transaction. The list of open transactions is reliable only if there is no such marker.
        let unsynced = self.oldest_unsynced_transaction();
        let are_markers_final = high_watermark == self.end && unsynced.is_none();
        let undecided = Undecided {
            last_stable: unsynced.map_or(last_stable, |first| last_stable.min(first.max(self.start))),
            open: if are_markers_final { Some(self.producers.transactions.open().collect()) } else { None },
        };
        let last_round_end = match &self.last_round {
            Some(round) if round.undecided == undecided => Some(round.end),
            _ => None,
        };

        Candidate {
            reader: self.reader(),
            config,
            now,
            latest_time: now,
            high_watermark,
            last_stable,
            keep_markers: false,
            is_urgent: false,
            undecided,
            recovery_point,
            cleaned,
            last_round_end,
        }
    }
}

impl Candidate {
    /// Keeps expired transaction markers too. A replica that has copied a transaction's records and misses
    /// its marker would leave it open, or give it the outcome of the producer's next transaction.
    pub fn keep_markers(&mut self) {
        self.keep_markers = true;
    }

    /// Allows for an uncertain clock: the true time may be as late as `latest`. New delete horizons count
    /// from then, so no tombstone expires too soon, whichever time proves right.
    pub fn set_latest_time(&mut self, latest: WallMs) {
        self.latest_time = latest;
    }

    /// Makes the round free as much as it can, for a full disk. The round is then due at a low dirty ratio.
    /// It also compacts the records around an open transaction, because ending that transaction needs space.
    ///
    /// Until that transaction ends, a `read_committed` consumer may miss a key whose latest record lies after
    /// the transaction's start. Only internal topics are urgent, and their coordinators read everything.
    pub fn make_urgent(&mut self) {
        self.is_urgent = true;
        self.config.min_dirty_ratio = self.config.min_dirty_ratio.min(URGENT_DIRTY_RATIO);
    }

    /// Determines the backlog. It reads from the disk only if a compaction lag is set.
    ///
    /// # Errors
    /// A segment cannot be read, or the log was truncated.
    pub fn assess(self) -> Result<Backlog, CompactionError> {
        let reader = self.reader.clone();
        Ok(reader.unless_truncated(self.into_backlog())?)
    }

    /// Collects the closed segments that may be compacted, and decides whether a round is due.
    fn into_backlog(self) -> Result<Backlog, LogError> {
        // A record may supersede another only if no abort, truncation (KAFKA-13194) or power loss can remove
        // it. So compaction stops at the recovery point and the last stable offset, or the high watermark if
        // it is urgent. Below that limit, the round still skips each transaction whose marker could be lost
        // (see `Undecided`).
        let decided_end = if self.is_urgent { self.high_watermark } else { self.last_stable };
        let limit = self.recovery_point.min(decided_end);
        let segments = segments_from(&self.reader.segments, self.reader.start);
        let first_dirty = self.cleaned.first_dirty.max(segments[0].base);
        let dirty_from = self.last_round_end.map_or(first_dirty, |end| end.max(first_dirty));

        let mut sources = Vec::new();
        let mut total_bytes = 0;
        let mut dirty_bytes = 0;
        let mut overdue = false;
        for pair in segments.windows(2).take_while(|pair| pair[1].base <= limit) {
            let segment = Arc::clone(&pair[0]);
            let end = pair[1].base;
            if end > dirty_from {
                if self.is_too_recent(&segment)? {
                    break;
                }
                overdue = overdue || self.is_overdue(&segment)?;
                dirty_bytes += segment.size();
            }
            total_bytes += segment.size();
            sources.push(Source { segment, end });
        }

        // `max(1)` avoids dividing by zero if no segment can be compacted.
        let dirty_ratio = dirty_bytes as f64 / total_bytes.max(1) as f64;
        let dirty_due = overdue || dirty_ratio > self.config.min_dirty_ratio;
        let tombstones_expired = self.cleaned.next_horizon.is_some_and(|horizon| horizon <= self.now);
        // A round must cover everything that earlier rounds have compacted, which the limit may prevent.
        let reaches_first_dirty = sources.last().is_some_and(|last| last.end >= first_dirty);
        let due = (dirty_due || tombstones_expired) && reaches_first_dirty;

        let expiry_only = tombstones_expired && !dirty_due;
        if expiry_only {
            sources.retain(|source| source.segment.base < first_dirty);
        }
        Ok(Backlog { dirty_ratio, due, candidate: self, sources, first_dirty, expiry_only })
    }

    /// Whether `min.compaction.lag.ms` is set, and the segment's latest record is younger or of unknown age.
    fn is_too_recent(&self, segment: &Segment) -> Result<bool, LogError> {
        let lag = self.config.min_lag_ms;
        Ok(lag > 0 && segment.latest_time()?.is_none_or(|time| self.now.0.saturating_sub(time.0) < lag))
    }

    /// Whether `max.compaction.lag.ms` is set, and the segment's first batch is older or has no timestamp.
    fn is_overdue(&self, segment: &Segment) -> Result<bool, LogError> {
        let lag = self.config.max_lag_ms;
        Ok(lag < i64::MAX
            && segment.first_timestamp()?.is_none_or(|time| self.latest_time.0.saturating_sub(time.0) > lag))
    }
}
