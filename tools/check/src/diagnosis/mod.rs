//! Names the application's mistake behind a loss, duplicate or stall, from the brokers' request logs.
//!
//! A finding has a single *remedy* only if that fix works for every application that could leave this
//! evidence. Otherwise the finding lists *candidates*, which are possible fixes.

mod advice;
mod lost;
mod repeats;
mod stages;
mod startup;
mod stuck;
mod stuck_causes;
mod unretried;

use minikafka_history::Reference;
use minikafka_request_rules::LoggedRequest;

use crate::mistakes::MISTAKES;
use crate::observation::Observation;
use crate::options::Options;
use crate::profile::Profile;
use crate::report::Finding;
use crate::scenario::Scenario;
pub(crate) use startup::Startup;
pub(crate) use stuck_causes::OFFSET_GAPS;

/// What a diagnosis rests on: one run, and the `reference` of the runs without faults.
pub(crate) struct Evidence<'a> {
    pub(crate) options: &'a Options,
    /// The fault to blame. In a run with several faults, this is the last, or the fault during which the
    /// diagnosed record was fed.
    pub(crate) scenario: Scenario,
    pub(crate) observation: &'a Observation,
    pub(crate) reference: &'a Reference,
}

/// A finding whose cause is proven, so that it has one remedy.
fn finding(mistake: &'static str, evidence: String, remedy: &'static str) -> Finding {
    debug_assert!(MISTAKES.contains(&mistake), "{mistake} is not listed");
    Finding { mistake, evidence, remedy, candidates: &[] }
}

/// A finding whose evidence fits several causes, so that it has candidate fixes.
fn unproven(mistake: &'static str, evidence: String, candidates: &'static [&'static str]) -> Finding {
    Finding {
        candidates,
        ..finding(mistake, evidence, "the evidence fits several causes; see the candidates")
    }
}

fn has_succeeded(request: &LoggedRequest) -> bool {
    request.executed && request.error.is_none()
}

fn ended_ms(request: &LoggedRequest) -> u64 {
    request.time_ms + request.took_ms
}

impl Evidence<'_> {
    fn profile(&self) -> &Profile {
        &self.observation.profile
    }

    /// The writes that contained a record, oldest first.
    fn writes(&self, number: u32) -> Vec<&LoggedRequest> {
        let mut writes: Vec<_> =
            self.observation.requests.iter().filter(|it| it.records.contains(&number)).collect();
        writes.sort_by_key(|it| it.time_ms);
        writes
    }

    /// Describes a record for the user, with its offset if it came from the input topic.
    fn record(&self, number: u32) -> String {
        match self.observation.history.position(number) {
            Some((partition, offset)) if self.options.feed.is_none() => {
                format!("record {number} (offset {offset} of {}-{partition})", self.options.input)
            }
            _ => format!("record {number}"),
        }
    }
}
