//! Counts the partitions with records in one response, for the figures of its thread.

use minikafka_explain::FetchSummary;
use minikafka_model::TopicPartition;

#[derive(Debug, Default)]
pub(super) struct ReceivedPartitions {
    count: u64,
    /// The latest partition, and whether the leader has more of its records. Those may follow in the next message.
    latest: Option<(TopicPartition, bool)>,
    /// Whether the leader has more records of a partition before that.
    is_earlier_partial: bool,
}

impl ReceivedPartitions {
    /// Adds records of a partition. With `is_partial`, they end before the leader's log does.
    pub(super) fn add(&mut self, partition: TopicPartition, is_partial: bool) {
        match self.latest.replace((partition, is_partial)) {
            Some((previous, _)) if previous == partition => {}
            previous => {
                self.count += 1;
                self.is_earlier_partial |= previous.is_some_and(|(_, was_partial)| was_partial);
            }
        }
    }

    pub(super) fn summary(self, is_throttled: bool) -> FetchSummary {
        let is_partial = self.is_earlier_partial || self.latest.is_some_and(|(_, is_partial)| is_partial);
        FetchSummary { partitions: self.count, is_partial, is_throttled }
    }
}
