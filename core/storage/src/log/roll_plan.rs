//! Where an append starts a new segment. These rules do no I/O.
//!
//! Segments roll where they would if each batch came alone, so that a follower that fetches many batches at
//! once gets the segments of its leader. An append is planned one write at a time, because only a write shows
//! how many index entries its batches take.

use minikafka_model::batch::BatchHeader;
use minikafka_model::{Offset, WallMs};

use crate::config::LogConfig;

/// Largest size of a segment: positions in the index are 31 bits.
pub(super) const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;
/// How often one append may roll for age or a full index; see [`RollPlan::may_split_before`].
pub(super) const MAX_ROLLS_BY_AGE_OR_INDEX: usize = 32;

/// Why a batch starts a new segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Roll {
    /// Its last offset is too far from the segment's base for the index.
    OffsetRange,
    /// The segment would exceed `segment.bytes`.
    Size,
    /// The segment is older than `segment.ms`.
    Age,
    /// An index has reached `segment.index.bytes`.
    IndexFull,
}

impl Roll {
    /// Whether an append that has already rolled many segments may skip this roll.
    fn can_be_put_off(self) -> bool {
        matches!(self, Roll::Age | Roll::IndexFull)
    }
}

/// The active segment as it is, or as it will be after some more batches.
#[derive(Debug, Clone, Copy)]
pub(super) struct ActiveSegment {
    pub(super) base: Offset,
    pub(super) bytes: u64,
    pub(super) created: WallMs,
    /// The largest timestamp of the first batch that has one.
    pub(super) first_timestamp: Option<WallMs>,
    pub(super) free_index_entries: u64,
}

impl ActiveSegment {
    /// Why this batch needs a new segment, or `None` if it fits. Reasons that cannot be put off come first.
    #[inline]
    pub(super) fn roll_for(&self, header: &BatchHeader, config: &LogConfig, now: WallMs) -> Option<Roll> {
        if !is_indexable(self.base, header) {
            Some(Roll::OffsetRange)
        } else if self.bytes == 0 {
            // A new segment would be no better.
            None
        } else if self.bytes + header.size as u64 > MAX_SEGMENT_BYTES.min(u64::from(config.segment_bytes)) {
            Some(Roll::Size)
        } else if self.age_ms(header, now) > config.segment_ms {
            Some(Roll::Age)
        } else if self.free_index_entries == 0 {
            Some(Roll::IndexFull)
        } else {
            None
        }
    }

    /// The age of the segment when this batch arrives. The age is computed from the records' timestamps,
    /// which are the same on every replica. The clock is used only if a timestamp is missing.
    #[inline]
    fn age_ms(&self, header: &BatchHeader, now: WallMs) -> i64 {
        match self.first_timestamp.zip(timestamp(header)) {
            Some((first, latest)) => latest.0.saturating_sub(first.0),
            None => now.0.saturating_sub(self.created.0),
        }
    }

    /// Predicts the segment after one more batch. It assumes that the batch takes an index entry, which can
    /// end a write early but never causes a roll.
    #[inline]
    pub(super) fn add(&mut self, header: &BatchHeader) {
        self.bytes += header.size as u64;
        self.first_timestamp = self.first_timestamp.or(timestamp(header));
        self.free_index_entries = self.free_index_entries.saturating_sub(1);
    }
}

/// Batches that are written together at the end of the active segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) batches: usize,
    pub(super) bytes: u64,
}

/// The rolls of one append.
#[derive(Debug)]
pub(super) struct RollPlan {
    now: WallMs,
    /// The append's latest timestamp minus `segment.ms`. Batches from this time on are called *recent*.
    recent_from: WallMs,
    /// How many rolls of this append were for a reason that can be put off.
    rolls_by_age_or_index: usize,
}

impl RollPlan {
    pub(super) fn new<'a>(
        batches: impl Iterator<Item = &'a BatchHeader>,
        config: &LogConfig,
        now: WallMs,
    ) -> RollPlan {
        let latest = batches.map(|header| header.max_timestamp).max().unwrap_or_default();
        RollPlan {
            now,
            recent_from: WallMs(latest.saturating_sub(config.segment_ms)),
            rolls_by_age_or_index: 0,
        }
    }

    /// The roll that must precede a write that begins with `first`, if any. The plan counts it as done.
    #[inline]
    pub(super) fn next_roll(
        &mut self,
        segment: &ActiveSegment,
        first: &BatchHeader,
        config: &LogConfig,
    ) -> Option<Roll> {
        let roll = segment.roll_for(first, config, self.now)?;
        if roll.can_be_put_off() {
            self.rolls_by_age_or_index += 1;
        }
        Some(roll)
    }

    /// The write that follows [`RollPlan::next_roll`]: the batches up to the next that may need a roll.
    pub(super) fn next_write<'a>(
        &self,
        segment: &ActiveSegment,
        remaining: impl Iterator<Item = &'a BatchHeader>,
        config: &LogConfig,
    ) -> Write {
        let mut predicted = *segment;
        let mut batches = 0;
        for header in remaining {
            let roll = predicted.roll_for(header, config, self.now);
            if roll.is_some_and(|roll| !roll.can_be_put_off() || self.may_split_before(header)) {
                break;
            }
            predicted.add(header);
            batches += 1;
        }

        assert!(batches > 0, "segment {} takes no batch, and was not rolled", segment.base);
        assert!(predicted.bytes <= MAX_SEGMENT_BYTES, "segment {} outgrows its index", segment.base);
        Write { batches, bytes: predicted.bytes - segment.bytes }
    }

    /// Whether a roll by age or for a full index is still allowed before this batch. Without a limit, a
    /// follower that copies a compacted log, or one whose `segment.ms` was lowered, could get a segment for
    /// each of thousands of batches.
    ///
    /// One more roll is reserved for the first recent batch. It keeps the older ones out of the active
    /// segment, where they would escape retention and compaction.
    fn may_split_before(&self, header: &BatchHeader) -> bool {
        match self.rolls_by_age_or_index {
            ..MAX_ROLLS_BY_AGE_OR_INDEX => true,
            MAX_ROLLS_BY_AGE_OR_INDEX => WallMs(header.max_timestamp) >= self.recent_from,
            _ => false,
        }
    }
}

/// The base of a new segment for a batch: the log end, so that a gap lies inside the segment, unless the
/// batch is too far from it for the index.
pub(super) fn segment_base(end: Offset, header: &BatchHeader) -> Offset {
    if is_indexable(end, header) { end } else { header.base_offset }
}

/// Whether the batch's offsets, relative to a segment's `base`, fit in the 31 bits of an index entry.
#[inline]
fn is_indexable(base: Offset, header: &BatchHeader) -> bool {
    header.last_offset().since(base) <= i64::from(i32::MAX)
}

#[inline]
fn timestamp(header: &BatchHeader) -> Option<WallMs> {
    if header.max_timestamp >= 0 { Some(WallMs(header.max_timestamp)) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::header;

    const NOW: WallMs = WallMs(5000);
    const NO_TIMESTAMP: i64 = -1;
    const EMPTY: ActiveSegment = ActiveSegment {
        base: Offset::ZERO,
        bytes: 0,
        created: NOW,
        first_timestamp: None,
        free_index_entries: 99,
    };
    const HALF_FULL: ActiveSegment = ActiveSegment { bytes: 500, first_timestamp: Some(WallMs(0)), ..EMPTY };

    fn config() -> LogConfig {
        LogConfig { segment_bytes: 1000, segment_ms: 10, ..LogConfig::default() }
    }

    /// A batch of 100 bytes.
    fn at_time(max_timestamp: i64) -> BatchHeader {
        BatchHeader { size: 100, max_timestamp, ..header(0, 1, None) }
    }

    #[test]
    fn each_limit_rolls_as_soon_as_it_is_exceeded() {
        let of_size = |size| BatchHeader { size, ..at_time(0) };
        let at_offset = |offset| BatchHeader { base_offset: Offset(offset), ..at_time(0) };
        let old = ActiveSegment { created: WallMs(NOW.0 - 11), ..HALF_FULL };
        for (segment, batch, expected) in [
            (HALF_FULL, of_size(500), None),
            (HALF_FULL, of_size(501), Some(Roll::Size)),
            (EMPTY, of_size(2000), None),
            (EMPTY, at_offset((1 << 31) - 1), None),
            (EMPTY, at_offset(1 << 31), Some(Roll::OffsetRange)),
            (HALF_FULL, at_time(10), None),
            (HALF_FULL, at_time(11), Some(Roll::Age)),
            (HALF_FULL, BatchHeader { size: 501, ..at_time(11) }, Some(Roll::Size)),
            (HALF_FULL, at_time(NO_TIMESTAMP), None),
            (old, at_time(0), None),
            (old, at_time(NO_TIMESTAMP), Some(Roll::Age)),
            (ActiveSegment { first_timestamp: None, ..old }, at_time(0), Some(Roll::Age)),
            (ActiveSegment { free_index_entries: 1, ..HALF_FULL }, at_time(0), None),
            (ActiveSegment { free_index_entries: 0, ..HALF_FULL }, at_time(0), Some(Roll::IndexFull)),
            (ActiveSegment { free_index_entries: 0, ..EMPTY }, at_time(0), None),
        ] {
            let mut plan = RollPlan::new([&batch].into_iter(), &config(), NOW);
            assert_eq!(plan.next_roll(&segment, &batch, &config()), expected, "{segment:?}, {batch:?}");
            let counts = matches!(expected, Some(Roll::Age | Roll::IndexFull));
            assert_eq!(plan.rolls_by_age_or_index, usize::from(counts), "{expected:?}");
        }
    }

    #[test]
    fn a_write_ends_before_the_next_roll_that_is_allowed() {
        const LIMIT: usize = MAX_ROLLS_BY_AGE_OR_INDEX;
        let two_entries = ActiveSegment { free_index_entries: 2, ..EMPTY };
        let spread = [0, 20, 40, 89, 90, 100];
        for (case, segment, rolls_by_age_or_index, times, expected) in [
            ("all fit", EMPTY, 0, [0; 6], 6),
            ("size", HALF_FULL, 0, [0; 6], 5),
            ("index", two_entries, 0, [0; 6], 2),
            ("age from the first timestamp", EMPTY, 0, [NO_TIMESTAMP, 50, 60, 61, 62, 63], 3),
            ("below the limit", EMPTY, LIMIT - 1, spread, 1),
            ("the reserved roll", EMPTY, LIMIT, spread, 4),
            ("age is put off", EMPTY, LIMIT + 1, spread, 6),
            ("the index is put off", two_entries, LIMIT + 1, [0; 6], 6),
            ("size is never put off", HALF_FULL, LIMIT + 1, spread, 5),
        ] {
            let batches = times.map(at_time);
            let plan = RollPlan { rolls_by_age_or_index, ..RollPlan::new(batches.iter(), &config(), NOW) };
            let write = plan.next_write(&segment, batches.iter(), &config());
            assert_eq!(write.batches, expected, "{case}");
            assert_eq!(write.bytes, 100 * expected as u64, "{case}");
        }
    }
}
