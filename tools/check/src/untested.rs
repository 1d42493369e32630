//! The risks that a check has not tested, and the flags that test them.

use minikafka_history::Reference;

use crate::aim::Aim;
use crate::coverage::Coverage;
use crate::observation::Remark;
use crate::options::FIRST_BROKER;
use crate::report::{ScenarioReport, Status, Untested};
use crate::scenario::Scenario;

/// Lists the risks in the order in which the report shows them.
pub(crate) fn untested(
    aim: Aim<'_>,
    coverage: &Coverage,
    reference: &Reference,
    reports: &[ScenarioReport],
) -> Vec<Untested> {
    let Aim { options, profile } = aim;
    let mut untested = coverage.untested(&profile.targets, options);
    untested.extend(reports.iter().flat_map(targets_left_out));
    let mut add = |risk: &str, flag| untested.push(Untested { risk: risk.to_owned(), flag });

    let defaults = Scenario::ALL.into_iter().filter(|scenario| scenario.flag().is_none());
    let left_out = defaults.filter(|scenario| is_left_out(aim, *scenario)).count();
    if left_out > 0 {
        let flag = if options.schedule.is_some() { "leave out --schedule" } else { "leave out --only" };
        add(&format!("{left_out} of the default scenarios"), flag);
    }
    if !options.skipped.is_empty() {
        let names: Vec<_> = options.skipped.iter().map(|scenario| scenario.name()).collect();
        add(&names.join(", "), "leave out --skip");
    }

    let runs = || reports.iter().flat_map(|report| &report.runs);
    if runs().any(|run| run.status == Status::Accepted && !run.allows_follow_ups()) {
        add("other losses where an accepted one occurs", "leave out --accept");
    }
    if runs().any(|run| run.pending > 0) {
        add("whether the records that are still pending get sent", "--drain");
    }

    if is_left_out(aim, Scenario::DestinationFailed) {
        add("a database or service that fails", "--break and --repair");
    }
    if is_left_out(aim, Scenario::Tombstone) || is_left_out(aim, Scenario::MalformedInput) {
        add("tombstones and malformed input", "--bad-input");
    }
    let outages = [Scenario::Outage, Scenario::ClusterOutage, Scenario::DestinationFailed];
    if outages.iter().any(|outage| options.scenarios.contains(outage)) {
        add(&format!("an outage of more than {:?}", options.outage), "--outage");
    }

    if options.feed.is_none() && reports.iter().any(ignores_added_partition) {
        add("an added partition, which it never reads", "subscribe, or assign every partition");
    }
    if reference.compares_only_counts() {
        add(
            "losing one of a record's outputs while repeating another: they differ between runs, so they were \
             only counted",
            "--decode or --results without times",
        );
    }
    if let Some(risk) = coverage.remarks.iter().find_map(backlog_risk) {
        add(&risk, "--backlog");
    }
    if options.uses(FIRST_BROKER) || options.port.is_some() {
        add("a start while its only address is down", "{bootstrap}");
    }

    if !options.exactly_once {
        add("duplicates", "--guarantee exactly-once");
    }
    if !options.ordered {
        add("the order of each key", "--ordered");
    }
    if is_left_out(aim, Scenario::TokenExpired) {
        add("tokens that expire", "--oauth");
    }
    if options.explore.is_none() {
        add("combinations of faults", "--explore");
    }
    untested
}

/// Whether a scenario applies to the application, but was neither selected nor skipped by name.
fn is_left_out(aim: Aim<'_>, scenario: Scenario) -> bool {
    let is_named = aim.options.scenarios.contains(&scenario) || aim.options.skipped.contains(&scenario);
    !is_named && aim.steps(scenario).is_ok()
}

fn ignores_added_partition(report: &ScenarioReport) -> bool {
    report.name == Scenario::PartitionsAdded.name() && report.status == Status::NotApplicable
}

fn backlog_risk(remark: &Remark) -> Option<String> {
    match remark {
        Remark::Backlog { records, was_finished: true } => {
            Some(format!("a commit during a backlog: it finished {records} records first"))
        }
        Remark::Backlog { records, .. } => Some(format!("a backlog of more than {records} records")),
        Remark::NeedsBroker { .. } => None,
    }
}

/// Lists a scenario's inapplicable runs if it also had applicable ones. The report's row does not show them.
fn targets_left_out(row: &ScenarioReport) -> Vec<Untested> {
    if row.status == Status::NotApplicable || Scenario::named(row.name).is_none() {
        return Vec::new();
    }
    let missed = row.runs.iter().filter(|run| run.status == Status::NotApplicable);
    let risks =
        missed.filter_map(|run| Some(format!("{}: {}", run.schedule.as_ref()?, run.reason.as_ref()?)));
    risks.map(|risk| Untested { risk, flag: "a test of your own" }).collect()
}
