//! Explains the outcome of a write, the state of a consumer group, and the faults of a cluster.
//!
//! No single node has the full picture. The leader knows its log and its followers' progress, a follower
//! knows the state of its fetcher, and the controllers know broker liveness and whether they have a quorum.
//! Each node reports its state as [`Facts`], and [`diagnose`] combines the reports into an [`Explanation`].
//! The crate does no I/O and reads no clock.
//!
//! Causes are checked in the order of the produce path: rejections come before delays.

mod client_activity;
mod clients;
mod diagnose;
mod explanation;
mod facts;
mod group;
mod lagging;
mod problems;
mod question;
mod risks;
mod stability;
mod trace;
mod view;
mod worst_partition;

pub use client_activity::{
    BrokerClients, ClientActivity, ClientError, ClientIdentity, ClientList, ClientWarning, FailedWrites,
    ListedClient, Rates, merge_clients,
};
pub use diagnose::diagnose;
pub use explanation::{Cause, Diagnosis, Explanation, Outcome, Problem, Source};
pub use facts::{
    AutoCreation, BrokerFacts, BrokerLiveness, ControllerFacts, Facts, Fetching, FollowerFacts, IsrChange,
    Limits, Node, NodeReport, PartitionFacts, Recent, ReplicaFacts, Role, StreamFacts,
};
pub use group::{CoordinatorFacts, diagnose_group, offsets_question};
pub use problems::{diagnose_cluster, problems};
pub use question::{Acks, ProducerParams, Query, Question};
pub use risks::{quorum_risk, setting_risk};
pub use stability::{
    BlockingTransaction, CoordinatedTransaction, LoggedTransaction, Stability, StableOffsetFacts,
    TransactionFacts, TransactionStatus, diagnose_stability,
};
pub use trace::{Step, StepKind, Trace, TraceEntry, merge_trace};
pub use view::SLOW_APPEND_MS;
pub use worst_partition::{representative_partitions, severity, troubled_partitions};

// Earlier names, kept for compatibility.
#[doc(hidden)]
pub use self::{
    diagnose::diagnose as judge,
    facts::{BrokerLiveness as BrokerLife, NodeReport as Witness},
    question::ProducerParams as ProducerAsk,
    trace::{StepKind as What, Trace as Story, TraceEntry as Told, merge_trace as tell},
};
