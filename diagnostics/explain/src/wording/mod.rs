//! Puts conclusions into English and Chinese. Nothing here decides anything, and nothing reads the result.
//!
//! A node words its own errors in English. The Chinese text quotes one only if it has no other way to name the cause.

mod assign;
pub(crate) mod catalog;
pub(crate) mod client_errors;
mod client_risk;
mod connect;
mod consume;
mod delete;
mod disks;
mod doubts;
pub(crate) mod faults;
mod fetchers;
mod finding;
pub(crate) mod group;
mod impact;
mod incident;
mod lag;
mod losses;
mod outlook;
mod past;
mod predictions;
mod problems;
mod readable;
mod rejections;
mod remarks;
mod replicate;
mod size;
pub(crate) mod trace;
mod write;

use crate::statement::Statement;
use crate::text::{Text, Wording, listed_in_words, names, text};
use crate::verdict::Verdict;

impl Wording for Verdict {
    fn text(&self) -> Text {
        Text::sentences(&self.statements)
    }
}

impl Wording for Statement {
    fn text(&self) -> Text {
        match self {
            Statement::Problem(problem) => problem.text(),
            Statement::Rejection(rejection) => rejection.text(),
            Statement::Prediction(prediction) => prediction.text(),
            Statement::Group(statement) => statement.text(),
            Statement::Connect(statement) => statement.text(),
            Statement::Write(statement) => statement.text(),
            Statement::Past(statement) => statement.text(),
            Statement::Loss(statement) => statement.text(),
            Statement::Replicate(statement) => statement.text(),
            Statement::Disk(statement) => statement.text(),
            Statement::Readable(statement) => statement.text(),
            Statement::Assign(statement) => statement.text(),
            Statement::Consume(statement) => statement.text(),
            Statement::Delete(statement) => statement.text(),
            Statement::WhyGroupsVanish { is_sampled } => group::why_groups_vanish(*is_sampled),
            Statement::NotChecked(unchecked, doubt) => {
                text!("{what}: {why}.", "{what}：{why}。", what = unchecked, why = doubt)
            }
            Statement::Finding(finding) => Text::new(&finding.seen, &finding.zh.seen),
            Statement::Healthy => text!(
                "All nodes respond, a controller is active and every partition has a leader.",
                "所有节点都有响应，有活动的控制器，每个分区都有 leader。"
            ),
            Statement::SeemsHealthy { has_seen_controller, hides_topics } => text!(
                "All brokers respond{controller} and every partition{visible} has a leader.",
                "所有 broker 都有响应{controller}{visible}每个分区都有 leader。",
                controller = if *has_seen_controller {
                    text!(", a controller is active", "，有活动的控制器，")
                } else {
                    text!(",", "，")
                },
                visible = hides_topics.then(|| text!(" that this user may describe", "此用户可查看的")),
            ),
            Statement::NodesNotReady(nodes) => unready_nodes(nodes),
            Statement::OutOfSync { topic, index, is_straggler } => text!(
                "{topic}-{index} has a replica that is not in sync{why}; see `minikafka explain {topic} -p {index}`",
                "{topic}-{index} 有副本不同步{why}；参见 `minikafka explain {topic} -p {index}`",
                why = is_straggler.then(|| text!(
                    ", because minikafka.replica.straggler.ms has held it out of the ISR",
                    "，因为 minikafka.replica.straggler.ms 把它挡在了 ISR 之外"
                )),
            ),
        }
    }
}

/// Formats `nodes 2 and 3 are not ready (killed)`, or gives each node its own state if they differ.
fn unready_nodes(nodes: &[(i32, String)]) -> Text {
    match nodes {
        [(id, state)] => {
            text!("node {id} is not ready ({is})", "节点 {id} 未就绪（{is}）", is = node_state(state))
        }
        [(_, state), others @ ..] if others.iter().all(|(_, other)| other == state) => {
            let ids = Vec::from_iter(nodes.iter().map(|(id, _)| id.to_string()));
            text!(
                "nodes {ids} are not ready ({are})",
                "节点 {ids} 未就绪（{are}）",
                ids = Text::new(names(&ids), ids.join("、")),
                are = node_state(state),
            )
        }
        _ => {
            let describe =
                |(id, state): &(i32, String)| text!("{id} ({is})", "{id}（{is}）", is = node_state(state));
            text!(
                "nodes {all} are not ready",
                "节点 {all}未就绪",
                all = listed_in_words(nodes.iter().map(describe))
            )
        }
    }
}

/// Translates the state that a node reports. A supervisor's own description, such as an exit status, is kept.
fn node_state(state: &str) -> Text {
    let chinese = match state {
        "starting" => "正在启动",
        "stopping" => "正在停止",
        "fenced" => "已被隔离",
        other => other,
    };
    Text::new(state, chinese)
}
