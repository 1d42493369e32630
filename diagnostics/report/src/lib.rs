//! What nodes report about themselves, and the requests that ask for it.
//!
//! These are plain data, which travel between nodes as JSON, or which a node stores in its [`history`]. The rules that draw conclusions from them, and their
//! sentences, are in `minikafka_explain`.
//!
//! During a rolling upgrade, nodes of this release and of the previous one read each other's JSON. So a field keeps
//! its spelling, and a new one has a default until the next release.

mod catch_up;
mod client_activity;
mod client_evidence;
mod client_problems;
pub mod controller_contact;
mod disk_evidence;
mod events;
mod fetchers;
mod group;
pub mod history;
mod log_evidence;
mod metadata_progress;
mod node;
mod node_client;
pub mod node_name;
mod past_failures;
mod queries;
mod query;
pub mod release;
mod replica_history;
mod request;
mod stalled_writes;
mod time;
mod trace;
mod transactions;

pub use catch_up::{LagTrend, ReplicationThrottle};
pub use client_activity::{BrokerClients, ClientActivity, ClientError, ClientIdentity, Rates};
pub use client_evidence::{ClientEvidence, ClientRefusal, MissingTopic, Reading, RefusedClient};
pub use client_problems::{FailedWrites, ThrottledClient, Throttling};
pub use disk_evidence::{DiskEvidence, StrayDirectories, WaitingWork};
pub use events::{Change, Event, EventKind, EventsQuery, GapCause, HistoryGap, LabAction, NodeEvents};
pub use fetchers::{
    Activities, AppendRate, BrokerFetchers, ByteRate, FetcherThread, FollowerLag, ThreadFigures,
};
pub use group::CoordinatorDiagnostics;
pub use log_evidence::{
    CleanupSettings, CompactionSettings, IsrDepartures, LogEvidence, LogPosition, OffsetSample, RecordAges,
    Segments,
};
pub use metadata_progress::MetadataProgress;
pub use node::{
    AddressFault, AddressFaultKind, AutoCreation, AwaitedDirectories, BrokerDiagnostics, BrokerLiveness,
    ControllerDiagnostics, Fetching, FollowerDiagnostics, HungDisk, IsrChange, Limits, Node, NodeDiagnostics,
    NodeReport, PartitionDiagnostics, QuorumDiagnostics, QuorumWait, Recent, RefusalReason, RefusedNode,
    ReplicaDiagnostics, Role, ServiceDiagnostics, StopLease, StreamDiagnostics, StreamPace, WaitingDuplicate,
};
pub use node_client::{NoResponse, NodeClient, Reply, TracedSpan, encode, query_node};
pub use past_failures::{PastFailures, ReplicationSnapshot};
pub use queries::{BrokerQuery, CoordinatedGroups, LedLogs, LedTopic, RelayedQuery, Versioned};
pub use query::{Acks, DEFAULT_TIMEOUT_MS, PartitionQuery, ProducerParams};
pub use replica_history::{EpochSpan, LeaderGap, Loss, LossKind, ReplicaHistory, Truncation};
pub use request::{IdentityQuery, LeaseRequest, NodeCommand, NodeQuery, NodeRequest, StopAnnouncement};
pub use stalled_writes::{Stall, StalledWrites};
pub use time::{Elapsed, ms_between};
pub use trace::{Step, StepKind};
pub use transactions::{
    CoordinatedTransaction, LoggedTransaction, StableOffsetDiagnostics, TransactionDiagnostics,
};
