//! A consumer's request to read one partition, and its result.

use bytes::Bytes;
use minikafka_model::batch::split_batches;
use minikafka_model::{ErrorCode, Offset, TopicPartition};
use minikafka_replication::{Bounds, ConsumerFetch, Divergence, Isolation, NotServed, ReadLimit};
use minikafka_storage::{AbortedTransaction, ReadStop};

use crate::error_code::HasErrorCode;

/// One partition of a consumer's fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadRequest {
    pub(crate) at: TopicPartition,
    pub(crate) params: ConsumerFetch,
    pub(crate) isolation: Isolation,
    /// Whether this is the only partition of the fetch. Only such a read may wait for a slow disk.
    pub(crate) is_alone: bool,
}

/// The result of reading one partition.
#[derive(Debug, Clone)]
pub(crate) enum ReadResult {
    /// Zero or more batches and, for `read_committed`, the aborted transactions among them.
    Records {
        records: Vec<Bytes>,
        aborted: Vec<AbortedTransaction>,
        stop: ReadStop,
        bounds: Bounds,
        last_stable: Offset,
        /// Whether the partition may have committed records beyond these offsets.
        has_lost_tail: bool,
    },
    /// The consumer has read records that this log does not contain.
    Diverging { divergence: Divergence, bounds: Bounds, last_stable: Offset },
    /// The offset is outside the log.
    OutOfRange,
    /// The replica cannot serve the request.
    Refused(NotServed),
    /// The records are damaged, and no other replica can serve them.
    Corrupt,
    /// This broker hosts no replica of the partition.
    NotHosted,
}

impl ReadResult {
    /// Whether the read stopped before the end of what is readable.
    pub(crate) fn has_more(&self) -> bool {
        matches!(self, ReadResult::Records { stop: ReadStop::SizeLimit | ReadStop::OlderSegment, .. })
    }

    /// Drops the batches that a read with this limit would not have returned.
    pub(crate) fn within(mut self, limit: ReadLimit) -> ReadResult {
        if let ReadResult::Records { records, stop, .. } = &mut self
            && records.iter().map(Bytes::len).sum::<usize>() > limit.max_bytes
        {
            let mut bytes = 0;
            for batch in std::mem::take(records).into_iter().flat_map(split_batches).map_while(Result::ok) {
                bytes += batch.len();
                // A consumer could otherwise never get past a batch that exceeds its limit (KIP-74).
                let may_exceed_limit = limit.at_least_one && records.is_empty();
                if bytes > limit.max_bytes && !may_exceed_limit {
                    *stop = ReadStop::SizeLimit;
                    break;
                }
                // A slice would keep the dropped batches in memory.
                records.push(Bytes::copy_from_slice(&batch));
            }
        }
        self
    }
}

impl HasErrorCode for ReadResult {
    fn code(&self) -> ErrorCode {
        match self {
            ReadResult::Records { .. } | ReadResult::Diverging { .. } => ErrorCode::None,
            ReadResult::OutOfRange => ErrorCode::OffsetOutOfRange,
            ReadResult::Refused(refused) => HasErrorCode::code(refused),
            ReadResult::Corrupt => ErrorCode::CorruptMessage,
            ReadResult::NotHosted => ErrorCode::NotLeaderOrFollower,
        }
    }
}
