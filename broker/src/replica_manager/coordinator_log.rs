//! Gives a coordinator access to its partition.

use bytes::Bytes;
use minikafka_coordinator::{Append, LeaderLog, PartitionLog, ShardError, read_step};
use minikafka_model::{Mono, Offset, TopicPartition};
use minikafka_storage::Log;

use super::replicas::ReplicaManager;

/// The partition of an internal topic in which a coordinator shard stores its state.
pub(crate) struct CoordinatorLog<'a> {
    pub(crate) replicas: &'a ReplicaManager,
    pub(crate) at: TopicPartition,
    /// When the first append since [`CoordinatorLog::finish_appends`] started.
    pub(crate) append_started: Option<Mono>,
}

impl CoordinatorLog<'_> {
    /// Applies an injected disk delay once for all appends since the last call, if there were any.
    /// Call it without the shard's lock.
    pub(crate) fn finish_appends(&mut self) {
        if self.append_started.take().is_some() {
            self.replicas.diagnostics.disk.apply_injected_delay();
        }
    }
}

impl PartitionLog for CoordinatorLog<'_> {
    fn leader(&self) -> Option<LeaderLog> {
        let hosted = self.replicas.get(self.at)?;
        LeaderLog::of(&hosted.lock().replica, hosted.settings().rules.max_message_bytes)
    }

    fn read(&mut self, from: Offset) -> Result<Bytes, ShardError> {
        let hosted = self.replicas.get(self.at).ok_or(ShardError::NotLeader)?;
        let reader = hosted.lock().replica.log().map(Log::reader).ok_or(ShardError::NotLeader)?;

        // The replica's lock is released, so the read delays no append.
        Ok(read_step(&reader, from).inspect_err(|error| self.replicas.read_failed(&hosted, error))?)
    }

    fn append(&mut self, append: Append) -> Result<(), ShardError> {
        let hosted = self.replicas.get(self.at).ok_or(ShardError::NotLeader)?;
        let now = self.replicas.clock.now();
        self.append_started.get_or_insert(now.mono);
        self.replicas.with_replica(&hosted, |replica, out| append.to(replica, now, out))
    }
}
