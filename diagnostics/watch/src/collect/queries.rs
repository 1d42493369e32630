//! The queries between nodes and their responses, which travel as JSON.
//!
//! A node recognises the kind of a query by its field names. It tries to parse the JSON as each kind that it
//! knows, with [`PartitionQuery`] last. If that fails too, as it does for a kind that a later version has
//! added, the node responds with an error.
//!
//! During an upgrade, a cluster runs several versions of minikafka. "Unknown up to 0.6.0" on a query means
//! that versions 0.6.0 and earlier refuse it. "Absent up to 0.6.0" on a field means that they do not send it.

use minikafka_explain::{
    AddressFault, CleanupSettings, ClientEvidence, DiskEvidence, FailedWrites, LogEvidence, LogPosition,
    Node, PartitionQuery, PastFailures, RefusedClient,
};
use minikafka_model::group_progress::GroupReports;
use serde::{Deserialize, Serialize};

/// The queries that only a broker serves.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BrokerQuery {
    /// Returns [`TransactionDiagnostics`](minikafka_explain::TransactionDiagnostics).
    Transactions(PartitionQuery),
    /// Returns [`CoordinatorDiagnostics`](minikafka_explain::CoordinatorDiagnostics).
    Group(String),
    /// Returns [`BrokerClients`](minikafka_explain::BrokerClients).
    ///
    /// The value is always true, and the broker ignores it. It keeps the JSON form `{"clients":true}`, which
    /// older nodes expect. A unit variant would be encoded as the string `"clients"`.
    Clients(bool),
    /// Returns [`CoordinatedGroups`] with the broker's groups. `group` selects one group, and `topic` selects
    /// those that read that topic.
    Groups { group: Option<String>, topic: Option<String> },
    /// Returns [`LedLogs`], of these topics or of all.
    Logs { topics: Option<Vec<String>>, with_segments: bool },
    /// Returns for each position the offset of the next record, or the last stable offset if there is no
    /// record. The entry is null if the broker could not find out.
    NextRecords(Vec<LogPosition>),
    /// Returns a [`ReleasedPartition`](crate::release::ReleasedPartition) for each of `partitions` whose
    /// leader is waiting for records that it may lack. Those records may be on a broker that is absent, or in
    /// the previous data directory of a replica that has come back with a new one.
    ///
    /// If `releases` is true, the leader also stops waiting, and goes on without those records. If it is
    /// false, the query changes nothing. Unknown up to 0.6.0.
    Waiting { partitions: Vec<(String, i32)>, releases: bool },
}

/// Asks a node to forward `query` to `relay_to`, which the asking node cannot reach, and to return the
/// response. Unknown up to 0.6.0.
#[derive(Debug, Serialize, Deserialize)]
pub struct RelayedQuery {
    pub relay_to: Node,
    pub query: String,
}

/// A node's state together with its version and failing addresses, which are absent up to 0.2.0.
#[derive(Debug, Serialize, Deserialize)]
pub struct Versioned<T> {
    /// The version of minikafka that the node runs, such as "0.6.0".
    pub release: Option<String>,
    /// The highest feature level that the node supports, or 0 if it did not say. Like Kafka's
    /// `metadata.version`, the cluster's level can be raised only to one that every node supports.
    #[serde(default)]
    pub max_level: u16,
    #[serde(default)]
    pub address_faults: Vec<AddressFault>,
    #[serde(flatten)]
    pub state: T,
}

/// The response to [`BrokerQuery::Groups`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CoordinatedGroups {
    pub reports: GroupReports,
    /// False if a coordinator is loading, or waits for its disk.
    pub is_complete: bool,
}

/// The logs that a broker leads, and what it knows about their clients and its disk.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct LedLogs {
    pub topics: Vec<LedTopic>,
    pub refused_clients: Vec<RefusedClient>,
    pub failed_writes: Vec<FailedWrites>,
    pub clients: Vec<ClientEvidence>,
    /// The state of the broker's disk. Absent up to 0.4.0, and those versions ignore it in a response.
    #[serde(default)]
    pub disk: Option<DiskEvidence>,
    /// See [`Evidence::topics_with_losses`](minikafka_explain::Evidence::topics_with_losses).
    /// Absent up to 0.5.0.
    #[serde(default)]
    pub topics_with_losses: Vec<String>,
    /// The past failures in the wanted topics and the offsets topic, including partitions that the broker no
    /// longer leads. Absent up to 0.6.0.
    #[serde(default)]
    pub past_failures: Vec<PastFailures>,
}

/// One topic of [`LedLogs`], with the logs of the partitions that the broker leads.
#[derive(Debug, Serialize, Deserialize)]
pub struct LedTopic {
    pub name: String,
    pub cleanup: CleanupSettings,
    pub logs: Vec<LogEvidence>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collect::encode;

    #[test]
    fn the_queries_of_earlier_releases_keep_their_form() {
        assert_eq!(encode(&BrokerQuery::Group("g".to_owned())), r#"{"group":"g"}"#);
        assert_eq!(encode(&BrokerQuery::Clients(true)), r#"{"clients":true}"#);
        let partition = PartitionQuery::new("t", 0);
        let expected = format!(r#"{{"transactions":{}}}"#, encode(&partition));
        assert!(serde_json::from_str::<BrokerQuery>(&encode(&partition)).is_err());
        assert_eq!(encode(&BrokerQuery::Transactions(partition)), expected);
    }

    #[test]
    fn the_logs_of_a_broker_that_reports_no_disk_are_read() {
        let older = r#"{"topics":[],"refused_clients":[],"failed_writes":[],"clients":[]}"#;
        assert_eq!(serde_json::from_str::<LedLogs>(older).expect("it is understood").disk, None);
    }
}
