//! Compares two logs of a partition by their ends.
//!
//! Length alone is not enough, because a longer log may end in records that a later leader has replaced:
//!
//! ```text
//! offset      0      1      2
//! A           a/1    b/1    c/1     `b` and `c` were never committed
//! B           a/1    d/2
//! ```
//!
//! Epochs alone are not enough either. A log that retention or DeleteRecords has emptied has no epoch, but
//! its end offset still shows which offsets were used.

use minikafka_model::{LeaderEpoch, Offset};
use minikafka_storage::Log;

/// Where a log ends, and in which leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogEnd {
    /// The leader epoch of the last record; `None` if the log is empty.
    pub(crate) last_epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub(crate) offset: Offset,
}

impl LogEnd {
    pub(crate) fn of(log: &Log) -> LogEnd {
        let offset = log.end_offset();
        LogEnd { last_epoch: log.epochs().epoch_at(Offset(offset.0 - 1)), offset }
    }

    /// Whether this log is at least as long, and does not end in an earlier epoch.
    pub(crate) fn reaches(self, other: LogEnd) -> bool {
        self.offset >= other.offset && !other.has_later_epoch_than(self)
    }

    /// Whether this log is longer, and does not end in an earlier epoch. In the module's example, neither A
    /// nor B is ahead of the other.
    pub(crate) fn is_ahead_of(self, other: LogEnd) -> bool {
        self.reaches(other) && self.offset > other.offset
    }

    /// Whether this log is ahead, or ends in a later epoch whatever its length. In the module's example, B is
    /// newer than A.
    pub(crate) fn is_newer_than(self, other: LogEnd) -> bool {
        self.is_ahead_of(other) || self.has_later_epoch_than(other)
    }

    /// Whether both logs have records, and this one ends in a later epoch.
    fn has_later_epoch_than(self, other: LogEnd) -> bool {
        match (self.last_epoch, other.last_epoch) {
            (Some(own), Some(others)) => own > others,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(last_epoch: Option<i32>, offset: i64) -> LogEnd {
        LogEnd { last_epoch: last_epoch.map(LeaderEpoch), offset: Offset(offset) }
    }

    #[test]
    fn logs_are_compared_by_epoch_and_length() {
        let (yes, no) = (true, false);
        // Whether the first log reaches the second, is ahead of it, and is newer.
        for (log, other, expected) in [
            (end(Some(1), 5), end(Some(1), 5), [yes, no, no]),
            (end(Some(1), 6), end(Some(1), 5), [yes, yes, yes]),
            (end(Some(1), 4), end(Some(1), 5), [no, no, no]),
            (end(Some(2), 6), end(Some(1), 5), [yes, yes, yes]),
            (end(Some(2), 5), end(Some(1), 5), [yes, no, yes]),
            (end(Some(2), 4), end(Some(1), 5), [no, no, yes]),
            (end(Some(1), 6), end(Some(2), 5), [no, no, no]),
            (end(None, 6), end(Some(1), 5), [yes, yes, yes]),
            (end(None, 0), end(Some(1), 5), [no, no, no]),
            (end(Some(1), 4), end(None, 5), [no, no, no]),
            (end(Some(1), 6), end(None, 5), [yes, yes, yes]),
        ] {
            let actual = [log.reaches(other), log.is_ahead_of(other), log.is_newer_than(other)];
            assert_eq!(actual, expected, "{log:?} and {other:?}");
        }
    }
}
