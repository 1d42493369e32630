//! Merges the reports of all nodes into a [`View`], the state of the cluster that the web UI shows.
//!
//! The caller polls each node, and passes the result to [`Observed::update`]. A report has the node's own
//! state and, if it has changed, the cluster metadata. Some reports of a broker also have an *overview*: the
//! offsets of all partitions that it leads (the field `led`). *Watched* partitions are the few for which
//! every report has details.

mod detail;
mod health;
mod node;

use std::collections::BTreeMap;

use minikafka_explain::{Bottleneck, WordedBottleneck, list_fetchers};
use minikafka_model::BrokerId;
use minikafka_report::PartitionQuery;
use minikafka_watch::{ControllerReport, Metadata, Partition, Report, majority, partition_key};
pub use node::{ObservedNode, Process};

use crate::acknowledged::LeaderLog;
use crate::view::{
    Cluster, FetcherRow, Node, PartitionRow, Quorum, Role, Severity, State, Timers, View, Window,
};

/// The latest report of each node, and the newest metadata among them.
#[derive(Debug, Default)]
pub struct Observed {
    pub nodes: BTreeMap<i32, ObservedNode>,
    pub metadata: Metadata,
    /// Increases whenever the metadata, a broker's overview or a node's topic defaults change. A view uses it
    /// to decide whether it can reuse the partition rows of the previous view.
    pub version: u64,
    /// The fetcher threads in the latest overviews, each with its follower.
    pub(crate) fetchers: Vec<(BrokerId, FetcherRow)>,
    pub(crate) bottlenecks: Vec<WordedBottleneck>,
}

impl Observed {
    /// Records the result of polling a node. After a failure, its previous report remains visible.
    pub fn update(&mut self, now: u64, id: i32, process: Option<Process>, result: Result<Report, String>) {
        let node = self.nodes.entry(id).or_default();
        node.process = process;
        let mut report = match result {
            Ok(report) => report,
            Err(error) => {
                node.error = Some(error);
                return;
            }
        };

        let of_broker = report.roles.broker.as_mut().and_then(|it| it.metadata.take());
        let of_controller = report.roles.controller.as_mut().and_then(|it| it.metadata.take());
        for metadata in of_broker.into_iter().chain(of_controller) {
            if metadata.offset > self.metadata.offset || metadata.cluster_id != self.metadata.cluster_id {
                self.metadata = metadata;
                self.version += 1;
            }
        }

        let has_overview = report.roles.broker.as_ref().is_some_and(|it| it.led.is_some());
        if has_overview {
            self.version += 1;
        }

        let defaults = node.topic_defaults();
        node.update(now, report);
        if node.topic_defaults() != defaults {
            self.version += 1;
        }
        if has_overview {
            self.update_fetchers(now);
        }
    }

    fn update_fetchers(&mut self, now: u64) {
        let responding = self.nodes.iter().filter(|(_, node)| node.responds(now));
        let reports = responding.filter_map(|(id, node)| Some((BrokerId(*id), node.fetchers.as_ref()?)));
        let (threads, bottlenecks) = list_fetchers(&reports.collect());
        self.fetchers = threads.iter().map(|thread| (thread.follower, thread.into())).collect();
        self.bottlenecks = bottlenecks.iter().map(Bottleneck::worded).collect();
    }

    /// Builds the view of the cluster at `now`, with details for the `watched` partitions.
    pub fn view(&self, now: u64, watched: &[PartitionQuery]) -> View {
        self.view_after(&mut View::default(), now, watched)
    }

    /// Like [`Observed::view`], but cheaper for a large cluster. If neither `version` nor the set of
    /// responding nodes has changed, it moves the partition rows out of `previous`, and rebuilds only those
    /// of watched partitions.
    pub fn view_after(&self, previous: &mut View, now: u64, watched: &[PartitionQuery]) -> View {
        let mut view = View { cluster: self.cluster(now), observers: self.observers(now), ..View::default() };
        view.nodes = self.nodes.keys().map(|&id| (id, self.node(now, id, &view.cluster))).collect();
        view.basis = (self.version, view.nodes.keys().copied().filter(|id| view.responds(*id)).collect());
        if view.basis == previous.basis && !previous.partitions.is_empty() {
            view.partitions = std::mem::take(&mut previous.partitions);
            let keys = watched.iter().map(|it| partition_key(&it.topic, it.partition));
            for key in keys.chain(previous.details.keys().cloned()) {
                let row = view.partitions.get(&key).map(|row| self.partition(&row.state, &view));
                view.partitions.extend(row);
            }
        } else {
            view.partitions = self.metadata.partitions.iter().map(|it| self.partition(it, &view)).collect();
        }

        view.details = watched.iter().filter_map(|it| detail::of(&self.nodes, &view, it, now)).collect();
        view.health = health::of(self, &view, now);
        view
    }

    /// The log of the watched partition `key`, if its leader has reported it in the current leader epoch.
    pub fn leader_log(&self, key: &str, now: u64) -> Option<LeaderLog> {
        let partition =
            self.metadata.partitions.iter().find(|it| partition_key(&it.topic, it.partition) == key)?;
        let leader = self.nodes.get(&partition.leader?).filter(|node| node.responds(now))?;
        let replica = detail::replica_diagnostics(leader, key)?;
        if replica.role != minikafka_report::Role::Leader || replica.leader_epoch?.0 != partition.leader_epoch
        {
            return None;
        }

        // The metadata has every election that the active controller had committed when it was polled.
        let active = self.cluster(now).quorum.active;
        Some(LeaderLog {
            leader_epoch: partition.leader_epoch,
            start: leader.broker()?.logs.get(key)?.log_start,
            high_watermark: replica.high_watermark?.0,
            end: replica.log_end?.0,
            requested_at_ms: leader.requested_at?,
            led_at_ms: active.and_then(|id| self.nodes[&id].requested_at),
        })
    }

    /// The controller report with the most recent knowledge of the voters: the one with the highest Raft
    /// term. Within a term, a controller that responds is preferred, and then the active one.
    fn best_informed_controller(&self, now: u64) -> Option<&ControllerReport> {
        let reports =
            self.nodes.values().rev().filter_map(|node| Some((node.controller()?, node.responds(now))));
        reports.max_by_key(|(it, responds)| (it.raft.term, *responds, it.raft.active)).map(|(it, _)| it)
    }

    /// The controllers that are not voters. Empty while no controller has reported the voters.
    fn observers(&self, now: u64) -> Vec<i32> {
        let voters = self.best_informed_controller(now).map(|it| &it.voter_ids).filter(|it| !it.is_empty());
        let controllers = self.nodes.iter().filter(|(_, node)| node.role != Role::Broker).map(|(id, _)| *id);
        controllers.filter(|id| voters.is_some_and(|it| !it.contains(id))).collect()
    }

    /// The cluster's timers and the state of its quorum.
    fn cluster(&self, now: u64) -> Cluster {
        let broker = self.nodes.values().find_map(ObservedNode::broker);
        let controller = self.best_informed_controller(now);
        let (heartbeat_ms, lag_ms) = broker.map_or((0, 0), |it| (it.heartbeat_ms, it.lag_ms));
        let (session_ms, election_ms) = controller.map_or((0, 0), |it| (it.session_ms, it.election_ms));
        let known_voters = self.nodes.values().filter(|node| node.role != Role::Broker).count();
        let voters = controller.map_or(known_voters, |it| it.voters);

        let responding = self.nodes.iter().filter(|(_, node)| node.responds(now));
        let rafts: Vec<_> =
            responding.filter_map(|(id, node)| Some((*id, &node.controller()?.raft))).collect();
        let observers = self.observers(now);
        let responding = rafts.iter().filter(|(id, _)| !observers.contains(id)).count();
        let needed = majority(voters);
        let term = rafts.iter().map(|(_, raft)| raft.term).max().unwrap_or(0);
        // A controller may still call itself active after it was replaced, or has lost its majority.
        let active = rafts.iter().find(|(_, raft)| raft.active && raft.term == term && responding >= needed);
        let rebalance_at_ms = active.and_then(|(id, _)| {
            let node = &self.nodes[id];
            Some(to_the_second(node.seen_at? + node.controller()?.rebalance_in_ms?))
        });
        Cluster {
            rebalance_at_ms,
            id: self.metadata.cluster_id.clone(),
            combined: self.nodes.values().any(|node| node.role == Role::Combined),
            timers: Timers { session_ms, heartbeat_ms, lag_ms, election_ms },
            fast_failover: self
                .nodes
                .values()
                .filter_map(ObservedNode::controller)
                .any(|it| it.fast_failover),
            quorum: Quorum { voters, responding, needed, active: active.map(|(id, _)| *id), term },
        }
    }

    /// Builds the row of node `id`.
    fn node(&self, now: u64, id: i32, cluster: &Cluster) -> Node {
        let node = &self.nodes[&id];
        let fenced = node.role != Role::Controller && !self.metadata.unfenced.contains(&id);
        let state = node.state(now, fenced);
        let mut faults = node.faults(now);
        faults.retain(|fault| fault.ends_at_ms >= now);
        let is_shown = |follower: BrokerId| follower.0 == id && node.responds(now);
        Node {
            rack: self.metadata.racks.get(&id).cloned(),
            id,
            role: node.role,
            state,
            pid: node.process.as_ref().and_then(Process::pid),
            exit: if let Some(Process::Exited(how)) = &node.process { Some(how.clone()) } else { None },
            returns_at_ms: node.returns_at.map(to_the_second),
            seen_at_ms: node.seen_at,
            reason: node.error.as_ref().or(node.report.not_ready.first()).cloned(),
            shortage: if state.responds() { node.shortage().map(str::to_owned) } else { None },
            removed: !state.responds() && self.is_removed(id, cluster),
            fenced,
            fenced_at_ms: if fenced { None } else { self.fencing_time(id, state, cluster) },
            leads: self.metadata.partitions.iter().filter(|it| it.leader == Some(id)).count(),
            raft: node.controller().map(|it| it.raft.clone()),
            fetchers: self.fetchers.iter().filter(|it| is_shown(it.0)).map(|(_, row)| row.clone()).collect(),
            fetchers_per_leader: node.fetchers.as_ref().map(|it| it.threads_per_leader),
            bottleneck: self.bottlenecks.iter().find(|it| is_shown(it.follower)).cloned(),
            faults,
        }
    }

    /// Whether node `id` has left the cluster: the active controller knows it neither as a broker nor as a
    /// voter, and it has no replicas. A node whose process runs is about to register, and so is not removed.
    fn is_removed(&self, id: i32, cluster: &Cluster) -> bool {
        let node = &self.nodes[&id];
        if node.role == Role::Controller || matches!(node.process, Some(Process::Running(_))) {
            return false;
        }
        let Some(active) = cluster.quorum.active.and_then(|id| self.nodes[&id].controller()) else {
            return false;
        };
        let Some(known) = &active.condition.diagnostics.controller else {
            return false;
        };

        let is_registered = known.brokers.iter().any(|broker| broker.id.0 == id);
        let has_replicas = || self.metadata.partitions.iter().any(|it| it.replicas.contains(&id));
        !is_registered && !active.voter_ids.contains(&id) && !has_replicas()
    }

    /// When the active controller will fence broker `id`. `None` unless the broker is overdue: it does not
    /// respond, or its last heartbeat is more than 1.5 intervals old.
    fn fencing_time(&self, id: i32, state: State, cluster: &Cluster) -> Option<Window> {
        let active = &self.nodes[&cluster.quorum.active?];
        let timers = cluster.timers;
        let &(_, session_left_ms) =
            active.controller()?.sessions_ms.iter().find(|(broker, _)| *broker == id)?;
        let overdue = !state.responds() || session_left_ms + timers.heartbeat_ms * 3 / 2 < timers.session_ms;
        let expiry = active.seen_at? + session_left_ms;
        overdue.then_some([expiry, expiry + timers.sweep_ms()])
    }

    /// Returns the partition with the settings that are in effect. Where the topic has no override, the
    /// metadata has the defaults of whichever node reported it. But the minimum ISR is decided by the
    /// leader's default, and unclean elections by the active controller's.
    fn with_effective_settings(&self, reported: &Partition, view: &View) -> Partition {
        let mut state = reported.clone();
        let overrides = &self.metadata.overrides;
        let node = |id: Option<i32>| self.nodes.get(&id.filter(|id| view.responds(*id))?);

        if !overrides.min_isr.contains(&state.topic)
            && let Some(leader) = node(reported.leader).and_then(ObservedNode::broker)
        {
            state.min_isr = leader.default_min_isr.min(state.replicas.len());
        }
        if !overrides.unclean.contains(&state.topic)
            && let Some(active) = node(view.cluster.quorum.active).and_then(ObservedNode::controller)
        {
            state.unclean = active.default_unclean;
        }
        state
    }

    /// Builds the row of a partition, and returns it with its key.
    fn partition(&self, reported: &Partition, view: &View) -> (String, PartitionRow) {
        let state = self.with_effective_settings(reported, view);
        let key = partition_key(&state.topic, state.partition);
        let leader = state.leader.and_then(|id| self.nodes.get(&id));
        let overview = leader.and_then(|node| node.led.get(&key));
        let is_late =
            |id: &i32| !view.responds(*id) || overview.is_some_and(|it| it.waiting_for.contains(id));
        let waiting_for: Vec<i32> = state.isr.iter().copied().filter(is_late).collect();

        let status = match state.leader {
            None => Severity::NoLeader,
            Some(leader) if !view.responds(leader) => Severity::LeaderSilent,
            _ if leader.is_some_and(|node| node.awaits_directory(&key)) => Severity::AwaitingDirectory,
            _ if !state.has_min_isr() => Severity::BelowMinIsr,
            _ if !waiting_for.is_empty() => Severity::Waiting,
            _ if state.isr.len() < state.replicas.len() => Severity::UnderReplicated,
            _ => Severity::Healthy,
        };

        // Prefer the offsets from the details of a watched partition, which arrive more often than overviews.
        let watched = leader.and_then(|node| detail::replica_diagnostics(node, &key));
        let watched = watched.and_then(|it| Some((it.log_end?.0, it.high_watermark?.0)));
        let (log_end, high_watermark) =
            watched.or(overview.map(|it| (it.log_end, it.high_watermark))).unzip();
        let growing = leader.is_some_and(|node| node.growing.contains(&key));
        (key, PartitionRow { state, log_end, high_watermark, waiting_for, status, growing })
    }
}

/// Rounds a time up, so that the delays of polls do not change it in every view.
fn to_the_second(time_ms: u64) -> u64 {
    time_ms.next_multiple_of(1000)
}
