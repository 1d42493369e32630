//! Describes the controller quorum and its replication progress.

use minikafka_model::{BrokerId, Uuid};
use minikafka_wire::describe_quorum::{
    DescribeQuorumRequest, QuorumNode, QuorumPartition, QuorumTopic, ReplicaState,
};

use super::handle::{Admin, RetryPolicy};
use crate::connection::Connection;
use crate::error::{BrokerError, Error};
use crate::metadata::node;

/// Kafka's name of the metadata log.
const METADATA_LOG: &str = "__cluster_metadata";

/// The state of the quorum as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The active controller.
    pub leader: Option<BrokerId>,
    /// The leader's epoch (Raft term).
    pub leader_epoch: i32,
    /// The end offset of the committed metadata.
    pub high_watermark: i64,
    /// Controllers with a vote.
    pub voters: Vec<QuorumReplica>,
    /// Brokers, and controllers without a vote.
    pub observers: Vec<QuorumReplica>,
    /// The voters' listeners, if reported.
    pub endpoints: Vec<VoterEndpoint>,
}

/// A voter or observer of the quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReplica {
    /// Its node id.
    pub id: BrokerId,
    /// Its log directory, if it is known.
    pub directory: Option<Uuid>,
    /// Its log end offset.
    pub log_end_offset: Option<i64>,
    /// When it last fetched, in milliseconds since 1970.
    pub last_fetch: Option<i64>,
    /// When it was last caught up, in milliseconds since 1970.
    pub last_caught_up: Option<i64>,
}

/// One listener of a voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterEndpoint {
    /// Its node id.
    pub id: BrokerId,
    /// Name of the listener.
    pub listener: String,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl QuorumReplica {
    fn from_wire(found: &ReplicaState) -> QuorumReplica {
        let known = |number: i64| (number >= 0).then_some(number);
        QuorumReplica {
            id: BrokerId(found.replica_id),
            directory: (found.replica_directory_id != Uuid::ZERO).then_some(found.replica_directory_id),
            log_end_offset: known(found.log_end_offset),
            last_fetch: known(found.last_fetch_timestamp),
            last_caught_up: known(found.last_caught_up_timestamp),
        }
    }
}

fn endpoints(nodes: Vec<QuorumNode>) -> Vec<VoterEndpoint> {
    let listeners = nodes.into_iter().flat_map(|node| {
        let id = BrokerId(node.node_id);
        node.listeners.into_iter().map(move |listener| VoterEndpoint {
            id,
            listener: listener.name,
            host: listener.host,
            port: listener.port,
        })
    });
    listeners.collect()
}

impl Admin {
    /// Describes the controller quorum.
    ///
    /// # Errors
    /// The request fails or is rejected. It times out if there is no active controller.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, Error> {
        self.any_broker("describing the quorum", RetryPolicy::ReadOnly, |connection, left| async move {
            request(&connection, left).await
        })
        .await
    }
}

async fn request(connection: &Connection, left: std::time::Duration) -> Result<QuorumDescription, Error> {
    let partitions = vec![QuorumPartition { partition_index: 0 }];
    let topics = vec![QuorumTopic { topic_name: METADATA_LOG.to_owned(), partitions }];
    let response = connection.call(&DescribeQuorumRequest { topics }, left).await?;
    let refused = |error| Error::broker("the quorum", error);
    BrokerError::check(response.error_code, response.error_message).map_err(refused)?;
    let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let state = found.ok_or_else(|| Error::Protocol {
        address: connection.address().clone(),
        reason: "the response omits the metadata log".to_owned(),
    })?;
    BrokerError::check(state.error_code, state.error_message).map_err(refused)?;
    Ok(QuorumDescription {
        leader: node(state.leader_id),
        leader_epoch: state.leader_epoch,
        high_watermark: state.high_watermark,
        voters: state.current_voters.iter().map(QuorumReplica::from_wire).collect(),
        observers: state.observers.iter().map(QuorumReplica::from_wire).collect(),
        endpoints: endpoints(response.nodes),
    })
}
