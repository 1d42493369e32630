//! Finds the stage that has lost a record, in an application with several stages.
//!
//! Such an application passes records through *inner topics*, which it both writes and consumes, as in
//! `input -> stage 1 -> inner topic -> stage 2 -> output`. If a lost record was stored in an inner topic, the
//! stage that consumes that topic is to blame. Retry topics are treated in the same way.

use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;

use super::advice::{
    ACKNOWLEDGE_AFTER_WRITE, CHECK_RESULTS, COMMIT_AFTER_WRITE, COMMIT_BY_HAND, COMMIT_WRITTEN_ON_REVOKE,
    FINISH_ON_REVOKE, FINISH_ON_SIGTERM, MARK_AFTER_WRITE, RESET_TO_EARLIEST, RETRY_OR_EXIT, SEEK_BACK,
    SET_ACKS_ALL,
};
use super::{Evidence, has_succeeded, unproven};
use crate::placement::OUTPUT_LEADER;
use crate::profile::{ACKS_ALL, has_api};
use crate::report::Finding;
use crate::scenario::Scenario;

impl Evidence<'_> {
    /// Whether a consumer could read what a request has written.
    fn is_stored(&self, write: &LoggedRequest) -> bool {
        let died_with_leader = self.scenario == Scenario::LeaderKilled
            && write.broker == OUTPUT_LEADER
            && write.acks != Some(ACKS_ALL);
        has_succeeded(write)
            && !died_with_leader
            && (write.transactional_id.is_none() || self.was_committed(write))
    }

    /// Whether the transaction of a write was committed, rather than aborted, fenced or left open.
    pub(super) fn was_committed(&self, write: &LoggedRequest) -> bool {
        let requests = self.observation.requests.iter().filter(|it| has_succeeded(it));
        let later = requests
            .filter(|it| it.transactional_id == write.transactional_id && it.time_ms >= write.time_ms);
        let ends = later.filter(|it| has_api(it, ApiKey::EndTxn) || has_api(it, ApiKey::InitProducerId));
        ends.min_by_key(|it| it.time_ms).is_some_and(|end| has_api(end, ApiKey::EndTxn) && !end.aborts)
    }

    /// Whether `topic` is an inner topic or a retry topic, and no write has stored the record in it.
    pub(super) fn has_missed_stage(&self, number: u32, topic: &String) -> bool {
        let routes = &self.observation.routes;
        let is_retry_topic = self.scenario == Scenario::FallbackRejected && !routes.usual.contains(topic);
        let is_read_again =
            routes.consumed.contains_key(topic) || self.profile().targets.read.contains(topic);
        (is_read_again || is_retry_topic)
            && !self.writes(number).iter().any(|write| write.topics.contains(topic) && self.is_stored(write))
    }

    /// Blames the consumer of an inner topic that the record had reached. Returns `None` if the first stage
    /// has lost the record. `write_outcome` describes its last write.
    ///
    /// The brokers' logs do not show which stage made a write, nor a record's offset in an inner topic, so no
    /// fix is proven.
    pub(super) fn lost_in_later_stage(
        &self,
        number: u32,
        write_outcome: &str,
        last_write: Option<&LoggedRequest>,
    ) -> Option<Finding> {
        let consumed = &self.observation.routes.consumed;
        let stored = self.writes(number).into_iter().rev().filter(|write| self.is_stored(write));
        let mut reached = stored.flat_map(|write| &write.topics);
        let Some(topic) =
            reached.find(|it| consumed.contains_key(*it) || self.profile().targets.read.contains(*it))
        else {
            return self.lost_without_trace(write_outcome);
        };
        let Some(groups) = consumed.get(topic) else {
            let evidence = format!(
                "{write_outcome}; it had reached {topic}, which the application reads without commits"
            );
            let candidates = &["use a group.id and commit after each write", RETRY_OR_EXIT];
            return Some(unproven("position-not-stored", evidence, candidates));
        };

        let groups = Vec::from_iter(groups.iter().map(String::as_str)).join(" and ");
        let evidence =
            format!("{write_outcome}; it had reached {topic}, where group {groups} committed past it");
        let was_rejected = last_write.is_some_and(|write| write.error.is_some());
        // A topic that the application does not write in the baseline is taken to be a retry topic.
        let is_retry_topic = !self.observation.routes.usual.contains(topic);
        let committed_in_rebalance = !self.observation.rebalances_ahead_ms.is_empty();
        // The three observations above take precedence. The injected fault decides only if none applies.
        let (mistake, candidates): (_, &[&str]) = match self.scenario {
            _ if is_retry_topic => (
                "commit-before-write",
                &[COMMIT_AFTER_WRITE, RETRY_OR_EXIT, "seek back to a record whose retry is not due yet"],
            ),
            _ if committed_in_rebalance => {
                ("dropped-in-rebalance", &[COMMIT_WRITTEN_ON_REVOKE, COMMIT_AFTER_WRITE])
            }
            _ if was_rejected => ("delivery-error-ignored", &[CHECK_RESULTS, SEEK_BACK, COMMIT_BY_HAND]),
            Scenario::DestinationFailed => {
                ("destination-error-ignored", &[RETRY_OR_EXIT, SEEK_BACK, COMMIT_BY_HAND])
            }
            Scenario::PartitionsAdded => ("reset-to-latest", &[RESET_TO_EARLIEST, FINISH_ON_SIGTERM]),
            Scenario::Rebalance => ("dropped-in-rebalance", &[FINISH_ON_REVOKE, COMMIT_BY_HAND]),
            Scenario::Sigterm => ("commit-on-exit", &[FINISH_ON_SIGTERM, COMMIT_AFTER_WRITE]),
            _ => ("commit-before-write", &[COMMIT_AFTER_WRITE, SEEK_BACK, MARK_AFTER_WRITE]),
        };
        Some(unproven(mistake, evidence, candidates))
    }

    /// Reports a loss that cannot be traced because the records of an inner topic have no ids. Such a topic
    /// may carry only the key of a row.
    fn lost_without_trace(&self, write_outcome: &str) -> Option<Finding> {
        let requests = &self.observation.requests;
        let has_ids =
            |topic: &String| requests.iter().any(|it| !it.records.is_empty() && it.topics.contains(topic));
        let mut inner =
            self.observation.routes.consumed.keys().filter(|it| self.observation.routes.usual.contains(*it));
        let topic = inner.find(|topic| !has_ids(topic))?;
        Some(unproven(
            "output-missing",
            format!(
                "{write_outcome}; the records of {topic} have no id, so the stage before or after it may have lost it"
            ),
            &[ACKNOWLEDGE_AFTER_WRITE, SET_ACKS_ALL, COMMIT_AFTER_WRITE, RETRY_OR_EXIT],
        ))
    }
}
