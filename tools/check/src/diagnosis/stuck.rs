//! Why an application has stopped advancing.

use minikafka_request_rules::LoggedRequest;

use super::{Evidence, finding, unproven};
use crate::observation::{Remark, Stall};
use crate::profile::evictions;
use crate::report::{Finding, Stuck, seconds};
use crate::scenario::Scenario;
use crate::supervisor::MAX_FAILED_STARTS;

const LAST_REQUESTS: usize = 6;
const EXIT_ON_ERROR: &str =
    "exit when the consumer's thread or task ends with an error, so that the process is restarted";

impl Evidence<'_> {
    fn describe(&self, stall: &Stall) -> String {
        let Stall { waiting, crashes, .. } = stall;
        let partitions: Vec<_> =
            stall.partitions.iter().map(|it| format!("{}-{it}", self.options.input)).collect();
        let input = match &partitions[..] {
            [] => format!("none of {waiting} new records was acknowledged"),
            _ => format!("{waiting} records waited in {}", partitions.join(", ")),
        };
        if *crashes >= MAX_FAILED_STARTS {
            return format!(
                "{input}, and the application exited {crashes} times; a restart does not cure it"
            );
        }
        let cure = if stall.cured_by_restart { "cures" } else { "does not cure" };
        format!(
            "{input}, and nothing advanced for {} s on a healthy cluster; a restart {cure} it",
            stall.duration.as_secs()
        )
    }

    fn requests_until(&self, stall: &Stall) -> Vec<LoggedRequest> {
        let mut requests: Vec<_> =
            self.observation.requests.iter().filter(|it| it.time_ms <= stall.until_ms).cloned().collect();
        requests.sort_by_key(|it| it.time_ms);
        requests
    }

    pub(crate) fn stuck(&self, stall: &Stall) -> Finding {
        let evidence = self.describe(stall);
        let evictions = evictions(&self.requests_until(stall)).max(evictions(&self.observation.requests));
        if stall.has_expired_token {
            finding(
                "token-not-refreshed",
                format!("its token expired, and it asked for no new one: {evidence}"),
                "get the token in the client's callback instead of once at the start, and retry if that fails",
            )
        } else if evictions >= 2 && self.scenario == Scenario::Backlog {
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
        } else if self.profile().transactional {
            unproven(
                "stuck",
                evidence,
                &[
                    EXIT_ON_ERROR,
                    "let a watchdog end the process when a transaction hangs, as librdkafka's can despite timeouts",
                ],
            )
        } else {
            unproven(
                "stuck",
                evidence,
                &[
                    EXIT_ON_ERROR,
                    "give each wait a timeout, and resume paused partitions on every path",
                    "take fewer records in each poll, if a batch can outlast max.poll.interval.ms",
                ],
            )
        }
    }

    pub(crate) fn stuck_details(&self, stall: &Stall) -> Stuck {
        let describe = |request: &LoggedRequest| {
            let subject =
                request.group.as_ref().or(request.topics.first()).or(request.transactional_id.as_ref());
            let outcome =
                request.error.as_deref().unwrap_or(if request.executed { "ok" } else { "discarded" });
            format!(
                "{:.1} s before: {}{} at broker {}: {outcome}{}",
                seconds(stall.until_ms - request.time_ms),
                request.api,
                subject.map(|it| format!(" {it}")).unwrap_or_default(),
                request.broker,
                if request.fault.is_some() { " (the fault)" } else { "" }
            )
        };
        let requests = self.requests_until(stall);
        Stuck {
            waiting: stall.waiting,
            stalled_ms: stall.duration.as_millis() as u64,
            cured_by_restart: stall.cured_by_restart,
            last_requests: requests[requests.len().saturating_sub(LAST_REQUESTS)..]
                .iter()
                .map(describe)
                .collect(),
        }
    }

    /// Stopping at a bad record loses nothing, and may be what its authors want.
    pub(crate) fn halted(&self, stall: &Stall) -> Finding {
        let remedy =
            "to go on instead, catch the error for each record, and send that record to a dead-letter topic";
        finding("halts-on-bad-input", self.describe(stall), remedy)
    }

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
