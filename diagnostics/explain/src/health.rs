//! Defines a healthy cluster: every node serves and reports no problem, a controller is active, and every
//! replica is in sync.
//!
//! [`ClusterHealth::check`] is the only definition. A node evaluates it for `health`, `wait healthy` and
//! `explain --cluster`, and the lab for its status, its waits and the web UI.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_report::{NodeDiagnostics, NodeReport};

use crate::explanation::{Cause, Diagnosis};
use crate::problems::diagnose_cluster;
use crate::view::names;

/// The first reason for which a cluster is not healthy.
#[derive(Debug, thiserror::Error)]
pub enum Unhealthy {
    #[error("node {id} is not ready ({reason})")]
    Node { id: i32, reason: String },
    #[error("{}", describe_unready(.0))]
    Nodes(Vec<(i32, String)>),
    #[error("there is no active controller")]
    NoController,
    #[error("{0}")]
    Problem(String),
    #[error("{topic}-{index} has a replica that is not in sync; see `minikafka explain {topic} -p {index}`")]
    Partition { topic: String, index: i32 },
    #[error(
        "{topic}-{index} has a replica that is not in sync, because minikafka.replica.straggler.ms has held it out of \
         the ISR; see `minikafka explain {topic} -p {index}`"
    )]
    Straggler { topic: String, index: i32 },
}

/// Formats `nodes 2 and 3 are not ready (killed)`, or gives each node its own reason if they differ.
fn describe_unready(nodes: &[(i32, String)]) -> String {
    match nodes {
        [(_, reason), others @ ..] if others.iter().all(|(_, other)| other == reason) => {
            format!(
                "nodes {} are not ready ({reason})",
                names(&Vec::from_iter(nodes.iter().map(|(id, _)| id)))
            )
        }
        _ => {
            let described = Vec::from_iter(nodes.iter().map(|(id, reason)| format!("{id} ({reason})")));
            format!("nodes {} are not ready", names(&described))
        }
    }
}

/// The input of the cluster's health check.
#[derive(Debug)]
pub struct ClusterHealth<'a> {
    /// The id of a node that is down, starting or fenced, with the reason.
    pub unready_node: Option<(i32, &'a str)>,
    /// The ids and reasons of all further nodes that are not ready.
    pub other_unready_nodes: Vec<(i32, &'a str)>,
    pub has_active_controller: bool,
    /// What the nodes' diagnostics reveal, such as a full disk or lost heartbeats.
    pub problem: Option<String>,
    pub partitions: Vec<PartitionHealth<'a>>,
    /// The partitions whose ISR lacks a straggler, as `topic:index`.
    pub with_stragglers: BTreeSet<String>,
}

impl<'a> ClusterHealth<'a> {
    /// Combines the partitions in the metadata with each node's response to a query without a partition.
    pub fn of(reports: &[NodeReport], partitions: Vec<PartitionHealth<'a>>) -> Self {
        Self::diagnosed(&root_causes(reports, &partitions), reports, partitions)
    }

    /// Like [`ClusterHealth::of`], with the root causes already diagnosed.
    fn diagnosed(
        causes: &Diagnosis,
        reports: &[NodeReport],
        mut partitions: Vec<PartitionHealth<'a>>,
    ) -> Self {
        let nodes = || reports.iter().filter_map(|report| report.response.as_ref().ok());

        // The metadata may still list an ISR member that its own broker or its leader knows to be failing.
        let brokers = nodes().filter_map(|node| node.broker.as_ref());
        for failing in brokers.clone().map(|it| &it.service.failing_replicas).filter(|it| !it.is_empty()) {
            for partition in &mut partitions {
                let lagging = failing.get(&format!("{}:{}", partition.topic, partition.index));
                partition.in_sync = partition.in_sync.saturating_sub(lagging.map_or(0, Vec::len));
            }
        }

        // The map merges the two roles of a combined node, which have one id.
        let mut unready_nodes = BTreeMap::from_iter(nodes().filter_map(unready)).into_iter();
        ClusterHealth {
            unready_node: unready_nodes.next(),
            other_unready_nodes: unready_nodes.collect(),
            has_active_controller: nodes().filter_map(|node| node.controller.as_ref()).any(|it| it.active),
            problem: (causes.cause != Cause::Nothing).then(|| causes.text.clone()),
            partitions,
            with_stragglers: brokers.flat_map(|it| it.service.stragglers.keys().cloned()).collect(),
        }
    }

    /// Fails unless the cluster is healthy.
    pub fn check(&self) -> Result<(), Unhealthy> {
        if let Some((id, reason)) = self.unready_node {
            if self.other_unready_nodes.is_empty() {
                return Err(Unhealthy::Node { id, reason: reason.to_owned() });
            }
            let all = self.unready_node.iter().chain(&self.other_unready_nodes);
            return Err(Unhealthy::Nodes(all.map(|(id, reason)| (*id, (*reason).to_owned())).collect()));
        }
        if !self.has_active_controller {
            return Err(Unhealthy::NoController);
        }
        if let Some(problem) = &self.problem {
            return Err(Unhealthy::Problem(problem.clone()));
        }
        match self.partitions.iter().try_for_each(PartitionHealth::check) {
            Err(Unhealthy::Partition { topic, index })
                if self.with_stragglers.contains(&format!("{topic}:{index}")) =>
            {
                Err(Unhealthy::Straggler { topic, index })
            }
            result => result,
        }
    }
}

/// The input of a partition's health check.
#[derive(Debug)]
pub struct PartitionHealth<'a> {
    pub topic: &'a str,
    pub index: i32,
    pub has_leader: bool,
    pub replicas: usize,
    /// The size of the ISR, without the members that are known to lag.
    pub in_sync: usize,
}

impl PartitionHealth<'_> {
    /// Fails unless the partition has a leader and all its replicas are in sync.
    pub fn check(&self) -> Result<(), Unhealthy> {
        if self.has_leader && self.in_sync >= self.replicas {
            return Ok(());
        }
        Err(Unhealthy::Partition { topic: self.topic.to_owned(), index: self.index })
    }
}

/// Describes the cluster. The cause is [`Cause::Nothing`] only if it is healthy.
pub fn diagnose_health(reports: &[NodeReport], partitions: Vec<PartitionHealth<'_>>) -> Diagnosis {
    let causes = root_causes(reports, &partitions);
    let Err(unhealthy) = ClusterHealth::diagnosed(&causes, reports, partitions).check() else {
        return causes;
    };

    // A root cause says more than the fenced broker or the lagging replica that follows from it.
    let cause = match unhealthy {
        Unhealthy::Node { .. } | Unhealthy::Nodes(_) if causes.cause == Cause::Nothing => Cause::NodeNotReady,
        Unhealthy::Partition { .. } | Unhealthy::Straggler { .. } => Cause::ReplicaOutOfSync,
        Unhealthy::Node { .. } | Unhealthy::Nodes(_) | Unhealthy::NoController | Unhealthy::Problem(_) => {
            return causes;
        }
    };
    Diagnosis { cause, text: unhealthy.to_string(), ..causes }
}

fn root_causes(reports: &[NodeReport], partitions: &[PartitionHealth<'_>]) -> Diagnosis {
    let leaderless = partitions.iter().filter(|it| !it.has_leader);
    diagnose_cluster(reports, &Vec::from_iter(leaderless.map(|it| format!("{}-{}", it.topic, it.index))))
}

/// The id of a node that responds but does not serve, with the reason.
fn unready(node: &NodeDiagnostics) -> Option<(i32, &'static str)> {
    match (&node.broker, &node.controller) {
        (Some(broker), _) if let Some(reason) = broker.unready_reason() => Some((broker.id.0, reason)),
        (_, Some(controller)) if controller.quorum.stopping => Some((controller.id.0, "stopping")),
        _ => None,
    }
}
