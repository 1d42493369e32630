//! How far the application has processed a partition.
//!
//! The application *stores* a record's offset to say that it has finished that record and all before it. With
//! an `OffsetStore`, the group commits these offsets instead of the positions:
//!
//! ```text
//!   processed │ returned, and in progress │ not returned yet
//!          stored                      position
//! ```

use minikafka_model::{LeaderEpoch, Offset};

use crate::coordinator::CommittedOffset;

/// The records that the stream has returned since the position was last moved.
#[derive(Debug, Clone, Copy)]
struct Returned {
    first: Offset,
    /// The leader epoch of the record at `first`.
    first_epoch: Option<LeaderEpoch>,
    last: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Where the next owner should resume. It begins at the first position: without that commit, a successor
    /// with `auto.offset.reset=latest` would skip the unfinished records.
    pub(super) stored: Option<CommittedOffset>,
    returned: Option<Returned>,
    /// After a reset: the offset that replaces the invalid position, and the record that must be stored first.
    reset: Option<(Offset, Offset)>,
}

impl Progress {
    /// Follows the position backwards only. A move forwards says nothing about the records in progress.
    pub(super) fn moved_to(&mut self, offset: Offset, leader_epoch: Option<LeaderEpoch>) {
        self.returned = None;
        self.reset = None;
        if self.stored.as_ref().is_none_or(|stored| offset < stored.offset) {
            self.stored = Some(CommittedOffset { leader_epoch, ..offset.into() });
        }
    }

    /// Follows `auto.offset.reset`, also forwards once no earlier record is unfinished. Otherwise the commit would
    /// stay invalid, and a successor with `latest` would reset again and skip the records in progress.
    pub(super) fn reset_to(&mut self, offset: Offset) {
        let last_unfinished = match self.first_unstored() {
            Some(_) => self.returned.map(|returned| returned.last),
            None => self.reset.map(|(_, last)| last),
        };

        self.moved_to(offset, None);
        match last_unfinished {
            Some(last) if last < offset => self.reset = Some((offset, last)),
            Some(_) => {}
            None => self.stored = Some(offset.into()),
        }
    }

    /// Notes that the stream has returned this record.
    pub(super) fn returned(&mut self, offset: Offset, epoch: Option<LeaderEpoch>) {
        let returned =
            self.returned.get_or_insert(Returned { first: offset, first_epoch: epoch, last: offset });
        returned.last = offset;
    }

    /// Marks a record and all before it as processed, and returns the stored offset, which this never lowers.
    ///
    /// Returns `None` for a stale record: the consumer has moved back to `position` and will return it again,
    /// or a truncation has replaced it.
    pub(super) fn store(
        &mut self,
        offset: Offset,
        leader_epoch: Option<LeaderEpoch>,
        position: Offset,
    ) -> Option<&CommittedOffset> {
        // Epochs never decrease along a log, so such a record is from before a truncation.
        let is_truncated = self
            .returned
            .is_some_and(|returned| offset >= returned.first && leader_epoch < returned.first_epoch);
        if offset >= position || is_truncated {
            return None;
        }

        if self.stored.as_ref().is_none_or(|stored| offset >= stored.offset) {
            self.stored = Some(CommittedOffset { leader_epoch, ..offset.next().into() });
        }
        if let Some((reset, _)) = self.reset.take_if(|(_, last)| offset >= *last)
            && self.stored.as_ref().is_some_and(|stored| stored.offset < reset)
        {
            self.stored = Some(reset.into());
        }
        self.stored.as_ref()
    }

    /// The first record since the last seek that was returned, but not stored.
    pub(super) fn first_unstored(&self) -> Option<Offset> {
        let returned = self.returned?;
        let stored = self.stored.as_ref()?.offset;
        (returned.last >= stored).then(|| stored.max(returned.first))
    }

    /// Returns the offset to commit. Once the last returned record is stored, that is the position, so that
    /// transaction markers and aborted records leave no lag.
    pub(super) fn to_commit(&self, position: Option<CommittedOffset>) -> Option<CommittedOffset> {
        let stored = self.stored.as_ref()?;
        let is_done = self.returned.is_some_and(|returned| returned.last.next() == stored.offset);
        match position {
            Some(position) if is_done && position.offset > stored.offset => Some(position),
            _ => Some(stored.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Option<LeaderEpoch> = Some(LeaderEpoch(1));
    const NEW: Option<LeaderEpoch> = Some(LeaderEpoch(2));

    /// Offsets 5 to 9 have been returned.
    fn read() -> Progress {
        let mut progress = Progress::default();
        progress.moved_to(Offset(5), None);
        (5..10).for_each(|offset| progress.returned(Offset(offset), OLD));
        progress
    }

    fn committed(progress: &Progress, position: i64) -> i64 {
        progress.to_commit(Some(Offset(position).into())).expect("an offset").offset.0
    }

    #[test]
    fn markers_are_passed_only_after_the_last_record() {
        let mut progress = read();
        assert_eq!(committed(&progress, 11), 5);
        for (offset, expected) in [(8, 9), (6, 9), (9, 11)] {
            progress.store(Offset(offset), OLD, Offset(11)).expect("stored");
            assert_eq!(committed(&progress, 11), expected);
        }
    }

    #[test]
    fn a_seek_forwards_skips_no_record_in_progress() {
        let mut progress = read();
        progress.moved_to(Offset(50), None);
        progress.store(Offset(6), OLD, Offset(50)).expect("stored");
        assert_eq!(committed(&progress, 50), 7);
    }

    #[test]
    fn a_reset_is_committed_once_the_earlier_records_are_stored() {
        let mut progress = read();
        progress.reset_to(Offset(50));
        for (offset, expected) in [(8, 9), (9, 50)] {
            progress.store(Offset(offset), OLD, Offset(50)).expect("stored");
            assert_eq!(committed(&progress, 50), expected);
        }
        progress.reset_to(Offset(70));
        assert_eq!(committed(&progress, 70), 70);
    }

    #[test]
    fn a_truncated_record_does_not_stand_for_its_replacement() {
        let mut progress = read();
        progress.store(Offset(8), OLD, Offset(10)).expect("stored");
        progress.moved_to(Offset(7), OLD);
        (7..10).for_each(|offset| progress.returned(Offset(offset), NEW));
        assert_eq!(progress.store(Offset(9), OLD, Offset(10)), None);
        assert_eq!(committed(&progress, 10), 7);
    }
}
