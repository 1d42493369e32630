//! Lets partitions go on without the previous directories of their replicas. See [`minikafka_watch::release`].

use minikafka_replication::ReleaseScope;
use minikafka_watch::release::ReleasedPartition;

use super::query_params::{Params, param};
use crate::explain::Explainer;

pub(super) fn release(broker: &Explainer, params: &Params) -> Result<Vec<ReleasedPartition>, String> {
    let scope = match param::<String>(params, "type")?.as_str() {
        "empty" => ReleaseScope::AllReplicasNew,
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
