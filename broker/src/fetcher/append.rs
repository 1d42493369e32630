//! Passes one response to the replicas, with the metrics, traces and injected disk delays around that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use minikafka_model::{ErrorCode, Offset, TopicPartition};
use minikafka_proto::Malformed;
use minikafka_proto::replica::PartitionData;
use minikafka_replication::{Effect, Fetched, LeaderBounds, Next};

use super::messages::decode_partition;
use super::state::Fetcher;
use crate::partition::Partition;

/// Its lifetime counts as the fetcher's busy time.
pub(super) struct Appender<'a> {
    fetcher: &'a Fetcher,
    started: Instant,
    /// Partitions whose batches wait for an epoch checkpoint, with their effects and the leader's log end offset.
    held: BTreeMap<TopicPartition, (Arc<Partition>, Vec<Effect>, Offset)>,
}

impl<'a> Appender<'a> {
    pub(super) fn new(fetcher: &'a Fetcher) -> Appender<'a> {
        Appender { fetcher, started: Instant::now(), held: BTreeMap::new() }
    }

    /// Returns the partition's next step, or `None` if that comes from [`Appender::append_held`].
    pub(super) fn append(
        &mut self,
        partition: TopicPartition,
        mut data: PartitionData,
    ) -> Result<Option<Next>, Malformed> {
        let Fetcher { context, traffic, .. } = self.fetcher;
        // The command that removes it from this fetcher is on its way.
        let Some(hosted) = context.replicas.get(partition) else { return Ok(Some(Next::Stop)) };
        let bytes = data.batches.iter().map(|batch| batch.len() as u64).sum();
        traffic.bytes.add(bytes);
        context.diagnostics.metrics.replication_in.add(bytes);
        let (leader_end, traced) = (Offset(data.log_end_offset), std::mem::take(&mut data.traced));
        let fetched = Fetched { generation: data.generation, answer: decode_partition(data)? };

        let now = context.clock.now();
        traffic.start_append(now.mono);
        if let Some(delay) = context.faults.disk_delay() {
            // An injected disk delay blocks the thread, as a slow disk would.
            std::thread::sleep(delay);
        }
        let (next, effects) =
            context.replicas.input(&hosted, |replica, out| replica.fetched(now, fetched, out));
        if traced.is_empty() && effects.iter().any(|it| matches!(it, Effect::WriteEpochs { .. })) {
            traffic.appended(context.clock.mono());
            self.held.insert(partition, (hosted, effects, leader_end));
            return Ok(None);
        }
        let next = context.replicas.perform(&hosted, effects).unwrap_or(next);
        traffic.appended(context.clock.mono());
        if !traced.is_empty() {
            context.diagnostics.tracer.record_replicated(&hosted, &traced);
        }
        Ok(Some(next))
    }

    pub(super) fn holds(&self, partition: TopicPartition) -> bool {
        self.held.contains_key(&partition)
    }

    /// Writes the epoch checkpoints in parallel: after a failover, thousands of partitions may need one. Returns
    /// each partition's next step, and the leader's log end offset.
    pub(super) fn append_held(&mut self) -> Vec<(TopicPartition, Next, Offset)> {
        if self.held.is_empty() {
            return Vec::new();
        }
        let Fetcher { context, traffic, .. } = self.fetcher;
        let held = std::mem::take(&mut self.held).into_iter();
        let (effects, leader_ends): (Vec<_>, BTreeMap<_, _>) =
            held.map(|(partition, (hosted, effects, end))| ((hosted, effects), (partition, end))).unzip();
        traffic.start_append(context.clock.mono());
        let steps = context.replicas.perform_all(effects, |_| false).into_iter();
        let steps = steps.map(|(partition, next)| (partition, next, leader_ends[&partition])).collect();
        traffic.appended(context.clock.mono());
        steps
    }

    /// Applies the leader's log bounds. Returns `None` if the partition is gone.
    pub(super) fn apply_bounds(
        &self,
        partition: TopicPartition,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
    ) -> Option<Next> {
        let context = &self.fetcher.context;
        let (hosted, now) = (context.replicas.get(partition)?, context.clock.now());
        let (next, effects) = context
            .replicas
            .input(&hosted, |replica, out| replica.leader_bounds(now, generation, bounds, out));
        Some(context.replicas.perform(&hosted, effects).unwrap_or(next))
    }
}

impl Drop for Appender<'_> {
    fn drop(&mut self) {
        self.fetcher.traffic.busy(self.started.elapsed());
    }
}
