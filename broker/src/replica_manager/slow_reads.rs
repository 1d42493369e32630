//! Tracks the background reads of partitions with a slow disk (see `background_read.rs`). A finished read
//! stays listed, so that the consumer's next fetch can collect its result.

use std::sync::{Arc, OnceLock, Weak};

use minikafka_model::{BrokerId, LeaderEpoch, TopicPartition};
use minikafka_replication::ConsumerFetch;
use parking_lot::Mutex;

use super::read_request::{ReadRequest, ReadResult};

/// The most reads that are listed, running or finished. This bounds their threads and their memory.
const MAX_READS: usize = 32;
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

        let running = reads.iter().filter(|read| read.request.at == request.at && !read.is_finished());
        if running.count() == MAX_READS_PER_PARTITION {
            return None;
        }
        if reads.len() == MAX_READS {
            let oldest_finished = reads.iter().position(|read| read.is_finished())?;
            reads.remove(oldest_finished);
        }

        let mut request = *request;
        request.params.limit.max_bytes = request.params.limit.max_bytes.min(MAX_READ_BYTES);
        request.params.limit.at_least_one = true;
        let read = Arc::new(SlowRead { request, leader, result: OnceLock::new() });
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
    /// Set when the read finishes.
    pub(super) result: OnceLock<ReadResult>,
}

impl SlowRead {
    fn is_finished(&self) -> bool {
        self.result.get().is_some()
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
