//! Caches a leader's newest batches until every in-sync replica has them, so that up-to-date followers are
//! served without an index lookup or a file read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use minikafka_model::batch::{Assigned, Batch};
use minikafka_model::{LeaderEpoch, Offset, SpareCapacity};

use crate::read::{ReadBatches, ReadLimit};

/// The default byte limit for all partitions of a broker together.
const DEFAULT_BUDGET_BYTES: usize = 64 << 20;
/// The byte limit per partition, so that one lagging follower cannot use up the shared budget.
const MAX_PARTITION_BYTES: usize = 4 << 20;
/// The minimum charge per batch, because a small batch may keep a larger request buffer alive.
const MIN_BATCH_CHARGE: usize = 4 << 10;

/// The cache budget for all leaders on a broker. Clones share it.
#[derive(Debug, Clone)]
pub struct BatchCacheBudget {
    /// The bytes that no cache has taken.
    left: Arc<AtomicUsize>,
}

impl BatchCacheBudget {
    /// Creates a budget of `bytes`.
    pub fn new(bytes: usize) -> BatchCacheBudget {
        BatchCacheBudget { left: Arc::new(AtomicUsize::new(bytes)) }
    }

    /// Reserves `bytes`. Returns false, and reserves nothing, if fewer are left.
    fn take(&self, bytes: usize) -> bool {
        let subtract = |left: usize| left.checked_sub(bytes);
        self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, subtract).is_ok()
    }

    fn release(&self, bytes: usize) {
        self.left.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Default for BatchCacheBudget {
    /// A budget of 64 MiB.
    fn default() -> BatchCacheBudget {
        BatchCacheBudget::new(DEFAULT_BUDGET_BYTES)
    }
}

impl PartialEq for BatchCacheBudget {
    /// Two values are equal if they are clones of the same budget.
    fn eq(&self, other: &BatchCacheBudget) -> bool {
        Arc::ptr_eq(&self.left, &other.left)
    }
}

impl Eq for BatchCacheBudget {}

#[derive(Debug)]
struct CachedBatch {
    /// The offset of the first record.
    base: Offset,
    /// The offset after the last record.
    next: Offset,
    bytes: Bytes,
}

impl CachedBatch {
    /// The bytes that this batch counts against the partition's limit and the budget.
    fn charged(&self) -> usize {
        self.bytes.len().max(MIN_BATCH_CHARGE)
    }
}

/// The newest batches of one leader epoch, without a gap up to the log end.
#[derive(Debug)]
pub(crate) struct BatchCache {
    epoch: LeaderEpoch,
    batches: VecDeque<CachedBatch>,
    /// The bytes that `batches` have taken from the budget.
    charged: usize,
    budget: BatchCacheBudget,
}

impl BatchCache {
    pub(crate) fn new(epoch: LeaderEpoch, budget: &BatchCacheBudget) -> BatchCache {
        BatchCache { epoch, batches: VecDeque::new(), charged: 0, budget: budget.clone() }
    }

    /// Caches an appended batch. If it does not fit, the cache is cleared, because it must have no gap.
    /// Reads then fall back to the log.
    pub(crate) fn appended(&mut self, batch: &Batch<Assigned>) {
        let header = batch.header();
        let cached = CachedBatch {
            base: header.base_offset,
            next: header.next_offset(),
            bytes: batch.bytes().clone(),
        };

        let bytes = cached.charged();
        if self.charged + bytes > MAX_PARTITION_BYTES {
            self.clear();
            return;
        }

        let is_reserved = self.budget.take(bytes);
        if is_reserved {
            self.charged += bytes;
            self.batches.push_back(cached);
        } else {
            self.clear();
        }
    }

    fn clear(&mut self) {
        self.drop_below(Offset(i64::MAX));
    }

    /// Evicts the batches below an offset that is fully replicated.
    pub(crate) fn drop_below(&mut self, offset: Offset) {
        while let Some(cached) = self.batches.pop_front_if(|cached| cached.next <= offset) {
            let bytes = cached.charged();
            self.charged -= bytes;
            self.budget.release(bytes);
        }
    }

    /// Returns the same batches as a log read at `from`, or `None` on a cache miss.
    pub(crate) fn read(&self, from: Offset, limit: ReadLimit) -> Option<ReadBatches> {
        let first = self.batches.partition_point(|cached| cached.next <= from);
        let is_before_cache = from < self.batches.get(first)?.base;
        if is_before_cache {
            return None;
        }

        let mut read = ReadBatches::default();
        let mut left = limit.max_bytes;
        for cached in self.batches.range(first..) {
            let may_exceed_limit = limit.at_least_one && read.batches.is_empty();
            if cached.bytes.len() > left && !may_exceed_limit {
                break;
            }

            left = left.saturating_sub(cached.bytes.len());
            read.batches.push(cached.bytes.clone());
            read.end = Some(cached.next);
            read.last_epoch = Some(self.epoch);
        }
        Some(read)
    }
}

impl SpareCapacity for BatchCache {
    fn release_spare_capacity(&mut self) {
        self.batches.release_spare_capacity();
    }
}

impl Drop for BatchCache {
    fn drop(&mut self) {
        self.budget.release(self.charged);
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::WallMs;
    use minikafka_model::batch::{BatchBuilder, CheckRules, CompressionType, Received};

    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    /// A batch of two records, the first of which has the offset `base`.
    fn batch(base: i64) -> Batch<Assigned> {
        let mut builder = BatchBuilder::new();
        (0..2).for_each(|_| builder.push(1, None, Some(b"value"), &[]));
        let bytes = builder.build(CompressionType::None, None).expect("built");
        let received = Batch::<Received>::from_client(bytes).expect("a batch");
        let checked = received.check(&CheckRules::default(), WallMs(1)).expect("good");
        checked.assign(Offset(base), EPOCH, None)
    }

    fn recent(budget: &BatchCacheBudget, bases: &[i64]) -> BatchCache {
        let mut recent = BatchCache::new(EPOCH, budget);
        bases.iter().for_each(|base| recent.appended(&batch(*base)));
        recent
    }

    const ALL: ReadLimit = ReadLimit { max_bytes: 1 << 20, at_least_one: false };

    #[test]
    fn a_read_gives_whole_batches_within_the_limit() {
        let recent = recent(&BatchCacheBudget::default(), &[10, 12, 14]);
        let one = batch(0).bytes().len();
        let ends =
            |from: i64, limit| recent.read(Offset(from), limit).map(|read| (read.batches.len(), read.end));
        assert_eq!(ends(12, ALL), Some((2, Some(Offset(16)))));
        assert_eq!(ends(13, ALL), Some((2, Some(Offset(16)))), "a batch is not cut");
        assert_eq!(ends(10, ReadLimit { max_bytes: 2 * one, ..ALL }), Some((2, Some(Offset(14)))));
        assert_eq!(ends(10, ReadLimit { max_bytes: 1, at_least_one: true }), Some((1, Some(Offset(12)))));
        assert_eq!(ends(10, ReadLimit { max_bytes: 1, at_least_one: false }), Some((0, None)));
        assert_eq!(ends(9, ALL), None, "older than what is kept");
        assert_eq!(ends(16, ALL), None);
    }

    #[test]
    fn memory_is_given_back() {
        let budget = BatchCacheBudget::new(2 * MIN_BATCH_CHARGE);
        let mut first = recent(&budget, &[0, 2]);
        assert!(first.read(Offset(0), ALL).is_some());
        let second = recent(&budget, &[0]);
        assert!(second.read(Offset(0), ALL).is_none(), "the budget is exhausted");
        first.drop_below(Offset(2));
        assert!(first.read(Offset(0), ALL).is_none() && first.read(Offset(2), ALL).is_some());
        // The third batch fits and the fourth does not. The cache is cleared to avoid a gap.
        first.appended(&batch(4));
        first.appended(&batch(6));
        assert!(first.read(Offset(4), ALL).is_none() && first.read(Offset(6), ALL).is_none());
        drop(first);
        assert!(budget.take(2 * MIN_BATCH_CHARGE));
    }

    #[test]
    fn the_space_of_a_burst_is_released() {
        let mut cache = recent(&BatchCacheBudget::default(), &Vec::from_iter((0..2000).step_by(2)));
        assert_eq!(cache.batches.len(), 1000);

        cache.drop_below(Offset(2000));
        cache.release_spare_capacity();
        assert!(cache.batches.capacity() <= 128);
    }
}
