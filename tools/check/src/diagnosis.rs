//! Names the mistake behind lost, duplicated and reordered records, from the brokers' request logs.

use minikafka_request_rules::{LoggedRequest, RuleAction};

use crate::options::Options;
use crate::profile::{Profile, is_commit};
use crate::report::Finding;
use crate::scenario::Scenario;
use crate::trial::Judgement;

const COMMIT_AFTER_WRITE: &str = "commit an offset only after the write of its record has succeeded, and turn off \
    automatic commits or store offsets by hand";
const USE_TRANSACTIONS: &str =
    "write and commit in one transaction (transactional.id and sendOffsetsToTransaction)";

pub(crate) struct Evidence<'a> {
    pub(crate) options: &'a Options,
    pub(crate) scenario: Option<Scenario>,
    pub(crate) judgement: &'a Judgement,
    pub(crate) requests: &'a [LoggedRequest],
}

fn finding(mistake: &'static str, evidence: String, remedy: &'static str) -> Finding {
    Finding { mistake, evidence, remedy }
}

pub(crate) fn token_not_refreshed(options: &Options) -> Finding {
    let evidence = format!(
        "the application stopped processing when its token expired, and did not ask for a new one within {:?} \
         (--timeout)",
        options.timeout
    );
    let remedy =
        "get the token in the client's callback instead of once at the start, and retry if that fails";
    finding("token-not-refreshed", evidence, remedy)
}

impl Evidence<'_> {
    fn profile(&self) -> &Profile {
        &self.judgement.profile
    }

    /// The writes that contained a record, oldest first.
    fn writes(&self, number: u32) -> Vec<&LoggedRequest> {
        let mut writes: Vec<_> = self.requests.iter().filter(|it| it.records.contains(&number)).collect();
        writes.sort_by_key(|it| it.time_ms);
        writes
    }

    fn record(&self, number: u32) -> String {
        match self.judgement.history.position(number) {
            Some((partition, offset)) => {
                format!("record {number} (offset {offset} of {}-{partition})", self.options.input)
            }
            None => format!("record {number}"),
        }
    }

    /// The first successful commit beyond a record, in words and with its time.
    fn commit(&self, number: u32) -> (String, Option<u64>) {
        let (partition, offset) =
            self.judgement.history.position(number).expect("a lost record was acknowledged");
        let commits = self
            .requests
            .iter()
            .filter(|it| is_commit(it, self.options) && it.executed && it.error.is_none());
        let beyond = commits.filter_map(|request| {
            let mut offsets = request.commits.iter().filter(|it| it.topic == self.options.input);
            Some((request, offsets.find(|it| it.partition == partition && it.offset > offset.0)?.offset))
        });
        match beyond.min_by_key(|(request, _)| request.time_ms) {
            Some((request, offset)) => {
                let group = request.group.as_deref().unwrap_or_default();
                (format!("group {group} committed offset {offset}"), Some(request.time_ms))
            }
            None => {
                (format!("the application committed offset {}", self.judgement.committed[&partition]), None)
            }
        }
    }

    /// Returns `None` if the cluster acknowledged the record with `acks=all`, so that the fault is not the
    /// application's.
    pub(crate) fn lost(&self, number: u32) -> Option<Finding> {
        let (record, (commit, committed_ms), writes) =
            (self.record(number), self.commit(number), self.writes(number));
        let (history, usual) = (&self.judgement.history, &self.profile().destinations);
        let lacks_it = |topic: &String| self.is_sink(topic) && !history.is_in(number, topic);
        let writes: Vec<_> = writes.into_iter().filter(|it| it.topics.iter().any(lacks_it)).collect();
        let record = match usual.iter().find(|it| history.is_output(number) && !history.is_in(number, it)) {
            Some(name) if name.is_empty() => format!("{record} for the results"),
            Some(topic) => format!("{record} for {topic}"),
            None => record,
        };
        let unacknowledged = |evidence| {
            finding("acks-0", evidence, "set acks=all, and check delivery results before committing")
        };
        let Some(last) = writes.last() else {
            // A broker does not read the writes that follow a failed one on its connection.
            if self.profile().acks.contains(&0) {
                return Some(unacknowledged(format!(
                    "{commit}, but {record} never reached a broker, which a producer with acks=0 cannot notice"
                )));
            }
            if self.scenario == Some(Scenario::Throttled) {
                return Some(finding(
                    "backpressure-ignored",
                    format!("{commit}, but {record} was dropped while the producer was throttled"),
                    "wait when the producer's buffer is full, and treat a delivery timeout as a failed write",
                ));
            }
            let evidence = format!("{commit}, but {record} was never written");
            return Some(finding("commit-before-write", evidence, COMMIT_AFTER_WRITE));
        };
        let is_early = committed_ms.is_some_and(|at| at < last.time_ms + last.took_ms);
        Some(match (&last.error, last.acks) {
            (_, Some(0)) => {
                let evidence = format!("{record} was sent with acks=0 and not stored, and {commit}");
                unacknowledged(evidence)
            }
            _ if last.transactional_id.is_some() && self.profile().plain_commits => finding(
                "offsets-outside-transaction",
                format!("{commit} outside the transaction of {record}, which was aborted"),
                "commit offsets only with sendOffsetsToTransaction, and turn off automatic commits",
            ),
            _ if last.transactional_id.is_some() => finding(
                "no-rewind-after-abort",
                format!(
                    "the transaction of {record} was aborted, the record was not written again, and {commit}"
                ),
                "after an abort, seek back to the committed offsets or restart",
            ),
            (Some(error), _) => finding(
                "delivery-error-ignored",
                format!(
                    "{commit} {} the write of {record} was rejected with {error}",
                    if is_early { "although" } else { "after" }
                ),
                "check delivery results before committing",
            ),
            (None, _) if !last.executed => {
                let evidence =
                    format!("{commit} while the write of {record} was in flight, and the application died");
                finding("commit-before-write", evidence, COMMIT_AFTER_WRITE)
            }
            (None, Some(1)) => finding(
                "acks-1",
                format!(
                    "broker {} alone acknowledged {record} (acks=1) and then failed, and {commit}",
                    last.broker
                ),
                "set acks=all",
            ),
            (None, _) => return None,
        })
    }

    fn is_sink(&self, topic: &String) -> bool {
        self.options.outputs.contains(topic) || self.options.dead_letters.contains(topic)
    }

    pub(crate) fn duplicated(&self, number: u32) -> Finding {
        let (profile, writes) = (self.profile(), self.writes(number));
        let twice = format!(
            "{} is in the output {} times",
            self.record(number),
            self.judgement.history.copies(number)
        );
        let lost_response = writes.iter().any(|it| it.fault == Some(RuleAction::LoseResponse));
        if profile.written.is_empty() {
            let remedy = "make the write idempotent, for example with an upsert by id";
            finding(
                "results-not-idempotent",
                format!("{twice}: it was read again before its offset was committed"),
                remedy,
            )
        } else if lost_response && !profile.idempotent {
            let evidence =
                format!("{twice}: the response to its write was lost, and the retry was stored too");
            finding(
                "not-idempotent",
                evidence,
                "set enable.idempotence=true, and use transactions for exactly-once",
            )
        } else if !profile.transactional {
            finding(
                "no-transaction",
                format!("{twice}: it was written again, and neither write was in a transaction"),
                USE_TRANSACTIONS,
            )
        } else if profile.plain_commits {
            finding(
                "offsets-outside-transaction",
                format!("{twice}: its transaction committed, but its offset is committed separately"),
                "commit offsets only with sendOffsetsToTransaction, and turn off automatic commits",
            )
        } else if self.scenario == Some(Scenario::Zombie) {
            finding(
                "zombie-not-fenced",
                format!(
                    "{twice}: the paused instance committed its transaction after another had taken over"
                ),
                "pass the consumer's own group metadata to sendOffsetsToTransaction",
            )
        } else {
            finding(
                "processed-twice",
                format!("{twice}, in transactions that all committed"),
                "commit the offset after the last record of each transaction, and do not repeat one whose commit may have succeeded",
            )
        }
    }

    /// The record of the same key that awaited its retry when `number` was first written, which may be `number`
    /// itself. Of two records that have changed places, the history can report either.
    fn retried_around(&self, number: u32) -> Option<u32> {
        let history = &self.judgement.history;
        let written_ms = self.writes(number).first()?.time_ms;
        let mut same_key = (0..=number).rev().filter(|it| history.key(*it) == history.key(number));
        same_key.find(|it| match self.writes(*it)[..] {
            [first, .., last] => {
                first.error.is_some() && (first.time_ms..=last.time_ms).contains(&written_ms)
            }
            _ => false,
        })
    }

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
        finding(
            "out-of-order",
            format!("{record} is out of order among the records of its key, or on another partition"),
            "keep the input's key, process each key in order, and after a failed write go back instead of resending it",
        )
    }

    pub(crate) fn aborted(&self, number: u32) -> Finding {
        let evidence = format!(
            "record {number} is in the output, although its transaction in {} was aborted",
            self.options.input
        );
        finding("read-uncommitted", evidence, "set isolation.level=read_committed")
    }
}
