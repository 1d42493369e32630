//! Lets partitions go on without the previous directories of their replicas. See [`minikafka_watch::release`].

use minikafka_explain::some_names;
use minikafka_model::TopicPartition;
use minikafka_replication::{Release, ReleaseScope};
use minikafka_watch::release::ReleasedPartition;

use super::query_params::{Params, param};
use crate::explain::Explainer;

pub(super) fn release(broker: &Explainer, params: &Params) -> Result<Vec<ReleasedPartition>, String> {
    let scope = match param::<String>(params, "type")?.as_str() {
        "empty" => ReleaseScope::AllReplicasNew,
        "unclean" => ReleaseScope::Any,
        _ => return Err("parameter 'type' must be empty or unclean".to_owned()),
    };
    let image = broker.metadata.image();
    let is_listed =
        |name: &str, item: &str| params.get(name).is_none_or(|list| list.split(',').any(|it| it == item));
    let is_selected = |at: TopicPartition| {
        image.topic_name(at.topic).is_some_and(|topic| is_listed("topics", topic))
            && is_listed("partitions", &at.partition.to_string())
    };

    let outcomes = broker.logs.release(&*broker.replicas, scope, is_selected);
    let described = outcomes.into_iter().filter_map(|(at, release)| {
        let is_retriable = matches!(release, Release::Unreported(_));
        let refusal = match release {
            Release::Released => None,
            Release::Unreported(brokers) => Some(format!(
                "its replica on broker {} has not reported, and may have records; start that broker",
                some_names(&brokers)
            )),
            Release::OutOfScope(new) => Some(format!(
                "only {} are on new data directories; `--type unclean` goes on with the most complete replica",
                new.names()
            )),
        };
        let topic = image.topic_name(at.topic)?.to_string();
        Some(ReleasedPartition { topic, partition: at.partition.0, refusal, is_retriable })
    });
    Ok(described.collect())
}
