//! Turns the observation of a run into its verdict.
//!
//! Runs without faults build the *reference*: the outputs that each input record should have. A record is
//! *confirmed* once two such runs agree on it. A run with faults is compared with the reference, and a lost
//! or duplicated record becomes a finding only if it is confirmed. Otherwise the run is inconclusive.

use minikafka_history::{Disagreement, PipelineReport, Reference};

use crate::diagnosis::{Evidence, OFFSET_GAPS};
use crate::error::Error;
use crate::observation::{Layout, Observation};
use crate::options::Options;
use crate::profile::Tracking;
use crate::report::{Finding, ScenarioReport, Status};
use crate::schedule::Step;

/// The most lost records that are examined to find one whose evidence proves the cause.
const DIAGNOSED_RECORDS: usize = 30;

/// Returns the verdict of the entire check, which is the worst result of the rows. The first row is the
/// baseline. If no other row was applicable, the check is inconclusive.
pub(crate) fn overall(rows: &[ScenarioReport], fail_on_warning: bool) -> Status {
    if rows.first().is_some_and(|baseline| baseline.status == Status::Broken) {
        return Status::Broken;
    }
    match rows.iter().skip(1).map(|row| row.effective_status(fail_on_warning)).max() {
        None | Some(Status::NotApplicable) => Status::Inconclusive,
        Some(Status::Accepted) => Status::Held,
        Some(worst) => worst,
    }
}

/// Adds a run without faults to the reference. Fails with advice for the user if the run is unfit as a
/// reference, for example because it lacks output or disagrees with an earlier run.
pub(crate) fn learn(reference: &mut Reference, run: &Observation, options: &Options) -> Result<(), Error> {
    let found = run.compare(reference, options);
    let records = || run.history.acknowledged_in(run.judged.clone());
    let lacking: Vec<u32> = records().filter(|(_, it)| it.total() == 0).map(|(number, _)| number).collect();
    let stranded_in =
        || lacking.iter().take(DIAGNOSED_RECORDS).find_map(|it| run.intermediate_topic(options, *it));

    // Only the last condition changes the reference, so a run that fails an earlier one is not added.
    let problem = if let Some(stall) = &run.stall {
        format!("even without a fault, {}", stall.describe(options))
    } else if !found.uncommitted.is_empty() && run.profile.tracking != Tracking::Output {
        uncommitted_message(&found, options)
    } else if records().next().is_none() && options.feed.is_some() {
        "nothing was acknowledged; check --feed and --acknowledged".to_owned()
    } else if !options.filter
        && let Some(topic) = stranded_in()
    {
        stranded_message(topic, options)
    } else if !lacking.is_empty() && !options.filter {
        format!(
            "{} of {} records, such as record {}, have no output even without a fault, after {:?} (--drain); if the \
             application drops them on purpose, say so with --filter",
            lacking.len(),
            records().count(),
            lacking[0],
            options.drain
        )
    } else if records().all(|(_, it)| it.copies() == 0) {
        format!("no record reaches an output; the input is {} (--template)", options.template.value)
    } else if records().filter(|(_, it)| it.copies() > 0).all(|(it, _)| run.pending.contains(&it)) {
        "the command of --pending lists all records although they have output, which would hide every loss; it must \
         print only those that are still to be sent"
            .to_owned()
    } else if options.ordered
        && let Some(number) = found.reordered.first()
    {
        format!("record {number} is out of its key's order even without a fault")
    } else if let Err(Disagreement { number, earlier, later }) =
        reference.add(&run.history, run.judged.clone())
    {
        format!(
            "two runs without faults disagree: record {number} had {earlier} in one, and {later} in the other; the \
             number of outputs must depend only on the input, and state outside {{dir}} must be reset with --setup"
        )
    } else {
        return Ok(());
    };
    Err(Error::Inconclusive(problem))
}

fn uncommitted_message(found: &PipelineReport, options: &Options) -> String {
    format!(
        "the offsets of {} input records were not committed within {:?} (--timeout)",
        found.uncommitted.len(),
        options.timeout
    )
}

fn stranded_message(topic: &str, options: &Options) -> String {
    format!(
        "records went to topic {topic}, and not from there to the output within {:?} (--timeout); name it with \
         --dead-letter if they may stay there",
        options.timeout
    )
}

/// The records that would break the guarantee, if their expected outputs are right.
fn suspects<'a>(found: &'a PipelineReport, options: &Options) -> impl Iterator<Item = &'a u32> {
    found.lost.iter().chain(found.duplicated.iter().filter(|_| options.exactly_once))
}

impl Evidence<'_> {
    /// Whether more runs without faults are needed before this run can be judged.
    ///
    /// That is so if the run has suspect records, or records for which the reference has no entry, unless a
    /// confirmed suspect already proves the guarantee broken. A confirmation counts only if this run had its
    /// input at the same offsets as the reference, or if all records have the same outputs anyway.
    pub(crate) fn needs_longer_reference(&self) -> bool {
        let found = self.observation.compare(self.reference, self.options);
        let has_same_input = self.observation.layout == Layout::default() || self.reference.is_uniform();
        let is_proven =
            has_same_input && suspects(&found, self.options).any(|it| self.reference.is_confirmed(*it));
        let has_unknown = !found.unknown.is_empty() && self.observation.stall.is_none();
        // `--accept` may excuse the proven loss. The verdict then depends on the unconfirmed suspects of the
        // schedule's other steps.
        let accepted_may_hide_loss = self.observation.steps.len() > 1
            && !self.options.accepted.is_empty()
            && suspects(&found, self.options).any(|it| !self.reference.is_confirmed(*it));
        (!is_proven || accepted_may_hide_loss)
            && (has_unknown || suspects(&found, self.options).next().is_some())
    }

    /// The same evidence, blaming the fault during which record `number` was fed.
    fn blaming_fault_of(&self, number: u32) -> Self {
        Self { scenario: self.observation.step_of(number).map_or(self.scenario, |step| step.fault), ..*self }
    }

    /// Diagnoses the losses of each step separately, so that an accepted loss cannot hide another fault's.
    fn losses(&self, found: &PipelineReport) -> Vec<Finding> {
        let step_of = |number: &u32| self.observation.step_of(*number);
        let mut findings = Vec::new();
        for lost in found.lost.chunk_by(|one, next| step_of(one) == step_of(next)) {
            let confirmed = lost.iter().filter(|number| self.reference.is_confirmed(**number));
            let diagnosed =
                confirmed.take(DIAGNOSED_RECORDS).filter_map(|it| self.blaming_fault_of(*it).lost(*it));
            // Prefer the first finding whose cause is proven, which is one without candidates.
            findings.extend(diagnosed.min_by_key(|it| !it.candidates.is_empty()));
        }
        findings.dedup_by_key(|finding| finding.mistake);
        findings
    }

    /// All mistakes that break the guarantee: the losses, and one finding of each other kind.
    fn findings(&self, found: &PipelineReport) -> Vec<Finding> {
        let options = self.options;
        let is_confirmed = |number: &&u32| self.reference.is_confirmed(**number);
        let mut findings = self.losses(found);
        if options.exactly_once {
            let duplicate = found.duplicated.iter().find(is_confirmed);
            findings.extend(duplicate.map(|number| self.blaming_fault_of(*number).duplicated(*number)));
            findings.extend(found.aborted.first().map(|number| self.aborted(*number)));
        }
        if options.ordered {
            findings.extend(found.reordered.first().map(|number| self.reordered(*number)));
        }
        // A halt at bad input is only a warning.
        if !self.scenario.has_bad_input() {
            findings.extend(self.observation.stall.as_ref().map(|stall| self.stuck(stall)));
        }
        findings
    }

    /// Finds a warm-up record whose write the fault has hit, and that has no output. Warm-up records are not
    /// judged, so the run would pass although the fault may have lost that record.
    fn hit_in_warm_up(&self) -> Option<u32> {
        let Observation { history, judged, requests, .. } = self.observation;
        let mut hit = requests.iter().filter(|it| it.fault.is_some()).flat_map(|it| &it.records).copied();
        hit.find(|it| *it < judged.start && history.position(*it).is_some() && !history.is_output(*it))
    }

    /// Why a run with only accepted findings is inconclusive, or `None` if it passes.
    fn why_inconclusive_despite_accepted(&self, found: &PipelineReport) -> Option<String> {
        match self.observation.stall {
            Some(_) => None,
            None if found.uncommitted.is_empty() => self.observation.missed.clone(),
            None => Some(uncommitted_message(found, self.options)),
        }
    }

    /// Why a run without findings is inconclusive, or `None` if it passes.
    fn why_inconclusive(&self, found: &PipelineReport) -> Option<String> {
        let Observation { history, judged, stall, missed, .. } = self.observation;
        Some(if found.lost.iter().any(|it| self.reference.is_confirmed(*it)) {
            "a write that succeeded with acks=all is missing from the output; this is a bug in minikafka"
                .to_owned()
        } else if let Some(number) =
            suspects(found, self.options).chain(found.unknown.iter().filter(|_| stall.is_none())).next()
        {
            format!("no two runs without faults show which output record {number} should have")
        } else if !found.uncommitted.is_empty() && stall.is_none() {
            let reason = uncommitted_message(found, self.options);
            if self.has_offset_gaps() { format!("{reason}; {OFFSET_GAPS}") } else { reason }
        } else if history.acknowledged_in(judged.clone()).next().is_none() {
            "nothing was acknowledged".to_owned()
        } else if let Some(number) = self.hit_in_warm_up() {
            format!("the fault hit record {number} of the warm-up, which is missing; run the scenario again")
        } else {
            return missed.clone();
        })
    }
}

impl ScenarioReport {
    /// The status, with a warning counted as broken if `fail_on_warning` is set.
    pub(crate) fn effective_status(&self, fail_on_warning: bool) -> Status {
        if fail_on_warning && !self.warnings.is_empty() { Status::Broken } else { self.status }
    }

    /// Ends a run without a verdict, for the reason in `error`.
    pub(crate) fn end_with(&mut self, error: &Error) {
        self.reason = Some(error.to_string());
        self.cluster_failed = error.is_cluster_failure();
        self.status = match error {
            Error::NotApplicable(_) => Status::NotApplicable,
            _ => Status::Inconclusive,
        };
    }

    /// Fills in the counts, the findings and the status of a run that had these steps.
    pub(crate) fn evaluate(&mut self, evidence: &Evidence<'_>, steps: &[Step]) {
        let Evidence { options, scenario, observation, reference } = evidence;
        let mut found = observation.compare(reference, options);

        // A record that still waits in a topic which the check does not read is not lost.
        let is_known = |topic| options.is_destination(topic) || observation.routes.usual.contains(topic);
        let has_other_topics =
            observation.requests.iter().any(|it| it.acks.is_some() && !it.topics.iter().all(is_known));
        let topic_of =
            |number: &u32| has_other_topics.then(|| observation.intermediate_topic(options, *number))?;
        let stranded_in = found.lost.iter().find_map(topic_of);
        found.lost.retain(|number| topic_of(number).is_none());

        self.lost = found.lost.len();
        self.duplicated = found.duplicated.len();
        self.reordered = found.reordered.len();
        self.aborted = found.aborted.len();
        self.uncommitted = found.uncommitted.len();
        let records = observation.history.acknowledged_in(observation.judged.clone());
        let pending = records.filter(|(number, _)| observation.pending.contains(number));
        self.pending = pending
            .filter(|(number, found)| reference.expected(*number).is_some_and(|it| !found.fulfil(it)))
            .count();

        self.findings = evidence.findings(&found);
        self.warnings.extend(
            evidence.needs_broker().into_iter().chain(evidence.diverted()).chain(evidence.keeps_refusing()),
        );
        match &observation.stall {
            Some(stall) if scenario.has_bad_input() => self.warnings.push(evidence.halted(stall)),
            stall => self.stuck = stall.as_ref().map(|it| it.details(observation)),
        }

        let was_broken = !self.findings.is_empty();
        self.accept(&options.accepted, steps);
        let inconclusive_reason = match stranded_in {
            Some(topic) => Some(stranded_message(topic, options)),
            None if was_broken => evidence.why_inconclusive_despite_accepted(&found),
            None => evidence.why_inconclusive(&found),
        };
        // A finding that was not accepted outranks any reason to call the run inconclusive.
        match inconclusive_reason {
            _ if !self.findings.is_empty() => self.status = Status::Broken,
            Some(reason) => self.end_with(&Error::Inconclusive(reason)),
            None if was_broken => self.status = Status::Accepted,
            None => self.status = Status::Held,
        }
    }
}

#[cfg(test)]
#[path = "verdict_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "recorded_tests.rs"]
mod recorded_tests;
