//! The background reads that are running, or whose result waits for its consumer.

use std::sync::{Arc, OnceLock, Weak};

use minikafka_model::{BrokerId, LeaderEpoch, TopicPartition};
use minikafka_replication::ConsumerFetch;
use parking_lot::Mutex;

use super::read_request::{ReadRequest, ReadResult};

/// Bound the threads and the memory of these reads.
const MAX_READS: usize = 32;
const MAX_READS_PER_PARTITION: usize = 8;
const MAX_READ_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct SlowReads(Mutex<Vec<Arc<SlowRead>>>);

impl SlowReads {
    pub(super) fn has_partition(&self, at: TopicPartition) -> bool {
        self.0.lock().iter().any(|it| it.request.at == at)
    }

    /// Returns the result of a finished read for this request. If there is no such read, finished or running,
    /// and the limits allow another, it adds one and passes it to `start`.
    pub(super) fn find_or_start(
        &self,
        request: &ReadRequest,
        leader: Option<(BrokerId, LeaderEpoch)>,
        start: impl FnOnce(Arc<SlowRead>),
    ) -> Option<ReadResult> {
        let mut reads = self.0.lock();
        if let Some(index) = reads.iter().position(|it| it.leader == leader && it.serves(request)) {
            let result = reads[index].result.get()?.clone();
            // Committed records stay true, and a fetch that waits for more bytes reads them again.
            if !matches!(&result, ReadResult::Records { records, .. } if !records.is_empty()) {
                reads.remove(index);
            }
            return Some(result);
        }
        let running = reads.iter().filter(|it| it.request.at == request.at && it.result.get().is_none());
        if running.count() == MAX_READS_PER_PARTITION {
            return None;
        }
        if reads.len() == MAX_READS {
            let finished = reads.iter().position(|it| it.result.get().is_some())?;
            reads.remove(finished);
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
        self.0.lock().retain(|it| Arc::as_ptr(it) != read.as_ptr());
    }
}

#[derive(Debug)]
pub(super) struct SlowRead {
    pub(super) request: ReadRequest,
    /// Under another leader the log may have other records.
    leader: Option<(BrokerId, LeaderEpoch)>,
    pub(super) result: OnceLock<ReadResult>,
}

impl SlowRead {
    fn serves(&self, request: &ReadRequest) -> bool {
        let own = &self.request;
        let params = ConsumerFetch { limit: own.params.limit, ..request.params };
        (own.at, own.isolation, own.params) == (request.at, request.isolation, params)
            && own.params.limit.max_bytes <= request.params.limit.max_bytes
    }
}
