//! Describes the controller quorum, and changes its voters.

use minikafka_model::{BrokerId, Uuid};
use minikafka_wire::add_raft_voter::{AddRaftVoterRequest, VoterListener};
use minikafka_wire::describe_quorum::{
    DescribeQuorumRequest, QuorumNode, QuorumPartition, QuorumTopic, ReplicaState,
};
use minikafka_wire::remove_raft_voter::RemoveRaftVoterRequest;

use super::handle::{Admin, RetryPolicy};
use crate::connection::Connection;
use crate::error::{BrokerError, Error};
use crate::metadata::node;

/// Kafka's name of the metadata log.
const METADATA_LOG: &str = "__cluster_metadata";

/// The state of the quorum as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct QuorumReplica {
    /// Its node id.
    pub id: BrokerId,
    /// The id of its metadata log directory, if that is known.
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
            describe(&connection, left).await
        })
        .await
    }

    /// Makes a running controller a voter (KIP-853). Apache Kafka needs its `endpoints`, and minikafka does not.
    ///
    /// # Errors
    /// The request fails or is rejected: with `UNSUPPORTED_VERSION` below `kraft.version` 1, with `DUPLICATE_VOTER`,
    /// or with `REQUEST_TIMED_OUT` until the controller has caught up and any other change is committed.
    pub async fn add_raft_voter(
        &self,
        id: BrokerId,
        directory: Uuid,
        endpoints: &[VoterEndpoint],
    ) -> Result<(), Error> {
        let listener = |it: &VoterEndpoint| VoterListener {
            name: it.listener.clone(),
            host: it.host.clone(),
            port: it.port,
        };
        self.any_broker("adding a voter", RetryPolicy::Mutating, |connection, left| async move {
            let request = AddRaftVoterRequest {
                cluster_id: None,
                timeout_ms: i32::try_from(left.as_millis()).unwrap_or(i32::MAX),
                voter_id: id.0,
                voter_directory_id: directory,
                listeners: endpoints.iter().map(listener).collect(),
                ack_when_committed: true,
            };
            let response = connection.call(&request, left).await?;
            BrokerError::check(response.error_code, response.error_message)
                .map_err(|error| Error::broker("the quorum", error))
        })
        .await
    }

    /// Removes a voter, which may be the active controller (KIP-853).
    ///
    /// # Errors
    /// The request fails or is rejected: with `UNSUPPORTED_VERSION` below `kraft.version` 1, with `VOTER_NOT_FOUND`,
    /// or with `INVALID_REQUEST` if the remaining voters have no working majority.
    pub async fn remove_raft_voter(&self, id: BrokerId, directory: Uuid) -> Result<(), Error> {
        self.any_broker("removing a voter", RetryPolicy::Mutating, |connection, left| async move {
            let request =
                RemoveRaftVoterRequest { cluster_id: None, voter_id: id.0, voter_directory_id: directory };
            let response = connection.call(&request, left).await?;
            BrokerError::check(response.error_code, response.error_message)
                .map_err(|error| Error::broker("the quorum", error))
        })
        .await
    }
}

/// Sends one DescribeQuorum for the metadata log, which has a single partition.
async fn describe(connection: &Connection, left: std::time::Duration) -> Result<QuorumDescription, Error> {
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
