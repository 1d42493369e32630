//! The query with which the operator lets partitions go on without the previous directories of their replicas.
//!
//! Each broker decides for the partitions that it leads. The parameters are `type`, which is `empty` or `unclean` as in
//! `minikafka leader elect`, and optionally `topics` and `partitions`, each a list with commas.

use serde::{Deserialize, Serialize};

pub const ROUTE: &str = "release";

/// One partition that waited for directories. The response is a list of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedPartition {
    pub topic: String,
    pub partition: i32,
    /// Why it still waits, if it does.
    pub refusal: Option<String>,
    /// Whether a follower has yet to report, so that the same query may succeed soon.
    pub is_retriable: bool,
}
