//! Writes the text of an [`Incident`]: its cause, its effects on writes, groups and reassignments, the
//! settings that made it fatal, and the fix.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::BrokerId;
use minikafka_model::acl::quoted;
use minikafka_report::Node;

use super::fault::{Fault, Kind};
use crate::catalog::Code;
use crate::evidence::Evidence;
use crate::examined::{ExaminedPartition, Writer};
use crate::explanation::{Cause, Outcome, Problem};
use crate::finding::{Incident, Observation};
use crate::partition_evidence::Partition;
use crate::subject::{Product, Subject};
use crate::survey::Survey;
use crate::text::{capitalized, same_for_rest};
use crate::view::{plural_names, some_names};

/// The most nodes whose own reports are quoted for one fault.
const MAX_QUOTED: usize = 3;

/// The findings whose own text is quoted as an effect, because no prediction of a write shows them.
const QUOTED_EFFECTS: [Code; 3] =
    [Code::RecordsInvisible, Code::OffsetsTopicMissing, Code::TransactionTopicMissing];

/// What one fault is, and what to do about it.
struct FaultText {
    cause: String,
    fix: String,
    command: Option<String>,
}

/// Describes the incident that consists of `faults`, and to which `findings` belong.
///
/// `later_faults` are those of the incidents that follow. A partition that one of them affects is described
/// there, and not here. `is_first` is set for the first incident of the answer.
pub(super) fn describe(
    evidence: &Evidence,
    faults: &[&Fault],
    later_faults: &[&Fault],
    findings: &[&Observation],
    is_first: bool,
) -> Incident {
    let partitions = worst_partitions(evidence, faults, later_faults, is_first);
    let fault_texts = Vec::from_iter(faults.iter().map(|fault| describe_fault(evidence, fault)));
    let mut incident = Incident {
        cause: Vec::from_iter(fault_texts.iter().map(|it| &*it.cause)).join(" "),
        effects: Vec::new(),
        settings: Vec::from_iter(fatal_voters(&evidence.survey, faults)),
        fix: Vec::from_iter(fault_texts.iter().map(|it| &*it.fix)).join(" "),
        command: fault_texts.into_iter().find_map(|it| it.command),
        stops_writes: partitions.iter().any(|partition| partition.fails()),
    };

    for partition in &partitions {
        let effect = describe_effect(evidence, partition, faults, findings);
        incident.effects.push(if evidence.survey.may_be_cut_off {
            format!("If they are down: {effect}")
        } else {
            effect
        });
        incident.settings.extend(fatal_setting(partition));
    }

    // Records above the high watermark are not mentioned for internal topics, because no application reads
    // those.
    let is_internal = |it: &Observation| {
        it.topic.as_deref().is_some_and(|topic| Writer::of(topic) != Some(Writer::Producers))
    };
    let quoted_effects = findings.iter().filter(|it| QUOTED_EFFECTS.contains(&it.code));
    let quoted_effects = quoted_effects.filter(|it| !(it.code == Code::RecordsInvisible && is_internal(it)));
    incident.effects.extend(quoted_effects.map(|it| it.seen.en.clone()));

    let is_missing_topic =
        |code: &Code| matches!(code, Code::OffsetsTopicMissing | Code::TransactionTopicMissing);
    // Starting the brokers may not be enough: an internal topic may need more brokers than the cluster has.
    for code in findings.iter().map(|finding| finding.code).filter(is_missing_topic) {
        incident.fix += &format!(" {}", code.entry().fix);
    }

    if faults.iter().any(|fault| fault.breaks_quorum && fault.code != Code::NoQuorum) {
        incident
            .effects
            .push("Without a controller quorum, no topic, setting, leader or ISR can change.".to_owned());
    }
    add_reassignment(&mut incident, evidence, faults);

    if incident.effects.is_empty() {
        incident.effects.extend(faults.first().map(|fault| fault.code.entry().effect.to_owned()));
    }
    incident
}

/// Picks the partitions for which the incident says what happens to writes.
///
/// The result has the worst affected partition of each [`Writer`]: producers, groups and transactions. A
/// writer that the user has not asked about is included only if its writes suffer. If the first incident does
/// not affect the writer that was asked about, a healthy partition is included instead, so that the answer
/// can say that writes succeed.
fn worst_partitions<'a>(
    evidence: &'a Evidence,
    faults: &[&Fault],
    later_faults: &[&Fault],
    is_first: bool,
) -> Vec<&'a ExaminedPartition> {
    let mut candidates = evidence.examined_by_severity();
    candidates.retain(|partition| later_faults.iter().all(|fault| !fault.affects(partition)));
    let is_hit = |partition: &ExaminedPartition| faults.iter().any(|fault| fault.affects(partition));

    // The writer that the question is about comes first.
    let mut writers = Writer::ALL;
    if matches!(evidence.subject, Subject::Group(_)) {
        writers.swap(0, 1);
    }
    let worst_of = |writer| {
        let mut of_writer = candidates.iter().copied().filter(move |it| it.writer() == Some(writer));
        let is_asked_about = writer == writers[0];
        let worst = of_writer.clone().find(|it| is_hit(it) && (is_asked_about || !it.is_unharmed()));
        worst.or_else(|| of_writer.find(|it| is_first && is_asked_about && it.is_unharmed()))
    };
    let mut worst = Vec::from_iter(writers.into_iter().filter_map(worst_of));

    // Add a second topic whose writes fail for a different reason. Otherwise an unimportant topic without a
    // leader would hide that another topic refuses writes.
    if let Some(index) = worst.iter().position(|it| it.writer() == Some(Writer::Producers)) {
        let fails_for_other_cause = |other: &&ExaminedPartition| {
            let differs =
                other.topic != worst[index].topic && other.verdict.cause != worst[index].verdict.cause;
            differs && other.writer() == Some(Writer::Producers) && other.fails() && is_hit(other)
        };
        if let Some(other) = candidates.iter().copied().find(fails_for_other_cause) {
            worst.insert(index + 1, other);
        }
    }
    worst
}

fn describe_fault(evidence: &Evidence, fault: &Fault) -> FaultText {
    match &fault.kind {
        Kind::Silent => describe_silent_nodes(evidence, fault),
        Kind::Links(links) => describe_cut_links(&evidence.survey, links),
        Kind::Reported(problems) => describe_changed_node_id(&evidence.survey, fault)
            .or_else(|| describe_unregistered(&evidence.survey, fault))
            .unwrap_or_else(|| describe_reported(evidence, fault, problems)),
    }
}

/// Formats nodes as `brokers 2 and 3 and controller 101`.
fn node_names<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> String {
    let (mut brokers, mut controllers) = (Vec::new(), Vec::new());
    for node in nodes {
        match node {
            Node::Broker(id) => brokers.push(id.to_string()),
            Node::Controller(name) => controllers.push(name.clone()),
        }
    }

    let roles = [("broker", brokers), ("controller", controllers)];
    let named = roles.iter().filter(|(_, ids)| !ids.is_empty()).map(|(role, ids)| plural_names(role, ids));
    Vec::from_iter(named).join(" and ")
}

fn describe_silent_nodes(evidence: &Evidence, fault: &Fault) -> FaultText {
    let nodes = node_names(&fault.nodes);
    let is_one = fault.nodes.len() == 1;
    let (subject, verb) = if is_one { ("it", "is") } else { ("they", "are") };

    if evidence.survey.may_be_cut_off
        && let Some(collector) = &evidence.survey.collector
    {
        return FaultText {
            cause: capitalized(format!(
                "{collector} is cut off from {nodes}, or {subject} {verb} down: no connection gets any answer."
            )),
            fix: format!(
                "Ask another node. If it responds, restore the network of {collector}. Otherwise start {nodes}."
            ),
            command: None,
        };
    }

    // Without a collecting node, the evidence comes from a Kafka client. A client sees only that a fenced
    // broker is missing from the metadata, and cannot tell whether it would respond.
    let state =
        if evidence.survey.collector.is_some() { "not responding" } else { "offline or not responding" };

    // Both roles of a combined node have one id.
    let id_of = |node: &Node| match node {
        Node::Broker(id) => id.to_string(),
        Node::Controller(name) => name.clone(),
    };
    let fix = if BTreeSet::from_iter(fault.nodes.iter().map(id_of)).len() == 1 {
        "Start it; its log says why it stopped. If it is still running, it is starting, paused or cut off."
    } else {
        "Start them; their logs say why they stopped. If they are still running, they are starting, paused or cut off."
    };
    FaultText { cause: capitalized(format!("{nodes} {verb} {state}.")), fix: fix.to_owned(), command: None }
}

/// Describes cut links. `links` has each node with the brokers that it cannot reach.
fn describe_cut_links(survey: &Survey, links: &BTreeMap<Node, BTreeSet<BrokerId>>) -> FaultText {
    let mut by_callees = BTreeMap::<&BTreeSet<BrokerId>, Vec<&Node>>::new();
    for (caller, callees) in links {
        by_callees.entry(callees).or_default().push(caller);
    }

    let describe = |(callees, callers): (&BTreeSet<BrokerId>, Vec<&Node>)| {
        let addresses = Vec::from_iter(callees.iter().filter_map(|id| survey.address(*id)));
        let place =
            if addresses.is_empty() { String::new() } else { format!(" at {}", some_names(&addresses)) };
        let callees = plural_names("broker", &Vec::from_iter(callees));
        format!("{} cannot reach {callees}{place}", node_names(callers))
    };
    let clauses = Vec::from_iter(by_callees.into_iter().map(describe)).join("; ");
    let listener = survey.listener.as_ref().map_or_else(String::new, |name| format!(" (listener {name})"));

    let cause = capitalized(format!("{clauses}{listener}, although they are running"));
    if let Some(error) = &survey.failed_handshake {
        let fix = "A process accepts that connection, so correct what the error names. Each node must trust the others' \
                   certificates, and use the same security protocol on that listener.";
        return FaultText { cause: format!("{cause}: {error}."), fix: fix.to_owned(), command: None };
    }

    // If no node at all reaches a broker's address, not even a controller, a wrong address is more likely
    // than a failure of every link to it.
    let reached_by_none =
        survey.unreachable.iter().filter(|(_, is_reached_by_others)| !**is_reached_by_others);
    let addresses = Vec::from_iter(reached_by_none.filter_map(|(id, _)| survey.address(*id)));
    let fix = if addresses.iter().any(|address| is_loopback(address)) {
        "Give that listener a host in advertised.listeners that the other nodes reach. A loopback address leads each \
         machine or container to itself."
    } else if addresses.is_empty() {
        "Restore the network between them: look for a firewall, a wrong route or lost packets."
    } else {
        "Give that listener an address in advertised.listeners that the other nodes reach, or open its port to them."
    };
    let others = if addresses.is_empty() { "" } else { " No other node that has tried gets through either." };
    FaultText { cause: format!("{cause}.{others}"), fix: fix.to_owned(), command: None }
}

fn is_loopback(address: &str) -> bool {
    ["localhost:", "127.", "[::1]:"].iter().any(|start| address.starts_with(start))
}

/// Describes a broker that is gone while another has registered with its address. Returns `None` for any
/// other fault.
fn describe_changed_node_id(survey: &Survey, fault: &Fault) -> Option<FaultText> {
    let (Code::WrongPeer, &[old]) = (fault.code, &fault.brokers()[..]) else { return None };
    if !survey.gone.contains(&old) {
        return None;
    }

    let address = survey.address(old)?;
    let is_successor = |id: &&BrokerId| !survey.gone.contains(id) && survey.address(**id) == Some(address);
    let new = survey.brokers.keys().find(is_successor)?;

    let seen = format!("Broker {old} is gone, and broker {new} runs at its address {address}");
    let has_replicas = |id| survey.brokers.get(id).is_some_and(|broker| broker.has_replicas);
    if has_replicas(&old) && has_replicas(new) {
        // Containers that restart may get each other's addresses.
        let fix = format!(
            "If broker {new} is another node, start broker {old} at an address of its own. If it is the same node, \
             its node.id has changed, and the replicas of broker {old} are in its old data directory."
        );
        return Some(FaultText { cause: format!("{seen}."), fix, command: None });
    }

    let cause = format!("{seen}: its node.id has changed.");
    let removal = format!("minikafka cluster remove {old}");
    Some(if has_replicas(&old) {
        let fix = format!(
            "Start it with node.id={old} on its old data directory, because the replicas belong to that id. If that \
             directory is lost, replace them:"
        );
        FaultText { cause, fix, command: Some(removal) }
    } else {
        FaultText {
            cause,
            fix: format!("Broker {old} has no replicas, so unregister it:"),
            command: Some(removal),
        }
    })
}

/// Describes brokers that were unregistered before their replicas had moved. Returns `None` for any other
/// fault.
fn describe_unregistered(survey: &Survey, fault: &Fault) -> Option<FaultText> {
    let brokers = fault.brokers();
    let is_any_registered = brokers.iter().any(|id| survey.brokers.contains_key(id));
    if fault.code != Code::FollowerSilent || survey.collector.is_none() || is_any_registered {
        return None;
    }

    let (state, them, their) = match brokers.len() {
        1 => ("is not registered, but still has", "it", "its"),
        _ => ("are not registered, but still have", "them", "their"),
    };
    Some(FaultText {
        cause: capitalized(format!("{} {state} replicas.", node_names(&fault.nodes))),
        fix: format!("Start {them} again, or replace {their} replicas:"),
        command: Some(format!("minikafka cluster remove {}", brokers.first()?)),
    })
}

/// Describes a fault by quoting the nodes' own problems.
fn describe_reported(evidence: &Evidence, fault: &Fault, problems: &[Problem]) -> FaultText {
    // The errors of a name server are long, and all alike.
    let limit = if fault.code == Code::DnsFailure { 1 } else { MAX_QUOTED };
    let (quoted, rest) = problems.split_at(limit.min(problems.len()));
    let mut sentences = Vec::from_iter(quoted.iter().map(|problem| problem.text.clone()));
    if !rest.is_empty() {
        let nodes = BTreeSet::from_iter(rest.iter().filter_map(Problem::parsed_node));
        sentences.push(format!("The same holds for {}.", node_names(&nodes)));
    }

    // If the fault is in the leader of the queried partition, prefer the text of the verdict. It describes
    // the same fault in more detail, and adds what the controller will do about it.
    let verdict = evidence.verdict_partition().filter(|it| it.outlook.is_none() && fault.stops_leader_of(it));
    let cause = verdict.map_or_else(|| sentences.join(" "), |it| it.verdict.text.clone());

    let followers = evidence.logs().flat_map(|(_, log)| &log.followers);
    let is_throttled =
        followers.filter(|it| fault.brokers().contains(&it.id)).any(|it| it.throttle.is_some());
    let fix = if problems.iter().all(|problem| evidence.is_advancing_move(problem)) {
        "Wait: its new replica is being filled."
    } else if fault.code == Code::FollowerSlow && is_throttled {
        "Raise or remove both leader.replication.throttled.rate and follower.replication.throttled.rate, on every broker."
    } else {
        fault.code.fix_on(evidence.product).map_or(fault.code.entry().fix, |(fix, _)| fix)
    };
    FaultText { cause, fix: fix.to_owned(), command: None }
}

/// Says what now happens to writes to the partition, and for how many other partitions the same holds.
fn describe_effect(
    evidence: &Evidence,
    partition: &ExaminedPartition,
    faults: &[&Fault],
    findings: &[&Observation],
) -> String {
    if partition.writer() != Some(Writer::Producers) {
        return describe_coordinator(evidence, partition);
    }

    let is_whole_topic =
        evidence.topics.get(&partition.topic).is_some_and(|topic| topic.partition_count == 1);
    let name = if is_whole_topic { partition.topic.clone() } else { partition.name() };
    let is_leaders_fault = faults.iter().any(|fault| fault.stops_leader_of(partition));
    let sentence = match (&partition.outlook, partition.verdict.outcome, partition.verdict.code) {
        (Some(outlook), ..) => format!("Writes to {name} {outlook}."),
        (None, Outcome::TimesOut, _) if is_leaders_fault => {
            format!("Writes to {name} wait, and may time out.")
        }
        (None, _, Some(error)) if is_leaders_fault => format!("Writes to {name} fail with {}.", error.name()),
        (None, _, Some(error)) if partition.verdict.cause == Cause::DiskFull => {
            format!("Writes to {name} fail with {}.", error.name())
        }
        (None, ..) => partition.verdict.text.clone(),
    };

    let count = findings.iter().find(|it| partition.has_cause(it.code)).map_or(0, |it| it.partitions);
    let unclean_election =
        partition.unclean_election.as_ref().map_or_else(String::new, |text| format!(" {text}"));
    format!("{sentence}{}{unclean_election}", same_for_rest(count).en)
}

/// Says what happens to the groups or transactions whose state is stored in this internal partition.
fn describe_coordinator(evidence: &Evidence, partition: &ExaminedPartition) -> String {
    let name = partition.name();
    let (subject, failure) = match (&evidence.subject, partition.is_of_groups()) {
        (Subject::Group(group), true) => {
            (format!("Group {}", group.escape_debug()), "cannot commit offsets or rebalance")
        }
        (_, true) => (format!("Groups stored in {name}"), "cannot commit offsets or rebalance"),
        (_, false) => (format!("Transactions stored in {name}"), "cannot begin or end"),
    };
    let outlook = partition.outlook.as_deref().map(|outlook| outlook.trim_start_matches("with acks=all "));
    let place = if subject.contains(&name) { "writes there".to_owned() } else { format!("writes to {name}") };

    match (partition.verdict.outcome, outlook) {
        (_, None) => format!("{subject} may be held up. {}", partition.verdict.text),
        (Outcome::Accepted { .. }, Some(_)) if partition.is_unharmed() => {
            format!("{subject} can still commit offsets.")
        }
        (Outcome::Accepted { .. } | Outcome::Unknown, Some(outlook)) => {
            format!("{subject} may be held up: {place} {outlook}.")
        }
        (_, Some(outlook)) => format!("{subject} {failure}: {place} {outlook}."),
    }
}

/// Blames the number of voters for a lost quorum, if there are only one or two. A quorum of three or five
/// that has lost its majority was not set up wrongly.
fn fatal_voters(survey: &Survey, faults: &[&Fault]) -> Option<String> {
    if survey.may_be_cut_off
        || !faults.iter().any(|fault| fault.breaks_quorum && matches!(fault.kind, Kind::Silent))
    {
        return None;
    }
    let quorum = match survey.voters {
        1 => "The only voter has no standby",
        2 => "A quorum of two voters needs both",
        _ => return None,
    };
    Some(format!("{quorum}, so it outlasts no failure. Three voters outlast one (controller.quorum.voters)."))
}

/// Names the setting that lets a single failure stop the partition's writes: a replication factor of one, or
/// a `min.insync.replicas` that needs every replica.
fn fatal_setting(partition: &ExaminedPartition) -> Option<String> {
    let (topic, replicas) = (&partition.topic, partition.state.replicas.len());
    if !partition.fails() {
        return None;
    }

    if replicas == 1 {
        let key = match partition.writer()? {
            Writer::Producers => "its replication factor",
            Writer::Groups => "offsets.topic.replication.factor",
            Writer::Transactions => "transaction.state.log.replication.factor",
        };
        return Some(format!("{topic} has only one replica ({key}), so it outlasts no failure."));
    }

    let lacks_replica = partition.has_seen_leader && partition.verdict.cause != Cause::IsrFrozen;
    (lacks_replica && partition.min_isr == replicas).then(|| {
        format!("min.insync.replicas needs all {replicas} replicas of {topic}, so it outlasts no failure.")
    })
}

/// Adds the reassignments that wait for a faulty broker, and offers to cancel one that does not advance.
fn add_reassignment(incident: &mut Incident, evidence: &Evidence, faults: &[&Fault]) {
    // A reassignment waits only for its new replicas. So other faulty brokers do not count, such as the
    // leader at the far end of a cut link.
    let brokers = BTreeSet::from_iter(faults.iter().flat_map(|fault| fault.brokers()));
    let awaited = |partition: &Partition<'_>| -> Vec<BrokerId> {
        let state = partition.state;
        state.adding.iter().copied().filter(|id| brokers.contains(id) && !state.isr.contains(id)).collect()
    };
    let moving = Vec::from_iter(evidence.partitions().filter(|partition| !awaited(partition).is_empty()));
    let Some(first) = moving.first() else { return };

    let targets = plural_names("broker", &awaited(first));
    incident
        .effects
        .push(format!("The reassignment of {first} waits for {targets}.{}", same_for_rest(moving.len()).en));

    let is_advancing = |fault: &&Fault| match &fault.kind {
        Kind::Reported(problems) => problems.iter().all(|problem| evidence.is_advancing_move(problem)),
        Kind::Silent | Kind::Links(_) => false,
    };
    let can_cancel = incident.command.is_none() && evidence.product != Product::Redpanda;
    if can_cancel && !faults.iter().all(is_advancing) {
        incident.fix += " Or cancel the reassignment:";
        incident.command = Some(format!("minikafka partition reassign {} --cancel", quoted(first.topic)));
    }
}
