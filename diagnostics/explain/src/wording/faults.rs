//! Says what one fault of an incident is, and what to do about it.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::BrokerId;
use minikafka_report::Node;

use crate::cause::Cause;
use crate::evidence::Evidence;
use crate::incident::fault::{Fault, Kind};
use crate::statement::{Condition, Problem};
use crate::survey::Survey;
use crate::text::{Text, Wording, brokers, controllers, listed, text};

/// The most nodes whose own reports are quoted for one fault.
const MAX_QUOTED: usize = 3;

/// What one fault is, and what to do about it.
pub(crate) struct FaultText {
    pub(crate) cause: Text,
    pub(crate) fix: Text,
    pub(crate) command: Option<String>,
}

impl FaultText {
    fn new(cause: Text, fix: Text) -> FaultText {
        FaultText { cause: cause.capitalized(), fix, command: None }
    }

    /// Adds the command that unregisters this broker, and moves its replicas.
    fn with_removal(self, id: BrokerId) -> FaultText {
        FaultText { command: Some(format!("minikafka cluster remove {id}")), ..self }
    }
}

pub(crate) fn describe_fault(evidence: &Evidence, fault: &Fault) -> FaultText {
    match &fault.kind {
        Kind::Silent => describe_silent_nodes(evidence, fault),
        Kind::Links(links) => describe_cut_links(&evidence.survey, links),
        Kind::Reported(problems) => describe_changed_node_id(&evidence.survey, fault)
            .or_else(|| describe_unregistered(&evidence.survey, fault))
            .unwrap_or_else(|| describe_reported(evidence, fault, problems)),
    }
}

/// Formats nodes as `brokers 2 and 3 and controller 101`.
fn node_names<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Text {
    let (mut broker_ids, mut controller_names) = (Vec::new(), Vec::new());
    for node in nodes {
        match node {
            Node::Broker(id) => broker_ids.push(id),
            Node::Controller(name) => controller_names.push(name),
        }
    }

    let roles = [
        (!broker_ids.is_empty()).then(|| brokers(&broker_ids)),
        (!controller_names.is_empty()).then(|| controllers(&controller_names)),
    ];
    Text::join(roles.into_iter().flatten(), " and ", " 和")
}

fn describe_silent_nodes(evidence: &Evidence, fault: &Fault) -> FaultText {
    let nodes = node_names(&fault.nodes);
    let (subject, verb) = if fault.nodes.len() == 1 { ("it", "is") } else { ("they", "are") };

    if evidence.survey.may_be_cut_off
        && let Some(collector) = &evidence.survey.collector
    {
        let cause = text!(
            "{collector} is cut off from {nodes}, or {subject} {verb} down: no connection gets any answer.",
            "{collector} 与 {nodes} 失去了联系，或者对方已宕机：所有连接都得不到任何回应。",
            collector = collector,
            nodes = nodes,
        );
        let fix = text!(
            "Ask another node. If it responds, restore the network of {collector}. Otherwise start {nodes}.",
            "请询问另一个节点。如果它有响应，就恢复 {collector} 的网络，否则启动 {nodes}。",
            collector = collector,
            nodes = nodes,
        );
        return FaultText::new(cause, fix);
    }

    // Without a collecting node, the evidence comes from a Kafka client. A client sees only that a fenced
    // broker is missing from the metadata, and cannot tell whether it would respond.
    let cause = match evidence.survey.collector {
        Some(_) => text!("{nodes} {verb} not responding.", "{nodes} 没有响应。", nodes = nodes),
        None => {
            text!("{nodes} {verb} offline or not responding.", "{nodes} 已离线或没有响应。", nodes = nodes)
        }
    };

    // Both roles of a combined node have one id.
    let id_of = |node: &Node| match node {
        Node::Broker(id) => id.to_string(),
        Node::Controller(name) => name.clone(),
    };
    let fix = if BTreeSet::from_iter(fault.nodes.iter().map(id_of)).len() == 1 {
        text!(
            "Start it. If it is still running, it is starting, paused or cut off.",
            "启动它。如果它仍在运行，那它正在启动、被暂停或已失联。"
        )
    } else {
        text!(
            "Start them. If they are still running, they are starting, paused or cut off.",
            "启动它们。如果它们仍在运行，那它们正在启动、被暂停或已失联。"
        )
    };
    FaultText::new(cause, fix)
}

/// Describes cut links. `links` has each node with the brokers that it cannot reach.
fn describe_cut_links(survey: &Survey, links: &BTreeMap<Node, BTreeSet<BrokerId>>) -> FaultText {
    let mut by_callees = BTreeMap::<&BTreeSet<BrokerId>, Vec<&Node>>::new();
    for (caller, callees) in links {
        by_callees.entry(callees).or_default().push(caller);
    }

    let describe = |(callees, callers): (&BTreeSet<BrokerId>, &Vec<&Node>)| {
        let addresses = Vec::from_iter(callees.iter().filter_map(|id| survey.address(*id)));
        text!(
            "{callers} cannot reach {callees}{place}",
            "{callers} 连不上 {callees}{place}",
            callers = node_names(callers.iter().copied()),
            callees = brokers(&Vec::from_iter(callees)),
            place =
                (!addresses.is_empty()).then(|| text!(" at {all}", "（{all}）", all = listed(&addresses))),
        )
    };
    let listeners =
        by_callees.keys().copied().flatten().filter_map(|id| survey.brokers.get(id)?.listener.as_ref());
    let listeners = Vec::from_iter(BTreeSet::from_iter(listeners));
    let cause = text!(
        "{clauses}{listener}, although they are running",
        "{clauses}{listener}，尽管它们都在运行",
        clauses = Text::clauses(by_callees.iter().map(|(callees, callers)| describe((callees, callers)))),
        listener = (!listeners.is_empty()).then(|| text!(
            " (listener {names})",
            "（监听器 {names}）",
            names = listed(&listeners)
        )),
    );
    if let Some(fault) = &survey.failed_handshake {
        let fix = text!(
            "A process accepts that connection, so correct what the error names. Each node must trust the others' \
             certificates, and use the same security protocol on that listener.",
            "有进程接受了这个连接，所以请更正错误所指出的问题。每个节点都必须信任其他节点的证书，并在该监听器上使用相同的安全协议。"
        );
        return FaultText::new(cause + text!(": {error}.", "：{error}。", error = fault), fix);
    }

    // If no node at all reaches a broker's address, not even a controller, a wrong address is more likely
    // than a failure of every link to it.
    let reached_by_none =
        survey.unreachable.iter().filter(|(_, is_reached_by_others)| !**is_reached_by_others);
    let addresses = Vec::from_iter(reached_by_none.filter_map(|(id, _)| survey.address(*id)));
    let fix = if addresses.iter().any(|address| is_loopback(address)) {
        text!(
            "Give that listener a host in advertised.listeners that the other nodes reach. A loopback address leads each \
             machine or container to itself.",
            "在 advertised.listeners 中为该监听器设置其他节点能访问的主机。回环地址只会让每台机器或容器连到自己。"
        )
    } else if addresses.is_empty() {
        text!(
            "Restore the network between them: look for a firewall, a wrong route or lost packets. If only large ones get lost, check the MTU.",
            "恢复它们之间的网络：检查防火墙、错误的路由或丢包。如果只有较大的数据包丢失，请检查 MTU。"
        )
    } else {
        text!(
            "Give that listener an address in advertised.listeners that the other nodes reach, or open its port to them.",
            "在 advertised.listeners 中为该监听器设置其他节点能访问的地址，或向它们开放该端口。"
        )
    };
    let others = (!addresses.is_empty())
        .then(|| text!(" No other node that has tried gets through either.", "尝试过的其他节点也都连不上。"));
    FaultText::new(cause + text!(".{others}", "。{others}", others = others), fix)
}

fn is_loopback(address: &str) -> bool {
    ["localhost:", "127.", "[::1]:"].iter().any(|start| address.starts_with(start))
}

/// Describes a broker that is gone while another has registered with its address. Returns `None` for any
/// other fault.
fn describe_changed_node_id(survey: &Survey, fault: &Fault) -> Option<FaultText> {
    let (Cause::WrongPeer, &[old]) = (fault.code, &fault.brokers()[..]) else { return None };
    if !survey.gone.contains(&old) {
        return None;
    }

    let address = survey.address(old)?;
    let is_successor = |id: &&BrokerId| !survey.gone.contains(id) && survey.address(**id) == Some(address);
    let new = survey.brokers.keys().find(is_successor)?;

    let seen = text!(
        "Broker {old} is gone, and broker {new} runs at its address {address}",
        "Broker {old} 已不在，而 broker {new} 运行在它的地址 {address} 上"
    );
    let has_replicas = |id| survey.brokers.get(id).is_some_and(|broker| broker.has_replicas);
    if has_replicas(&old) && has_replicas(new) {
        // Containers that restart may get each other's addresses.
        let fix = text!(
            "If broker {new} is another node, start broker {old} at an address of its own. If it is the same node, \
             its node.id has changed, and the replicas of broker {old} are in its old data directory.",
            "如果 broker {new} 是另一个节点，请在单独的地址上启动 broker {old}。如果是同一个节点，那它的 node.id 变了，broker {old} 的副本在它原来的数据目录中。"
        );
        return Some(FaultText::new(seen + text!(".", "。"), fix));
    }

    let cause = seen + text!(": its node.id has changed.", "：它的 node.id 变了。");
    let fix = if has_replicas(&old) {
        text!(
            "Start it with node.id={old} on its old data directory, because the replicas belong to that id. If that \
             directory is lost, replace them:",
            "用 node.id={old} 和原来的数据目录启动它，因为副本属于那个 ID。如果目录已丢失，请替换这些副本："
        )
    } else {
        text!("Broker {old} has no replicas, so unregister it:", "Broker {old} 没有副本，请注销它：")
    };
    Some(FaultText::new(cause, fix).with_removal(old))
}

/// Describes brokers that were unregistered before their replicas had moved. Returns `None` for any other
/// fault.
fn describe_unregistered(survey: &Survey, fault: &Fault) -> Option<FaultText> {
    let brokers = fault.brokers();
    let is_any_registered = brokers.iter().any(|id| survey.brokers.contains_key(id));
    if fault.code != Cause::FollowerSilent || survey.collector.is_none() || is_any_registered {
        return None;
    }

    let (state, them, their) = match brokers.len() {
        1 => ("is not registered, but still has", "it", "its"),
        _ => ("are not registered, but still have", "them", "their"),
    };
    let cause =
        text!("{nodes} {state} replicas.", "{nodes} 未注册，却仍有副本。", nodes = node_names(&fault.nodes));
    let fix = text!("Start {them} again, or replace {their} replicas:", "请重新启动，或替换这些副本：");
    Some(FaultText::new(cause, fix).with_removal(*brokers.first()?))
}

/// Describes a fault by quoting the nodes' own problems.
fn describe_reported(evidence: &Evidence, fault: &Fault, problems: &[Problem]) -> FaultText {
    // The errors of a name server are long, and all alike.
    let limit = if fault.code == Cause::DnsFailure { 1 } else { MAX_QUOTED };
    let (quoted, rest) = problems.split_at(limit.min(problems.len()));
    let mut sentences = Vec::from_iter(quoted.iter().map(Problem::text));
    if !rest.is_empty() {
        let nodes = node_names(BTreeSet::from_iter(rest.iter().filter_map(|problem| problem.node.as_ref())));
        sentences.push(text!("The same holds for {nodes}.", "{nodes} 也是如此。", nodes = nodes));
    }

    // If the fault is in the leader of the queried partition, prefer the text of the verdict. It describes
    // the same fault in more detail, and adds what the controller will do about it.
    let verdict = evidence.verdict_partition().filter(|it| it.outlook.is_none() && fault.stops_leader_of(it));
    let cause = verdict.map_or_else(|| Text::sentences(sentences), |it| it.verdict.text());

    let followers = evidence.logs().flat_map(|(_, log)| &log.followers);
    let is_throttled =
        followers.filter(|it| fault.brokers().contains(&it.id)).any(|it| it.throttle.is_some());
    let fix = if let [Problem { condition: Condition::NoActiveController(_, Some(deadlock)), .. }] = problems
    {
        deadlock.fix()
    } else if problems.iter().all(|problem| matches!(problem.condition, Condition::HeartbeatsTooRare { .. }))
    {
        text!(
            "Lower that broker's interval to a quarter of the session, or raise the session on the controllers.",
            "把该 broker 的心跳间隔降到会话时长的四分之一，或在控制器上调高会话时长。"
        )
    } else if problems.iter().all(|problem| evidence.is_advancing_move(problem)) {
        text!("Wait: its new replica is being filled.", "请等待：它的新副本正在填充。")
    } else if let Some(bottlenecks) = evidence.bottlenecks_of(fault.code, &fault.brokers()) {
        let command = bottlenecks.iter().find_map(|it| it.command());
        return FaultText { command, ..FaultText::new(cause, Text::sentences(bottlenecks)) };
    } else if fault.code == Cause::FollowerSlow && is_throttled {
        text!(
            "Raise or remove both leader.replication.throttled.rate and follower.replication.throttled.rate, on every broker.",
            "在每个 broker 上调高或移除 leader.replication.throttled.rate 和 follower.replication.throttled.rate。"
        )
    } else {
        fault.code.fix(evidence.product)
    };
    FaultText::new(cause, fix)
}
