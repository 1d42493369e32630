use minikafka_model::{BrokerId, ControllerId, Term};
use minikafka_report::{
    BrokerDiagnostics, BrokerLiveness, ControllerDiagnostics, HungDisk, Limits, NodeDiagnostics,
    ServiceDiagnostics,
};
use minikafka_watch::{
    BrokerReport, ControllerReport, Metadata, NodeCondition, Partition, Raft, Report, Roles, TopicOverrides,
};

use crate::ActionKind::{Cut, Kill, Pause, Resume, SlowDisk, SlowLink, Start, Stop, StopFetching};
use crate::Condition::{Fenced, Leader, LeavesIsr, NoQuorum, Unchanged};
use crate::view::{Severity, State};
use crate::{
    Action, ActionRecord, Condition, Observed, Process, ProducerConfig, Status, Write, check, predict,
    predict_recovery,
};

pub(crate) const SEPARATE: [i32; 3] = [101, 102, 103];
const COMBINED: [i32; 3] = [1, 2, 3];

/// A healthy cluster with Kafka's default timers, and the partition `lab:0` on brokers 1, 3 and 2.
pub(crate) fn cluster(voters: [i32; 3]) -> Observed {
    cluster_with(voters, |_, _| {})
}

/// The same, after `change` has seen each node's id and report.
fn cluster_with(voters: [i32; 3], change: impl Fn(i32, &mut Roles)) -> Observed {
    let partition = Partition {
        topic: "lab".into(),
        replicas: vec![1, 3, 2],
        isr: vec![1, 2, 3],
        leader: Some(1),
        min_isr: 2,
        ..Partition::default()
    };
    let metadata = Metadata {
        offset: Some(9),
        unfenced: vec![1, 2, 3],
        partitions: vec![partition],
        overrides: TopicOverrides::default(),
        ..Metadata::default()
    };
    let mut observed = Observed { metadata, ..Observed::default() };
    for id in (1..=3).chain(voters) {
        let broker = BrokerReport {
            registered: true,
            heartbeat_ms: 2000,
            lag_ms: 30_000,
            default_min_isr: 2,
            condition: broker_condition(id, |_| {}),
            metadata: Some(Metadata { offset: Some(8), ..Metadata::default() }),
            ..BrokerReport::default()
        };
        let controller = ControllerReport {
            raft: Raft { active: id == voters[0], ..Raft::default() },
            voters: 3,
            session_ms: 9000,
            sessions_ms: vec![(2, 8000), (3, 8000)],
            condition: controller_condition(id, |it| it.active = id == voters[0]),
            ..ControllerReport::default()
        };
        let mut roles = Roles {
            broker: (id <= 3).then_some(broker),
            controller: voters.contains(&id).then_some(controller),
        };
        change(id, &mut roles);
        observed.update(0, id, Some(Process::Running(7)), Ok(Report { roles, ..Report::default() }));
    }
    observed
}

/// That of a broker without problems, after `change`.
pub(crate) fn broker_condition(id: i32, change: impl Fn(&mut BrokerDiagnostics)) -> NodeCondition {
    let mut broker = BrokerDiagnostics {
        id: BrokerId(id),
        fenced: false,
        is_applying_metadata: false,
        applied_offset: None,
        controller_silence_ms: Some(0),
        metadata_offset: None,
        partition: None,
        replica: None,
        limits: Limits { request: u64::MAX, batch: u64::MAX, segment: u64::MAX },
        recent: Vec::new(),
        shortage: None,
        blocked_repairs: Vec::new(),
        failed_writes: Vec::new(),
        throttled_clients: Vec::new(),
        auto_creation: None,
        troubled_partitions: Vec::new(),
        below_min_isr: Vec::new(),
        hung_disk: None,
        refused_topics: Default::default(),
        offline_leaders: Default::default(),
        service: ServiceDiagnostics::default(),
    };
    change(&mut broker);
    NodeCondition {
        diagnostics: NodeDiagnostics { broker: Some(broker), controller: None },
        ..Default::default()
    }
}

fn controller_condition(id: i32, change: impl Fn(&mut ControllerDiagnostics)) -> NodeCondition {
    let mut controller = ControllerDiagnostics {
        id: ControllerId(id),
        active: id == SEPARATE[0],
        term: Term(0),
        voters: 3,
        metadata_offset: None,
        partition: None,
        brokers: Vec::new(),
        shortage: None,
        quorum: minikafka_report::QuorumDiagnostics::default(),
        refused_nodes: Vec::new(),
        waiting_duplicates: Vec::new(),
        stop_leases: Vec::new(),
        metadata_followers: Vec::new(),
    };
    change(&mut controller);
    let diagnostics = NodeDiagnostics { broker: None, controller: Some(controller) };
    NodeCondition { diagnostics, ..NodeCondition::default() }
}

fn without(mut observed: Observed, id: i32) -> Observed {
    observed.update(0, id, Some(Process::Exited("SIGKILL".into())), Err("exited".into()));
    observed
}

fn record(observed: &Observed, action: Action) -> ActionRecord {
    let predictions = predict(&observed.view(0, &[]), &[action], "lab:0", Some(&ProducerConfig::default()));
    ActionRecord { id: 1, time_ms: 0, action, predictions }
}

fn conditions(observed: &Observed, action: Action) -> Vec<Condition> {
    record(observed, action).predictions.iter().map(|it| it.condition).collect()
}

fn write(outcome: &'static str) -> Condition {
    Condition::Write { outcome }
}

#[test]
fn health_names_the_worst_problem() {
    let status = |observed: Observed| observed.view(0, &[]).health.status;
    assert_eq!(status(cluster(SEPARATE)), Severity::Healthy);
    assert_eq!(status(without(cluster(SEPARATE), 103)), Severity::NodeDown);
    assert_eq!(status(without(cluster(SEPARATE), 3)), Severity::Waiting);
    assert_eq!(status(without(cluster(SEPARATE), 1)), Severity::LeaderSilent);
    assert_eq!(status(without(without(cluster(COMBINED), 2), 3)), Severity::NoQuorum);
}

#[test]
fn a_partition_that_waits_for_a_directory_is_not_healthy() {
    let wait = minikafka_report::AwaitedDirectories {
        brokers: vec![1],
        on_old_directories: Vec::new(),
        is_every_replica: true,
        absent: Vec::new(),
    };
    let condition = broker_condition(1, |it| {
        it.service.awaited_directories = [("lab:0".to_owned(), wait.clone())].into();
    });
    let observed = cluster_with(SEPARATE, |id, roles| {
        if let (1, Some(broker)) = (id, &mut roles.broker) {
            broker.condition = condition.clone();
        }
    });
    let view = observed.view(0, &[]);
    assert_eq!([view.partitions["lab:0"].status, view.health.status], [Severity::AwaitingDirectory; 2]);
}

#[test]
fn a_problem_of_a_running_node_is_not_healthy() {
    let session = |id, fenced, heard_ms_ago| BrokerLiveness {
        id: BrokerId(id),
        fenced,
        heard_ms_ago: Some(heard_ms_ago),
        session_left_ms: Some(1000),
    };
    let full = || Some("the disk is full".to_owned());
    let hung = || Some(HungDisk { reason: "a sync does not return".to_owned(), stops_replica: false });
    for (node, condition, expected) in [
        (2, broker_condition(2, |it| it.shortage = full()), "Broker 2 cannot append"),
        (2, broker_condition(2, |it| it.hung_disk = hung()), "Broker 2 has a hung disk"),
        (2, broker_condition(2, |it| it.blocked_repairs = vec!["t-0".to_owned()]), "only eligible replica"),
        (2, broker_condition(2, |it| it.controller_silence_ms = Some(5000)), "received no metadata"),
        (102, controller_condition(102, |it| it.shortage = full()), "Controller 102 is short of storage"),
        (101, controller_condition(101, |it| it.brokers = vec![session(3, false, 8000)]), "will be fenced"),
        (101, controller_condition(101, |it| it.brokers = vec![session(4, true, 8000)]), "Broker 4 "),
    ] {
        let observed = cluster_with(SEPARATE, |id, roles| match roles {
            Roles { broker: Some(broker), .. } if id == node => broker.condition = condition.clone(),
            Roles { controller: Some(it), .. } if id == node => it.condition = condition.clone(),
            _ => {}
        });
        let health = observed.view(0, &[]).health;
        assert_eq!(health.status, Severity::NodeProblem, "{expected}");
        assert!(health.problem.as_ref().is_some_and(|it| it.contains(expected)), "{health:?}");
        assert!(health.problem_zh.as_ref().is_some_and(|it| !it.is_ascii()), "{health:?}");
    }
}

#[test]
fn a_topic_inherits_from_its_leader_and_from_the_active_controller() {
    let mut observed = cluster_with(SEPARATE, |id, roles| {
        roles.broker.iter_mut().for_each(|it| it.default_min_isr = if id == 1 { 5 } else { 1 });
        roles.controller.iter_mut().for_each(|it| it.default_unclean = id == SEPARATE[0]);
    });
    let settings = |observed: &Observed| {
        let state = &observed.view(0, &[]).partitions["lab:0"].state;
        (state.min_isr, state.unclean)
    };
    assert_eq!(settings(&observed), (3, true));

    let topics = || ["lab".to_owned()].into();
    observed.metadata.overrides = TopicOverrides { min_isr: topics(), unclean: topics() };
    assert_eq!(settings(&observed), (2, false));
}

#[test]
fn old_reports_are_not_shown_as_current() {
    let view = cluster(SEPARATE).view(60_000, &[]);
    assert_eq!((view.health.status, view.nodes[&1].state), (Severity::Unreachable, State::Silent));
}

#[test]
fn only_a_failed_broker_has_a_fencing_countdown() {
    let view = without(cluster(SEPARATE), 3).view(0, &[]);
    assert_eq!((view.nodes[&2].fenced_at_ms, view.nodes[&3].fenced_at_ms), (None, Some([8000, 9125])));
}

#[test]
fn the_next_leader_follows_the_assignment_order() {
    let expected = [Fenced { broker: 1 }, LeavesIsr { broker: 1 }, Leader { leader: Some(3) }, write("ok")];
    assert_eq!(conditions(&cluster(SEPARATE), Kill.on(1)), expected);
}

#[test]
fn fast_failover_may_fence_a_killed_broker_at_once_but_not_a_paused_one() {
    let earliest = |observed: &Observed, action| {
        let predictions = record(observed, action).predictions;
        [Fenced { broker: 1 }, LeavesIsr { broker: 1 }, Leader { leader: Some(3) }]
            .map(|condition| predictions.iter().find(|it| it.condition == condition).unwrap().window_ms[0])
    };
    let mut observed = cluster(SEPARATE);
    assert_eq!(earliest(&observed, Kill.on(1)), [6500; 3]);
    for id in SEPARATE {
        let raft = Raft { active: id == SEPARATE[0], ..Raft::default() };
        let controller =
            ControllerReport { raft, voters: 3, session_ms: 9000, fast_failover: true, ..Default::default() };
        let roles = Roles { broker: None, controller: Some(controller) };
        observed.update(0, id, Some(Process::Running(7)), Ok(Report { roles, ..Report::default() }));
    }
    assert_eq!(earliest(&observed, Kill.on(1)), [0; 3]);
    assert_eq!(earliest(&observed, Pause.on(1)), [6500; 3]);
}

#[test]
fn the_error_after_two_crashes_depends_on_the_layout() {
    let separate = conditions(&without(cluster(SEPARATE), 3), Kill.on(2));
    assert_eq!(separate.last(), Some(&write("NOT_ENOUGH_REPLICAS")));
    let combined = conditions(&without(cluster(COMBINED), 3), Kill.on(2));
    assert_eq!(combined, [NoQuorum, write("REQUEST_TIMED_OUT"), Unchanged { partition_epoch: 0 }]);
}

#[test]
fn a_stalled_follower_leaves_only_if_records_arrive() {
    let observed = cluster(SEPARATE);
    let action = StopFetching.on(3);
    assert_eq!(
        conditions(&observed, action),
        [write("REQUEST_TIMED_OUT"), LeavesIsr { broker: 3 }, write("ok")]
    );
    let idle = predict(&observed.view(0, &[]), &[action], "lab:0", None);
    assert_eq!(idle[0].condition, Unchanged { partition_epoch: 0 });
}

fn limit(broker: i32, bytes_per_s: u64) -> Action {
    Action { bytes_per_s: Some(bytes_per_s), ..SlowLink.on(broker) }
}

#[test]
fn a_long_link_slows_the_writes_that_cross_it_and_is_no_cut() {
    let link = |node, peer| conditions(&cluster(SEPARATE), Action { peer, ..SlowLink.on(node) });
    let unchanged = Unchanged { partition_epoch: 0 };
    for (node, peer) in [(3, None), (3, Some(1)), (1, Some(3)), (1, None)] {
        assert_eq!(link(node, peer), [Condition::SlowWrite { at_least_ms: 400 }, write("ok"), unchanged]);
    }
    assert_eq!(link(3, Some(2)), [write("ok"), unchanged]);
}

#[test]
fn a_follower_leaves_if_its_link_carries_clearly_less_than_the_producer_writes() {
    let observed = cluster(SEPARATE);
    let predictions = record(&observed, limit(3, 140)).predictions;
    let leaves = predictions.iter().find(|it| it.condition == LeavesIsr { broker: 3 });
    // At half the rate, it is 30 s behind after 60 s.
    assert_eq!(leaves.map(|it| it.window_ms), Some([29_000, 76_500]));

    assert!(matches!(conditions(&observed, limit(3, 300))[..], [Condition::SlowWrite { .. }]), "too close");
    assert_eq!(conditions(&observed, limit(3, u64::MAX)), [write("ok"), Unchanged { partition_epoch: 0 }]);
}

#[test]
fn no_isr_is_predicted_where_a_slow_follower_can_reach_the_high_watermark() {
    let mut observed = cluster(SEPARATE);
    assert!(matches!(conditions(&observed, limit(1, 100))[..], [Condition::SlowWrite { .. }]));
    observed.metadata.overrides.min_isr.insert("lab".to_owned());
    observed.metadata.partitions[0].min_isr = 3;
    assert!(matches!(conditions(&observed, limit(3, 100))[..], [Condition::SlowWrite { .. }]));
}

#[test]
fn a_link_that_is_slowed_again_has_only_its_new_limit() {
    let mut view = cluster(SEPARATE).view(0, &[]);
    view.nodes.get_mut(&3).unwrap().faults = limit(3, 100).faults();
    let eased = predict(&view, &[limit(3, 1_000_000)], "lab:0", Some(&ProducerConfig::default()));
    assert_eq!(eased.last().map(|it| it.condition), Some(Unchanged { partition_epoch: 0 }));
}

#[test]
fn a_cut_has_the_same_effect_from_either_end() {
    let cut = |node, peer| conditions(&cluster(SEPARATE), Action { peer: Some(peer), ..Cut.on(node) });
    assert!(cut(3, 1).contains(&LeavesIsr { broker: 3 }));
    assert_eq!(cut(1, 3), cut(3, 1));
}

#[test]
fn a_cut_from_one_controller_fences_a_broker_only_if_that_one_is_active() {
    for voters in [SEPARATE, COMBINED] {
        let cut = |controller| conditions(&cluster(voters), Action { controller, ..Cut.on(3) });
        assert!(cut(Some(voters[0])).contains(&Fenced { broker: 3 }));
        assert_eq!(cut(Some(voters[1])), [write(Write::OK), Unchanged { partition_epoch: 0 }]);
    }
}

#[test]
fn nothing_is_predicted_that_depends_on_which_controller_wins() {
    let cut = |broker| Action { controller: Some(101), ..Cut.on(broker) };
    let mut view = cluster(SEPARATE).view(0, &[]);
    view.nodes.get_mut(&1).unwrap().faults = cut(1).faults();
    assert!(predict(&view, &[cut(3)], "lab:0", None).is_empty());
    let election: Vec<_> =
        predict(&view, &[Kill.on(101)], "lab:0", None).iter().map(|it| it.condition).collect();
    assert_eq!(election, [Condition::Controller { term: 1 }]);
}

#[test]
fn a_recovery_moves_only_a_leader_that_is_not_the_preferred_one() {
    let mut observed = cluster(SEPARATE);
    let recovery = |observed: &Observed| {
        Vec::from_iter(predict_recovery(&observed.view(0, &[]), "lab:0", None).iter().map(|it| it.condition))
    };
    assert_eq!(recovery(&observed), [Unchanged { partition_epoch: 0 }]);
    observed.metadata.partitions[0].leader = Some(2);
    assert_eq!(recovery(&observed), [Leader { leader: Some(1) }]);
}

#[test]
fn a_short_pause_predicts_no_fencing() {
    assert_eq!(conditions(&cluster(SEPARATE), Action { for_ms: Some(1000), ..Pause.on(3) }), []);
}

#[test]
fn a_change_outside_its_window_is_a_miss() {
    for (fenced, now, expected) in [
        (false, 8000, Status::Pending),
        (true, 8000, Status::Met),
        (true, 3000, Status::Missed),
        (true, 12_000, Status::Missed),
        (false, 12_000, Status::Missed),
    ] {
        let mut observed = cluster(SEPARATE);
        let mut record = record(&observed, Kill.on(1));
        observed.metadata.unfenced.retain(|_| !fenced);
        check(&mut record, &observed.view(0, &[]), &[], now);
        assert_eq!(record.predictions[0].status, expected, "{fenced} at {now}");
    }
}

#[test]
fn a_write_from_before_the_predicted_change_does_not_count() {
    let observed = cluster(SEPARATE);
    let mut record = record(&observed, Stop.on(3));
    let early = Write { sent_at_ms: 1, outcome: Write::OK, ..Write::default() };
    check(&mut record, &observed.view(0, &[]), &[early], 100);
    assert!(record.predictions.iter().all(|it| it.status == Status::Pending), "{record:?}");
}

#[test]
fn invalid_actions_say_what_is_wrong() {
    let view = without(cluster(SEPARATE), 3).view(0, &[]);
    for (action, expected) in [
        (Kill.on(9), "no node 9"),
        (Kill.on(3), "not running"),
        (Start.on(1), "already running"),
        (Resume.on(1), "not paused"),
        (SlowDisk.on(101), "is a controller"),
        (Action { node: None, ..Kill.on(1) }, "needs a node"),
        (Action { peer: Some(1), ..Cut.on(1) }, "itself"),
        (Action { controller: Some(2), ..Cut.on(1) }, "the controllers are [101, 102, 103]"),
        (Action { controller: Some(101), ..Kill.on(1) }, "only cut"),
        (Action { controller: Some(101), peer: Some(2), ..Cut.on(1) }, "not both"),
        (Action { peer: Some(101), ..SlowLink.on(1) }.resolved(&view), "node 101 is a controller"),
        (Action { peer: Some(1), ..SlowLink.on(1) }, "itself"),
        (Action { delay_ms: Some(10_001), ..SlowLink.on(1) }, "between 1 and 10000"),
        (Action { bytes_per_s: Some(99), ..SlowLink.on(1) }, "at least 100"),
        (Action { bytes_per_s: Some(100), ..SlowDisk.on(1) }, "only slow_link"),
        (Action { for_ms: Some(u64::MAX), ..Pause.on(1) }, "between 1 and"),
    ] {
        let error = action.validate(&view).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_view_keeps_its_rows_only_until_a_report_or_a_node_changes() {
    let mut observed = cluster(SEPARATE);
    let mut first = observed.view(0, &[]);
    let mut second = observed.view_after(&mut first, 0, &[]);
    assert!(first.partitions.is_empty());
    assert_eq!(second.partitions, observed.view(0, &[]).partitions);

    let led = [("lab:0".to_owned(), minikafka_watch::Led { log_end: 7, ..Default::default() })];
    let broker = BrokerReport { registered: true, led: Some(led.into()), ..BrokerReport::default() };
    let roles = Roles { broker: Some(broker), controller: None };
    observed.update(0, 1, Some(Process::Running(7)), Ok(Report { roles, ..Report::default() }));
    let mut third = observed.view_after(&mut second, 0, &[]);
    assert_eq!(third.partitions["lab:0"].log_end, Some(7));
    let fourth = without(observed, 1).view_after(&mut third, 0, &[]);
    assert_eq!(fourth.partitions["lab:0"].status, Severity::LeaderSilent);
}

#[test]
fn an_observer_is_no_part_of_the_quorum() {
    let mut observed = cluster(SEPARATE);
    let raft = Raft { active: true, ..Raft::default() };
    let report = ControllerReport { raft, voters: 2, voter_ids: vec![101, 102], ..Default::default() };
    let roles = Roles { broker: None, controller: Some(report) };
    observed.update(0, 101, None, Ok(Report { roles, ..Report::default() }));
    let view = observed.view(0, &[]);
    assert_eq!((Vec::from_iter(view.voters()), view.cluster.quorum.responding), (vec![101, 102], 2));
    assert_eq!(without(observed, 102).view(0, &[]).health.status, Severity::NoQuorum);
}

#[test]
fn a_straggler_may_leave_at_once_and_no_timeout_is_promised() {
    let mut observed = cluster(SEPARATE);
    observed.metadata.partitions[0].removes_stragglers = true;
    let predictions = record(&observed, Pause.on(3)).predictions;
    let window =
        |condition| predictions.iter().find(|it| it.condition == condition).map(|it| it.window_ms[0]);
    assert_eq!(window(LeavesIsr { broker: 3 }), Some(0));
    assert_eq!(window(write(Write::TIMED_OUT)), None);
}

#[test]
fn killing_both_followers_shrinks_the_isr_only_beside_separate_controllers() {
    let expected = |voters| {
        let view = cluster(voters).view(0, &[]);
        let predictions =
            predict(&view, &[Kill.on(2), Kill.on(3)], "lab:0", Some(&ProducerConfig::default()));
        Vec::from_iter(predictions.iter().map(|it| it.condition))
    };
    let separate = expected(SEPARATE);
    let refused = Condition::Write { outcome: Write::NOT_ENOUGH_REPLICAS };
    for effect in [
        Fenced { broker: 2 },
        Fenced { broker: 3 },
        LeavesIsr { broker: 2 },
        LeavesIsr { broker: 3 },
        refused,
    ] {
        assert!(separate.contains(&effect), "{effect:?} is not in {separate:?}");
    }
    let timed_out = Condition::Write { outcome: Write::TIMED_OUT };
    assert_eq!(expected(COMBINED), [NoQuorum, timed_out, Unchanged { partition_epoch: 0 }]);
}
