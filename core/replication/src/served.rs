//! What the runtime reports to a [`LeaderSession`](crate::LeaderSession) after a partition's turn.

use minikafka_model::{LeaderEpoch, Offset};

use crate::follower_fetch::FollowerFetchResult;
use crate::outcome::Bounds;
use crate::read::ReadBatches;

/// The outcome of serving one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Served {
    /// Records were read.
    Records {
        /// Their size in bytes.
        bytes: usize,
        /// Where they end, exclusive.
        end: Offset,
        /// Epoch of the last batch.
        last_epoch: LeaderEpoch,
        /// The log bounds to send.
        bounds: Bounds,
    },
    /// Nothing was read: the next batch does not fit in the response, or the log changed during the read.
    Nothing,
    /// There are records, but the read limit was zero ([`FollowerFetchResult::Later`]).
    Later {
        /// The current log bounds.
        bounds: Bounds,
        /// Whether the follower has caught up lately.
        was_caught_up: bool,
    },
    /// There is only a new high watermark or log start offset to send ([`FollowerFetchResult::News`]).
    News {
        /// The log bounds to send.
        bounds: Bounds,
    },
    /// There is nothing to send until the replica wakes the partition ([`FollowerFetchResult::Parked`]).
    Parked {
        /// Whether the high watermark or log start offset changed since it was last sent.
        untold: bool,
    },
    /// Diverging, out of range or rejected: the follower must send a new fetch state.
    Ended,
}

impl Served {
    /// Converts the result of a read.
    pub fn read(read: &ReadBatches, bounds: Bounds) -> Served {
        match read.end.zip(read.last_epoch) {
            Some((end, last_epoch)) => Served::Records { bytes: read.size(), end, last_epoch, bounds },
            None => Served::Nothing,
        }
    }

    /// Converts a result without records. For [`FollowerFetchResult::Read`], run the plan and use
    /// [`Served::read`].
    pub fn other(result: &FollowerFetchResult) -> Served {
        match result {
            FollowerFetchResult::Read { .. } => Served::Nothing,
            &FollowerFetchResult::Later { bounds, was_caught_up } => Served::Later { bounds, was_caught_up },
            FollowerFetchResult::News { bounds } => Served::News { bounds: *bounds },
            FollowerFetchResult::Parked { untold: changed } => Served::Parked { untold: *changed },
            FollowerFetchResult::Diverging(_)
            | FollowerFetchResult::OutOfRange
            | FollowerFetchResult::Refused(_) => Served::Ended,
        }
    }
}
