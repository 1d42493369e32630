//! Reads that are planned under the lock and carried out without it.

use bytes::Bytes;
use minikafka_model::{LeaderEpoch, Offset, WallMs};
use minikafka_storage::{LogError, LogReader, TimeHit};

use crate::OffsetAnswer;

/// How much may be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimit {
    /// Most bytes.
    pub max_bytes: usize,
    /// Read the first batch even if it alone is larger (KIP-74).
    pub at_least_one: bool,
}

/// What was read: whole batches, one or several in each piece.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadBatches {
    /// The pieces in order; the first batch may begin before the offset asked for.
    pub batches: Vec<Bytes>,
    /// Offset after the last record; none if nothing was read.
    pub end: Option<Offset>,
    /// Epoch of the last batch.
    pub last_epoch: Option<LeaderEpoch>,
}

impl ReadBatches {
    /// Bytes of all pieces.
    pub fn size(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

/// A read of records as it was planned under the lock.
#[derive(Debug)]
pub struct ReadPlan(pub(crate) Plan);

#[derive(Debug)]
pub(crate) enum Plan {
    /// They were in memory.
    Recent(ReadBatches),
    /// From where, up to where, how much, in the log of that moment.
    Log { reader: LogReader, from: Offset, upto: Offset, limit: ReadLimit },
}

impl ReadPlan {
    /// Reads. Nothing is read if the log was cut or deleted, or its start moved, since the plan was made: the asker looks again.
    ///
    /// # Errors
    /// The disk's, and damage.
    pub fn run(self) -> Result<ReadBatches, LogError> {
        let (reader, from, upto, limit) = match self.0 {
            Plan::Recent(read) => return Ok(read),
            Plan::Log { reader, from, upto, limit } => (reader, from, upto, limit),
        };
        let ReadLimit { max_bytes, at_least_one } = limit;
        match reader.read(from, minikafka_storage::ReadLimit { max_bytes, upto, at_least_one }) {
            Err(LogError::Truncated | LogError::Deleted { .. } | LogError::OutOfRange { .. }) => {
                Ok(ReadBatches::default())
            }
            Ok(read) => {
                let batches = if read.records.is_empty() { Vec::new() } else { vec![read.records] };
                Ok(ReadBatches { batches, end: read.end, last_epoch: read.last_epoch })
            }
            Err(error) => Err(error),
        }
    }
}

/// A lookup by time (ListOffsets), in the log of the moment it was planned.
#[derive(Debug, Clone)]
pub struct OffsetLookup {
    pub(crate) reader: LogReader,
    /// None: the record with the largest timestamp.
    pub(crate) at_or_after: Option<WallMs>,
    pub(crate) high_watermark: Offset,
    pub(crate) behind_epoch_start: bool,
}

impl OffsetLookup {
    /// Looks. What lies at or above the high watermark counts as not there, or as not known yet while the leader has not caught up
    /// with the start of its epoch.
    ///
    /// # Errors
    /// The disk's, and damage.
    pub fn run(self) -> Result<OffsetAnswer, LogError> {
        let found = match self.at_or_after {
            Some(time) => self.reader.lookup_time(time),
            None => self.reader.max_timestamp(),
        };
        let found: Option<TimeHit> = match found {
            Err(LogError::Truncated | LogError::Deleted { .. } | LogError::OutOfRange { .. }) => {
                return Ok(OffsetAnswer::NotAvailable);
            }
            found => found?,
        };
        Ok(match found {
            Some(hit) if hit.offset < self.high_watermark => OffsetAnswer::At {
                offset: hit.offset,
                timestamp: Some(hit.timestamp),
                leader_epoch: hit.leader_epoch,
            },
            _ if self.behind_epoch_start => OffsetAnswer::NotAvailable,
            _ => OffsetAnswer::NotFound,
        })
    }
}
