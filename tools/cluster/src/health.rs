//! Defines a healthy cluster: every node serves, a controller is active, and every replica is in sync.
//!
//! Callers gather the facts, because they reach a cluster in different ways: through the lab's agents, through
//! the nodes' HTTP servers, or as a Kafka client.

/// The first reason for which a cluster is not healthy.
#[derive(Debug, thiserror::Error)]
pub enum Unhealthy {
    #[error("node {id} is not ready ({reason})")]
    Node { id: i32, reason: String },
    #[error("there is no active controller")]
    NoController,
    #[error("{topic}-{index} has a replica that is not in sync; see `minikafka explain {topic} -p {index}`")]
    Partition { topic: String, index: i32 },
}

/// What decides whether a cluster is healthy.
#[derive(Debug)]
pub struct ClusterHealth<'a> {
    /// The id of a node that is down, starting or fenced, with the reason.
    pub unready_node: Option<(i32, &'a str)>,
    pub has_active_controller: bool,
    pub partitions: Vec<PartitionHealth<'a>>,
}

impl ClusterHealth<'_> {
    /// Fails unless the cluster is healthy.
    pub fn check(&self) -> Result<(), Unhealthy> {
        if let Some((id, reason)) = self.unready_node {
            return Err(Unhealthy::Node { id, reason: reason.to_owned() });
        }
        if !self.has_active_controller {
            return Err(Unhealthy::NoController);
        }
        self.partitions.iter().try_for_each(PartitionHealth::check)
    }
}

/// What decides whether a partition is healthy.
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
