//! Every kind of fault on every role, as the nodes report it, with Kafka's default timers.

use minikafka_explain::{
    Cause, ClusterHealth, Outcome, PartitionHealth, Wording, diagnose_cluster, diagnose_health, problems,
};
use minikafka_model::{BrokerId, LeaderEpoch};
use minikafka_report::{Acks, BrokerLiveness, Fetching, IsrChange, StreamDiagnostics};

use crate::cluster::{Cluster, has};

#[derive(Debug, Clone, Copy)]
enum Fault {
    Down,
    SlowDisk,
    FetchingStopped,
    ReplicationDropped,
    ReplicationHeld,
    ReplicationDelayed,
    HeartbeatsLost,
    MetadataLost,
}

const LEADER: usize = 0;
const FOLLOWER: usize = 2;

/// A fault of a link looks the same from either end, so it is applied to the follower.
fn with(fault: Fault, broker: usize) -> Cluster {
    let mut cluster = Cluster::healthy();
    cluster.leader().lag_limit_ms = 30_000;
    let waiting = |ms| Fetching { asked_ms_ago: Some(ms), unheard_ms: Some(ms), ..Fetching::default() };
    match (fault, broker) {
        (Fault::Down, _) => drop(cluster.brokers.remove(broker)),
        (Fault::SlowDisk, LEADER) => {
            cluster.leader().fetching = Some(Fetching { append_ms: 700, ..Fetching::default() });
        }
        (Fault::SlowDisk, _) => cluster.fetching().append_ms = 700,
        (Fault::FetchingStopped, _) => {
            cluster.third_stops(2000);
            cluster.fetching().stopped = true;
        }
        (Fault::ReplicationDropped, _) => {
            cluster.third_stops(2000);
            *cluster.fetching() = Fetching { trouble: Some("reset".to_owned()), ..waiting(100) };
        }
        (Fault::ReplicationHeld, _) => {
            cluster.third_stops(2000);
            *cluster.fetching() = waiting(2000);
        }
        (Fault::ReplicationDelayed, _) => {
            cluster.third().stream =
                Some(StreamDiagnostics { open: true, asked_ms_ago: 1200, turn_ms: 1500 });
            *cluster.fetching() = waiting(1200);
        }
        (Fault::HeartbeatsLost, _) => {
            let session = &mut cluster.controllers[0].brokers[broker];
            *session = BrokerLiveness { heard_ms_ago: Some(5000), session_left_ms: Some(4000), ..*session };
        }
        (Fault::MetadataLost, _) => {
            cluster.brokers[broker].controller_silence_ms = Some(5000);
            cluster.brokers[broker].replica = None;
        }
    }
    cluster
}

fn root_causes(cluster: &Cluster) -> Vec<(Cause, String)> {
    let problems = problems(&cluster.query, &cluster.reports());
    problems
        .into_iter()
        .map(|it| (it.cause, it.node.map(|node| node.to_string()).unwrap_or_default()))
        .collect()
}

const ON_FOLLOWER: [(Fault, Cause); 8] = [
    (Fault::Down, Cause::FollowerSilent),
    (Fault::SlowDisk, Cause::FollowerDiskSlow),
    (Fault::FetchingStopped, Cause::FollowerSlow),
    (Fault::ReplicationDropped, Cause::LinkCut),
    (Fault::ReplicationHeld, Cause::LinkCut),
    (Fault::ReplicationDelayed, Cause::FollowerSlow),
    (Fault::HeartbeatsLost, Cause::HeartbeatsLost),
    (Fault::MetadataLost, Cause::MetadataStale),
];

#[test]
fn faults_on_the_leader_affect_every_acks_setting() {
    for (fault, cause) in [
        (Fault::Down, Cause::LeaderSilent),
        (Fault::SlowDisk, Cause::LeaderDiskSlow),
        (Fault::HeartbeatsLost, Cause::HeartbeatsLost),
        (Fault::MetadataLost, Cause::MetadataStale),
    ] {
        for acks in [Acks::All, Acks::Leader, Acks::None] {
            let mut cluster = with(fault, LEADER);
            cluster.query.acks = acks;
            assert_eq!(cluster.diagnose().cause, cause, "{fault:?} {acks:?}");
            has(cluster.diagnose().text().english(), &["Broker 1"]);
        }
    }
}

#[test]
fn faults_on_an_in_sync_follower_affect_only_acks_all() {
    for (fault, cause) in ON_FOLLOWER {
        let mut cluster = with(fault, FOLLOWER);
        for (needed, timeout_ms) in [(2, 5000), (2, 30_000), (2, 120_000), (3, 30_000)] {
            cluster.leader().needed = needed;
            cluster.query.timeout_ms = timeout_ms;
            assert_eq!(cluster.diagnose().cause, cause, "{fault:?} {needed} {timeout_ms}");
            has(cluster.diagnose().text().english(), &["Broker 3"]);
        }
        cluster.query.acks = Acks::Leader;
        assert_eq!(cluster.diagnose().cause, Cause::Nothing, "{fault:?}");
        assert_eq!(root_causes(&cluster), [(cause, "broker 3".to_owned())]);
    }
}

#[test]
fn the_root_cause_is_listed_after_the_follower_leaves_the_isr() {
    for (fault, cause) in ON_FOLLOWER {
        for (needed, verdict) in [(2, Cause::Nothing), (3, Cause::IsrTooSmall)] {
            let mut cluster = with(fault, FOLLOWER);
            cluster.leader().isr.pop();
            cluster.leader().needed = needed;
            cluster.controllers[0].brokers[FOLLOWER].fenced = cause == Cause::HeartbeatsLost;
            assert_eq!(cluster.diagnose().cause, verdict, "{fault:?}");
            has(cluster.diagnose().text().english(), &["roker 3"]);
            assert_eq!(root_causes(&cluster), [(cause, "broker 3".to_owned())]);
        }
    }
}

#[test]
fn faults_on_a_broker_without_a_replica_do_not_affect_the_write() {
    for (fault, cause) in [
        (Fault::Down, Cause::BrokerSilent),
        (Fault::HeartbeatsLost, Cause::HeartbeatsLost),
        (Fault::MetadataLost, Cause::MetadataStale),
    ] {
        let mut cluster = with(fault, FOLLOWER);
        cluster.leader().isr.pop();
        cluster.leader().followers.pop();
        assert_eq!(cluster.diagnose().cause, Cause::Nothing, "{fault:?}");
        assert_eq!(root_causes(&cluster), [(cause, "broker 3".to_owned())]);
    }
}

#[test]
fn faults_on_controllers() {
    for (down, cause, text) in [
        (&[][..], Cause::Nothing, "All nodes respond"),
        (&[103], Cause::ControllerSilent, "Controller 103 is not responding"),
        (&[101], Cause::NoQuorum, "no active controller"),
        (&[102, 103], Cause::NoQuorum, "no majority: only 1 of 3"),
    ] {
        let mut cluster = Cluster::healthy();
        cluster.controllers.retain(|it| !down.contains(&it.id.0));
        if cause == Cause::NoQuorum {
            cluster.brokers[LEADER].controller_silence_ms = Some(5000);
        }
        let diagnosis = diagnose_cluster(&cluster.reports(), &[]);
        assert_eq!((diagnosis.cause, cluster.diagnose().cause), (cause, Cause::Nothing));
        has(diagnosis.text().english(), &[text]);
        assert!(
            !diagnosis.text().english().contains("Broker"),
            "a consequence is not a problem: {}",
            diagnosis.text().english()
        );
    }
}

#[test]
fn the_cluster_is_healthy_only_if_every_node_serves_and_every_replica_is_in_sync() {
    let cause = |in_sync, change: fn(&mut Cluster)| {
        let mut cluster = Cluster::healthy();
        change(&mut cluster);
        let partition =
            || vec![PartitionHealth { topic: "t", index: 0, has_leader: true, replicas: 3, in_sync }];
        let cause = diagnose_health(&cluster.reports(), partition()).cause;
        assert_eq!(
            ClusterHealth::of(&cluster.reports(), partition()).check().is_ok(),
            cause == Cause::Nothing
        );
        cause
    };
    assert_eq!(cause(3, |_| {}), Cause::Nothing);
    assert_eq!(cause(2, |_| {}), Cause::ReplicaOutOfSync);
    assert_eq!(
        cause(3, |it| it.brokers[0].service.failing_replicas = [("t:0".to_owned(), vec![3])].into()),
        Cause::ReplicaOutOfSync
    );
    assert_eq!(cause(3, |it| it.brokers[2].fenced = true), Cause::NodeNotReady);
    assert_eq!(cause(3, |it| it.brokers[2].service.stopping = true), Cause::NodeNotReady);
    assert_eq!(cause(2, |it| it.brokers[2].shortage = Some("the disk is full".to_owned())), Cause::DiskFull);
}

#[test]
fn leaderless_partitions_rank_above_a_lost_standby_controller() {
    let mut cluster = Cluster::healthy();
    cluster.controllers.pop();
    let leaderless: Vec<String> = (0..100).map(|index| format!("t-{index}")).collect();
    let diagnosis = diagnose_cluster(&cluster.reports(), &leaderless);
    assert_eq!(diagnosis.cause, Cause::NoLeader);
    has(diagnosis.text().english(), &["t-4 and 95 more"]);
}

#[test]
fn an_unanswered_isr_change_blocks_shrinking_and_expanding() {
    let change = |size, waits_ms| Some(IsrChange { wanted: (1..=size).map(BrokerId).collect(), waits_ms });
    let mut cluster = with(Fault::FetchingStopped, FOLLOWER);
    cluster.leader().isr_change = change(2, 20);
    assert_eq!(cluster.diagnose().cause, Cause::FollowerSlow);
    cluster.leader().isr_change = change(2, 3000);
    assert_eq!(
        (cluster.diagnose().cause, cluster.diagnose().outcome),
        (Cause::IsrChangeStuck, Outcome::TimesOut)
    );
    cluster.controllers.truncate(1);
    assert_eq!(cluster.diagnose().cause, Cause::IsrFrozen);

    let mut cluster = Cluster::healthy();
    cluster.leader().isr.pop();
    cluster.leader().isr_change = change(3, 3000);
    assert_eq!(root_causes(&cluster)[0], (Cause::IsrChangeStuck, "broker 3".to_owned()));
    cluster.third_stops(2000);
    assert_eq!(cluster.diagnose().cause, Cause::IsrChangeStuck, "writes wait for a proposed member");
}

#[test]
fn stale_metadata_matters_only_after_a_change() {
    let mut cluster = Cluster::healthy();
    cluster.brokers[FOLLOWER].controller_silence_ms = Some(5000);
    assert_eq!(cluster.diagnose().cause, Cause::Nothing);
    cluster.partition.leader_epoch = LeaderEpoch(5);
    assert_eq!(cluster.diagnose().cause, Cause::MetadataStale);

    let mut cluster = with(Fault::Down, FOLLOWER);
    cluster.brokers[LEADER].controller_silence_ms = Some(5000);
    cluster.partition.isr.pop();
    assert_eq!(
        (cluster.diagnose().cause, cluster.diagnose().outcome),
        (Cause::MetadataStale, Outcome::TimesOut)
    );
}

#[test]
fn a_broker_that_is_applying_metadata_is_not_said_to_receive_none() {
    let mut cluster = with(Fault::MetadataLost, LEADER);
    cluster.brokers[LEADER].is_applying_metadata = true;
    has(cluster.diagnose().text().english(), &["Broker 1 has been applying a metadata change for"]);
}

#[test]
fn the_deadline_is_blamed_only_if_it_is_the_problem() {
    for (fault, broker, timeout_ms, cause) in [
        (Fault::SlowDisk, LEADER, 200, Cause::DeadlineTooShort),
        (Fault::SlowDisk, FOLLOWER, 200, Cause::DeadlineTooShort),
        (Fault::ReplicationDelayed, FOLLOWER, 200, Cause::DeadlineTooShort),
        (Fault::ReplicationDropped, FOLLOWER, 200, Cause::LinkCut),
        (Fault::ReplicationDropped, FOLLOWER, 30_000, Cause::LinkCut),
        (Fault::FetchingStopped, FOLLOWER, 30_000, Cause::FollowerSlow),
        (Fault::Down, FOLLOWER, 1200, Cause::FollowerSilent),
    ] {
        let mut cluster = with(fault, broker);
        cluster.query.timeout_ms = timeout_ms;
        let result = cluster.diagnose();
        assert_eq!((result.cause, result.outcome), (cause, Outcome::TimesOut), "{fault:?} {timeout_ms}");
    }
    let mut cluster = Cluster::healthy();
    cluster.fetching().append_ms = 40_000;
    assert_eq!(cluster.diagnose().cause, Cause::FollowerDiskSlow);
}

#[test]
fn an_earlier_slow_append_does_not_hide_a_cut_link() {
    let mut cluster = with(Fault::ReplicationDropped, FOLLOWER);
    cluster.fetching().append_ms = 700;
    assert_eq!(cluster.diagnose().cause, Cause::LinkCut);
}

#[test]
fn brokers_that_are_leaving_a_silent_controller_are_not_blamed() {
    for (silence_ms, is_blamed) in [(3000, false), (6000, true)] {
        let mut cluster = Cluster::healthy();
        cluster.controllers.pop();
        cluster.brokers[FOLLOWER].controller_silence_ms = Some(silence_ms);

        let problems = minikafka_explain::node_problems(&cluster.reports());
        assert!(problems.iter().any(|it| it.cause == Cause::ControllerSilent));
        assert_eq!(problems.iter().any(|it| it.cause == Cause::MetadataStale), is_blamed, "{silence_ms} ms");
    }
}
