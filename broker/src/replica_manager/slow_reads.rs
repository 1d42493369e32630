//! Tracks the background reads of partitions with a slow disk (see `background_read.rs`). A finished read
//! stays listed, so that the consumer's next fetch can collect its result.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use minikafka_log_manager::IoPurpose;
use minikafka_model::{BrokerId, LeaderEpoch, TopicPartition};
use minikafka_replication::ConsumerFetch;
use parking_lot::Mutex;

use super::read_request::{ReadRequest, ReadResult};
use crate::stuck_work::{PoolLimits, StuckWork};

/// How many reads are listed, running or finished. This bounds their threads and their memory.
const LIMITS: PoolLimits = PoolLimits { size: 32, max_stuck: 64, purpose: IoPurpose::Serving };
/// The most reads of one partition that run at once.
const MAX_READS_PER_PARTITION: usize = 8;
/// The size limit of one read, unless its first batch is larger.
const MAX_READ_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct SlowReads {
    /// The running and the finished reads, oldest first.
    reads: Mutex<Vec<Arc<SlowRead>>>,
}

impl SlowReads {
    pub(super) fn has_partition(&self, at: TopicPartition) -> bool {
        self.reads.lock().iter().any(|read| read.request.at == at)
    }

    /// Returns the result of a finished read for this request. If there is no such read, finished or running,
    /// and the limits allow another, adds a new read and passes it to `start`.
    pub(super) fn find_or_start(
        &self,
        request: &ReadRequest,
        leader: Option<(BrokerId, LeaderEpoch)>,
        stuck_work: &StuckWork,
        start: impl FnOnce(Arc<SlowRead>),
    ) -> Option<ReadResult> {
        let mut reads = self.reads.lock();
        if let Some(index) = reads.iter().position(|read| read.leader == leader && read.serves(request)) {
            let result = reads[index].result.get()?.clone();
            // Records are kept: they are committed, and a fetch that waits for more bytes reads them again.
            // Any other result can become outdated, so it is used once.
            let has_records = matches!(&result, ReadResult::Records { records, .. } if !records.is_empty());
            if !has_records {
                reads.remove(index);
            }
            return Some(result);
        }

        let running = || reads.iter().filter(|read| !read.is_finished());
        let own = running().filter(|read| read.request.at == request.at).count();
        // The places of stuck reads go only to partitions without a read. A partition whose reads hang would
        // fill them with more.
        if own == MAX_READS_PER_PARTITION || (own > 0 && running().count() >= LIMITS.size) {
            return None;
        }
        while !stuck_work.has_room(LIMITS, reads.iter().map(|read| read.running_since())) {
            let oldest_finished = reads.iter().position(|read| read.is_finished())?;
            reads.remove(oldest_finished);
        }

        let mut request = *request;
        request.params.limit.max_bytes = request.params.limit.max_bytes.min(MAX_READ_BYTES);
        request.params.limit.at_least_one = true;
        let read = Arc::new(SlowRead { request, leader, started: Instant::now(), result: OnceLock::new() });
        reads.push(Arc::clone(&read));
        start(read);
        None
    }

    pub(super) fn remove(&self, read: &Weak<SlowRead>) {
        self.reads.lock().retain(|listed| Arc::as_ptr(listed) != read.as_ptr());
    }
}

/// One background read of a partition.
#[derive(Debug)]
pub(super) struct SlowRead {
    pub(super) request: ReadRequest,
    /// The leader when the read started. After a leader change, the log may have different records.
    leader: Option<(BrokerId, LeaderEpoch)>,
    started: Instant,
    /// Set when the read finishes.
    pub(super) result: OnceLock<ReadResult>,
}

impl SlowRead {
    fn is_finished(&self) -> bool {
        self.result.get().is_some()
    }

    /// The start of the read. A finished read counts as new, because it is not stuck.
    fn running_since(&self) -> Instant {
        if self.is_finished() { Instant::now() } else { self.started }
    }

    /// Whether `request` is the same fetch as this read's, with the same or a larger size limit.
    fn serves(&self, request: &ReadRequest) -> bool {
        let own = &self.request;
        let is_same_but_for_limit = own.params == ConsumerFetch { limit: own.params.limit, ..request.params };
        own.at == request.at
            && own.isolation == request.isolation
            && is_same_but_for_limit
            && own.params.limit.max_bytes <= request.params.limit.max_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use minikafka_model::{Offset, PartitionIndex, TopicId, Uuid};
    use minikafka_replication::{Isolation, ReadLimit};

    use super::*;

    /// Whether a read starts. None of them finishes.
    fn starts(reads: &SlowReads, stuck_work: &StuckWork, partition: i32, position: i64) -> bool {
        let params = ConsumerFetch {
            leader_epoch: None,
            position: Offset(position),
            last_epoch: None,
            follower_may_serve: false,
            limit: ReadLimit { max_bytes: 1, at_least_one: true },
        };
        let at = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(partition) };
        let request = ReadRequest { at, params, isolation: Isolation::ReadUncommitted, is_alone: false };
        let mut has_started = false;
        reads.find_or_start(&request, None, stuck_work, |_| has_started = true);
        has_started
    }

    #[test]
    fn only_stuck_reads_make_room_and_only_for_other_partitions() {
        let slow = StuckWork::new(Duration::MAX);
        let stuck = StuckWork::new(Duration::ZERO);
        let reads = SlowReads::default();
        assert!((0..32).all(|n| starts(&reads, &slow, n % 8, n.into())));

        assert!(!starts(&reads, &slow, 8, 0));
        assert!(!starts(&reads, &stuck, 0, 100));
        assert_eq!(
            (8..200).filter(|partition| starts(&reads, &stuck, *partition, 0)).count(),
            LIMITS.max_stuck
        );
    }
}
