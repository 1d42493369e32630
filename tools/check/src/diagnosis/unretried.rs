//! Recognises a lost record whose write the client library should have retried. The application may then
//! never have seen an error.

use minikafka_model::ErrorCode;
use minikafka_request_rules::LoggedRequest;

use super::advice::SEND_EACH_PARTITION_ALONE;
use super::{Evidence, ended_ms, has_succeeded, unproven};
use crate::observation::Ending;
use crate::report::Finding;

/// The errors of Produce that Kafka's clients retry, as far as the check's faults cause them.
const RETRIABLE: [ErrorCode; 6] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::RequestTimedOut,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
];
const SUSPICION: &str = "the error is retriable, but the record was never sent again, so the client library may \
    have dropped it";
const AFTER_LEADER_MOVE: &[&str] = &[
    SEND_EACH_PARTITION_ALONE,
    "turn on the producer's retries",
    "if the library does report the error, wait for each result before committing or acknowledging",
];

impl Evidence<'_> {
    /// Adds a suspicion of the client library to `finding`, if the last of the record's `writes` failed with
    /// a retriable error and was not retried. The mistake keeps its name, because `--accept` may refer to it.
    pub(super) fn suspect_client_library(
        &self,
        finding: Finding,
        writes: &[&LoggedRequest],
        summary: &str,
    ) -> Finding {
        let Some(last) = writes.last() else { return finding };
        let failed_with = |code: ErrorCode| last.error.as_deref() == Some(code.name());
        if !RETRIABLE.into_iter().any(failed_with) || !self.could_have_retried(last) {
            return finding;
        }

        let has_leader_moved = failed_with(ErrorCode::NotLeaderOrFollower) && last.fault.is_none();
        let was_sent_once = writes.len() == 1;
        if has_leader_moved {
            unproven(finding.mistake, format!("{summary}; {SUSPICION}"), AFTER_LEADER_MOVE)
        } else if was_sent_once {
            Finding { evidence: format!("{}; {SUSPICION}", finding.evidence), ..finding }
        } else {
            finding
        }
    }

    /// Whether the instance that sent `refused` went on writing, and neither a kill nor an abort explains the
    /// missing retry.
    fn could_have_retried(&self, refused: &LoggedRequest) -> bool {
        let run = self.observation;
        let instance = run.instance_at(refused.time_ms);
        let end = run.instances.get(instance).and_then(|it| it.end);
        let was_killed = matches!(end, Some((Ending::Killed, _)));
        let was_aborted = refused.transactional_id.is_some() && !self.was_committed(refused);

        let mut stored = run.requests.iter().filter(|it| it.acks.is_some() && has_succeeded(it));
        let went_on = stored
            .any(|write| write.time_ms > ended_ms(refused) && run.instance_at(write.time_ms) == instance);
        went_on && !was_killed && !was_aborted
    }
}
