//! Reads a partition with a slow disk in the background, so that a fetch returns its other partitions meanwhile.
//!
//! The result waits for the consumer's next fetch. Merely passing the partition over would starve it.

use std::sync::Arc;
use std::time::Duration;

use minikafka_replication::NotServed;
use minikafka_storage::ReadStop;

use super::read_request::{ReadRequest, ReadResult};
use super::replicas::ReplicaManager;
use super::slow_reads::SlowRead;
use crate::partition::Partition;

/// How long a result waits for its consumer.
const KEEP_RESULT: Duration = Duration::from_secs(10);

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
        self.slow_reads.find_or_start(request, leader, |read| {
            tokio::spawn(self.shared().run_slow_read(Arc::clone(hosted), read));
        })
    }

    async fn run_slow_read(self: Arc<Self>, hosted: Arc<Partition>, read: Arc<SlowRead>) {
        let entry = Arc::downgrade(&read);
        let this = Arc::clone(&self);
        let partition = Arc::clone(&hosted);
        let reading = tokio::task::spawn_blocking(move || {
            read.result.get_or_init(|| this.execute_read(&partition, partition.lock(), &read.request));
        });
        if hosted.unless_suspended(reading).await.is_some() {
            tokio::time::sleep(KEEP_RESULT).await;
        }
        self.slow_reads.remove(&entry);
    }
}
