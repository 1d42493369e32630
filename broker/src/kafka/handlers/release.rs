//! The `release` diagnostic query (see `diagnostics.rs`). If the replicas of a partition have come back on
//! new data directories, the partition waits for the previous directories, which may hold records that no
//! replica has now. With this query, the operator lets the partition continue without those directories. See
//! [`minikafka_report::release`].

use minikafka_replication::ReleaseScope;
use minikafka_report::release::ReleasedPartition;

use super::query_params::{Params, param};
use crate::diagnostics::explain::Explainer;

/// Releases the waiting partitions within the scope that `type` names. The optional parameters `topics` and
/// `partitions` are comma-separated lists that narrow the selection.
pub(super) fn release(broker: &Explainer, params: &Params) -> Result<Vec<ReleasedPartition>, String> {
    let scope = match param::<String>(params, "type")?.as_str() {
        "empty" => ReleaseScope::AllDisplaced,
        "unclean" => ReleaseScope::Any,
        _ => return Err("parameter 'type' must be empty or unclean".to_owned()),
    };
    let is_listed =
        |name: &str, item: &str| params.get(name).is_none_or(|list| list.split(',').any(|it| it == item));
    let is_selected = |topic: &str, partition: i32| {
        is_listed("topics", topic) && is_listed("partitions", &partition.to_string())
    };
    Ok(broker.release(scope, is_selected))
}
