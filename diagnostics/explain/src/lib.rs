//! Explains the outcome of a write, the state of a consumer group, and the faults of a cluster.
//!
//! No single node has the full picture. The leader knows its log and its followers' progress, a follower
//! knows the state of its fetcher, and the controllers know broker liveness and whether they have a quorum.
//! Each node reports its state as [`NodeDiagnostics`], and [`diagnose`] combines the reports into an
//! [`Explanation`]. The crate does no I/O and reads no clock.
//!
//! Causes are checked in the order of the produce path: rejections come before delays.
//!
//! An explanation is one piece of the [`Evidence`] about a topic, a group or the cluster. [`evaluate`] checks
//! the evidence against rules for every step in a record's life, from the client's connection to the record's
//! deletion, and returns [`Findings`]. `incident/` links them to the faults that cause them, and describes
//! each fault once as an [`Incident`]. `opening.rs` decides what a person reads first, and a [`Complaint`]
//! can select something else.
//!
//! For a cluster whose nodes report nothing, [`observed`] derives the reports and the evidence from what a
//! client can see.

mod addresses;
mod catalog;
mod catch_up;
mod client_activity;
mod client_problems;
mod clients;
mod delay;
mod diagnose;
mod disk_evidence;
mod election;
mod evidence;
mod explanation;
mod finding;
mod group;
mod health;
mod hung_disk;
mod incident;
mod lagging;
mod log_evidence;
mod log_history;
pub mod observed;
mod opening;
mod past_failures;
mod problems;
mod query;
mod refused_nodes;
mod refused_topics;
mod report;
mod response;
mod risks;
mod rules;
mod silence;
mod stability;
mod stage;
mod stalled_writes;
mod stream_times;
mod symptom;
mod text;
mod time;
mod trace;
mod view;
mod worst_partition;

pub use catalog::FINDING_CODES;
pub use catch_up::{LagTrend, ReplicationThrottle};
pub use client_activity::{
    BrokerClients, ClientActivity, ClientError, ClientIdentity, ClientList, ClientWarning, ListedClient,
    Rates, merge_clients,
};
pub use client_problems::{FailedWrites, ThrottledClient, Throttling};
pub use delay::brief_delay;
pub use diagnose::diagnose;
pub use disk_evidence::{DiskEvidence, StrayDirectories, WaitingWork};
pub use election::Election;
pub use evidence::{
    AddressFailure, AdvertisedAddress, ClientEvidence, ClientRefusal, Evidence, EvidenceKind, Gap,
    LogPosition, MissingTopic, PartitionEvidence, Reading, RefusedClient, Subject, SubjectVerdict,
    TopicEvidence, Watch,
};
pub use explanation::{Cause, Diagnosis, Explanation, Outcome, Problem, Source};
pub use finding::{Finding, Findings, NotChecked, Remark, Severity, Translation};
pub use group::{CoordinatorDiagnostics, diagnose_group, offsets_query};
pub use health::{ClusterHealth, PartitionHealth, Unhealthy, diagnose_health};
pub use incident::{ExaminedPartition, Incident, RegisteredBroker, Survey, examine, partitions_to_examine};
pub use log_evidence::{
    CleanupSettings, CompactionSettings, IsrDepartures, LogEvidence, OffsetSample, RecordAges, Segments,
};
pub use log_history::{LogHistory, LogOffsets};
pub use past_failures::{PastFailures, ReplicationSnapshot};
pub use problems::{diagnose_cluster, internal_topic_problems, node_problems, problems};
pub use query::{Acks, PartitionQuery, ProducerParams, Query};
pub use report::{
    AddressFault, AddressFaultKind, AutoCreation, AwaitedDirectories, BrokerDiagnostics, BrokerLiveness,
    ControllerDiagnostics, Fetching, FollowerDiagnostics, HungDisk, IsrChange, Limits, Node, NodeDiagnostics,
    NodeReport, PartitionDiagnostics, QuorumDiagnostics, Recent, RefusalReason, RefusedNode,
    ReplicaDiagnostics, Role, ServiceDiagnostics, StopLease, StreamDiagnostics, StreamPace, WaitingDuplicate,
};
pub use response::Response;
pub use risks::{quorum_risk, setting_risk};
pub use rules::{evaluate, positions_to_read};
pub use silence::{Heartbeats, heartbeats_of, is_silence_confirmed};
pub use stability::{
    BlockingTransaction, CoordinatedTransaction, LoggedTransaction, Stability, StableOffsetDiagnostics,
    TransactionDiagnostics, TransactionStatus, diagnose_stability,
};
pub use stage::Stage;
pub use stalled_writes::{Stall, StalledWrites};
pub use stream_times::StreamTimes;
pub use symptom::{Complaint, Suspect, Symptom};
pub use time::Elapsed;
pub use trace::{Step, StepKind, Trace, TraceEntry, merge_trace};
pub use view::{SLOW_APPEND_MS, some_names};
pub use worst_partition::{representative_partitions, severity, troubled_partitions};

/// The client id of the `explain` command's own requests. Operators see it in their logs, and can give it a
/// quota.
///
/// A request with this id that an ACL denies makes no finding. The authorizer still logs the denial, so a
/// client that borrows the id cannot hide from that log.
pub const CLIENT_ID: &str = "minikafka-explain";
