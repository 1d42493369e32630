//! Reads that are planned under the lock and carried out without it.

use bytes::Bytes;
use minikafka_model::{LeaderEpoch, Offset};
use minikafka_storage::{AbortedTransaction, LogError, LogReader, ReadStop};

/// How much may be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimit {
    /// The maximum number of bytes.
    pub max_bytes: usize,
    /// Read the first batch even if it alone is larger (KIP-74).
    pub at_least_one: bool,
}

/// The complete batches that a read returned.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadBatches {
    /// Buffers of one or more batches, in order. The first batch may start before the requested offset.
    pub batches: Vec<Bytes>,
    /// Offset after the last record; none if nothing was read.
    pub end: Option<Offset>,
    /// Epoch of the last batch.
    pub last_epoch: Option<LeaderEpoch>,
    /// What ended the read, if it was a consumer's.
    pub stop: ReadStop,
}

impl ReadBatches {
    /// The total size in bytes.
    pub fn size(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

/// A read of records as it was planned under the lock.
#[derive(Debug)]
pub struct ReadPlan(pub(crate) Plan);

#[derive(Debug)]
pub(crate) enum Plan {
    /// The batches were cached.
    BatchCache(ReadBatches),
    /// A range to read from a snapshot of the log.
    Log { reader: LogReader, from: Offset, upto: Offset, limit: ReadLimit },
    /// The same for a consumer, which is spared the empty batches.
    Consumer { reader: LogReader, from: Offset, upto: Offset, limit: ReadLimit },
}

impl ReadPlan {
    /// Performs the read. Returns no batches if the log was truncated or deleted, or its start offset moved,
    /// since planning; the caller then retries.
    ///
    /// # Errors
    /// An I/O error or corrupt data.
    pub fn run(self) -> Result<ReadBatches, LogError> {
        self.read(false).map(|(read, _)| read)
    }

    /// Like [`ReadPlan::run`], and also returns the aborted transactions among the batches.
    ///
    /// # Errors
    /// An I/O error or corrupt data.
    pub fn run_committed(self) -> Result<(ReadBatches, Vec<AbortedTransaction>), LogError> {
        self.read(true)
    }

    fn read(self, list_aborted: bool) -> Result<(ReadBatches, Vec<AbortedTransaction>), LogError> {
        let for_consumer = matches!(self.0, Plan::Consumer { .. });
        let (reader, from, upto, limit) = match self.0 {
            Plan::BatchCache(read) => return Ok((read, Vec::new())),
            Plan::Log { reader, from, upto, limit } | Plan::Consumer { reader, from, upto, limit } => {
                (reader, from, upto, limit)
            }
        };
        let ReadLimit { max_bytes, at_least_one } = limit;
        let limit = minikafka_storage::ReadLimit { max_bytes, upto, at_least_one };
        let read = if for_consumer {
            reader.read_for_consumer(from, limit)
        } else {
            reader.read(from, limit).map(|read| (read, ReadStop::default()))
        };
        match read {
            Err(LogError::Truncated | LogError::Deleted { .. } | LogError::OutOfRange { .. }) => {
                Ok(Default::default())
            }
            Ok((read, stop)) => {
                let aborted = if list_aborted { reader.aborted_transactions(&read)? } else { Vec::new() };
                let batches = if read.records.is_empty() { Vec::new() } else { vec![read.records] };
                Ok((ReadBatches { batches, end: read.end, last_epoch: read.last_epoch, stop }, aborted))
            }
            Err(error) => Err(error),
        }
    }
}
