//! Explains why a topic that a broker creates by itself does not appear.

use minikafka_model::ErrorCode;
use minikafka_model::group::OFFSETS_TOPIC;

use crate::explanation::{Cause, Problem, Verdict};
use crate::view::ClusterView;

impl ClusterView<'_> {
    /// Why the creation of this topic has just been refused, if it has.
    pub(crate) fn refusal_of(&self, topic: &str) -> Option<&str> {
        self.brokers.values().find_map(|broker| broker.refused_topics.get(topic)).map(String::as_str)
    }

    /// Detects a write to a topic whose automatic creation has just been refused.
    pub(crate) fn topic_refused(&self) -> Option<Verdict> {
        let topic = &self.query.topic;
        let text =
            format!("Topic {topic} does not exist, and cannot be created. {}", self.refusal_of(topic)?);
        Some(Verdict::refused(Cause::Unknown, ErrorCode::UnknownTopicOrPartition, text))
    }

    /// One problem for each coordinator topic whose creation has just been refused.
    pub(crate) fn internal_topic_problems(&self) -> Vec<Problem> {
        let topics = [
            (OFFSETS_TOPIC, "Groups", Cause::OffsetsTopicMissing),
            ("__transaction_state", "Transactions", Cause::TransactionTopicMissing),
        ];
        let problem = |(topic, users, cause)| {
            let reason = self.refusal_of(topic)?;
            let text = format!("{users} have no coordinator, because {topic} cannot be created. {reason}");
            Some(Problem { cause, node: None, text })
        };
        topics.into_iter().filter_map(problem).collect()
    }
}
