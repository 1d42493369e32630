//! The risks that a check has not tested, and the flags that test them.

use minikafka_history::Reference;

use crate::observation::Remark;
use crate::options::{FIRST_BROKER, Options};
use crate::profile::Profile;
use crate::report::{ScenarioReport, Status, Untested};
use crate::scenario::Scenario;
use crate::script::check_applicable;

pub(crate) fn untested(
    options: &Options,
    profile: &Profile,
    remarks: &[Remark],
    reference: &Reference,
    reports: &[ScenarioReport],
) -> Vec<Untested> {
    let is_left_out =
        |it: Scenario| !options.scenarios.contains(&it) && check_applicable(it, profile).is_ok();
    let left_out = Scenario::ALL.into_iter().filter(|it| it.flag().is_none() && is_left_out(*it)).count();
    let has_outage =
        [Scenario::Outage, Scenario::ClusterOutage].iter().any(|it| options.scenarios.contains(it));
    let backlog = remarks.iter().find_map(|remark| match remark {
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
        (when(left_out > 0, &format!("{left_out} of the default scenarios")), "leave out --only"),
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
    ];
    risks.into_iter().filter_map(|(risk, flag)| Some(Untested { risk: risk?, flag })).collect()
}
