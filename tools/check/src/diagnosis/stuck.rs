//! Describes and diagnoses a *stall*: the application has stopped making progress on a healthy cluster.

use minikafka_request_rules::LoggedRequest;

use super::{Evidence, finding, unproven};
use crate::observation::{Observation, Remark, Stall, Symptom};
use crate::options::Options;
use crate::profile::evictions;
use crate::report::{Finding, Stuck, seconds};
use crate::scenario::Scenario;
use crate::supervisor::MAX_FAILED_STARTS;

/// How many of the application's last requests the report shows.
const LAST_REQUESTS: usize = 6;

impl Stall {
    /// Describes the stall in one sentence: what waited, for how long, and whether a restart cures it.
    pub(crate) fn describe(&self, options: &Options) -> String {
        let Stall { waiting, crashes, .. } = self;
        let waited_in = |topic: &str| {
            let partitions: Vec<_> = self.partitions.iter().map(|index| format!("{topic}-{index}")).collect();
            format!("{waiting} records waited in {}", partitions.join(", "))
        };
        let input = match &self.symptom {
            Symptom::InputWaits if self.partitions.is_empty() => {
                format!("none of {waiting} new records was acknowledged")
            }
            Symptom::InputWaits => waited_in(&options.input),
            Symptom::InnerTopicWaits(topic) => waited_in(topic),
            Symptom::OutputEnded => format!("its output ended: none of the last {waiting} records arrived"),
            Symptom::OnlyDeadLetters => {
                "it went on making dead letters of records that the baseline delivered".to_owned()
            }
        };
        if *crashes >= MAX_FAILED_STARTS {
            return format!(
                "{input}, and the application exited {crashes} times; a restart does not cure it"
            );
        }
        let cure = if self.cured_by_restart { "cures" } else { "does not cure" };
        format!(
            "{input}, and nothing advanced for {} s on a healthy cluster; a restart {cure} it",
            self.duration.as_secs()
        )
    }

    /// The requests up to the moment at which the check gave up, oldest first.
    pub(super) fn earlier_requests(&self, run: &Observation) -> Vec<LoggedRequest> {
        let mut requests: Vec<_> =
            run.requests.iter().filter(|it| it.time_ms <= self.until_ms).cloned().collect();
        requests.sort_by_key(|it| it.time_ms);
        requests
    }

    /// The part of the report that describes the stall.
    pub(crate) fn details(&self, run: &Observation) -> Stuck {
        let describe = |request: &LoggedRequest| {
            let subject =
                request.group.as_ref().or(request.topics.first()).or(request.transactional_id.as_ref());
            let outcome =
                request.error.as_deref().unwrap_or(if request.executed { "ok" } else { "discarded" });
            format!(
                "{:.1} s before: {}{} at broker {}: {outcome}{}",
                seconds(self.until_ms - request.time_ms),
                request.api,
                subject.map(|it| format!(" {it}")).unwrap_or_default(),
                request.broker,
                if request.fault.is_some() { " (the fault)" } else { "" }
            )
        };
        let requests = self.earlier_requests(run);
        Stuck {
            waiting: self.waiting,
            stalled_ms: self.duration.as_millis() as u64,
            cured_by_restart: self.cured_by_restart,
            last_requests: requests[requests.len().saturating_sub(LAST_REQUESTS)..]
                .iter()
                .map(describe)
                .collect(),
        }
    }

    /// The finding for an application that goes on taking its input, but no longer delivers it.
    pub(crate) fn without_output(&self, options: &Options) -> Finding {
        let evidence = self.describe(options);
        if self.symptom == Symptom::OnlyDeadLetters {
            let candidates = &[
                "roll back or reconnect after a failed write, because the connection fails all later ones",
                "make dead letters only of bad records, and retry or exit when the destination fails",
            ];
            return unproven("only-dead-letters", evidence, candidates);
        }
        let candidates = &[
            "look in its output for what stopped or paused the writer at that moment",
            "exit when the thread or task that writes ends with an error, so that the process is restarted",
            "raise --timeout if it waits longer by design, as for a lease or a batch",
        ];
        unproven("output-ended", evidence, candidates)
    }
}

impl Evidence<'_> {
    /// Names the cause of a stall, or else its likely causes.
    pub(crate) fn stuck(&self, stall: &Stall) -> Finding {
        let evidence = stall.describe(self.options);
        let evictions =
            evictions(&stall.earlier_requests(self.observation)).max(evictions(&self.observation.requests));
        let is_evicted_repeatedly = evictions >= 2;

        if stall.has_expired_token {
            finding(
                "token-not-refreshed",
                format!("its token expired, and it asked for no new one: {evidence}"),
                "get the token in the client's callback instead of once at the start, and retry if that fails",
            )
        } else if is_evicted_repeatedly && self.scenario == Scenario::Backlog {
            finding(
                "poll-interval-exceeded",
                format!(
                    "it lost its partitions {evictions} times, each after max.poll.interval.ms without a commit: {evidence}"
                ),
                "take fewer records in each poll (max.poll.records), or raise max.poll.interval.ms",
            )
        } else if stall.crashes >= MAX_FAILED_STARTS {
            unproven(
                "crash-loop",
                evidence,
                &[
                    "handle the error that its output shows",
                    "remove locks and half-written files at the start",
                ],
            )
        } else {
            self.with_likely_causes(stall)
        }
    }

    /// The warning for an application that stops at a bad record. That loses nothing, and may be what its
    /// authors want.
    pub(crate) fn halted(&self, stall: &Stall) -> Finding {
        let remedy =
            "to go on instead, catch the error for each record, and send that record to a dead-letter topic";
        finding("halts-on-bad-input", stall.describe(self.options), remedy)
    }

    /// The warning for a producer application (`--feed`) that still refuses records on the healed cluster.
    pub(crate) fn keeps_refusing(&self) -> Option<Finding> {
        let evidence = format!(
            "the application still refused some of its feeds after {:?} (--drain) on a healthy cluster, and none in the baseline",
            self.options.drain
        );
        let candidates =
            &["replace the producer or exit when its errors persist; the application's output has them"];
        self.observation.keeps_refusing.then(|| unproven("keeps-refusing", evidence, candidates))
    }

    /// The warning for an application that did not start working while one broker was down.
    pub(crate) fn needs_broker(&self) -> Option<Finding> {
        let Remark::NeedsBroker { broker, waited, has_connected } = self.observation.remark? else {
            return None;
        };
        let evidence = format!(
            "the application did no work for {} s after a start without broker {broker}",
            waited.as_secs()
        );
        Some(if has_connected {
            let candidates = &[
                "give every client all bootstrap servers",
                "create no topic at the start that needs every broker",
            ];
            unproven("needs-every-broker", evidence, candidates)
        } else {
            finding(
                "single-bootstrap-server",
                format!("{evidence}, and tried no other broker"),
                "pass all addresses in bootstrap.servers, and go on to the next when one fails",
            )
        })
    }
}
