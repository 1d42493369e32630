//! Finds batches in a segment by offset, position or timestamp.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use minikafka_model::batch::BatchHeader;
use minikafka_model::{Offset, WallMs};

use super::Segment;
use super::index::{Indexes, OffsetEntry, TimeEntry};
use super::walk::Place;
use crate::error::{LogError, unless_damaged};

/// The timestamp of a batch that has none.
const NO_TIMESTAMP: i64 = -1;

impl Segment {
    /// Runs a lookup in the indexes. If it meets damage that is not recorded yet, the indexes are rebuilt and
    /// the lookup runs once more. The rebuild repairs damaged indexes, and records damaged batches as holes.
    fn lookup<T>(&self, find: impl Fn(&Indexes) -> Result<T, LogError>) -> Result<T, LogError> {
        match self.with_indexes(&find)? {
            Err(LogError::Unreadable(damage))
                if self.with_indexes(|indexes| indexes.holes.iter().all(|hole| hole.damage != damage))? =>
            {
                self.rebuild_indexes()?;
                self.with_indexes(&find)?
            }
            outcome => outcome,
        }
    }

    /// The batch that an offset index entry names, or the start of the segment.
    fn place_of_entry(&self, entry: Option<OffsetEntry>) -> Result<Place, LogError> {
        let Some(entry) = entry else { return Ok(self.start()) };
        let place = Place { position: u64::from(entry.position), offset: self.base };
        match self.headers_from(place).allow_gaps().next()? {
            Some((position, header)) if header.last_offset() == self.absolute(entry.relative) => {
                Ok(Place::of(position, &header))
            }
            _ => Err(self.unreadable(place, "an index entry does not point to a batch")),
        }
    }

    /// The batch that a time index entry names, or the start of the segment.
    pub(super) fn place_of_time(
        &self,
        indexes: &Indexes,
        entry: Option<TimeEntry>,
    ) -> Result<Place, LogError> {
        let Some(entry) = entry else { return Ok(self.start()) };
        let offset = self.absolute(entry.relative);
        match self.locate_with(indexes, offset)? {
            Some((position, header))
                if (header.max_timestamp, header.last_offset()) == (entry.timestamp, offset) =>
            {
                Ok(Place::of(position, &header))
            }
            _ => Err(self.unreadable(self.start(), "a time index entry does not point to a batch")),
        }
    }

    /// Like [`Segment::locate`], with the given indexes. It walks the headers from the nearest index entry,
    /// or from the end of a damaged range that lies in between.
    fn locate_with(&self, indexes: &Indexes, offset: Offset) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let offset = offset.max(self.base);
        let mut place = self.place_of_entry(indexes.before(self.relative(offset)))?;
        if let Some(hole) = indexes.holes.iter().rfind(|hole| hole.damage.offset <= offset)
            && hole.damage.position >= place.position
        {
            let resume = hole.resume.filter(|resume| resume.offset <= offset);
            place = resume.ok_or_else(|| LogError::Unreadable(hole.damage.clone()))?;
        }
        let mut walk = self.headers_from(place);
        while let Some((position, header)) = walk.next()? {
            if header.last_offset() >= offset {
                // A batch that spans more offsets than it has records is compacted or damaged. Read it in
                // full, which verifies its checksum.
                if header.last_offset_delta >= header.count {
                    self.batches_from(Place::of(position, &header)).next()?;
                }
                return Ok(Some((position, header)));
            }
        }
        Ok(None)
    }

    /// The position and header of the first batch whose last offset is not below `offset`.
    pub(crate) fn locate(&self, offset: Offset) -> Result<Option<(u64, BatchHeader)>, LogError> {
        match self.lookup(|indexes| self.locate_with(indexes, offset)) {
            // No descriptor is left for the index files. A walk from the start is slow, but needs none.
            Err(error) if error.is_resource_exhaustion() => self.locate_with(&Indexes::default(), offset),
            outcome => outcome,
        }
    }

    /// Like [`Segment::locate`], for one lookup at start-up. It neither loads nor rebuilds the indexes.
    pub(crate) fn locate_unloaded(&self, offset: Offset) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let offsets = Vec::from_iter(self.stored_offset_before(self.relative(offset))?);
        match unless_damaged(self.locate_with(&Indexes { offsets, ..Indexes::default() }, offset))? {
            Some(found) => Ok(found),
            None => self.locate_with(&Indexes::default(), offset),
        }
    }

    /// The offset after the last batch. It neither loads nor rebuilds the indexes, and takes a few small
    /// reads if the segment was closed.
    pub(crate) fn stored_end(&self) -> Result<Offset, LogError> {
        let from = unless_damaged(self.place_of_entry(self.last_stored_offset()?))?;
        let mut walk = self.headers_from(from.unwrap_or(self.start()));
        let mut last = None;
        while let Some(batch) = walk.next()? {
            last = Some(batch);
        }

        // No later batch confirms the offsets of the last one. If they do not match its record count, verify
        // its checksum.
        if let Some((position, header)) = last
            && header.last_offset_delta != header.count - 1
        {
            self.read_batch(Place::of(position, &header), header.size)?;
        }
        Ok(walk.place().offset)
    }

    /// The offset after the last batch before `position`, where a batch starts or the segment ends.
    pub(crate) fn offset_at(&self, position: u64) -> Result<Offset, LogError> {
        self.lookup(|indexes| {
            let count = indexes.offsets.partition_point(|entry| u64::from(entry.position) < position);
            self.walk_to(indexes.offsets[..count].last().copied(), position)
        })
    }

    /// Walks the headers from an index entry up to `position`, and returns the offset that it reaches.
    fn walk_to(&self, from: Option<OffsetEntry>, position: u64) -> Result<Offset, LogError> {
        let mut walk = self.headers_from(self.place_of_entry(from)?);
        while walk.place().position < position && walk.next()?.is_some() {}
        Ok(walk.place().offset)
    }

    /// Checks that a closed segment reaches the base of the next one. Takes a few small reads if it does.
    pub(crate) fn check_reaches(&self, next: Offset) -> Result<(), LogError> {
        let end = match unless_damaged(self.walk_to(self.last_stored_offset()?, self.size()))? {
            Some(end) => end,
            None => self.offset_at(self.size())?,
        };
        self.check_gap(Place { position: self.size(), offset: end }, next)
    }

    /// Returns the segment's largest timestamp, or an error if damage makes it unknown.
    ///
    /// Retention and searches by time call this for many segments, so it frees the indexes again if it had to
    /// load them.
    pub(crate) fn largest(&self) -> Result<Option<TimeEntry>, LogError> {
        if !self.largest_known.load(Ordering::Acquire) {
            let was_loaded = self.indexes.read().unwrap_or_else(PoisonError::into_inner).is_some();
            let found = self.lookup(|indexes| self.find_largest(indexes))?;
            self.set_largest(found);
            if !was_loaded {
                self.unload_indexes();
            }
        }

        match &*self.indexes.read().unwrap_or_else(PoisonError::into_inner) {
            Some(indexes) => indexes.check_intact().map(|()| indexes.largest),
            None => Ok(*self.evicted_largest()),
        }
    }

    /// Stores the largest timestamp in the indexes, or beside them if they have been evicted since it was
    /// found.
    fn set_largest(&self, largest: Option<TimeEntry>) {
        let mut slot = self.lock_indexes();
        match &mut *slot {
            Some(indexes) => indexes.largest = largest,
            None => *self.evicted_largest() = largest,
        }
        self.largest_known.store(true, Ordering::Release);
    }

    /// Finds the largest timestamp. It also looks at the batches after the last time entry, because the index
    /// may have lost its end.
    fn find_largest(&self, indexes: &Indexes) -> Result<Option<TimeEntry>, LogError> {
        indexes.check_intact()?;
        let mut largest = indexes.times.last().copied();
        let mut found_at = None;
        let mut walk = self.headers_from(self.place_of_time(indexes, largest)?);
        while let Some((position, header)) = walk.next()? {
            if header.max_timestamp > largest.map_or(NO_TIMESTAMP, |known| known.timestamp) {
                let relative = self.relative(header.last_offset());
                largest = Some(TimeEntry { timestamp: header.max_timestamp, relative });
                found_at = Some(Place::of(position, &header));
            }
        }
        // Verify the checksum of the batch before its timestamp is trusted.
        if let Some(place) = found_at {
            self.batches_from(place).next()?;
        }
        Ok(largest)
    }

    /// An offset below which all timestamps of the segment are lower than `timestamp`.
    pub(crate) fn before_time(&self, timestamp: WallMs) -> Result<Offset, LogError> {
        self.lookup(|indexes| {
            let offset = self.place_of_time(indexes, indexes.before_time(timestamp))?.offset;
            Ok(indexes.holes.first().map_or(offset, |hole| offset.min(hole.damage.offset)))
        })
    }
}
