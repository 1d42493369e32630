//! From the requests of a baseline to schedules.

use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;

use super::*;
use crate::explore::Explorer;
use crate::observation::Instance;
use crate::placement::Placement;
use crate::test_requests::*;

fn texts(steps: &[Step]) -> String {
    steps.iter().map(Step::to_string).collect::<Vec<_>>().join(" ")
}

/// An API writes to `orders`, and a worker from there to `out` and `log`. Only `out` is an output.
fn service() -> (Options, Profile) {
    let options = Options {
        feed: Some("post".to_owned()),
        outputs: vec!["out".to_owned()],
        scenarios: Scenario::ALL.into_iter().filter(|it| it.flag().is_none()).collect(),
        outage: Duration::from_secs(15),
        ..Options::default()
    };
    let at_work =
        [write_to("orders", BOTH), txn_write(BOTH), write_to("log", &[]), commit_of("orders", 0, 2)];
    let mut requests = at_work.map(|it| LoggedRequest { time_ms: 10, ..it }).to_vec();
    requests.push(write_to("started", &[]));
    let mut profile = Profile::of(&requests, &options, 10);
    profile.targets.groups.values_mut().for_each(|group| group.has_members = true);
    (options, profile)
}

#[test]
fn each_fault_is_aimed_at_each_target_alone() {
    let (options, profile) = &service();
    let steps = |fault| Aim { options, profile }.steps(fault).unwrap();
    for (fault, expected) in [
        (Scenario::Outage, "outage:topic=log outage:topic=orders outage:topic=out"),
        (Scenario::KillBeforeCommit, "kill-before-commit:group=g kill-before-commit:transactional-id=t"),
        (Scenario::Backlog, "backlog:topic=orders"),
        (Scenario::Rebalance, "rebalance:group=g"),
    ] {
        assert_eq!(texts(&steps(fault)), expected);
    }

    let placement = Placement::new(&steps(Scenario::Outage)[..1], &profile.targets, options);
    assert_eq!((placement.replicas("log", 0), placement.replicas("out", 0)), (vec![1, 2, 3], vec![2, 3]));
}

#[test]
fn names_that_change_between_runs_select_nothing() {
    let (options, mut profile) = service();
    profile.targets.keep_stable_names(
        &Targets { written: profile.targets.written.clone(), ..Targets::default() },
        &options,
    );
    let steps = Aim { options: &options, profile: &profile }.steps(Scenario::CommitFailed).unwrap();
    assert_eq!(texts(&steps), "commit-failed:group=* commit-failed:transactional-id=*");
}

#[test]
fn a_kill_follows_only_a_run_that_was_ahead_and_had_none() {
    let (options, profile) = &service();
    for (step, was_ahead, expected) in [
        ("outage:topic=out", false, "outage:topic=out:for=2000ms:with=rebalance"),
        ("outage:topic=out", true, "outage:topic=out:with=kill outage:topic=out:for=2000ms:with=rebalance"),
        ("outage:topic=out:with=kill", true, ""),
        ("kill-before-write:topic=out", true, "kill-before-write:topic=out:for=32000ms"),
        ("kill-before-write:topic=out:for=32s", true, ""),
        ("rebalance:group=g", false, "rebalance:group=g:after=300ms"),
    ] {
        let passed = Observation { was_ahead, ..Observation::default() };
        assert_eq!(texts(&Aim { options, profile }.follow_ups(&step.parse().unwrap(), &passed)), expected);
    }
}

#[test]
fn a_cluster_outage_is_followed_by_a_start_during_one() {
    let (options, profile) = &service();
    let outage = Step::new(Scenario::ClusterOutage, None);
    let follow_ups = Aim { options, profile }.follow_ups(&outage, &Observation::default());
    assert_eq!(texts(&follow_ups), "cluster-outage:with=start");
}

#[test]
fn a_failing_output_meets_a_rebalance_unless_that_is_skipped_or_impossible() {
    let passed =
        Observation { instances: vec![Instance { started_ms: 0, end: None }], ..Observation::default() };
    for (skipped, has_members, expected) in
        [(None, true, 1), (Some(Scenario::Rebalance), true, 0), (None, false, 0)]
    {
        let (mut options, mut profile) = service();
        options.skipped.extend(skipped);
        profile.targets.groups.values_mut().for_each(|group| group.has_members = has_members);

        let aim = Aim { options: &options, profile: &profile };
        for step in ["outage:topic=out", "write-rejected:topic=out", "destination-failed"] {
            let follow_ups = texts(&aim.follow_ups(&step.parse().unwrap(), &passed));
            assert_eq!(follow_ups.matches("with=rebalance").count(), expected, "{step}: {follow_ups}");
        }
    }
}

#[test]
fn a_moved_leader_returns_to_the_broker_of_all_written_topics() {
    let (options, profile) = &service();
    let placement = Placement::new(&["leader-moved:topic=log".parse().unwrap()], &profile.targets, options);
    assert_eq!(placement.replicas("out", 0), placement.replicas("log", 0));
}

#[test]
fn a_given_schedule_needs_targets_that_exist() {
    let (options, profile) = &service();
    let resolve = |text: &str| Aim { options, profile }.resolve(&text.parse().unwrap());
    assert_eq!(resolve("zombie,sigterm").unwrap().to_string(), "zombie:group=g,sigterm");
    for text in ["outage", "outage:topic=started", "outage:group=g"] {
        assert!(resolve(text).unwrap_err().to_string().contains("or outage:topic=out"), "{text}");
    }
}

#[test]
fn the_seed_decides_the_explored_schedules_and_each_can_be_given_back() {
    let (options, profile) = &service();
    let draw = |seed| {
        let options = &Options { seed, ..options.clone() };
        Explorer::new(Aim { options, profile }, &[]).take(500).collect::<Vec<_>>()
    };
    assert_eq!(draw(1), draw(1));
    assert_ne!(draw(1), draw(2));
    for schedule in draw(1) {
        assert_eq!(
            Aim { options, profile }.resolve(&schedule.to_string().parse().unwrap()).unwrap(),
            schedule
        );
    }
}

#[test]
fn a_scenario_is_skipped_only_if_its_trigger_cannot_occur() {
    let share_fetch = LoggedRequest { api: ApiKey::ShareFetch.name().to_owned(), ..commit(2) };
    for (requests, is_member, expected) in [
        (&[write(BOTH), commit(2)][..], true, ""),
        (&[write(BOTH), commit(2)], false, "rebalance zombie"),
        (&[txn_write(BOTH), txn_commit(2)], false, "rebalance"),
        (&[plain_write(1, BOTH), commit(2)], true, "too-few-replicas"),
        (&[plain_write(0, BOTH), commit(2)], true, "write-retried too-few-replicas"),
        (
            &[commit(2)],
            true,
            "write-rejected write-retried too-few-replicas leader-killed leader-moved throttled write-held outage",
        ),
        (&[write(BOTH)], false, "coordinator-moved commit-failed rebalance kill-before-commit zombie"),
        (&[write(BOTH), share_fetch], true, "rebalance zombie aborted-input"),
    ] {
        let options = &options();
        let mut profile = Profile::of(requests, options, 0);
        profile.targets.groups.values_mut().for_each(|group| group.has_members = is_member);
        let options = &Options { results: Some("cat rows".to_owned()), ..options.clone() };
        let aim = Aim { options, profile: &profile };
        let skipped = Scenario::ALL.into_iter().filter(|it| it.flag().is_none() && aim.steps(*it).is_err());
        assert_eq!(skipped.map(Scenario::name).collect::<Vec<_>>().join(" "), expected, "{profile:?}");
    }
}
