//! Reads a partition with a slow disk in the background, so that a fetch returns its other partitions meanwhile.
//!
//! The result waits for the consumer's next fetch. Merely passing the partition over would starve it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use minikafka_model::{BrokerId, LeaderEpoch, TopicPartition};
use minikafka_replication::{ConsumerFetch, NotServed};
use minikafka_storage::ReadStop;
use parking_lot::Mutex;

use super::read::{ReadRequest, ReadResult};
use super::replicas::ReplicaManager;
use crate::partition::Partition;

/// Bound the threads and the memory of these reads.
const MAX_READS: usize = 32;
const MAX_READS_PER_PARTITION: usize = 8;
const MAX_READ_BYTES: usize = 4 << 20;
/// How long a result waits for its consumer.
const KEEP_RESULT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct SlowReads(Mutex<Vec<Arc<SlowRead>>>);

impl SlowReads {
    pub(super) fn has_partition(&self, at: TopicPartition) -> bool {
        self.0.lock().iter().any(|it| it.request.at == at)
    }
}

#[derive(Debug)]
struct SlowRead {
    request: ReadRequest,
    /// Under another leader the log may have other records.
    leader: Option<(BrokerId, LeaderEpoch)>,
    result: OnceLock<ReadResult>,
}

impl SlowRead {
    fn serves(&self, request: &ReadRequest) -> bool {
        let own = &self.request;
        let params = ConsumerFetch { limit: own.params.limit, ..request.params };
        (own.at, own.isolation, own.params) == (request.at, request.isolation, params)
            && own.params.limit.max_bytes <= request.params.limit.max_bytes
    }
}

impl ReplicaManager {
    /// Returns the result of an earlier call's read, or no records.
    pub(super) fn read_in_background(&self, hosted: &Arc<Partition>, request: &ReadRequest) -> ReadResult {
        let result = self.find_or_start_read(hosted, request).map(|it| it.within(request.params.limit));
        let summary = hosted.summary();
        let Some((bounds, last_stable)) = summary.bounds.zip(summary.last_stable) else {
            return ReadResult::Refused(NotServed::Offline);
        };
        let nothing = (Vec::new(), Vec::new(), ReadStop::End);
        let (records, aborted, stop) = match result {
            Some(ReadResult::Records { .. }) if request.params.position < bounds.log_start => {
                return ReadResult::OutOfRange;
            }
            Some(ReadResult::Records { records, aborted, stop, .. }) => (records, aborted, stop),
            None => nothing,
            // The log has grown since.
            Some(ReadResult::OutOfRange)
                if (bounds.log_start..=bounds.log_end).contains(&request.params.position) =>
            {
                nothing
            }
            Some(failed) => return failed,
        };
        ReadResult::Records { records, aborted, stop, bounds, last_stable }
    }

    fn find_or_start_read(&self, hosted: &Arc<Partition>, request: &ReadRequest) -> Option<ReadResult> {
        let leader = hosted.summary().leader;
        let mut reads = self.slow_reads.0.lock();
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
        tokio::spawn(self.shared().run_slow_read(Arc::clone(hosted), read));
        None
    }

    async fn run_slow_read(self: Arc<Self>, hosted: Arc<Partition>, read: Arc<SlowRead>) {
        let entry = Arc::downgrade(&read);
        let this = Arc::clone(&self);
        let partition = Arc::clone(&hosted);
        let reading = tokio::task::spawn_blocking(move || {
            read.result.get_or_init(|| this.execute_read(&partition, partition.lock(), &read.request));
        });
        if hosted.unless_hung(reading).await.is_some() {
            tokio::time::sleep(KEEP_RESULT).await;
        }
        self.slow_reads.0.lock().retain(|it| Arc::as_ptr(it) != entry.as_ptr());
    }
}
