//! Tables from request logs and output to diagnoses and verdicts.
//!
//! The input is records 0 and 1 of one key, at those offsets of `in-0`, and the aborted record 2.

use std::time::Duration;

use minikafka_history::{GroupOffsets, PipelineHistory};
use minikafka_model::Offset;
use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;

use super::*;
use crate::observation::{BegunStep, Stall, Symptom};
use crate::profile::Profile;
use crate::report::Report;
use crate::scenario::Scenario;
use crate::test_requests::*;

#[path = "advice_tests.rs"]
mod advice;

/// What a trial has observed.
struct Case {
    options: Options,
    scenario: Scenario,
    requests: Vec<LoggedRequest>,
    /// The destinations that got every record in the baseline, and their records now.
    outputs: Vec<(&'static str, &'static [u32])>,
    dead_letter: Option<u32>,
    committed: i64,
}

/// The requests in the order of their arrival, and the records that are in `out` at the end.
fn case(requests: &[LoggedRequest], output: &'static [u32]) -> Case {
    let timed = (0..).zip(requests).map(|(index, it)| LoggedRequest { time_ms: 100 * index, ..it.clone() });
    Case {
        options: options(),
        scenario: Scenario::RollingRestart,
        requests: timed.collect(),
        outputs: vec![("out", output)],
        dead_letter: None,
        committed: 2,
    }
}

impl Case {
    fn during(self, scenario: Scenario) -> Self {
        Self { scenario, ..self }
    }

    fn filtered(mut self) -> Self {
        self.options.filter = true;
        self
    }

    fn at_least_once(mut self) -> Self {
        self.options.exactly_once = false;
        self
    }

    fn unordered(mut self) -> Self {
        self.options.ordered = false;
        self
    }

    fn and_in(mut self, destination: &'static str, records: &'static [u32]) -> Self {
        self.outputs.push((destination, records));
        self
    }

    fn observation(&self) -> Observation {
        let mut history = history(self.outputs.iter().copied());
        if let Some(number) = self.dead_letter {
            history.dead_letter(number);
        }
        Observation {
            history,
            judged: 0..2,
            position: GroupOffsets::from([(0, Offset(self.committed))]),
            profile: Profile { tracking: Tracking::Offsets, ..Profile::of(&self.requests, &self.options, 0) },
            requests: self.requests.clone(),
            ..Observation::default()
        }
    }

    /// Two runs in which each record below `end` reached each destination once.
    fn reference(&self, end: u32) -> Reference {
        let run = history(self.outputs.iter().map(|(destination, _)| (*destination, BOTH)));
        let mut reference = Reference::default();
        (0..2).for_each(|_| reference.add(&run, 0..end).unwrap());
        reference
    }

    fn evidence<'a>(&'a self, observation: &'a Observation, reference: &'a Reference) -> Evidence<'a> {
        Evidence { options: &self.options, scenario: self.scenario, observation, reference }
    }

    fn evaluate(&self) -> ScenarioReport {
        report(&self.evidence(&self.observation(), &self.reference(2)))
    }
}

fn history(outputs: impl Iterator<Item = (&'static str, &'static [u32])>) -> PipelineHistory {
    let mut history = PipelineHistory::default();
    for aborted in [false, false, true] {
        let number = history.sent(0, aborted);
        history.acknowledged(number, 0, Offset(number.into()));
    }
    for (destination, records) in outputs {
        records.iter().for_each(|number| history.output(*number, destination, 0));
    }
    history
}

fn report(evidence: &Evidence<'_>) -> ScenarioReport {
    let mut report = ScenarioReport::default();
    report.evaluate(evidence, &[Step::new(evidence.scenario, None)]);
    report
}

fn mistakes(report: &ScenarioReport) -> Vec<&str> {
    report.findings.iter().map(|it| it.mistake).collect()
}

/// Each row has the only mistake to be named, and a part of its evidence.
fn assert_broken<const N: usize>(rows: [(&str, &str, Case); N]) {
    for (mistake, evidence, mut case) in rows {
        let report = case.evaluate();
        assert_eq!((report.status, mistakes(&report)), (Status::Broken, vec![mistake]), "{evidence}");
        assert!(report.findings[0].evidence.contains(evidence), "{evidence}: {:?}", report.findings);
        // The logs of several brokers are collected in any order.
        case.requests.reverse();
        assert_eq!(case.evaluate().findings, report.findings);
    }
}

#[test]
fn the_mistake_behind_a_lost_record_is_named() {
    assert_broken([
        (
            "commit-before-write",
            "group g committed offset 2, but record 1 (offset 1 of in-0) was never written",
            case(&[write(&[0]), commit(1), commit(2)], &[0]),
        ),
        ("commit-before-write", "was in flight", case(&[discarded(write(BOTH)), commit(2)], &[])),
        ("commit-before-write", "the application committed offset 2", case(&[], &[])),
        (
            "commit-before-write",
            "for audit was never written",
            case(&[write(BOTH), commit(2)], BOTH).and_in("audit", &[]),
        ),
        (
            "commit-before-write",
            "for the results was never written",
            case(&[write(BOTH), commit(2)], BOTH).and_in(RESULTS, &[0]),
        ),
        ("acks-0", "never reached a broker", case(&[plain_write(0, &[0]), commit(2)], &[0])),
        ("acks-0", "sent with acks=0", case(&[rejected(plain_write(0, BOTH)), commit(2)], &[])),
        ("acks-1", "broker 3 alone acknowledged", case(&[plain_write(1, BOTH), commit(2)], &[])),
        (
            "acks-1",
            "and then failed",
            case(&[rejected(plain_write(1, BOTH)), plain_write(1, BOTH), commit(2)], &[]),
        ),
        (
            "backpressure-ignored",
            "dropped while the producer was throttled",
            case(&[write(&[0]), commit(2)], &[0]).during(Scenario::Throttled),
        ),
        (
            "delivery-error-ignored",
            "after the write of record 0 (offset 0 of in-0) was rejected with POLICY_VIOLATION",
            case(&[rejected(write(BOTH)), commit(2)], &[]).at_least_once(),
        ),
        ("delivery-error-ignored", "before the write", case(&[commit(2), rejected(write(BOTH))], &[])),
        (
            "delivery-error-ignored",
            "for audit was rejected",
            case(&[rejected(write_to("audit", BOTH)), write(BOTH), commit(2)], BOTH).and_in("audit", &[]),
        ),
        (
            "delivery-error-ignored",
            "the write of record 1",
            case(&[write(&[0]), rejected(write_to("dead", &[1])), commit(2)], &[0]),
        ),
        (
            "offsets-outside-transaction",
            "outside the transaction of record 0",
            case(&[txn_write(BOTH), commit(2), abort()], &[]),
        ),
        (
            "no-rewind-after-abort",
            "was not written again",
            case(&[txn_write(&[0]), abort(), txn_write(&[1]), txn_commit(2)], &[1]),
        ),
    ]);
}

#[test]
fn the_evidence_is_the_first_successful_commit_beyond_the_record() {
    let others = [
        commit(0),
        rejected(commit(7)),
        discarded(commit(7)),
        commit_of("in", 1, 7),
        commit_of("other", 0, 7),
    ];
    assert_broken(others.map(|other| {
        ("commit-before-write", "committed offset 1,", case(&[other, commit(1), commit(2)], &[]))
    }));
}

#[test]
fn the_mistake_behind_a_duplicate_is_named() {
    let twice = &[0, 1, 0, 1];
    let two_transactions = [txn_write(BOTH), txn_commit(2), txn_write(BOTH), txn_commit(2)];
    assert_broken([
        (
            "results-not-idempotent",
            "it was read again",
            Case { outputs: vec![(RESULTS, twice)], ..case(&[commit(2)], &[]) },
        ),
        (
            "not-idempotent",
            "the retry was stored too",
            case(&[response_lost(plain_write(-1, BOTH)), plain_write(-1, BOTH), commit(2)], twice),
        ),
        (
            "no-transaction",
            "is in the output 2 times",
            case(&[plain_write(-1, BOTH), plain_write(-1, BOTH), commit(2)], twice),
        ),
        (
            "no-transaction",
            "it was written again",
            case(&[response_lost(write(BOTH)), write(BOTH), commit(2)], twice),
        ),
        (
            "offsets-outside-transaction",
            "its offset is committed separately",
            case(&[txn_write(BOTH), txn_write(BOTH), commit(2)], twice).during(Scenario::Zombie),
        ),
        ("zombie-not-fenced", "paused instance", case(&two_transactions, twice).during(Scenario::Zombie)),
        ("processed-twice", "transactions that all committed", case(&two_transactions, twice)),
    ]);
}

#[test]
fn the_mistake_behind_a_reordered_or_aborted_record_is_named() {
    let first = || plain_write(-1, &[0]);
    let second = || plain_write(-1, &[1]);
    assert_broken([
        (
            "retry-reorders",
            "record 0 (offset 0 of in-0) was retried",
            case(&[rejected(first()), second(), first(), commit(2)], &[1, 0]),
        ),
        ("out-of-order", "is out of order", case(&[second(), first(), commit(2)], &[1, 0])),
        (
            "out-of-order",
            "among the records of its key",
            case(&[rejected(write(&[0])), write(&[1]), write(&[0]), commit(2)], &[1, 0]),
        ),
        ("read-uncommitted", "record 2", case(&[txn_write(&[0, 1, 2]), txn_commit(2)], &[0, 1, 2])),
    ]);
}

#[test]
fn each_kind_of_damage_is_counted_and_gets_one_finding() {
    let report = case(&[write(&[1]), write(&[1, 2]), commit(2)], &[1, 1, 2]).evaluate();
    assert_eq!(mistakes(&report), ["commit-before-write", "no-transaction", "read-uncommitted"]);
    assert_eq!([report.lost, report.duplicated, report.aborted, report.reordered], [1, 1, 1, 0]);
}

#[test]
fn correct_behaviour_is_not_accused() {
    for (what, case) in [
        ("a commit after the write", case(&[write(BOTH), commit(2)], BOTH)),
        ("a retried write", case(&[rejected(write(BOTH)), write(BOTH), commit(2)], BOTH)),
        ("a retried commit", case(&[write(BOTH), rejected(commit(2)), commit(2)], BOTH)),
        ("an idempotent retry", case(&[response_lost(write(BOTH)), write(BOTH), commit(2)], BOTH)),
        ("a rewind", case(&[txn_write(BOTH), abort(), txn_write(BOTH), txn_commit(2)], BOTH)),
        (
            "a fenced zombie",
            case(&[txn_write(BOTH), txn_commit(2), rejected(txn_write(BOTH))], BOTH).during(Scenario::Zombie),
        ),
        ("a replay", case(&[write(BOTH), write(BOTH), commit(2)], &[0, 1, 0, 1]).at_least_once()),
        ("aborted input", case(&[write(&[0, 1, 2]), commit(2)], &[0, 1, 2]).at_least_once()),
        ("any order", case(&[write(&[1]), write(&[0]), commit(2)], &[1, 0]).unordered()),
        ("two outputs", case(&[write(BOTH), write_to("audit", BOTH), commit(2)], BOTH).and_in("audit", BOTH)),
        ("a retry topic", case(&[write_to("retry", BOTH), commit(2), write(BOTH)], BOTH)),
        (
            "a dead letter",
            Case { dead_letter: Some(1), ..case(&[write(&[0]), write_to("dead", &[1]), commit(2)], &[0]) },
        ),
        ("an upsert", Case { outputs: vec![(RESULTS, BOTH)], ..case(&[commit(2)], &[]) }),
    ] {
        let report = case.evaluate();
        assert_eq!((report.status, report.details()), (Status::Held, Vec::new()), "{what}");
    }
}

#[test]
fn without_proof_of_a_mistake_there_is_only_a_reason() {
    use Status::Inconclusive;
    for (status, reason, case) in [
        (Inconclusive, "a bug in minikafka", case(&[write(BOTH), commit(2)], &[0])),
        (
            Inconclusive,
            "went to topic retry",
            case(&[write_to("retry", BOTH), commit(2), rejected(write(BOTH))], &[]),
        ),
        (Inconclusive, "went to topic retry", case(&[write_to("retry", BOTH), commit(2)], &[])),
        (
            Inconclusive,
            "2 input records were not committed",
            Case { committed: 0, ..case(&[rejected(write(BOTH))], &[]) },
        ),
    ] {
        let report = case.evaluate();
        assert_eq!((report.status, mistakes(&report)), (status, Vec::new()), "{reason}");
        assert!(report.reason.as_ref().is_some_and(|it| it.contains(reason)), "{reason}: {report:?}");
    }
}

#[test]
fn runs_without_faults_must_agree_and_have_all_output_unless_it_is_filtered() {
    let run = |output| case(&[commit(2)], output);
    for (runs, problem) in [
        ([run(&[0, 1, 1]), run(&[0, 1, 1])], None),
        ([run(&[0]).filtered(), run(&[0]).filtered()], None),
        ([run(&[0]), run(&[0])], Some("--filter")),
        ([run(&[0]).filtered(), run(&[1]).filtered()], Some("disagree")),
        ([run(BOTH), run(&[0, 1, 1])], Some("record 1 had 1 output in out in one, and 2 outputs")),
        (
            [Case { dead_letter: Some(0), ..run(&[]).filtered() }, run(&[])],
            Some("no record reaches an output"),
        ),
        ([run(&[1, 0]), run(BOTH)], Some("order even without a fault")),
        ([run(BOTH), Case { committed: 1, ..run(BOTH) }], Some("not committed")),
    ] {
        let mut reference = Reference::default();
        let found = runs.iter().try_for_each(|it| learn(&mut reference, &it.observation(), &it.options));
        match (found, problem) {
            (Err(error), Some(problem)) => assert!(error.to_string().contains(problem), "{problem}: {error}"),
            (found, problem) => assert!(found.is_ok() && problem.is_none(), "{problem:?}: {found:?}"),
        }
    }
}

#[test]
fn no_record_is_held_against_the_application_before_two_runs_have_had_it() {
    use Status::{Broken, Held, Inconclusive};
    for (output, needs_more, status) in [
        (BOTH, false, Held),
        (&[1], false, Broken),
        (&[0], true, Inconclusive),
        (&[0, 1, 1], true, Inconclusive),
    ] {
        let case = case(&[commit(2)], output);
        let observation = case.observation();
        let reference = case.reference(1);
        let evidence = case.evidence(&observation, &reference);
        assert_eq!(
            (evidence.needs_longer_reference(), report(&evidence).status),
            (needs_more, status),
            "{output:?}"
        );
    }
}

#[test]
fn a_split_at_other_offsets_needs_runs_of_its_own() {
    let split = case(&[], &[0, 1, 1]);
    let mut reference = Reference::default();
    (0..2).for_each(|_| learn(&mut reference, &split.observation(), &split.options).unwrap());
    let mut observation = case(&[], BOTH).observation();
    assert!(!split.evidence(&observation, &reference).needs_longer_reference());
    observation.layout.aborted_round = Some(0);
    assert!(split.evidence(&observation, &reference).needs_longer_reference());
}

#[test]
fn a_topic_that_gets_every_record_excuses_no_loss() {
    for topic in ["log", "dead"] {
        let case = case(
            &[write(&[0]), write_to(topic, &[0]), rejected(write(&[1])), write_to(topic, &[1]), commit(2)],
            &[0],
        );
        let mut observation = case.observation();
        let mut usual = history([("out", BOTH)].into_iter());
        for number in (0..2).filter(|_| topic == "dead") {
            observation.history.dead_letter(number);
            usual.dead_letter(number);
        }
        let mut reference = Reference::default();
        (0..2).for_each(|_| reference.add(&usual, 0..2).unwrap());
        assert_eq!(
            mistakes(&report(&case.evidence(&observation, &reference))),
            ["delivery-error-ignored"],
            "{topic}"
        );
    }
}

#[test]
fn a_record_in_another_output_than_usual_gets_a_warning() {
    let case = case(&[commit(2)], &[0]);
    let mut observation = case.observation();
    observation.history.output(1, "audit", 0);
    let report = report(&case.evidence(&observation, &case.reference(2)));
    assert_eq!((report.status, report.warnings[0].mistake), (Status::Held, "sent-elsewhere"));
}

#[test]
fn a_fault_that_hit_only_the_warm_up_is_no_pass() {
    let case = case(&[discarded(write(&[0])), write(&[1]), commit(2)], &[1]);
    let observation = Observation { judged: 1..2, ..case.observation() };
    assert_eq!(report(&case.evidence(&observation, &case.reference(2))).status, Status::Inconclusive);
}

#[test]
fn a_fault_that_missed_is_no_pass() {
    let case = case(&[write(BOTH), commit(2)], BOTH);
    let observation = Observation { missed: Some("it missed".to_owned()), ..case.observation() };
    assert_eq!(report(&case.evidence(&observation, &case.reference(2))).status, Status::Inconclusive);
}

#[test]
fn a_producer_answers_only_for_what_it_has_acknowledged() {
    let case = case(&[], &[]);
    for (acknowledged, status, named) in [
        (0, Status::Inconclusive, &[][..]),
        (1, Status::Held, &[]),
        (2, Status::Broken, &["acknowledged-before-write"]),
    ] {
        let mut observation = Observation { history: PipelineHistory::default(), ..case.observation() };
        observation.profile.tracking = Tracking::Acknowledgements;
        let history = &mut observation.history;
        let numbers = [history.sent(0, false), history.sent(0, false)];
        numbers[..acknowledged].iter().for_each(|it| history.acknowledged(*it, 0, Offset((*it).into())));
        history.output(0, "out", 0);
        let report = report(&case.evidence(&observation, &case.reference(2)));
        assert_eq!((report.status, &mistakes(&report)[..]), (status, named));
    }
}

#[test]
fn an_application_may_pause_for_its_own_timeouts_and_batches() {
    let minutes = |it: u64| Duration::from_secs(60 * it);
    let pause = |requests: &[LoggedRequest]| Profile::of(requests, &options(), 0).longest_pause(1);
    assert!(pause(&[commit(1)]) < Duration::from_secs(5));
    assert!(
        pause(&[LoggedRequest { timeout_ms: Some(600_000), ..request(ApiKey::InitProducerId) }])
            > minutes(10)
    );
    assert!(pause(&[request(ApiKey::ConsumerGroupHeartbeat)]) > Duration::from_secs(45));
    assert!(pause(&[commit(1), LoggedRequest { time_ms: 120_000, ..commit(2) }]) > minutes(2));
}

#[test]
fn the_verdict_is_the_worst_applicable_result() {
    use Status::{Broken, Held, Inconclusive, NotApplicable};
    // The first result is the baseline's.
    for (results, expected, summary) in [
        (&[Held, Held, NotApplicable][..], Held, "held in 1 of 1 scenario "),
        (&[Held, Inconclusive, Held], Inconclusive, "1 of 2 scenarios had no verdict"),
        (&[Held, Inconclusive, Broken, Held], Broken, "BROKEN in 1 of 3 scenarios"),
        (&[Held, NotApplicable], Inconclusive, "no scenario was applicable"),
        (&[Inconclusive], Inconclusive, "the baseline failed"),
    ] {
        let scenarios: Vec<_> =
            results.iter().map(|&status| ScenarioReport { status, ..Default::default() }).collect();
        let verdict = overall(&scenarios, false);
        assert_eq!(verdict, expected, "{results:?}");
        let report = Report { verdict, guarantee: "at-least-once", scenarios, ..Report::default() };
        assert!(report.to_string().contains(summary), "{summary}: {report}");
    }
}

/// An API that writes to `orders`, and a worker whose results lack record 1.
fn service(requests: &[LoggedRequest], change: impl Fn(&mut Observation)) -> ScenarioReport {
    let case = Case { outputs: vec![(RESULTS, &[0])], ..case(requests, &[]) };
    let mut observation = case.observation();
    observation.profile.tracking = Tracking::Acknowledgements;
    observation.routes.usual.insert("orders".to_owned());
    observation.routes.consumed.insert("orders".to_owned(), ["worker".to_owned()].into());
    change(&mut observation);
    report(&case.evidence(&observation, &case.reference(2)))
}

#[test]
fn the_stage_that_lost_a_record_gets_the_blame() {
    let in_transaction = LoggedRequest { topics: vec!["orders".to_owned()], ..txn_write(BOTH) };
    for (write, mistake, evidence) in [
        (rejected(write_to("orders", BOTH)), "acknowledged-before-write", "for orders was rejected"),
        (in_transaction, "acknowledged-before-write", "for orders was aborted"),
        (write_to("orders", BOTH), "commit-before-write", "where group worker committed past it"),
        (write_to("orders", &[]), "output-missing", "the records of orders have no id"),
    ] {
        let report = service(&[write], |_| {});
        assert_eq!(mistakes(&report), [mistake]);
        let finding = &report.findings[0];
        assert!(finding.evidence.contains(evidence) && !finding.candidates.is_empty(), "{finding:?}");
    }
}

#[test]
fn a_record_that_is_pending_or_behind_a_stuck_worker_is_not_lost() {
    let requests = &[write_to("orders", BOTH)];
    let pending = service(requests, |run| run.pending = [0, 1].into());
    assert_eq!((pending.status, pending.lost, pending.pending), (Status::Held, 0, 1));

    for (cured_by_restart, lost) in [(false, 0), (true, 1)] {
        let symptom = Symptom::InnerTopicWaits("orders".to_owned());
        let stall = Stall { symptom, cured_by_restart, ..Stall::default() };
        let stuck = service(requests, |run| run.stall = Some(stall.clone()));
        assert_eq!((stuck.status, stuck.lost), (Status::Broken, lost));
    }
}

#[test]
fn a_pending_command_that_lists_everything_fails_the_baseline() {
    let case = case(&[commit(2)], BOTH);
    let learn_with = |pending| {
        learn(&mut Reference::default(), &Observation { pending, ..case.observation() }, &case.options)
    };
    assert!(learn_with([0, 1].into()).unwrap_err().to_string().contains("--pending"));
    learn_with([1].into()).expect("a row may be marked late");
}

#[test]
fn an_accepted_loss_hides_neither_that_of_another_step_nor_a_fault_that_missed() {
    let step = |fault, first_record| BegunStep {
        fault,
        interruption: None,
        began_ms: 0,
        first_record,
        has_hit: true,
    };
    for (output, missed, status) in [
        (&[1][..], None, Status::Accepted),
        (&[1], Some("it missed".to_owned()), Status::Inconclusive),
        (&[], None, Status::Broken),
    ] {
        let mut case = case(&[plain_write(1, &[0]), rejected(plain_write(1, &[1])), commit(2)], output);
        case.options.accepted.push("acks-1=known".parse().unwrap());
        let steps = vec![step(Scenario::LeaderKilled, 0), step(Scenario::WriteRejected, 1)];
        let observation = Observation { steps, missed, ..case.observation() };
        assert_eq!(report(&case.evidence(&observation, &case.reference(2))).status, status);
    }
}

#[test]
fn what_the_commands_have_printed_changes_the_advice() {
    let vanished = service(&[write_to("orders", BOTH)], |run| run.ever_in_results = [0, 1].into());
    assert_eq!(mistakes(&vanished), ["results-vanished"]);

    let mut case = case(&[], &[0]);
    case.options.pending = Some("list".to_owned());
    for (pending_lines, is_proven) in [(0, true), (3, false)] {
        let mut observation = Observation { pending_lines, ..case.observation() };
        observation.profile.tracking = Tracking::Acknowledgements;
        let report = report(&case.evidence(&observation, &case.reference(2)));
        assert_eq!(report.findings[0].candidates.is_empty(), is_proven);
    }
}
