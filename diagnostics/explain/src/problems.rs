//! Lists the root causes in a cluster, such as a silent broker, a full disk or a lost quorum.
//!
//! The verdict on a write names only its first obstacle, which is often a consequence: the ISR is too small
//! because two brokers are down. The [`Problem`]s from this module name those brokers.

use std::collections::BTreeSet;

use minikafka_model::BrokerId;
use minikafka_report::{AwaitedDirectories, Elapsed, Node, NodeReport, PartitionQuery};

use crate::explanation::{Cause, Diagnosis, Problem, Source};
use crate::view::{ClusterView, names, some_names};

/// Lists the problems in this order: refused nodes, addresses, the quorum, the partition's replicas, and the
/// other nodes.
pub fn problems(query: &PartitionQuery, reports: &[NodeReport]) -> Vec<Problem> {
    ClusterView::of(query, reports).problems()
}

/// Lists what is wrong with the nodes themselves. `reports` are their responses to a query without a
/// partition.
pub fn node_problems(reports: &[NodeReport]) -> Vec<Problem> {
    let query = PartitionQuery::without_partition();
    let view = ClusterView::of(&query, reports);
    let mut problems = cluster_problems(&view);
    problems.extend(view.internal_topic_problems());
    problems
}

/// Lists the internal topics whose creation has just failed. Groups or transactions cannot work without them.
pub fn internal_topic_problems(reports: &[NodeReport]) -> Vec<Problem> {
    ClusterView::of(&PartitionQuery::without_partition(), reports).internal_topic_problems()
}

/// Lists the problems of the nodes, including the partitions that wait for a lost directory or have a damaged
/// or offline leader.
fn cluster_problems(view: &ClusterView<'_>) -> Vec<Problem> {
    let mut problems = view.problems();
    problems.extend(view.voter_problems());
    problems.extend(new_directory_problems(view));
    problems.extend(absent_broker_problem(view));

    for (id, broker) in &view.brokers {
        let awaited =
            BTreeSet::from_iter(broker.service.awaited_directories.keys().map(|key| partition_name(key)));
        let damaged = Vec::from_iter(broker.blocked_repairs.iter().filter(|name| !awaited.contains(*name)));
        if damaged.is_empty() {
            continue;
        }
        let text = format!(
            "Broker {id} has the only eligible replica of {}, which is damaged or incomplete (see \"A blocked \
             repair\" in docs/operating/damage.md).",
            some_names(&damaged)
        );
        problems.push(on_broker(*id, Cause::ReplicaOffline, text));
    }

    for (id, broker) in &view.brokers {
        for (name, reason) in
            broker.offline_leaders.iter().filter(|(name, _)| !broker.blocked_repairs.contains(name))
        {
            let text = format!("Broker {id} leads {name}, but its replica is offline: {reason}.");
            problems.push(on_broker(*id, Cause::ReplicaOffline, text));
        }
    }
    problems
}

/// Turns `topic:index` into `topic-index`.
fn partition_name(key: &str) -> String {
    key.replace(':', "-")
}

/// Selects the partitions that wait for a lost data directory, and for which `wanted` holds. Such a partition
/// waits because a broker has started on a new directory, while its previous one may have the only copy of
/// some records.
///
/// Returns their names as a list for a sentence, with internal topics last, and what each waits for.
fn waiting_partitions<'a>(
    view: &ClusterView<'a>,
    wanted: impl Fn(&AwaitedDirectories) -> bool,
) -> Option<(String, Vec<&'a AwaitedDirectories>)> {
    let all = view.brokers.values().flat_map(|broker| &broker.service.awaited_directories);
    let mut waiting = Vec::from_iter(all.filter(|(_, wait)| wanted(wait)));
    if waiting.is_empty() {
        return None;
    }

    waiting.sort_by_key(|(key, _)| (key.starts_with("__"), *key));
    let partitions = some_names(&Vec::from_iter(waiting.iter().map(|(key, _)| partition_name(key))));
    Some((partitions, waiting.into_iter().map(|(_, wait)| wait).collect()))
}

/// Reports the partitions whose leader has started on a new data directory, and that wait for an absent
/// broker which may still have their records.
fn absent_broker_problem(view: &ClusterView<'_>) -> Option<Problem> {
    let (partitions, waiting) = waiting_partitions(view, |wait| !wait.absent.is_empty())?;
    // For example `("2", "", "has")` or `("2 and 3", "s", "have")`.
    let wording = |ids: BTreeSet<&i32>| match &Vec::from_iter(ids)[..] {
        [id] => (format!("{id}"), "", "has"),
        ids => (names(ids), "s", "have"),
    };
    let (new, new_plural, has_started) = wording(waiting.iter().flat_map(|wait| &wait.brokers).collect());
    let (absent, absent_plural, has_not) = wording(waiting.iter().flat_map(|wait| &wait.absent).collect());

    let text = format!(
        "Broker{new_plural} {new} {has_started} started without the records of {partitions}. These partitions wait for \
         broker{absent_plural} {absent}, which {has_not} not reported and may have the only copies. Start \
         broker{absent_plural} {absent}, or accept the loss with `minikafka leader elect TOPIC -p PARTITION --type unclean`."
    );
    Some(Problem { cause: Cause::ReplicaOffline, node: None, text })
}

/// Reports the partitions that wait because brokers have started on new data directories. One problem lists
/// the partitions in which every replica is on a new directory, and another lists the remaining ones.
fn new_directory_problems(view: &ClusterView<'_>) -> Vec<Problem> {
    let describe = |is_every_replica: bool| {
        let is_wanted =
            |wait: &AwaitedDirectories| wait.absent.is_empty() && wait.is_every_replica == is_every_replica;
        let (partitions, waiting) = waiting_partitions(view, is_wanted)?;
        let brokers = Vec::from_iter(BTreeSet::from_iter(waiting.iter().flat_map(|wait| &wait.brokers)));

        // With `--all`, an unclean election would also truncate partitions whose leader is merely down.
        let election =
            if is_every_replica { "--all --type empty" } else { "TOPIC -p PARTITION --type unclean" };
        let text = if let [broker] = brokers[..] {
            format!(
                "Broker {broker} is still on a new data directory. Its previous one may have the only copies of \
                 records of {partitions}, so these partitions wait. Restart the broker on that directory: check \
                 log.dirs and its mount. If it is gone for good, accept the loss with `minikafka leader elect \
                 {election}`."
            )
        } else {
            let holders = if is_every_replica {
                format!("Any records of {partitions} are only in their previous ones")
            } else {
                format!("Their previous ones may have the only copies of records of {partitions}")
            };
            format!(
                "Brokers {} have started on new data directories. {holders}, so these partitions wait. Restart \
                 the brokers on those directories: check log.dirs and its mount. If they are gone for good, accept \
                 the loss with `minikafka leader elect {election}`.",
                names(&brokers)
            )
        };
        Some(Problem { cause: Cause::ReplicaOffline, node: None, text })
    };
    let (every_replica, some_replicas) = (true, false);
    [every_replica, some_replicas].into_iter().filter_map(describe).collect()
}

/// Describes the health of the nodes. `leaderless` names the partitions without a leader.
pub fn diagnose_cluster(reports: &[NodeReport], leaderless: &[String]) -> Diagnosis {
    let query = PartitionQuery::without_partition();
    let view = ClusterView::of(&query, reports);
    let mut problems = cluster_problems(&view);
    if !leaderless.is_empty() {
        let text = format!("There is no leader for {}.", some_names(leaderless));
        problems.push(Problem { cause: Cause::NoLeader, node: None, text });
    }
    let below_min_isr: Vec<_> = view.brokers.values().flat_map(|broker| &broker.below_min_isr).collect();
    if !below_min_isr.is_empty() {
        let text = format!(
            "The ISR of {} is below min.insync.replicas, so writes with acks=all fail.",
            some_names(&below_min_isr)
        );
        problems.push(Problem { cause: Cause::IsrTooSmall, node: None, text });
    }
    problems.extend(view.internal_topic_problems());

    // The first problem gives the cause, so sort silent controllers last: they matter least.
    problems.sort_by_key(|problem| problem.cause == Cause::ControllerSilent);
    let (cause, text) = match problems.first() {
        Some(first) => {
            (first.cause, problems.iter().map(|it| it.text.as_str()).collect::<Vec<_>>().join(" "))
        }
        None => (
            Cause::Nothing,
            "All nodes respond, a controller is active and every partition has a leader.".to_owned(),
        ),
    };
    Diagnosis { cause, text, details: view.details(), sources: reports.iter().map(Source::of).collect() }
}

pub(crate) fn on_broker(broker: BrokerId, cause: Cause, text: String) -> Problem {
    Problem { cause, node: Some(Node::Broker(broker).to_string()), text }
}

impl ClusterView<'_> {
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut problems = self.refusal_problems();
        problems.extend(self.address_problems());
        problems.extend(self.quorum_problem().into_iter().chain(self.replica_problems()));
        for problem in self.reports.iter().flat_map(|report| self.node_problems(report)) {
            // Skip a node's problem if an already listed problem repeats or explains it.
            let makes_redundant = |known: &Problem| {
                let is_about_address = matches!(
                    known.cause,
                    Cause::DnsFailure
                        | Cause::WrongPeer
                        | Cause::SecondCluster
                        | Cause::OlderRelease
                        | Cause::LinkCut
                );
                let explains_silence = is_about_address
                    && matches!(problem.cause, Cause::BrokerSilent | Cause::ControllerSilent);
                known.node == problem.node
                    && (explains_silence || [problem.cause, Cause::FollowerSilent].contains(&known.cause))
            };
            if !problems.iter().any(makes_redundant) {
                problems.push(problem);
            }
        }
        problems
    }

    pub(crate) fn quorum_problem(&self) -> Option<Problem> {
        let state = match (self.has_quorum(), self.has_active_controller()) {
            (true, true) => return None,
            (true, false) => format!("has no active controller, although {}", self.reachable_voters_clause()),
            (false, _) if self.client.is_some() => {
                format!("has no majority, or the brokers cannot reach it: {}", self.no_quorum_clause())
            }
            (false, _) => format!("has no majority: {}", self.no_quorum_clause()),
        };
        let text = format!("The controller quorum {state}. Topics, configs, leaders and ISRs cannot change.");
        Some(Problem { cause: Cause::NoQuorum, node: None, text })
    }

    /// Reports the controllers that respond, but do not take part in the active controller's quorum.
    fn voter_problems(&self) -> Vec<Problem> {
        let Some(active) = self.active_controller() else { return Vec::new() };
        let mut problems = Vec::new();
        for controller in &self.controllers {
            let id = controller.id;
            let claims_to_follow = controller.quorum.in_sync.contains(&id);
            let text = if controller.rivals(active) {
                format!(
                    "Controllers {id} and {} are both active, with different voters. If one started empty and lists only \
                     itself, stop it and see \"Replacing a host\" in docs/operating/deploy.md.",
                    active.id
                )
            } else if active.reports_out_of_sync(id) && !claims_to_follow {
                format!(
                    "Controller {id} has not caught up with the quorum; its log and /health/ready say why."
                )
            } else {
                continue;
            };
            let node = Some(Node::Controller(id.to_string()).to_string());
            problems.push(Problem { cause: Cause::ControllerSilent, node, text });
        }
        problems
    }

    fn node_problems(&self, report: &NodeReport) -> Vec<Problem> {
        match (&report.node, &report.response) {
            (Node::Broker(id), Ok(_)) => [
                self.hung_disk_problem(*id),
                self.space_problem(*id),
                self.heartbeat_problem(*id),
                self.metadata_problem(*id),
            ]
            .into_iter()
            .flatten()
            .collect(),
            (Node::Broker(id), Err(_)) => {
                vec![on_broker(
                    *id,
                    Cause::BrokerSilent,
                    format!("Broker {id} {}.", self.describe_silence(*id)),
                )]
            }
            (Node::Controller(name), Ok(diagnostics)) => {
                let problem = |why| Problem {
                    cause: Cause::DiskFull,
                    node: Some(report.node.to_string()),
                    text: format!("Controller {name} is short of storage: {why}."),
                };
                diagnostics.controller.iter().flat_map(|it| &it.shortage).map(problem).collect()
            }
            (Node::Controller(name), Err(_)) => vec![Problem {
                cause: Cause::ControllerSilent,
                node: Some(report.node.to_string()),
                text: format!("Controller {name} is not responding."),
            }],
        }
    }

    /// Lists the problems of the queried partition's leader and followers.
    pub(crate) fn replica_problems(&self) -> Vec<Problem> {
        let Some(leader) = self.leader() else { return Vec::new() };
        let followers = leader.followers.iter().filter_map(|follower| {
            let id = follower.id;
            if leader.isr.contains(&id) {
                return self.lagging_replica(leader, follower).map(|it| on_broker(id, it.cause, it.text()));
            }
            let (cause, why) = self.out_of_sync(leader, follower);
            Some(on_broker(id, cause, format!("Broker {id} is out of sync and {why}.")))
        });
        let own = self.damage_problem().into_iter().chain(self.leader_disk_problem());
        own.chain(followers).chain(self.isr_change_problem()).collect()
    }

    /// Detects damage in the leader's log that cannot be repaired. Damage in older records leaves the log
    /// writable, so the verdict on a write does not show it.
    fn damage_problem(&self) -> Option<Problem> {
        let (broker, replica) = self.designated_leader()?;
        let at = self.label();
        if replica.offline_because.is_some() || !broker.blocked_repairs.contains(&at) {
            return None;
        }

        let text = format!(
            "Broker {} has the only eligible replica of {at}, which is damaged, so consumers stop there (see \"A \
             blocked repair\" in docs/operating/damage.md).",
            broker.id
        );
        Some(on_broker(broker.id, Cause::ReplicaOffline, text))
    }

    pub(crate) fn leader_disk_problem(&self) -> Option<Problem> {
        let (id, ms) = self.slow_leader_disk()?;
        let text = format!(
            "Broker {id} leads {}, but its disk is slow: an append takes {}.",
            self.label(),
            Elapsed(ms)
        );
        Some(on_broker(id, Cause::LeaderDiskSlow, text))
    }

    fn isr_change_problem(&self) -> Option<Problem> {
        let id = self.partition?.leader?;
        let change = self.stuck_isr_change()?;
        let text = format!(
            "Broker {id} proposed the ISR {} and has had no response from the controller for {}.",
            names(&change.wanted),
            Elapsed(change.waits_ms)
        );
        Some(on_broker(id, Cause::IsrChangeStuck, text))
    }

    /// Why the broker cannot append, if it lacks disk space or file descriptors.
    pub(crate) fn shortage(&self, id: BrokerId) -> Option<&str> {
        self.brokers.get(&id)?.shortage.as_deref()
    }

    fn space_problem(&self, id: BrokerId) -> Option<Problem> {
        Some(on_broker(id, Cause::DiskFull, format!("Broker {id} cannot append: {}.", self.shortage(id)?)))
    }

    /// Detects a broker that responds, but whose heartbeats do not reach the controller.
    pub(crate) fn heartbeat_problem(&self, id: BrokerId) -> Option<Problem> {
        if !self.brokers.contains_key(&id) {
            return None;
        }
        let session = self.missed_heartbeats(id)?;
        let result = match session.session_left_ms {
            Some(left) if !session.fenced => format!("will be fenced in {}", Elapsed(left)),
            _ => "is fenced".to_owned(),
        };
        let text = format!(
            "Broker {id} is running, but its heartbeats do not reach the controller, so it {result}."
        );
        Some(on_broker(id, Cause::HeartbeatsLost, text))
    }

    pub(crate) fn metadata_problem(&self, id: BrokerId) -> Option<Problem> {
        let ms = self.stale_metadata_ms(id)?;
        let text = format!("Broker {id} has received no metadata from the controller for {}.", Elapsed(ms));
        Some(on_broker(id, Cause::MetadataStale, text))
    }
}
