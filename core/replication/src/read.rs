//! Reads records for a follower or a consumer.
//!
//! Under its lock, a replica only decides what may be read, and returns a [`ReadPlan`]. The caller runs the
//! plan after releasing the lock, so that a read from disk does not block the partition's writes.

use bytes::Bytes;
use minikafka_model::{LeaderEpoch, Offset};
use minikafka_storage::{
    AbortedTransaction, LogError, LogReader, ReadLimit as LogReadLimit, ReadRecords, ReadStop, TailCache,
};

/// The maximum number of segments in one read for a follower. The follower may roll a segment for each one
/// that it receives, and its fetcher's other partitions wait meanwhile.
const MAX_SEGMENTS_PER_READ: usize = 8;

/// A consumer's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// The consumer reads up to the high watermark.
    ReadUncommitted,
    /// The consumer reads up to the last stable offset, and skips aborted transactions.
    ReadCommitted,
}

/// How much may be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimit {
    /// The maximum number of bytes.
    pub max_bytes: usize,
    /// Read the first batch even if it alone is larger (KIP-74).
    pub at_least_one: bool,
}

impl ReadLimit {
    /// This limit for a read of the log that stops before the offset `upto`.
    fn below(self, upto: Offset) -> LogReadLimit {
        LogReadLimit { max_bytes: self.max_bytes, upto, at_least_one: self.at_least_one }
    }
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

/// Where the records of a [`ReadPlan`] come from.
#[derive(Debug)]
pub(crate) enum Plan {
    /// The batches were cached.
    BatchCache(ReadBatches),
    /// A range to read for a follower from a snapshot of the log.
    Log { reader: LogReader, from: Offset, upto: Offset, limit: ReadLimit },
    /// A range to read for a consumer from a snapshot of the log. Batches without records are skipped.
    Consumer { reader: LogReader, from: Offset, upto: Offset, limit: ReadLimit },
}

impl ReadPlan {
    /// Whether [`ReadPlan::run`] may wait for the disk.
    pub fn reads_files(&self) -> bool {
        !matches!(self.0, Plan::BatchCache(_))
    }

    /// The size in bytes of the planned range, if it is near the log end and so very likely in memory.
    /// `None` for an older range.
    pub fn recent_size(&self) -> Option<usize> {
        match &self.0 {
            Plan::BatchCache(read) => Some(read.size()),
            Plan::Log { reader, from, upto, .. } | Plan::Consumer { reader, from, upto, .. } => {
                reader.recent_size(*from..*upto)
            }
        }
    }

    /// Like [`ReadPlan::run`], but reads only a piece of a follower's range: at most `piece_bytes`, or one
    /// larger batch. Also returns the plan for the rest, if the plan's limit allows more. The memory of a
    /// read therefore depends on `piece_bytes`, however high that limit is.
    ///
    /// # Errors
    /// An I/O error or corrupt data.
    pub fn run_piece(self, piece_bytes: usize) -> Result<(ReadBatches, Option<ReadPlan>), LogError> {
        let read = |plan| ReadPlan(plan).run(Isolation::ReadUncommitted, None).map(|(read, _)| read);
        let (reader, from, upto, limit) = match self.0 {
            Plan::Log { reader, from, upto, limit } if limit.max_bytes > piece_bytes => {
                (reader, from, upto, limit)
            }
            small => return Ok((read(small)?, None)),
        };

        let piece_limit = ReadLimit { max_bytes: piece_bytes, at_least_one: true };
        let piece = read(Plan::Log { reader: reader.clone(), from, upto, limit: piece_limit })?;
        // The piece always has its first batch, which the plan's own limit may not allow.
        if piece.size() > limit.max_bytes && !limit.at_least_one {
            return Ok((ReadBatches::default(), None));
        }

        let left = ReadLimit { max_bytes: limit.max_bytes.saturating_sub(piece.size()), at_least_one: false };
        let may_continue = left.max_bytes > 0 && piece.batches.len() < MAX_SEGMENTS_PER_READ;
        let rest = match piece.end {
            Some(end) if may_continue && end < upto => {
                Some(ReadPlan(Plan::Log { reader, from: end, upto, limit: left }))
            }
            _ => None,
        };
        Ok((piece, rest))
    }

    /// Performs the read. Returns no batches if the log was truncated or deleted, or its start offset moved, since
    /// planning; the caller then retries. Under `read_committed`, it also returns the aborted transactions among
    /// the batches. With a cache, consumers at the log end share their reads.
    ///
    /// # Errors
    /// An I/O error or corrupt data.
    pub fn run(
        self,
        isolation: Isolation,
        cache: Option<&TailCache>,
    ) -> Result<(ReadBatches, Vec<AbortedTransaction>), LogError> {
        let list_aborted = isolation == Isolation::ReadCommitted;
        let read = match self.0 {
            Plan::BatchCache(read) => Ok((read, Vec::new())),
            Plan::Log { reader, from, upto, limit } => {
                read_for_follower(&reader, from, limit.below(upto)).map(|read| (read, Vec::new()))
            }
            Plan::Consumer { reader, from, upto, limit } => {
                read_for_consumer(&reader, from, limit.below(upto), list_aborted, cache)
            }
        };

        match read {
            // The log has changed since the plan was made.
            Err(LogError::Truncated | LogError::Deleted { .. } | LogError::OutOfRange { .. }) => {
                Ok((ReadBatches::default(), Vec::new()))
            }
            read => read,
        }
    }
}

/// Reads the batches as they are stored, into one buffer per segment.
///
/// Continues into the next segments while the limit allows. With one segment per response, a follower could
/// never catch up with a leader that rolls a segment in less time than a fetch takes.
fn read_for_follower(
    reader: &LogReader,
    from: Offset,
    mut limit: LogReadLimit,
) -> Result<ReadBatches, LogError> {
    let mut read = ReadBatches::default();
    while read.batches.len() < MAX_SEGMENTS_PER_READ {
        let position = read.end.unwrap_or(from);
        let part = match reader.read(position, limit) {
            Ok(part) if part.end.is_some() => part,
            Err(error) if read.batches.is_empty() => return Err(error),
            // Nothing more is readable within the limit.
            Ok(_) => break,
            // The follower gets what was read. Its next fetch starts here, and reports the error.
            Err(_) => break,
        };

        limit.max_bytes = limit.max_bytes.saturating_sub(part.records.len());
        limit.at_least_one = false;
        read.end = part.end;
        read.last_epoch = part.last_epoch;
        read.batches.push(part.records);
    }
    Ok(read)
}

/// How many fetches of at most `max_bytes` a follower needs from an offset to the log end. This estimate
/// reads the disk, so make it without the replica's lock. `None` if the log cannot be read.
pub fn fetches_to_log_end(reader: &LogReader, from: Offset, max_bytes: u64) -> Option<u64> {
    if from >= reader.end_offset() {
        return Some(0);
    }
    reader.count_reads(from, max_bytes, MAX_SEGMENTS_PER_READ).ok()
}

/// Reads through the cache of the log's tail if that can serve the whole range, and otherwise from the log.
/// With `list_aborted`, it also returns the aborted transactions, which a `read_committed` consumer skips.
fn read_for_consumer(
    reader: &LogReader,
    from: Offset,
    limit: LogReadLimit,
    list_aborted: bool,
    cache: Option<&TailCache>,
) -> Result<(ReadBatches, Vec<AbortedTransaction>), LogError> {
    if let Some(cache) = cache
        && let Some(parts) = reader.read_tail(from, limit, cache)?
    {
        return join_tail(reader, parts, list_aborted);
    }

    let (read, stop) = reader.read_for_consumer(from, limit)?;
    let aborted = if list_aborted { reader.aborted_transactions(&read)? } else { Vec::new() };
    let batches = if read.records.is_empty() { Vec::new() } else { vec![read.records] };
    Ok((ReadBatches { batches, end: read.end, last_epoch: read.last_epoch, stop }, aborted))
}

/// Combines the consecutive parts of a read through the tail cache into one result, without copying records.
fn join_tail(
    reader: &LogReader,
    parts: Vec<ReadRecords>,
    list_aborted: bool,
) -> Result<(ReadBatches, Vec<AbortedTransaction>), LogError> {
    let ReadRecords { end, last_epoch, .. } = *parts.last().expect("a read has a part");

    let mut batches = Vec::with_capacity(parts.len());
    let mut aborted = Vec::new();
    for mut part in parts {
        // The lookup covers the offsets from a part's first transactional batch to `part.end`. With the end
        // of the whole read there, one lookup also finds the aborted transactions of all later parts.
        if list_aborted && aborted.is_empty() {
            part.end = end;
            aborted = reader.aborted_transactions(&part)?;
        }
        batches.push(part.records);
    }
    Ok((ReadBatches { batches, end, last_epoch, stop: ReadStop::End }, aborted))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use minikafka_model::WallMs;
    use minikafka_model::batch::{Batch, BatchBuilder, CheckRules, CompressionType, Received};
    use minikafka_storage::{Disk, Log, LogConfig, Opening, SimDisk};

    use super::*;

    /// The size of each batch of [`log`].
    const BATCH_BYTES: usize = 73;

    /// A log with one record in each segment, whose leader epoch equals its offset.
    fn log(segments: i32) -> (Log, SimDisk) {
        let sim = SimDisk::new();
        let now = WallMs(1);
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let opening =
            Opening { clean: false, recovery_point: None, start_offset: None, high_watermark: None, now };
        let config = LogConfig { segment_bytes: 100, ..LogConfig::default() };
        let (mut log, _) = Log::open(&disk, Path::new("/t-0"), config, opening).unwrap();
        for number in 0..segments {
            let mut builder = BatchBuilder::new();
            builder.push(1, None, Some(b"value"), &[]);
            let bytes = builder.build(CompressionType::None, None).unwrap();
            let checked = Batch::<Received>::from_client(bytes).unwrap().check(&CheckRules::default(), now);
            let batch = checked.unwrap().assign(Offset(number.into()), LeaderEpoch(number), None);
            log.append(&[batch], now).unwrap();
        }
        (log, sim)
    }

    /// Returns the end offset of a follower's read, after checking its size and last epoch.
    fn fetch(log: &Log, from: i64, max_bytes: usize) -> Result<i64, LogError> {
        let limit = ReadLimit { max_bytes, at_least_one: true };
        let plan = Plan::Log { reader: log.reader(), from: Offset(from), upto: log.end_offset(), limit };
        let (read, _) = ReadPlan(plan).run(Isolation::ReadUncommitted, None)?;
        let end = read.end.unwrap().0;
        assert_eq!(read.size(), (end - from) as usize * BATCH_BYTES);
        assert_eq!(read.last_epoch, Some(LeaderEpoch(end as i32 - 1)));
        Ok(end)
    }

    #[test]
    fn a_follower_reads_up_to_eight_segments() {
        let (log, _) = log(12);
        assert_eq!(fetch(&log, 1, 1 << 20).unwrap(), 9);
        assert_eq!(fetch(&log, 9, 1 << 20).unwrap(), 12);
    }

    #[test]
    fn only_the_first_batch_may_exceed_the_limit() {
        let (log, _) = log(12);
        assert_eq!(fetch(&log, 0, 1).unwrap(), 1);
        assert_eq!(fetch(&log, 0, 3 * BATCH_BYTES - 1).unwrap(), 2);
        assert_eq!(fetch(&log, 0, 3 * BATCH_BYTES).unwrap(), 3);
    }

    #[test]
    fn pieces_add_up_to_the_whole_read() {
        let (log, _) = log(7);
        let sizes = [1, BATCH_BYTES - 1, BATCH_BYTES, 2 * BATCH_BYTES + 1, 5 * BATCH_BYTES, usize::MAX];
        for (max_bytes, piece_bytes) in sizes.into_iter().flat_map(|max| sizes.map(|piece| (max, piece))) {
            for at_least_one in [false, true] {
                let limit = ReadLimit { max_bytes, at_least_one };
                let plan =
                    || ReadPlan(Plan::Log { reader: log.reader(), from: Offset(0), upto: Offset(6), limit });

                let mut batches = Vec::new();
                let mut next = Some(plan());
                while let Some(plan) = next {
                    let (piece, rest) = plan.run_piece(piece_bytes).unwrap();
                    assert!(piece.size() <= piece_bytes.max(BATCH_BYTES));
                    batches.extend(piece.batches);
                    next = rest;
                }
                assert_eq!(
                    batches,
                    plan().run(Isolation::ReadUncommitted, None).unwrap().0.batches,
                    "{limit:?} in pieces of {piece_bytes}"
                );
            }
        }
    }

    #[test]
    fn the_predicted_number_of_fetches_is_the_real_one() {
        let (log, _) = log(1100);
        for from in [0, 1000, 1099, 1100] {
            for max_bytes in [1, 2 * BATCH_BYTES - 1, 3 * BATCH_BYTES, 1 << 20] {
                let next = |at: &i64| (*at < 1100).then(|| fetch(&log, *at, max_bytes).unwrap());
                let fetches = std::iter::successors(Some(from), next).count() as u64 - 1;
                let predicted = fetches_to_log_end(&log.reader(), Offset(from), max_bytes as u64);
                assert_eq!(predicted, Some(fetches), "from {from} with {max_bytes} bytes");
            }
        }
    }

    #[test]
    fn a_read_stops_before_a_damaged_segment_and_the_next_one_fails() {
        let (log, disk) = log(5);
        disk.flip_bit(Path::new("/t-0/00000000000000000002.log"), BATCH_BYTES - 2, 0).unwrap();
        assert_eq!(fetch(&log, 0, 1 << 20).unwrap(), 2);
        assert!(matches!(fetch(&log, 2, 1 << 20), Err(LogError::Unreadable { .. })));
    }
}
