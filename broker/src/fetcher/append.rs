//! Passes one fetch response to the follower replicas. It also updates metrics and traces, and applies
//! injected disk delays.
//!
//! Each replica returns a [`Next`], which tells the fetcher what to do for that partition: fetch again, back
//! off, or stop.
//!
//! A replica *holds* the first batches of a new leader epoch in memory until that epoch is in its checkpoint
//! file. The checkpoints that one response needs are collected, and written together at its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::{ErrorCode, Offset, TopicPartition};
use minikafka_proto::Malformed;
use minikafka_proto::replica::PartitionData;
use minikafka_replication::{Effect, FetchResponse, Fetched, LeaderBounds, Next, Replica};

use super::messages::decode_partition;
use super::state::Fetcher;
use crate::partition::Partition;

/// A partition whose batches wait for an epoch checkpoint.
struct HeldAppend {
    hosted: Arc<Partition>,
    /// The effects still to be performed. One of them writes the checkpoint.
    effects: Vec<Effect>,
    /// The leader's log end offset in the response.
    leader_end: Offset,
}

/// Appends one response.
pub(super) struct Appender<'a> {
    fetcher: &'a Fetcher,
    held: BTreeMap<TopicPartition, HeldAppend>,
}

impl<'a> Appender<'a> {
    pub(super) fn new(fetcher: &'a Fetcher) -> Appender<'a> {
        Appender { fetcher, held: BTreeMap::new() }
    }

    /// Passes one partition's data to its replica. Returns the partition's next step, or `None` if its
    /// batches are held. The step then comes from [`Appender::append_held`].
    pub(super) fn append(
        &mut self,
        partition: TopicPartition,
        mut data: PartitionData,
    ) -> Result<Option<Next>, Malformed> {
        let Fetcher { context, traffic, source, index, partitions, .. } = self.fetcher;
        debug_assert!(
            partitions.contains(&partition),
            "only the owner appends, but fetcher-{source}-{index} does not own {partition:?}"
        );
        debug_assert!(
            !self.holds(partition),
            "responses are appended in order, but {partition:?} has earlier batches held"
        );

        let Some(hosted) = context.replicas.get(partition) else {
            // The replica is gone, and the command that removes it from this fetcher is on its way.
            return Ok(Some(Next::Stop));
        };

        let bytes = data.batches.iter().map(|batch| batch.len() as u64).sum();
        traffic.bytes.add(bytes);
        context.diagnostics.metrics.replication_in.add(bytes);

        let leader_end = Offset(data.log_end_offset);
        let traced = std::mem::take(&mut data.traced);
        let fetched = Fetched { generation: data.generation, answer: decode_partition(data)? };

        // The log must be truncated. That runs in the background, and fetching resumes afterwards.
        if matches!(fetched.answer, FetchResponse::Diverging(_)) {
            context.truncations.start(hosted, move |replica, now, out| replica.fetched(now, fetched, out));
            return Ok(Some(Next::Stop));
        }

        let now = context.clock.now();
        traffic.start_append(now.mono);
        if let Some(delay) = context.faults.disk_delay() {
            // An injected disk delay blocks the thread, as a slow disk would.
            std::thread::sleep(delay);
        }
        let (next, effects) =
            context.replicas.input(&hosted, |replica, out| replica.fetched(now, fetched, out));

        // A checkpoint is normally deferred to `append_held`. For traced batches it is written at once,
        // because their append is recorded in the trace below.
        let needs_checkpoint = effects.iter().any(|effect| matches!(effect, Effect::WriteEpochs { .. }));
        if needs_checkpoint && traced.is_empty() {
            traffic.appended(context.clock.mono());
            self.held.insert(partition, HeldAppend { hosted, effects, leader_end });
            return Ok(None);
        }

        let next = context.replicas.perform(&hosted, effects).unwrap_or(next);
        traffic.appended(context.clock.mono());
        if !traced.is_empty() {
            context.diagnostics.tracer.record_replicated(&hosted, &traced);
        }
        Ok(Some(next))
    }

    /// Whether the partition has batches that wait for [`Appender::append_held`].
    pub(super) fn holds(&self, partition: TopicPartition) -> bool {
        self.held.contains_key(&partition)
    }

    /// Writes the epoch checkpoints and appends the held batches, in parallel: after a failover, thousands of
    /// partitions may need that. Returns each partition's next step, and the leader's log end offset.
    pub(super) fn append_held(&mut self) -> Vec<(TopicPartition, Next, Offset)> {
        if self.held.is_empty() {
            return Vec::new();
        }
        let Fetcher { context, traffic, .. } = self.fetcher;

        let mut effects = Vec::with_capacity(self.held.len());
        let mut leader_ends = BTreeMap::new();
        for (partition, held) in std::mem::take(&mut self.held) {
            effects.push((held.hosted, held.effects));
            leader_ends.insert(partition, held.leader_end);
        }

        traffic.start_append(context.clock.mono());
        // `|_| false` waits for every checkpoint, however slow, because each partition needs its next step.
        let steps = context.replicas.perform_all(effects, |_| false);
        let steps =
            steps.into_iter().map(|(partition, next)| (partition, next, leader_ends[&partition])).collect();
        traffic.appended(context.clock.mono());
        steps
    }

    /// Passes the leader's log start and end offsets to a replica whose fetch was out of range. Returns
    /// `None` if the partition is gone.
    pub(super) fn apply_bounds(
        &self,
        partition: TopicPartition,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
    ) -> Option<Next> {
        let context = &self.fetcher.context;
        let hosted = context.replicas.get(partition)?;
        let own_end = hosted.summary().bounds.map(|own| own.log_end);
        let needs_truncation = bounds.is_ok_and(|leader| own_end.is_some_and(|end| leader.log_end < end));
        if needs_truncation {
            let input = move |replica: &mut Replica, now, out: &mut _| {
                replica.leader_bounds(now, generation, bounds, out)
            };
            context.truncations.start(hosted, input);
            return Some(Next::Stop);
        }

        let now = context.clock.now();
        let (next, effects) = context
            .replicas
            .input(&hosted, |replica, out| replica.leader_bounds(now, generation, bounds, out));
        Some(context.replicas.perform(&hosted, effects).unwrap_or(next))
    }
}

impl Drop for Appender<'_> {
    fn drop(&mut self) {
        debug_assert!(
            self.held.is_empty() || std::thread::panicking(),
            "held batches are appended before their response ends, but not those of {:?}",
            self.held.keys()
        );
    }
}
