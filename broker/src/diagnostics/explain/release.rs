//! Lets this broker's leaders stop waiting for missing records.
//!
//! A leader whose log may lack committed records waits for the brokers or previous data directories that may
//! still have them. To *release* a partition is to end that wait.

use minikafka_explain::some_names;
use minikafka_model::TopicPartition;
use minikafka_replication::{Release, ReleaseScope};
use minikafka_report::release::ReleasedPartition;

use super::Explainer;

impl Explainer {
    /// Releases the selected partitions as far as `scope` allows, and returns the outcome for each partition
    /// that was waiting. `is_selected` takes a topic and a partition index.
    pub(crate) fn release(
        &self,
        scope: ReleaseScope,
        is_selected: impl Fn(&str, i32) -> bool,
    ) -> Vec<ReleasedPartition> {
        let image = self.metadata.image();
        let is_selected = |at: TopicPartition| {
            image.topic_name(at.topic).is_some_and(|topic| is_selected(topic, at.partition.0))
        };

        let outcomes = self.logs.release(&*self.replicas, scope, is_selected);
        let described = outcomes.into_iter().filter_map(|(at, release)| {
            Some(ReleasedPartition {
                topic: image.topic_name(at.topic)?.to_string(),
                partition: at.partition.0,
                is_retriable: matches!(release, Release::Unreported(_)),
                refusal: refusal(release),
            })
        });
        described.collect()
    }
}

/// Tells the operator why a partition was not released, and what to do. Returns `None` if it was released.
fn refusal(release: Release) -> Option<String> {
    match release {
        Release::Released => None,
        Release::Waiting => Some(
            "it waits for brokers or data directories that may have its records (see `minikafka explain`); to go on \
             without them, name it in the election"
                .to_owned(),
        ),
        Release::Damaged => Some(
            "its leader takes no writes, because its log is damaged or incomplete, and no election replaces a leader \
             that runs; see `minikafka explain`"
                .to_owned(),
        ),
        Release::Unreported(brokers) => Some(format!(
            "its replica on broker {} has not reported, and may have records; start that broker, or go on without \
             it by `--type unclean`",
            some_names(&brokers)
        )),
        Release::OutOfScope(new) => Some(format!(
            "only the logs of {} are in other data directories; `--type unclean` goes on with the most complete replica",
            new.names()
        )),
    }
}
