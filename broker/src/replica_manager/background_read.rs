//! Reads a partition with a slow disk in the background, so that a fetch returns its other partitions
//! meanwhile.
//!
//! The result is kept for the consumer's next fetch. Just skipping the partition would starve it.

use std::sync::Arc;
use std::time::Duration;

use minikafka_replication::NotServed;
use minikafka_storage::ReadStop;

use super::read_request::{ReadRequest, ReadResult};
use super::replicas::ReplicaManager;
use super::slow_reads::SlowRead;
use crate::partition::Partition;

/// How long a result is kept for its consumer's next fetch.
const KEEP_RESULT: Duration = Duration::from_secs(10);

impl ReplicaManager {
    /// Returns the result of the read that an earlier call started, with the partition's current offsets.
    /// Until that read has finished, this returns no records.
    pub(super) fn read_in_background(&self, hosted: &Arc<Partition>, request: &ReadRequest) -> ReadResult {
        let result = self.find_or_start_read(hosted, request).map(|found| found.within(request.params.limit));
        let summary = hosted.summary();
        let Some((bounds, last_stable)) = summary.bounds.zip(summary.last_stable) else {
            return ReadResult::Refused(NotServed::Offline);
        };

        let position = request.params.position;
        let is_in_range = (bounds.log_start..=bounds.log_end).contains(&position);
        let has_lost_tail = summary.has_lost_tail;
        let no_records = ReadResult::Records {
            records: Vec::new(),
            aborted: Vec::new(),
            stop: ReadStop::End,
            bounds,
            last_stable,
            has_lost_tail,
        };
        match result {
            // The records have been deleted since the read.
            Some(ReadResult::Records { .. }) if position < bounds.log_start => ReadResult::OutOfRange,
            Some(ReadResult::Records { records, aborted, stop, .. }) => {
                ReadResult::Records { records, aborted, stop, bounds, last_stable, has_lost_tail }
            }
            // The log has grown since the read.
            Some(ReadResult::OutOfRange) if is_in_range => no_records,
            Some(failed) => failed,
            None => no_records,
        }
    }

    /// Returns the result of a finished read. Otherwise starts the read, unless it is already running or too
    /// many reads are.
    fn find_or_start_read(&self, hosted: &Arc<Partition>, request: &ReadRequest) -> Option<ReadResult> {
        let leader = hosted.summary().leader;
        self.slow_reads.find_or_start(request, leader, &self.diagnostics.disk.stuck_work, |read| {
            tokio::spawn(self.shared().run_slow_read(Arc::clone(hosted), read));
        })
    }

    /// Reads on a blocking thread, and keeps the result for [`KEEP_RESULT`]. If the partition is suspended
    /// for a hung disk first, the read is forgotten at once.
    async fn run_slow_read(self: Arc<Self>, hosted: Arc<Partition>, read: Arc<SlowRead>) {
        let entry = Arc::downgrade(&read);
        let this = Arc::clone(&self);
        let partition = Arc::clone(&hosted);
        let reading = tokio::task::spawn_blocking(move || {
            read.result.get_or_init(|| this.execute_read(&partition, partition.lock(), &read.request));
        });

        let has_finished = hosted.unless_suspended(reading).await.is_some();
        if has_finished {
            tokio::time::sleep(KEEP_RESULT).await;
        }
        self.slow_reads.remove(&entry);
    }
}
