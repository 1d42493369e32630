//! Decides whether the cluster has fully recovered from a fault, and waits until it has.
//!
//! A [`Snapshot`] holds the `/v1/state` of every node. Any one node's view may be stale, so passing the
//! general [`ClusterHealth`] check is not enough: all nodes must also agree on the metadata, the leaders and
//! the ISRs. [`Monitor`] polls these checks, and checks that the run's clients make progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use minikafka_client::{Admin, ClusterView, ConfigChange, ConfigResource, PartitionView};
use minikafka_cluster::state::{Broker, NodeState, Replica, Voter};
use minikafka_cluster::{Cluster, ClusterHealth, Node, PartitionHealth, Unhealthy};
use minikafka_model::Offset;
use minikafka_model::config::keys::topic::MINIKAFKA_REPLICA_STRAGGLER_MS;
use parking_lot::Mutex;

use crate::error::Error;
use crate::recorder::{Partition, Recorder};
use crate::topics::{ARCHIVE, COMPACTED};
use crate::workload::Workload;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for full ISRs before `minikafka.replica.straggler.ms` is switched off. That config makes
/// a leader remove a slow follower (a *straggler*) from the ISR for a while. After its first removal, a
/// follower returns by itself within this time.
const STRAGGLER_GRACE: Duration = Duration::from_secs(7);

/// The reason why a check has not passed yet. [`poll`] retries on it, and reports the last reason if it times
/// out.
#[derive(Debug)]
pub(crate) struct Pending(pub(crate) String);

impl<E: std::error::Error> From<E> for Pending {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

/// Fails with the reason `otherwise` unless the condition holds.
pub(crate) fn require(condition: bool, otherwise: std::fmt::Arguments<'_>) -> Result<(), Pending> {
    if condition { Ok(()) } else { Err(Pending(otherwise.to_string())) }
}

/// Repeats `check` until it succeeds or the timeout has passed.
pub(crate) async fn poll<T>(
    timeout: Duration,
    check: impl AsyncFn() -> Result<T, Pending>,
) -> Result<T, Error> {
    let started = Instant::now();
    loop {
        match check().await {
            Ok(value) => return Ok(value),
            Err(Pending(reason)) if started.elapsed() > timeout => {
                return Err(Error::NotRecovered { timeout, reason });
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Like [`poll`], but gives up only after a whole timeout in which `progress` has not risen.
async fn poll_while_advancing(
    timeout: Duration,
    progress: impl Fn() -> i64,
    check: impl AsyncFn() -> Result<(), Pending>,
) -> Result<(), Error> {
    loop {
        let before = progress();
        match poll(timeout, &check).await {
            Err(_) if progress() > before => {}
            result => return result,
        }
    }
}

/// Checks that a group's committed `offsets` have reached the end of each partition of [`ARCHIVE`]. That end
/// is taken from the position of the consumer that tails the partition.
fn check_group(name: &str, offsets: &BTreeMap<i32, Offset>, partitions: &[Partition]) -> Result<(), Pending> {
    partitions.iter().filter(|partition| partition.topic == ARCHIVE).try_for_each(|partition| {
        let index = partition.index;
        let offset = offsets.get(&index).map_or(0, |offset| offset.0);
        require(
            offset >= partition.position,
            format_args!("group {name} is stuck at offset {offset} of {ARCHIVE}-{index}"),
        )
    })
}

pub(crate) async fn fetch_state(cluster: &Cluster, node: &Node) -> Result<NodeState, Pending> {
    cluster.http(node).state().await.map_err(|error| Pending(format!("{node}: {error}")))
}

/// The state of every node, by id.
pub(crate) struct Snapshot(BTreeMap<i32, NodeState>);

impl Snapshot {
    pub(crate) async fn fetch(cluster: &Cluster) -> Result<Self, Pending> {
        let nodes = cluster.nodes();
        let states = try_join_all(nodes.iter().map(|node| fetch_state(cluster, node))).await?;
        Ok(Self(nodes.iter().map(|node| node.id).zip(states).collect()))
    }

    /// The replicas of a partition with their brokers, leader first.
    pub(crate) fn replicas(&self, topic: &str, partition: i32) -> Vec<(i32, &Replica)> {
        let mut replicas: Vec<_> =
            self.0.iter().filter_map(|(id, state)| Some((*id, state.replica(topic, partition)?))).collect();
        replicas.sort_by_key(|(id, replica)| replica.leader != Some(*id));
        replicas
    }

    /// Checks that all controllers vote, all brokers are unfenced, and all have the latest metadata.
    fn check_nodes(&self) -> Result<(), Pending> {
        let controllers = self
            .0
            .iter()
            .filter_map(|(id, state)| Some((*id, state.controller.as_ref()?, state.raft.as_ref()?)));
        let Some((_, active, quorum)) = controllers.clone().find(|(_, controller, _)| controller.active)
        else {
            return Err(Unhealthy::NoController.into());
        };
        require(
            controllers.clone().count() == quorum.voters.len(),
            format_args!("a controller is starting"),
        )?;

        for (id, controller, raft) in controllers {
            if let Some(reason) = &raft.waiting_for {
                return Err(Pending(format!("controller {id} is waiting: {reason}")));
            }
            // The quorum must list the controller with its current directory id, and must count its vote.
            let is_this_controller =
                |voter: &Voter| voter.id == id && voter.counts && voter.directory == controller.directory;
            require(
                quorum.voters.iter().any(is_this_controller),
                format_args!("controller {id} is not a voter"),
            )?;
            let own_view = (raft.term, controller.metadata_offset, controller.partitions);
            let active_view = (quorum.term, active.metadata_offset, active.partitions);
            require(
                own_view == active_view,
                format_args!("controller {id} disagrees with the active controller"),
            )?;
        }

        let brokers = self.0.values().flat_map(|state| &state.broker);
        for Broker { id, broker_epoch, metadata_offset, .. } in brokers {
            let is_registered_and_unfenced =
                |other: &Broker| other.id == *id && other.broker_epoch == *broker_epoch && !other.fenced;
            require(
                active.brokers.iter().any(is_registered_and_unfenced),
                format_args!("broker {id} is fenced"),
            )?;
            require(
                *metadata_offset >= active.metadata_offset,
                format_args!("broker {id} has stale metadata"),
            )?;
        }
        Ok(())
    }

    /// Checks that every replica has committed the leader's entire log, and that the consumer has read it.
    fn check_committed_and_read(&self, partition: &Partition) -> Result<(), Pending> {
        let name = format!("{}-{}", partition.topic, partition.index);
        let replicas = self.replicas(&partition.topic, partition.index);
        let Replica { log_start_offset: start, log_end_offset: end, .. } = *replicas[0].1;
        for (id, replica) in replicas {
            require(
                replica.high_watermark == end,
                format_args!("{name} is not fully committed on broker {id}"),
            )?;
        }

        // The consumer's next record is at its position, or at the log start if records were deleted ahead of
        // it. A log that starts at its end thus counts as read, wherever the consumer is.
        let position = partition.position;
        let next_to_read = start.max(Some(position));
        require(next_to_read >= end, format_args!("the consumer of {name} is stuck at offset {position}"))
    }

    /// Checks that the compacted topic, if it exists, is replicated and stable up to its end.
    fn check_no_open_transaction(&self) -> Result<(), Pending> {
        let replicas = self.replicas(COMPACTED, 0);
        let Some((_, leader)) = replicas.first() else { return Ok(()) };
        let is_replicated =
            replicas.iter().all(|(_, replica)| replica.high_watermark == leader.log_end_offset);
        let is_stable = leader.last_stable_offset == leader.log_end_offset;
        require(is_replicated && is_stable, format_args!("{COMPACTED}-0 has an open transaction"))
    }

    /// Summarizes the nodes and the topics for the general health check, without the `ignored` topics.
    fn health<'a>(&self, view: &'a ClusterView, ignored: &BTreeSet<String>) -> ClusterHealth<'a> {
        let fenced = self.0.values().flat_map(|state| &state.broker).find(|broker| broker.fenced);
        let topics = view.topics.values().filter(|topic| !ignored.contains(&topic.name));
        let partitions = topics.flat_map(|topic| {
            topic.partitions.values().map(|partition| PartitionHealth {
                topic: &topic.name,
                index: partition.index.0,
                has_leader: partition.leader.is_some(),
                replicas: partition.replicas.len(),
                in_sync: partition.isr.len(),
            })
        });
        ClusterHealth {
            with_stragglers: [].into(),
            unready_node: fenced.map(|broker| (broker.id, "fenced")),
            other_unready_nodes: Vec::new(),
            has_active_controller: self.0.values().any(NodeState::is_active_controller),
            problem: None,
            partitions: partitions.collect(),
        }
    }

    /// Checks every partition, and that no deleted topic still has a replica. It skips the `ignored` topics.
    fn check_topics(&self, view: &ClusterView, ignored: &BTreeSet<String>) -> Result<(), Pending> {
        for (name, topic) in view.topics.iter().filter(|(name, _)| !ignored.contains(*name)) {
            topic.partitions.values().try_for_each(|partition| self.check_partition(name, partition))?;
        }
        self.0.values().flat_map(|state| &state.replicas).try_for_each(|Replica { topic, .. }| {
            require(
                view.topics.contains_key(topic) || ignored.contains(topic),
                format_args!("deleted topic {topic} still has a replica"),
            )
        })
    }

    /// Checks that exactly the assigned brokers host a partition, that they agree on its leader and on a full
    /// ISR, and that no replica is offline or under repair.
    pub(crate) fn check_partition(&self, topic: &str, view: &PartitionView) -> Result<(), Pending> {
        let name = format!("{topic}-{}", view.index);
        let replicas = self.replicas(topic, view.index.0);
        let assigned: Vec<i32> = view.replicas.iter().map(|id| id.0).collect();
        let is_assigned_set =
            |ids: &[i32]| ids.len() == assigned.len() && assigned.iter().all(|id| ids.contains(id));
        for (id, replica) in &replicas {
            if let Some(reason) = &replica.offline_reason {
                return Err(Pending(format!("{name} is offline on broker {id}: {reason}")));
            }
            require(replica.repair.is_none(), format_args!("{name} is under repair on broker {id}"))?;
        }
        for (id, Replica { leader, isr, .. }) in &replicas {
            let agreed = leader.is_some() && *leader == view.leader.map(|id| id.0);
            require(agreed, format_args!("{name} has no current leader on broker {id}"))?;
            require(is_assigned_set(isr), format_args!("{name} has ISR {isr:?} of replicas {assigned:?}"))?;
        }
        let hosts: Vec<i32> = replicas.iter().map(|(id, _)| *id).collect();
        require(
            is_assigned_set(&hosts),
            format_args!("{name} is assigned to {assigned:?} but hosted on {hosts:?}"),
        )
    }
}

/// Checks the health of the cluster and the progress of its clients, and waits for them to recover.
pub(crate) struct Monitor<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) workload: &'a Workload<'a>,
    pub(crate) recorder: &'a Mutex<Recorder>,
    pub(crate) admin: Admin,
    /// The time that the cluster gets to recover.
    pub(crate) timeout: Duration,
    /// Whether the run sets `minikafka.replica.straggler.ms` on the nodes.
    pub(crate) removes_stragglers: bool,
}

impl Monitor<'_> {
    /// Waits until all voters are present, all ISRs are full and no repair or admin operation is pending.
    pub(crate) async fn wait_until_healthy(&self) -> Result<Snapshot, Error> {
        self.poll_for_full_isrs(async || self.check().await).await
    }

    /// Polls a check that needs every ISR to be full.
    ///
    /// With `minikafka.replica.straggler.ms` on a busy machine, some slow follower is nearly always out of an
    /// ISR, so the check might never pass. After [`STRAGGLER_GRACE`], this sets the config to 0 until the
    /// check has passed, as an operator would before a rolling restart.
    pub(crate) async fn poll_for_full_isrs<T>(
        &self,
        check: impl AsyncFn() -> Result<T, Pending>,
    ) -> Result<T, Error> {
        if !self.removes_stragglers {
            return poll(self.timeout, check).await;
        }
        if let Ok(value) = poll(STRAGGLER_GRACE, &check).await {
            return Ok(value);
        }

        self.override_straggler_ms(ConfigChange::Set("0".to_owned())).await?;
        let value = poll(self.timeout, check).await?;
        self.override_straggler_ms(ConfigChange::Unset).await?;
        Ok(value)
    }

    async fn override_straggler_ms(&self, change: ConfigChange) -> Result<(), Error> {
        let changes = [(MINIKAFKA_REPLICA_STRAGGLER_MS.name().to_owned(), change)];
        let alter =
            async || Ok(self.admin.alter_configs(&ConfigResource::ClusterDefault, &changes, false).await?);
        poll(self.timeout, alter).await
    }

    /// Waits until the cluster is healthy and, under the full load, every producer and consumer advances.
    pub(crate) async fn wait_until_serving(&self) -> Result<(), Error> {
        let acknowledged = || self.recorder.lock().verdict.acknowledged;
        let before = acknowledged();
        let backlogs: Vec<_> = self.recorder.lock().partitions.iter().map(Partition::backlog).collect();
        self.wait_until_healthy().await?;
        poll(self.timeout, async || {
            require(acknowledged() > before, format_args!("no write is acknowledged"))?;
            let recorder = self.recorder.lock();
            let mut live = recorder.partitions.iter().zip(&backlogs).filter(|(it, _)| !it.deleted);
            match live.find_map(|(partition, backlog)| partition.stalled_since(backlog)) {
                Some(reason) => Err(Pending(reason)),
                None => Ok(()),
            }
        })
        .await
    }

    /// Waits until groups and transactions commit, so that their topics are created before the first fault.
    pub(crate) async fn wait_for_coordinators(&self) -> Result<(), Error> {
        poll(self.timeout, async || {
            let committed = self.recorder.lock().verdict.transactions.as_ref().map(|report| report.committed);
            require(committed != Some(0), format_args!("no transaction has committed"))?;
            let is_starting = self.recorder.lock().share_offsets.as_ref().is_some_and(|it| it.is_empty());
            require(!is_starting, format_args!("the share group has not started"))?;
            self.recorder.lock().groups.iter().try_for_each(|group| {
                require(!group.fetched.is_empty(), format_args!("group {} has not committed", group.name))
            })
        })
        .await
    }

    /// Waits until the cluster is healthy and all replicas and consumers have reached the end of the log.
    pub(crate) async fn wait_until_converged(&self) -> Result<Snapshot, Error> {
        self.wait_until_logs_converged().await?;
        // Each redelivery takes a round trip, so on a busy machine the share group can have a backlog that
        // takes longer than the timeout. Keep waiting for as long as its start offsets advance.
        let start_offset_sum =
            || self.recorder.lock().share_offsets.iter().flatten().map(|(_, it)| it.0).sum();
        poll_while_advancing(self.timeout, start_offset_sum, async || {
            let Recorder { partitions, share_offsets, .. } = &*self.recorder.lock();
            share_offsets.iter().try_for_each(|offsets| check_group("share", offsets, partitions))
        })
        .await?;
        self.wait_until_logs_converged().await
    }

    /// Waits until the cluster is healthy, all logs are committed and read to their ends, no transaction is
    /// open in the compacted topic, and every consumer group has committed all records.
    async fn wait_until_logs_converged(&self) -> Result<Snapshot, Error> {
        poll(self.timeout, async || {
            let snapshot = self.check().await?;
            for partition in self.recorder.lock().live_partitions() {
                snapshot.check_committed_and_read(partition)?;
            }
            snapshot.check_no_open_transaction()?;

            let Recorder { partitions, groups, .. } = &*self.recorder.lock();
            groups.iter().try_for_each(|group| check_group(group.name, &group.fetched, partitions))?;
            Ok(snapshot)
        })
        .await
    }

    /// Fails unless the cluster is healthy now. On success, it also records each leader's log start offset.
    pub(crate) async fn check(&self) -> Result<Snapshot, Pending> {
        // Look for unfinished work before taking the snapshot, so that the snapshot reflects every operation
        // that counts as finished.
        let unfinished = self.workload.unfinished();
        let snapshot = Snapshot::fetch(self.cluster).await?;
        snapshot.check_nodes()?;
        let view = self.admin.describe_all_topics().await?;
        snapshot.check_topics(&view, &self.recorder.lock().scratch)?;
        snapshot.health(&view, &self.recorder.lock().scratch).check()?;
        if let Some(reason) = unfinished {
            return Err(Pending(reason));
        }

        for partition in self.recorder.lock().live_partitions() {
            let Some(&(_, leader)) = snapshot.replicas(&partition.topic, partition.index).first() else {
                return Err(Pending(format!("topic {} has disappeared", partition.topic)));
            };
            partition.record_log_start(Offset(leader.log_start_offset.unwrap_or(0)));
        }
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Waits for a group that advances by one with each check until it reaches `last`.
    async fn wait_for_offset(target: i64, last: i64) -> Result<(), Error> {
        let offset = Cell::new(0);
        let check = async || {
            offset.set(last.min(offset.get() + 1));
            require(offset.get() >= target, format_args!("stuck at {}", offset.get()))
        };
        poll_while_advancing(Duration::ZERO, || offset.get(), check).await
    }

    #[tokio::test]
    async fn a_group_is_stuck_only_when_it_stops_advancing() {
        wait_for_offset(5, 5).await.unwrap();
        let error = wait_for_offset(5, 3).await.unwrap_err();
        assert!(error.to_string().ends_with("stuck at 3"), "{error}");
    }
}
