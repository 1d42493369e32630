//! The query with which the operator *releases* waiting partitions.
//!
//! A partition can wait because replicas have come back on new data directories, and their previous
//! directories may have records that no other replica has. A release lets it go on without those directories.
//!
//! Each broker decides for the partitions that it leads. The parameters are `type`, which is `empty` or
//! `unclean` as in `minikafka leader elect`, and optionally `topics` and `partitions`, each a comma-separated
//! list.

use serde::{Deserialize, Serialize};

/// The name of the query's route.
pub const ROUTE: &str = "release";

/// The result for one partition that was waiting. The response is a list of these.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedPartition {
    pub topic: String,
    pub partition: i32,
    /// Why the partition still waits, or `None` if it does not.
    pub refusal: Option<String>,
    /// Whether a follower has yet to report, so that the same query may succeed soon.
    pub is_retriable: bool,
}
