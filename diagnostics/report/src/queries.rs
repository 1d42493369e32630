//! The diagnostic queries that only brokers serve, relayed queries, and their responses.

use minikafka_model::group_progress::GroupReports;
use serde::{Deserialize, Serialize};

use crate::client_evidence::{ClientEvidence, RefusedClient};
use crate::client_problems::FailedWrites;
use crate::disk_evidence::DiskEvidence;
use crate::events::GapCause;
use crate::log_evidence::{CleanupSettings, LogEvidence, LogPosition};
use crate::node::{AddressFault, Node};
use crate::past_failures::PastFailures;
use crate::query::PartitionQuery;
use crate::replica_history::ReplicaHistory;

/// The queries that only a broker serves.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BrokerQuery {
    /// Returns [`TransactionDiagnostics`](crate::TransactionDiagnostics).
    Transactions(PartitionQuery),
    /// Returns [`CoordinatorDiagnostics`](crate::CoordinatorDiagnostics).
    Group(String),
    /// Returns [`BrokerClients`](crate::BrokerClients).
    ///
    /// Release 0.8.0 requires the value `true`. This one ignores it, and accepts `null` too.
    Clients(Option<bool>),
    /// Returns [`BrokerFetchers`](crate::BrokerFetchers).
    Fetchers,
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
    /// With `releases`, this is no query but [`NodeCommand::Release`](crate::NodeCommand::Release).
    Waiting { partitions: Vec<(String, i32)>, releases: bool },
}

/// Asks a node to forward `query` to `relay_to`, which the asking node cannot reach, and to return the
/// response.
#[derive(Debug, Serialize, Deserialize)]
pub struct RelayedQuery {
    pub relay_to: Node,
    pub query: String,
}

/// A node's state together with its version and failing addresses.
#[derive(Debug, Serialize, Deserialize)]
pub struct Versioned<T> {
    /// The version of minikafka that the node runs, such as "0.8.0".
    pub release: String,
    /// The highest feature level that the node supports. Like Kafka's
    /// `metadata.version`, the cluster's level can be raised only to one that every node supports.
    pub max_level: u16,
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
    /// The state of the broker's disk.
    pub disk: Option<DiskEvidence>,
    /// The topics that the broker knows to have lost committed records, or that may have. Release 0.8.0
    /// requires the field. This one reads only `histories`.
    #[serde(default)]
    pub topics_with_losses: Vec<String>,
    /// What has happened to the broker's replicas of the wanted topics, whether or not it leads them.
    pub histories: Vec<ReplicaHistory>,
    /// The past failures in the wanted topics and the offsets topic, including partitions that the broker no
    /// longer leads.
    pub past_failures: Vec<PastFailures>,
    /// How long ago each gap in those two memories has ended. `None` from release 0.8.0, which forgets them when it stops.
    pub gaps: Option<Vec<(u64, GapCause)>>,
}

/// One topic of [`LedLogs`], with the logs of the partitions that the broker leads.
#[derive(Debug, Serialize, Deserialize)]
pub struct LedTopic {
    pub name: String,
    pub cleanup: CleanupSettings,
    pub logs: Vec<LogEvidence>,
}
