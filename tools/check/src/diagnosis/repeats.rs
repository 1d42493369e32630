//! Diagnoses records that are duplicated, out of order, or in the output although they were aborted.

use minikafka_request_rules::RuleAction;

use super::{Evidence, finding, unproven};
use crate::profile::Tracking;
use crate::report::Finding;
use crate::scenario::Scenario;

const USE_TRANSACTIONS: &str =
    "write and commit in one transaction (transactional.id and sendOffsetsToTransaction)";

impl Evidence<'_> {
    /// Describes a duplicate, as in "record 7 is in the output 3 times". It names the usual number of copies
    /// too, if that is more than one.
    fn describe_copies(&self, number: u32) -> String {
        let copies = format!(
            "{} is in the output {} times",
            self.record(number),
            self.observation.history.copies(number)
        );
        match self.reference.expected(number).map(|it| it.copies()) {
            Some(usual @ 2..) => format!("{copies} instead of {usual}"),
            _ => copies,
        }
    }

    /// Names the mistake that has duplicated record `number`. The first explanation that fits wins.
    pub(crate) fn duplicated(&self, number: u32) -> Finding {
        let profile = self.profile();
        let copies = self.describe_copies(number);
        let lost_response = self.writes(number).iter().any(|it| it.fault == Some(RuleAction::LoseResponse));
        // The application has several stages if it consumes a topic that it writes itself.
        let has_stages = !self.observation.routes.consumed.is_empty();
        let writes_no_topic = profile.written.is_empty();

        if writes_no_topic {
            let evidence = if has_stages {
                copies
            } else {
                format!("{copies}: it was read again before its offset was committed")
            };
            let remedy = "make the write idempotent, for example with an upsert by id";
            finding("results-not-idempotent", evidence, remedy)
        } else if lost_response && !profile.idempotent {
            let evidence =
                format!("{copies}: the response to its write was lost, and the retry was stored too");
            finding(
                "not-idempotent",
                evidence,
                "set enable.idempotence=true, and use transactions for exactly-once",
            )
        } else if has_stages && profile.transactional {
            let candidates = &[
                "let every stage write and commit in one transaction",
                "read each inner topic with isolation.level=read_committed",
            ];
            unproven("processed-twice", copies, candidates)
        } else if !has_stages && matches!(profile.tracking, Tracking::Acknowledgements | Tracking::ShareGroup)
        {
            let candidates = &[
                "set enable.idempotence=true, and leave retries to the client",
                "promise at-least-once, and let the readers drop repeated ids",
            ];
            unproven("written-twice", copies, candidates)
        } else if !profile.transactional {
            finding(
                "no-transaction",
                format!("{copies}: it was written again, and neither write was in a transaction"),
                USE_TRANSACTIONS,
            )
        } else if profile.plain_commits {
            finding(
                "offsets-outside-transaction",
                format!("{copies}: its transaction committed, but its offset is committed separately"),
                "commit offsets only with sendOffsetsToTransaction, and turn off automatic commits",
            )
        } else if self.scenario == Scenario::Zombie {
            finding(
                "zombie-not-fenced",
                format!(
                    "{copies}: the paused instance committed its transaction after another had taken over"
                ),
                "pass the consumer's own group metadata to sendOffsetsToTransaction",
            )
        } else {
            unproven(
                "processed-twice",
                format!("{copies}, in transactions that all committed"),
                &[
                    "commit the offset after the last record of each transaction",
                    "do not repeat a transaction whose commit may have succeeded",
                ],
            )
        }
    }

    /// Finds a record with the same key whose first write had failed and was waiting for its retry when
    /// record `number` was first written.
    ///
    /// The result may be `number` itself, because when two records swap places, the history may report either
    /// of them as reordered.
    fn retried_around(&self, number: u32) -> Option<u32> {
        let history = &self.observation.history;
        let written_ms = self.writes(number).first()?.time_ms;
        let mut same_key = (0..=number).rev().filter(|it| history.key(*it) == history.key(number));
        same_key.find(|it| match self.writes(*it)[..] {
            [first, .., last] => {
                first.error.is_some() && (first.time_ms..=last.time_ms).contains(&written_ms)
            }
            _ => false,
        })
    }

    /// Names the mistake that has put record `number` out of its key's order.
    pub(crate) fn reordered(&self, number: u32) -> Finding {
        if !self.profile().idempotent
            && let Some(retried) = self.retried_around(number)
        {
            let record = self.record(retried);
            let evidence =
                format!("the write of {record} was retried, and later records of its key overtook it");
            return finding("retry-reorders", evidence, "set enable.idempotence=true");
        }
        let record = self.record(number);
        unproven(
            "out-of-order",
            format!("{record} is out of order among the records of its key, or on another partition"),
            &[
                "keep the input's key",
                "process the records of each key one after another",
                "after a failed write, go back instead of resending it",
            ],
        )
    }

    /// The finding for a record of an aborted input transaction that has reached the output.
    pub(crate) fn aborted(&self, number: u32) -> Finding {
        let evidence = format!(
            "record {number} is in the output, although its transaction in {} was aborted",
            self.options.input
        );
        finding("read-uncommitted", evidence, "set isolation.level=read_committed")
    }
}
