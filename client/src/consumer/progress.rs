//! How far the application has processed a partition.
//!
//! The application *stores* a record's offset to say that it has finished that record and all before it. With
//! an `OffsetStore`, the group commits these offsets instead of the positions:
//!
//! ```text
//!   processed │ returned, and in progress │ not returned yet
//!          stored                      position
//! ```

use minikafka_model::{Offset, TopicId};

use crate::coordinator::Commit;
use crate::log_position::LogPosition;

/// The records that the stream has returned since the position was last moved.
#[derive(Debug, Clone, Copy)]
struct Returned {
    /// The offset and the leader epoch of the first record.
    first: LogPosition,
    last: Offset,
}

/// A move by `auto.offset.reset` that cannot become the stored offset yet, because the application is still
/// processing records from before it.
#[derive(Debug, Clone, Copy)]
struct PendingReset {
    /// The offset that replaces the invalid position.
    to: LogPosition,
    /// The reset takes effect once this record is stored.
    last_unfinished: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The offset at which the partition's next owner should resume. It starts as this consumer's first
    /// position, so that there is an offset to commit before any record is finished. Without one, a next
    /// owner with `auto.offset.reset=latest` would skip the unfinished records.
    pub(super) stored: Option<Commit>,
    returned: Option<Returned>,
    reset: Option<PendingReset>,
}

impl Progress {
    /// Tags all offsets with the topic id that a broker has confirmed. If they are from a deleted topic of
    /// the same name, the progress starts again at `position`.
    pub(super) fn confirm_topic(&mut self, id: Option<TopicId>, position: Option<LogPosition>) {
        if self.stored.as_ref().is_some_and(|stored| stored.position.is_of_another_topic(id)) {
            *self = Progress { stored: position.map(Commit::from), ..Progress::default() };
        }

        let stored = self.stored.iter_mut().map(|stored| &mut stored.position);
        for position in stored.chain(self.reset.iter_mut().map(|reset| &mut reset.to)) {
            position.topic_id = id;
        }
    }

    /// Notes that the position was moved. The stored offset follows only a move backwards, because a move
    /// forwards says nothing about the records in progress.
    pub(super) fn moved_to(&mut self, position: LogPosition) {
        self.returned = None;
        self.reset = None;
        if self.stored_offset().is_none_or(|stored| position.offset < stored) {
            self.stored = Some(position.into());
        }
    }

    /// Notes a move by `auto.offset.reset`. Unlike after a seek, the stored offset also follows forwards,
    /// once no earlier record is unfinished. Otherwise the commit would stay invalid, and a successor with
    /// `latest` would reset again and skip the records in progress.
    pub(super) fn reset_to(&mut self, to: LogPosition) {
        let last_unfinished = match self.first_unstored() {
            Some(_) => self.returned.map(|returned| returned.last),
            None => self.reset.map(|reset| reset.last_unfinished),
        };

        self.moved_to(to);
        match last_unfinished {
            Some(last) if last < to.offset => self.reset = Some(PendingReset { to, last_unfinished: last }),
            // The reset went backwards, to or below an unfinished record. `moved_to` has handled that.
            Some(_) => {}
            None => self.stored = Some(to.into()),
        }
    }

    /// Notes that the stream has returned this record.
    pub(super) fn returned(&mut self, record: LogPosition) {
        self.returned.get_or_insert(Returned { first: record, last: record.offset }).last = record.offset;
    }

    /// Marks a record and all before it as processed, and returns the stored offset, which this never lowers.
    ///
    /// Returns `None` for a stale record: the consumer has moved back to `position` and will return it again,
    /// or a truncation has replaced it.
    pub(super) fn store(&mut self, record: LogPosition, position: Offset) -> Option<&Commit> {
        // Epochs never decrease along a log. So a record at or after the first returned one, but with a lower
        // epoch, is from the log as it was before a truncation.
        let is_truncated = self.returned.is_some_and(|Returned { first, .. }| {
            record.offset >= first.offset && record.leader_epoch < first.leader_epoch
        });
        if record.offset >= position || is_truncated {
            return None;
        }

        if self.stored_offset().is_none_or(|stored| record.offset >= stored) {
            self.stored = Some(LogPosition { offset: record.offset.next(), ..record }.into());
        }
        if let Some(reset) = self.reset.take_if(|reset| record.offset >= reset.last_unfinished)
            && self.stored_offset().is_some_and(|stored| stored < reset.to.offset)
        {
            self.stored = Some(reset.to.into());
        }
        self.stored.as_ref()
    }

    fn stored_offset(&self) -> Option<Offset> {
        self.stored.as_ref().map(|stored| stored.position.offset)
    }

    /// The first record since the last seek that was returned, but not stored.
    pub(super) fn first_unstored(&self) -> Option<Offset> {
        let returned = self.returned?;
        let stored = self.stored_offset()?;
        (returned.last >= stored).then(|| stored.max(returned.first.offset))
    }

    /// Returns the offset to commit, which is normally the stored offset. Once the last returned record is
    /// stored, it is `position` instead, so that transaction markers and aborted records leave no lag.
    pub(super) fn to_commit(&self, position: Option<LogPosition>) -> Option<Commit> {
        let stored = self.stored_offset()?;
        let is_done = self.returned.is_some_and(|returned| returned.last.next() == stored);
        match position {
            Some(position) if is_done && position.offset > stored => Some(position.into()),
            _ => self.stored.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{LeaderEpoch, Uuid};

    use super::*;

    const OLD: Option<LeaderEpoch> = Some(LeaderEpoch(1));
    const NEW: Option<LeaderEpoch> = Some(LeaderEpoch(2));

    fn at(offset: i64, leader_epoch: Option<LeaderEpoch>) -> LogPosition {
        LogPosition { topic_id: Some(TopicId(Uuid(1))), offset: Offset(offset), leader_epoch }
    }

    /// Offsets 5 to 9 have been returned.
    fn read() -> Progress {
        let mut progress = Progress::default();
        progress.moved_to(at(5, None));
        (5..10).for_each(|offset| progress.returned(at(offset, OLD)));
        progress
    }

    fn committed(progress: &Progress, position: i64) -> i64 {
        progress.to_commit(Some(at(position, None))).expect("an offset").position.offset.0
    }

    #[test]
    fn markers_are_passed_only_after_the_last_record() {
        let mut progress = read();
        assert_eq!(committed(&progress, 11), 5);
        for (offset, expected) in [(8, 9), (6, 9), (9, 11)] {
            progress.store(at(offset, OLD), Offset(11)).expect("stored");
            assert_eq!(committed(&progress, 11), expected);
        }
    }

    #[test]
    fn a_seek_forwards_skips_no_record_in_progress() {
        let mut progress = read();
        progress.moved_to(at(50, None));
        progress.store(at(6, OLD), Offset(50)).expect("stored");
        assert_eq!(committed(&progress, 50), 7);
    }

    #[test]
    fn a_seek_into_a_recreated_topic_drops_the_stored_offset() {
        let mut progress = read();
        let sought = LogPosition::unconfirmed(Offset(50));
        progress.moved_to(sought);
        assert_eq!(progress.to_commit(Some(sought)), Some(at(5, None).into()));

        let successor = Some(TopicId(Uuid(2)));
        progress.confirm_topic(successor, sought.in_topic(successor));
        assert_eq!(progress.to_commit(None), sought.in_topic(successor).map(Commit::from));
    }

    #[test]
    fn a_reset_is_committed_once_the_earlier_records_are_stored() {
        let mut progress = read();
        progress.reset_to(at(50, None));
        for (offset, expected) in [(8, 9), (9, 50)] {
            progress.store(at(offset, OLD), Offset(50)).expect("stored");
            assert_eq!(committed(&progress, 50), expected);
        }
        progress.reset_to(at(70, None));
        assert_eq!(committed(&progress, 70), 70);
    }

    #[test]
    fn a_truncated_record_does_not_stand_for_its_replacement() {
        let mut progress = read();
        progress.store(at(8, OLD), Offset(10)).expect("stored");
        progress.moved_to(at(7, OLD));
        (7..10).for_each(|offset| progress.returned(at(offset, NEW)));
        assert_eq!(progress.store(at(9, OLD), Offset(10)), None);
        assert_eq!(committed(&progress, 10), 7);
    }
}
