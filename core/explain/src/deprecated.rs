//! Deprecated aliases for the public names of earlier releases.
//!
//! Enums, traits, tuple structs and functions are re-exported, because an alias could not replace them in
//! every use.

#[deprecated(note = "renamed to `BrokerDiagnostics`")]
pub type BrokerFacts = crate::BrokerDiagnostics;
#[deprecated(note = "renamed to `ControllerDiagnostics`")]
pub type ControllerFacts = crate::ControllerDiagnostics;
#[deprecated(note = "renamed to `CoordinatorDiagnostics`")]
pub type CoordinatorFacts = crate::CoordinatorDiagnostics;
#[deprecated(note = "renamed to `FollowerDiagnostics`")]
pub type FollowerFacts = crate::FollowerDiagnostics;
#[deprecated(note = "renamed to `PartitionDiagnostics`")]
pub type PartitionFacts = crate::PartitionDiagnostics;
#[deprecated(note = "renamed to `ReplicaDiagnostics`")]
pub type ReplicaFacts = crate::ReplicaDiagnostics;
#[deprecated(note = "renamed to `StableOffsetDiagnostics`")]
pub type StableOffsetFacts = crate::StableOffsetDiagnostics;
#[deprecated(note = "renamed to `StreamDiagnostics`")]
pub type StreamFacts = crate::StreamDiagnostics;
#[deprecated(note = "renamed to `TransactionDiagnostics`")]
pub type TransactionFacts = crate::TransactionDiagnostics;
#[deprecated(note = "renamed to `NodeDiagnostics`")]
pub type Facts = crate::NodeDiagnostics;
#[deprecated(note = "renamed to `PartitionQuery`")]
pub type Question = crate::PartitionQuery;
#[deprecated(note = "renamed to `BrokerLiveness`")]
pub type BrokerLife = crate::BrokerLiveness;
#[deprecated(note = "renamed to `NodeReport`")]
pub type Witness = crate::NodeReport;
#[deprecated(note = "renamed to `ProducerParams`")]
pub type ProducerAsk = crate::ProducerParams;
#[deprecated(note = "renamed to `StepKind`")]
pub use crate::StepKind as What;
#[deprecated(note = "renamed to `Trace`")]
pub type Story = crate::Trace;
#[deprecated(note = "renamed to `TraceEntry`")]
pub type Told = crate::TraceEntry;
#[deprecated(note = "renamed to `diagnose`")]
pub use crate::diagnose as judge;
#[deprecated(note = "renamed to `merge_trace`")]
pub use crate::merge_trace as tell;
#[deprecated(note = "renamed to `offsets_query`")]
pub use crate::offsets_query as offsets_question;
