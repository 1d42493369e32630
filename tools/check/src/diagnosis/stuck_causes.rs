//! Suggests fixes for an application that has stopped making progress (a *stall*) for no provable reason.
//!
//! The candidates are chosen from the injected fault and the application's last requests, likeliest first.

use std::collections::BTreeMap;

use minikafka_model::ErrorCode;

use super::{Evidence, unproven};
use crate::observation::{Ending, Stall, Symptom};
use crate::report::Finding;
use crate::scenario::Scenario;
use crate::schedule::Interruption;

pub(crate) const OFFSET_GAPS: &str = "a transaction has left gaps in the offsets of the input";

/// The errors that tell a member to join its group again.
const MUST_REJOIN: [ErrorCode; 4] = [
    ErrorCode::RebalanceInProgress,
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedMemberEpoch,
];

const EXIT_ON_ERROR: &str =
    "exit when the consumer's thread or task ends with an error, so that the process is restarted";
const END_EACH_WAIT: &str = "give each wait a timeout, and resume paused partitions on every path";
const POLL_LESS: &str = "take fewer records in each poll, if a batch can outlast max.poll.interval.ms";
const WAIT_FOR_LOCK: &str =
    "raise --timeout if it waits for a lock or a lease of a killed instance to expire";
const ABORT: &str = "abort the transaction after a failed write or commit, and exit if the error is fatal";
const WATCHDOG: &str =
    "let a watchdog end the process when a transaction hangs, as librdkafka's can despite timeouts";
const RETRY_FIRST_CONNECTION: &str = "exit or try again when the first connection fails: after \
    run().catch(console.error) or the like, the process lives on without its client";
const ALLOW_GAPS: &str = "do not wait for consecutive offsets, because markers and aborted records are never \
    delivered; commit up to the lowest offset that was received and is unfinished";
const CONSUME_IN_LOOP: &str = "consume in a loop: a call such as Sarama's Consume returns without an error when \
    its session ends, as in each rebalance";
const RETURN_FROM_CALLBACK: &str = "let no handler or rebalance callback wait for work that cannot finish";
const RESET_ON_ASSIGNMENT: &str =
    "on each assignment, reset the partition's worker, its pause and its unfinished offsets";
const SERVE_NEW_PARTITIONS: &str =
    "set up workers and state for any assigned partition, not for a fixed number";
const RELEASE_AFTER_FAILURE: &str =
    "after a failed write, retry it or exit, and release what waits for it, such as a slot or a pause";
const RECONNECT: &str = "reconnect to the destination after a failure, and give its calls a timeout";

/// How a member came to be outside its group.
#[derive(Clone, Copy)]
enum Absence {
    Rebalanced,
    Left,
}

impl Evidence<'_> {
    /// Returns the finding for a stall. If something specific points to the cause, such as a member that
    /// never rejoined after a rebalance, it is added to the evidence and may replace the general candidates.
    /// The arms of the match are in order of precedence.
    pub(super) fn with_likely_causes(&self, stall: &Stall) -> Finding {
        let usual = self.by_symptom(stall);
        let (circumstance, candidates): (String, &[&str]) = match self.absence(stall) {
            _ if self.was_started_in_outage(stall) => (
                "it was started while all brokers were down".to_owned(),
                &[RETRY_FIRST_CONNECTION, EXIT_ON_ERROR],
            ),
            Some((group, Absence::Rebalanced)) => (
                format!("group {group} rebalanced, and the application never joined it again"),
                if self.has_transactions() {
                    &[CONSUME_IN_LOOP, ABORT, EXIT_ON_ERROR, WATCHDOG]
                } else {
                    &[CONSUME_IN_LOOP, RETURN_FROM_CALLBACK, EXIT_ON_ERROR]
                },
            ),
            _ if self.has_offset_gaps() => (OFFSET_GAPS.to_owned(), &[ALLOW_GAPS, EXIT_ON_ERROR]),
            Some((group, Absence::Left)) => {
                (format!("it left group {group}, and never joined it again"), usual.candidates)
            }
            None => return usual,
        };
        unproven(usual.mistake, format!("{circumstance}: {}", usual.evidence), candidates)
    }

    pub(crate) fn has_offset_gaps(&self) -> bool {
        self.scenario == Scenario::AbortedInput
    }

    fn has_transactions(&self) -> bool {
        !self.profile().targets.transactional_ids.is_empty()
    }

    /// The general finding for a stall, based only on its symptom and the fault.
    fn by_symptom(&self, stall: &Stall) -> Finding {
        let stuck = |candidates| unproven("stuck", stall.describe(self.options), candidates);
        match stall.symptom {
            Symptom::OnlyDeadLetters => stall.without_output(self.options),
            _ if self.has_transactions() => stuck(&[ABORT, EXIT_ON_ERROR, WATCHDOG]),
            Symptom::OutputEnded => stall.without_output(self.options),
            Symptom::InputWaits | Symptom::InnerTopicWaits(_) => stuck(self.by_fault(stall)),
        }
    }

    /// The candidate fixes for input that waits after this fault, likeliest first.
    fn by_fault(&self, stall: &Stall) -> &'static [&'static str] {
        use Scenario as S;
        let was_restarted = self.end_of_predecessor(stall).is_some();
        let has_rebalanced =
            self.scenario == S::Rebalance || self.interruption() == Some(Interruption::Rebalance);
        match self.scenario {
            S::PartitionsAdded => &[SERVE_NEW_PARTITIONS, EXIT_ON_ERROR, WAIT_FOR_LOCK],
            S::BrokerDownAtStart => &[RETRY_FIRST_CONNECTION, EXIT_ON_ERROR, WAIT_FOR_LOCK],
            S::Backlog => &[POLL_LESS, END_EACH_WAIT, EXIT_ON_ERROR, WAIT_FOR_LOCK],
            _ if was_restarted => &[WAIT_FOR_LOCK, EXIT_ON_ERROR, END_EACH_WAIT],
            _ if has_rebalanced => &[RESET_ON_ASSIGNMENT, END_EACH_WAIT, EXIT_ON_ERROR],
            S::DestinationFailed => &[RECONNECT, RELEASE_AFTER_FAILURE, EXIT_ON_ERROR],
            S::WriteRejected | S::WriteRetried | S::TooFewReplicas | S::Outage | S::FallbackRejected => {
                &[RELEASE_AFTER_FAILURE, EXIT_ON_ERROR, END_EACH_WAIT]
            }
            S::CoordinatorMoved | S::RollingRestart | S::ClusterOutage => {
                &[EXIT_ON_ERROR, CONSUME_IN_LOOP, END_EACH_WAIT]
            }
            _ => &[EXIT_ON_ERROR, END_EACH_WAIT, POLL_LESS],
        }
    }

    fn interruption(&self) -> Option<Interruption> {
        self.observation.steps.last()?.interruption
    }

    /// How the application's previous process (instance) ended. Returns `None` if the stuck instance is the
    /// first, or if the previous one ended before the last fault began.
    fn end_of_predecessor(&self, stall: &Stall) -> Option<Ending> {
        let run = self.observation;
        let predecessor = run.instance_at(stall.until_ms).checked_sub(1)?;
        let (ending, ended_ms) = run.instances[predecessor].end?;
        let began_ms = run.steps.last().map_or(0, |step| step.began_ms);
        (ended_ms >= began_ms).then_some(ending)
    }

    /// Whether the stuck instance was started while all brokers were down.
    ///
    /// The fault's script terminates the running instance and starts a second during the outage. If the
    /// second exits by itself, a third starts on the healed cluster. So the stuck instance is the second only
    /// if its predecessor was terminated.
    fn was_started_in_outage(&self, stall: &Stall) -> bool {
        self.interruption() == Some(Interruption::Start)
            && self.end_of_predecessor(stall) == Some(Ending::Terminated)
    }

    /// A group that the stuck instance has dropped out of, without an attempt to join it again.
    fn absence(&self, stall: &Stall) -> Option<(String, Absence)> {
        let run = self.observation;
        let mut requests = stall.earlier_requests(run);
        requests.retain(|request| run.instance_at(request.time_ms) == run.instance_at(stall.until_ms));

        let mut absences = BTreeMap::new();
        for request in requests {
            let Some(group) = request.group else { continue };
            // Only a request that joins a group has a rebalance timeout.
            let joins = request.rebalance_timeout_ms.is_some();
            let must_rejoin = MUST_REJOIN.iter().any(|code| request.error.as_deref() == Some(code.name()));
            if joins {
                absences.remove(&group);
            } else if request.leaves {
                absences.entry(group).or_insert(Absence::Left);
            } else if must_rejoin && request.fault.is_none() {
                absences.entry(group).or_insert(Absence::Rebalanced);
            }
        }
        absences.pop_first()
    }
}
