//! The body of `/v1/explain`, and the JSON of the command.

use serde::Serialize;

use crate::explanation::Problem;
use crate::finding::Findings;
use crate::stability::Stability;

/// A complete answer of `explain`. `T` is the verdict on a write, a group or the nodes.
#[derive(Debug, Serialize)]
pub struct Response<T> {
    #[serde(flatten)]
    pub diagnosis: T,
    /// The partition of a write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    /// The faults in the cluster, whether or not they affect the subject.
    pub problems: Vec<Problem>,
    /// How far `read_committed` consumers of the partition can read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_committed: Option<Stability>,
    #[serde(flatten)]
    pub findings: Option<Findings>,
}
