//! The requests that share the gRPC method `Witness.Facts`. They travel as JSON, whose field names tell the kinds
//! apart, and that form must stay as it is for rolling upgrades.

use minikafka_model::{BrokerId, ControllerId};
use serde::{Deserialize, Serialize};

use crate::events::EventsQuery;
use crate::node::StopLease;
use crate::queries::{BrokerQuery, RelayedQuery};
use crate::query::PartitionQuery;

/// A request from one node to another.
#[derive(Debug)]
pub enum NodeRequest {
    /// Asks who the node is. It is the first request on every connection, and open to other clusters.
    Identity,
    /// Asks the node to forward a request.
    Relay(RelayedQuery),
    /// Asks for the node's state, and changes nothing.
    Query(NodeQuery),
    /// Changes the node's state.
    Command(NodeCommand),
}

#[derive(Debug)]
pub enum NodeQuery {
    /// Returns [`Versioned`](crate::Versioned) [`NodeDiagnostics`](crate::NodeDiagnostics).
    State(PartitionQuery),
    Broker(BrokerQuery),
    /// Returns [`NodeEvents`](crate::NodeEvents).
    Events(EventsQuery),
}

#[derive(Debug)]
pub enum NodeCommand {
    /// For a broker. Returns whether the stop should wait for one of its stragglers.
    AnnounceStop(StopAnnouncement),
    /// For a broker: these partitions stop waiting, and **go on without the records that they may lack**. Returns a
    /// [`ReleasedPartition`](crate::release::ReleasedPartition) for each one that was waiting.
    Release(Vec<(String, i32)>),
    /// For a controller. Returns whether the lease is granted.
    TakeLease(LeaseRequest),
}

/// The JSON of [`NodeRequest::Identity`].
#[derive(Debug, Serialize, Deserialize)]
pub struct IdentityQuery {
    pub identity: bool,
}

/// Tells a broker that `stopping_broker` is about to stop.
///
/// With `minikafka.replica.straggler.ms`, a leader keeps slow followers (*stragglers*) out of its ISRs for a
/// while. After this announcement it lets them return, because the stop may need them. The response says
/// whether the stop should wait for such a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopAnnouncement {
    pub stopping_broker: BrokerId,
}

/// Asks a controller for a lease, after a verdict that the stop is safe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRequest {
    pub stop_lease: StopLease,
    /// The controller that was active for the verdict.
    pub grantor: ControllerId,
    /// The leases that the grantor had at that time, which the verdict has taken into account.
    pub considered: Vec<StopLease>,
}

/// The forms on the wire. No two have the same required fields.
#[derive(Deserialize)]
#[serde(untagged, expecting = "the node does not know this kind of request")]
enum Form {
    State(PartitionQuery),
    Broker(BrokerQuery),
    Identity(#[expect(dead_code, reason = "only its field's name counts")] IdentityQuery),
    Relay(RelayedQuery),
    AnnounceStop(StopAnnouncement),
    TakeLease(LeaseRequest),
    Events(EventsQuery),
}

impl NodeRequest {
    /// # Errors
    /// The JSON is malformed, or is a kind of request that a later release has added.
    pub fn parse(json: &str) -> serde_json::Result<NodeRequest> {
        Ok(match serde_json::from_str(json)? {
            Form::Identity(_) => NodeRequest::Identity,
            Form::Relay(relayed) => NodeRequest::Relay(relayed),
            Form::AnnounceStop(stop) => NodeRequest::Command(NodeCommand::AnnounceStop(stop)),
            Form::TakeLease(lease) => NodeRequest::Command(NodeCommand::TakeLease(lease)),
            Form::Broker(BrokerQuery::Waiting { partitions, releases: true }) => {
                NodeRequest::Command(NodeCommand::Release(partitions))
            }
            Form::Broker(query) => NodeRequest::Query(NodeQuery::Broker(query)),
            Form::Events(query) => NodeRequest::Query(NodeQuery::Events(query)),
            Form::State(query) => NodeRequest::Query(NodeQuery::State(query)),
        })
    }
}

// The requests are spelt out as the previous release sends them, so that renaming a field fails a test.
#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> NodeRequest {
        NodeRequest::parse(json).expect(json)
    }

    #[test]
    fn only_a_request_that_changes_state_is_a_command() {
        let waiting = |releases| format!(r#"{{"waiting":{{"partitions":[["t",0]],"releases":{releases}}}}}"#);
        assert!(matches!(parse(&waiting(false)), NodeRequest::Query(NodeQuery::Broker(_))));
        assert!(
            matches!(parse(&waiting(true)), NodeRequest::Command(NodeCommand::Release(it)) if it.len() == 1)
        );
        assert!(matches!(
            parse(r#"{"stopping_broker":2}"#),
            NodeRequest::Command(NodeCommand::AnnounceStop(_))
        ));
        let lease = r#"{"stop_lease":{"node":1,"incarnation":7},"grantor":3,"considered":[]}"#;
        assert!(matches!(parse(lease), NodeRequest::Command(NodeCommand::TakeLease(_))));
    }

    #[test]
    fn the_queries_keep_their_form() {
        let state = r#"{"topic":"t","partition":0,"acks":"All","timeout_ms":5,"size":null,"producer":{}}"#;
        assert!(matches!(parse(state), NodeRequest::Query(NodeQuery::State(_))));
        assert!(matches!(parse(r#"{"identity":true}"#), NodeRequest::Identity));
        assert!(matches!(parse(r#"{"relay_to":{"broker":1},"query":"{}"}"#), NodeRequest::Relay(_)));
        for json in [
            r#"{"group":"g"}"#,
            r#"{"clients":true}"#,
            r#"{"groups":{"group":null,"topic":"t"}}"#,
            r#"{"logs":{"topics":null,"with_segments":true}}"#,
            r#"{"next_records":[{"topic":"t","partition":0,"offset":1}]}"#,
            &format!(r#"{{"transactions":{state}}}"#),
        ] {
            assert!(matches!(parse(json), NodeRequest::Query(NodeQuery::Broker(_))), "{json}");
        }
        assert!(NodeRequest::parse(r#"{"of_a_later_release":1}"#).is_err());
    }
}
