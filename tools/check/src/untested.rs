//! The risks that a check has not tested, and the flags that test them.

use minikafka_history::Reference;

use crate::aim::Aim;
use crate::coverage::Coverage;
use crate::observation::Remark;
use crate::options::FIRST_BROKER;
use crate::report::{ScenarioReport, Status, Untested};
use crate::scenario::Scenario;

pub(crate) fn untested(
    aim: Aim<'_>,
    coverage: &Coverage,
    reference: &Reference,
    reports: &[ScenarioReport],
) -> Vec<Untested> {
    let Aim { options, profile } = aim;
    let is_left_out = |it: Scenario| {
        !options.scenarios.contains(&it) && !options.skipped.contains(&it) && aim.steps(it).is_ok()
    };
    let skipped: Vec<_> = options.skipped.iter().map(|it| it.name()).collect();
    let mut runs = reports.iter().flat_map(|it| &it.runs);
    let has_ended_early = runs.any(|run| run.status == Status::Accepted && !run.allows_follow_ups());
    let has_pending = reports.iter().flat_map(|it| &it.runs).any(|it| it.pending > 0);
    let left_out = Scenario::ALL.into_iter().filter(|it| it.flag().is_none() && is_left_out(*it)).count();
    let has_outage =
        [Scenario::Outage, Scenario::ClusterOutage].iter().any(|it| options.scenarios.contains(it));
    let backlog = coverage.remarks.iter().find_map(|remark| match remark {
        Remark::Backlog { records, was_finished: true } => {
            Some(format!("a commit during a backlog: it finished {records} records first"))
        }
        Remark::Backlog { records, .. } => Some(format!("a backlog of more than {records} records")),
        Remark::NeedsBroker { .. } => None,
    });
    let ignores_partition = options.feed.is_none()
        && reports
            .iter()
            .any(|it| it.name == Scenario::PartitionsAdded.name() && it.status == Status::NotApplicable);
    let when = |applies: bool, risk: &str| applies.then(|| risk.to_owned());
    let risks = [
        (
            when(left_out > 0, &format!("{left_out} of the default scenarios")),
            if options.schedule.is_some() { "leave out --schedule" } else { "leave out --only" },
        ),
        (when(!skipped.is_empty(), &skipped.join(", ")), "leave out --skip"),
        (when(has_ended_early, "other losses where an accepted one occurs"), "leave out --accept"),
        (when(has_pending, "whether the records that are still pending get sent"), "--drain"),
        (
            when(is_left_out(Scenario::DestinationFailed), "a database or service that fails"),
            "--break and --repair",
        ),
        (
            when(
                is_left_out(Scenario::Tombstone) || is_left_out(Scenario::MalformedInput),
                "tombstones and malformed input",
            ),
            "--bad-input",
        ),
        (when(has_outage, &format!("an outage of more than {:?}", options.outage)), "--outage"),
        (
            when(ignores_partition, "an added partition, which it never reads"),
            "subscribe, or assign every partition",
        ),
        (
            when(reference.compares_only_counts(), "a lost part of a split behind a repeated one"),
            "--decode or --results without times",
        ),
        (backlog, "--backlog"),
        (
            when(
                options.uses(FIRST_BROKER) || options.port.is_some(),
                "a start while its only address is down",
            ),
            "{bootstrap}",
        ),
        (when(!options.exactly_once, "duplicates"), "--guarantee exactly-once"),
        (when(!options.ordered, "the order of each key"), "--ordered"),
        (when(is_left_out(Scenario::TokenExpired), "tokens that expire"), "--oauth"),
        (when(options.explore.is_none(), "combinations of faults"), "--explore"),
    ];

    let mut untested = coverage.untested(&profile.targets, options);
    untested.extend(reports.iter().flat_map(targets_left_out));
    untested.extend(risks.into_iter().filter_map(|(risk, flag)| Some(Untested { risk: risk?, flag })));
    untested
}

/// The row of a scenario that has held at one target does not show that it could not reach another.
fn targets_left_out(row: &ScenarioReport) -> Vec<Untested> {
    if row.status == Status::NotApplicable || Scenario::named(row.name).is_none() {
        return Vec::new();
    }
    let missed = row.runs.iter().filter(|run| run.status == Status::NotApplicable);
    let risks =
        missed.filter_map(|run| Some(format!("{}: {}", run.schedule.as_ref()?, run.reason.as_ref()?)));
    risks.map(|risk| Untested { risk, flag: "a test of your own" }).collect()
}
