//! Explains the outcome of a write, the state of a consumer group, and the faults of a cluster.
//!
//! No single node has the full picture. The leader knows its log and its followers' progress, a follower
//! knows the state of its fetcher, and the controllers know broker liveness and whether they have a quorum.
//! Each node reports its state as [`NodeDiagnostics`](minikafka_report::NodeDiagnostics), and [`diagnose`] combines the reports into a
//! [`Verdict`]. The crate does no I/O and reads no clock.
//!
//! The model has five parts:
//!
//! - A [`Cause`] has a stable code, and the texts that never change: a summary, an effect and a fix.
//! - A `Statement` is what was seen or predicted in one case, as data. `statement/` has an enum for each kind. That of
//!   a node's fault is the [`Problem`].
//! - A [`Verdict`] answers the question about one write, a group or the cluster, with a cause and statements. Its
//!   causes are checked in the order of the produce path: rejections come before delays.
//! - A `Finding` is a cause with its statements and a severity. [`evaluate`] checks the [`Evidence`] against rules for
//!   every step in a record's life, from the client's connection to the record's deletion.
//! - An [`Incident`] is a fault of nodes or links with the findings that follow from it.
//!
//! `wording/` puts all that into English and Chinese last, which gives the [`Findings`] of the JSON. `opening.rs`
//! decides what a person reads first, and a [`Complaint`] can select something else.
//!
//! What fails in every partition is computed from a [`Layout`], also for nodes that have not failed yet. An answer opens
//! with that [`Impact`].
//!
//! For a cluster whose nodes report nothing, [`observed`] derives the reports and the evidence from what a
//! client can see.

// The test in `rewording.rs` shares its scenarios with the integration tests, which use this name.
#[cfg(test)]
extern crate self as minikafka_explain;

mod addresses;
mod blame;
mod cause;
mod client_activity;
mod delay;
mod diagnose;
mod election;
mod evidence;
mod examined;
mod failed_writes;
mod fetchers;
mod finding;
mod findings;
mod group;
mod health;
mod hung_disk;
mod impact;
mod incident;
mod lagging;
mod log_history;
mod membership;
pub mod observed;
mod opening;
mod partition_evidence;
mod problems;
mod query;
mod refused_nodes;
mod refused_topics;
mod response;
#[cfg(test)]
mod rewording;
mod rules;
mod silence;
mod stability;
mod stage;
mod stalled_writes;
mod statement;
mod stream_times;
mod subject;
mod survey;
mod symptom;
mod text;
mod thread_times;
mod trace;
mod verdict;
mod view;
mod wording;
mod worst_partition;

pub use cause::Cause;
pub use client_activity::{ClientList, ClientWarning, ListedClient, merge_clients};
pub use delay::brief_delay;
pub use diagnose::diagnose;
pub use evidence::{AdvertisedAddress, BootstrapServer, Evidence, Gap, Watch};
pub use examined::{ExaminedPartition, examine};
pub use fetchers::{Bottleneck, FetcherList, ListedPartition, ListedThread, WordedBottleneck, list_fetchers};
pub use findings::{
    Findings, Incident, IncidentTranslation, NotChecked, Remark, Severity, Translation, WordedFinding,
};
pub use group::{diagnose_group, offsets_query};
pub use health::{ClusterHealth, PartitionHealth, Unhealthy, diagnose_health};
pub use impact::{
    Impact, ImpactEntry, ImpactReport, ImpactTable, ImpactTexts, Layout, NodeSelector, Placement,
    SelectionError, Settled, Survivors, Unseen, WriteFailure,
};
pub use incident::partitions_to_examine;
pub use log_history::{LogHistory, LogOffsets};
pub use partition_evidence::{PartitionEvidence, TopicEvidence};
pub use problems::{
    diagnose_cluster, internal_topic_problems, node_problems, problems, self_evident_problems,
};
pub use query::Query;
pub use response::Response;
pub use rules::{evaluate, positions_to_read};
pub use silence::{Heartbeats, heartbeats_of, is_heard_by_replica, is_silence_confirmed};
pub use stability::{Stability, diagnose_stability};
pub use stage::Stage;
pub use statement::{BlockingTransaction, Doubt, Problem, TransactionStatus, Unchecked};
pub use stream_times::{LeaderTimes, StreamTimes};
pub use subject::{AddressFailure, EvidenceKind, Product, Subject};
pub use survey::{RegisteredBroker, Survey};
pub use symptom::{Complaint, Suspect, Symptom};
pub use text::{Text, Wording, some_names};
pub use thread_times::{FetchSummary, ThreadState, ThreadTimes};
pub use trace::{BatchEnd, Trace, TraceEntry, merge_trace};
pub use verdict::{Outcome, Source, Verdict};
pub use view::SLOW_APPEND_MS;
pub use wording::catalog::FINDING_CODES;
pub use worst_partition::{representative_partitions, severity, troubled_partitions};

/// The client id of the `explain` command's own requests. Operators see it in their logs, and can give it a
/// quota.
///
/// A request with this id that an ACL denies makes no finding. The authorizer still logs the denial, so a
/// client that borrows the id cannot hide from that log.
pub const CLIENT_ID: &str = "minikafka-explain";

/// The client ids of the other commands, the lab and the web UI.
pub const OWN_CLIENTS: [&str; 3] = ["minikafka-cli", "minikafka-lab", "minikafka-ui"];
