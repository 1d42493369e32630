//! Explains why a consumer group is rebalancing or stuck.
//!
//! A coordinator writes each commit and rebalance to the group's partition of `__consumer_offsets`. If those
//! writes fail, the group cannot make progress, so that fault is reported in preference to the state of the
//! members.
//!
//! Member ids, client ids and reasons for leaving come from clients, so their control characters are escaped.
//! Functions that end in `_zh` produce the Chinese text.

use minikafka_model::WallMs;
use minikafka_model::group::{
    CoordinatorState, GroupState, GroupStatus, MemberStatus, OFFSETS_TOPIC, Rebalance, RebalanceCause,
    WaitKind,
};
use minikafka_report::{CoordinatorDiagnostics, Elapsed, NodeReport, PartitionQuery};

use crate::explanation::{Cause, Diagnosis, Outcome, Source};
use crate::text::{Text, some_names_zh};
use crate::view::{ClusterView, some_names};

/// The number of members that the details describe.
const MAX_MEMBERS: usize = 20;

/// Each thing that a rebalance may wait for, with its cause and its English and Chinese wording. The entries
/// are in the order of a rebalance's phases, so the first that applies is reported.
const WAITS: [(WaitKind, Cause, &str, &str); 7] = [
    (
        WaitKind::Join,
        Cause::WaitingForJoin,
        "to join. A consumer joins when its application polls",
        "加入。消费者在应用调用 poll 时才会加入",
    ),
    (
        WaitKind::InitialDelay,
        Cause::WaitingForJoin,
        "new members (group.initial.rebalance.delay.ms)",
        "新成员（group.initial.rebalance.delay.ms）",
    ),
    (WaitKind::Sync, Cause::WaitingForSync, "to send SyncGroup", "发送 SyncGroup"),
    (
        WaitKind::Revocation,
        Cause::WaitingForRevocation,
        "to give up partitions. A consumer does so when its application polls",
        "交出分区。消费者在应用调用 poll 时才会交出",
    ),
    (WaitKind::StaticReturn, Cause::WaitingForJoin, "to return as a static member", "以静态成员身份返回"),
    (
        WaitKind::AssignmentInterval,
        Cause::WaitingForSync,
        "the next assignment (group.consumer.assignment.interval.ms)",
        "下一次分配（group.consumer.assignment.interval.ms）",
    ),
    (
        WaitKind::Heartbeat,
        Cause::WaitingForSync,
        "to pick up the new assignment with a heartbeat",
        "通过心跳领取新的分配",
    ),
];

/// Returns a query for the coordinator's write to the group's partition of the offsets topic. Send it to the
/// nodes, and pass their reports to [`diagnose_group`].
pub fn offsets_query(coordinators: &[CoordinatorDiagnostics]) -> PartitionQuery {
    let query = |diagnostics: &CoordinatorDiagnostics| {
        Some(PartitionQuery {
            timeout_ms: diagnostics.write_timeout_ms,
            ..PartitionQuery::new(OFFSETS_TOPIC, diagnostics.status.partition?.0)
        })
    };
    coordinators.iter().find_map(query).unwrap_or_else(PartitionQuery::without_partition)
}

/// Explains the state of a group, from what each broker knows about it and the reports on [`offsets_query`].
pub fn diagnose_group(
    id: &str,
    coordinators: &[CoordinatorDiagnostics],
    reports: &[NodeReport],
) -> Diagnosis {
    group_diagnosis(id, coordinators, &ClusterView::of(&offsets_query(coordinators), reports))
}

/// Like [`diagnose_group`], for a `view` of the group's partition of the offsets topic.
pub(crate) fn group_diagnosis(
    id: &str,
    coordinators: &[CoordinatorDiagnostics],
    view: &ClusterView<'_>,
) -> Diagnosis {
    let coordinator = coordinators
        .iter()
        .find(|diagnostics| view.partition.is_none_or(|it| it.leader == Some(diagnostics.broker)));
    let (cause, state) = match coordinator {
        // A coordinator cannot read its groups during a slow append.
        Some(diagnostics)
            if diagnostics.status.state == CoordinatorState::NotCoordinator
                && view.slow_leader_disk().is_some() =>
        {
            (Cause::LeaderDiskSlow, "has a coordinator that waits for its disk.".to_owned())
        }
        Some(diagnostics) => coordinator_state(diagnostics, view),
        None => (Cause::BrokerSilent, "has no coordinator that responds.".to_owned()),
    };

    // If writes to the group's offsets partition fail, that is the cause. If they are only delayed or
    // uncertain, that is the cause only when the group's own state shows no problem.
    let partition = view.label();
    let (cause, text) = match view.obstacle() {
        Some(verdict) if !matches!(verdict.outcome, Outcome::Accepted { .. } | Outcome::Unknown) => (
            verdict.cause,
            format!(
                "cannot commit offsets or complete a rebalance, because its coordinator cannot write to \
                 {partition}. {}",
                verdict.text
            ),
        ),
        Some(verdict) => {
            let has_own_cause = !matches!(cause, Cause::Nothing | Cause::GroupEmpty | Cause::BrokerSilent);
            let text =
                format!("{state} Its commits and rebalances are written to {partition}. {}", verdict.text);
            (if has_own_cause { cause } else { verdict.cause }, text)
        }
        None => match coordinator.and_then(|it| throttled_member(it.status.group.as_ref()?, coordinators)) {
            Some(text) if cause == Cause::Nothing => (Cause::ClientThrottled, format!("{state} {text}")),
            _ => (cause, state),
        },
    };

    Diagnosis {
        cause,
        text: format!("Group {} {text}", id.escape_debug()),
        details: coordinator.into_iter().flat_map(details).chain(view.details()).collect(),
        sources: view.reports.iter().map(Source::of).collect(),
    }
}

/// Describes the group as its coordinator sees it, or says why the coordinator does not know it.
fn coordinator_state(diagnostics: &CoordinatorDiagnostics, view: &ClusterView<'_>) -> (Cause, String) {
    if let Some(group) = &diagnostics.status.group {
        let (cause, text) = rebalance_wait(group).unwrap_or_else(|| membership(group));
        return match group.rebalances.last() {
            Some(last) => {
                (cause, format!("{} The last change was {}", text.en, change_text(last, diagnostics.now)))
            }
            None => (cause, text.en),
        };
    }

    let waits = format!("waits for its coordinator, broker {}, to load {}", diagnostics.broker, view.label());
    let no_topic = format!("has no coordinator, because {OFFSETS_TOPIC} cannot be created.");
    match (&diagnostics.status.state, view.quorum_problem()) {
        (CoordinatorState::NoTopic { .. }, Some(problem)) => {
            (problem.cause, format!("{no_topic} {}", problem.text))
        }
        (CoordinatorState::NoTopic { replication_factor, brokers }, _) if brokers < replication_factor => (
            Cause::OffsetsTopicMissing,
            format!(
                "{no_topic} It needs {replication_factor} brokers (offsets.topic.replication.factor), and \
                 the cluster has {brokers}."
            ),
        ),
        (CoordinatorState::NoTopic { .. }, _) if let Some(reason) = view.refusal_of(OFFSETS_TOPIC) => {
            (Cause::OffsetsTopicMissing, format!("{no_topic} {reason}"))
        }
        (CoordinatorState::NoTopic { .. } | CoordinatorState::Active { .. }, _) => {
            (Cause::Unknown, "does not exist: it has no members and no committed offsets.".to_owned())
        }
        (CoordinatorState::NotCoordinator, _) => (Cause::CoordinatorLoading, format!("{waits}.")),
        (CoordinatorState::Loading { remaining }, _) => {
            (Cause::CoordinatorLoading, format!("{waits}: {remaining} offsets are left."))
        }
        (CoordinatorState::Failed { reason }, _) => {
            (Cause::CoordinatorLoading, format!("{waits} again after an error: {reason}."))
        }
    }
}

/// Describes a member that a quota throttles, if there is one. A fetch names no group, so members are
/// recognized by their client id and host.
fn throttled_member(group: &GroupStatus, brokers: &[CoordinatorDiagnostics]) -> Option<String> {
    let mut throttled =
        brokers.iter().flat_map(|it| it.throttled_consumers.iter().map(|client| (it.broker, client)));
    throttled.find_map(|(broker, client)| {
        let found = group.members.iter().find(|it| {
            it.client_id == client.client_id && it.client_host.trim_start_matches('/') == client.host
        })?;
        Some(format!("On broker {broker}, member {} {}.", member_text(found), client.throttling))
    })
}

/// Says what the group's rebalance waits for and for how long at most, as the rest of a sentence that begins
/// with the group's name. Returns `None` if it waits for nothing.
pub(crate) fn rebalance_wait(group: &GroupStatus) -> Option<(Cause, Text)> {
    WAITS.iter().find_map(|(kind, cause, what, what_zh)| {
        let waits = || group.waits.iter().filter(|wait| wait.kind == *kind);
        let limit = waits().map(|wait| wait.remaining_ms).max()?;
        let describe = |id: &String| match group.members.binary_search_by(|it| it.member_id.cmp(id)) {
            Ok(index) => member_text(&group.members[index]),
            Err(_) => id.escape_debug().to_string(),
        };
        let members: Vec<String> = waits().filter_map(|wait| wait.member_id.as_ref()).map(describe).collect();
        let who = match (kind, &members[..]) {
            // DescribeGroups does not tell which members have joined.
            (WaitKind::Join, []) => {
                format!("one of {} ", some_names(&Vec::from_iter(group.members.iter().map(member_text))))
            }
            (_, []) => String::new(),
            _ => some_names(&members) + " ",
        };
        let ids = Vec::from_iter(waits().filter_map(|wait| Some(wait.member_id.as_ref()?.escape_debug())));
        let who_zh = match (kind, &ids[..]) {
            (WaitKind::Join, []) => "某个成员".to_owned(),
            (_, []) => String::new(),
            _ => format!("成员 {} ", some_names_zh(&ids)),
        };
        let rebalancing = if group.state == GroupState::Stable { "" } else { "is rebalancing and " };
        let mut text = Text::new(
            format!("{rebalancing}is waiting for {who}{what}."),
            format!("正在等待{who_zh}{what_zh}。"),
        );
        if limit > 0 {
            text += Text::new(
                format!(" At most {} remain.", Elapsed(limit)),
                format!("最多还剩 {}。", Elapsed(limit).zh()),
            );
        }

        let is_awaited =
            |it: &&MemberStatus| waits().any(|wait| wait.member_id.as_ref() == Some(&it.member_id));
        let sessions = group.members.iter().take(MAX_MEMBERS).filter(is_awaited);
        let session_left = sessions.map(|it| it.session_timeout_ms.saturating_sub(it.silent_ms)).max();
        if let Some(ms) = session_left.filter(|ms| *ms < limit) {
            text += Text::new(
                format!(
                    " A member that has died is dropped sooner, in {} (session.timeout.ms).",
                    Elapsed(ms)
                ),
                format!("已终止的成员会更早被移除，即 {}后（session.timeout.ms）。", Elapsed(ms).zh()),
            );
        }
        Some((*cause, text))
    })
}

/// Describes the members of a group, as the rest of a sentence that begins with its name.
pub(crate) fn membership(group: &GroupStatus) -> (Cause, Text) {
    let silent = Vec::from_iter(group.members.iter().filter(|it| is_silent(it)));

    match (group.state, group.members.len()) {
        (_, 0) => (Cause::GroupEmpty, Text::new("has no members.", "没有成员。")),
        (GroupState::Stable, _) if !silent.is_empty() => {
            let names = some_names(&Vec::from_iter(silent.iter().copied().map(member_text)));
            let names_zh = some_names_zh(&Vec::from_iter(silent.iter().copied().map(member_text_zh)));
            let text = Text::new(
                format!(
                    "gets no heartbeats from {names}. A member keeps its partitions until its session expires."
                ),
                format!("收不到 {names_zh} 的心跳。成员在会话过期之前仍保留其分区。"),
            );
            (Cause::MemberSilent, text)
        }
        (GroupState::Stable, 1) => {
            (Cause::Nothing, Text::new("is stable with 1 member.", "处于稳定状态，有 1 个成员。"))
        }
        (GroupState::Stable, count) => (
            Cause::Nothing,
            Text::new(
                format!("is stable with {count} members. Each record goes to only one of them."),
                format!("处于稳定状态，有 {count} 个成员。每条记录只会交给其中一个。"),
            ),
        ),
        _ => (
            Cause::WaitingForSync,
            Text::new("is rebalancing and waits for the new assignment.", "正在再均衡，等待新的分配结果。"),
        ),
    }
}

/// Whether more than half of the member's session has passed without a heartbeat.
fn is_silent(member: &MemberStatus) -> bool {
    member.silent_ms > member.session_timeout_ms / 2
}

/// Names a member for a sentence, as in `m-1 (client app at 10.0.0.7)`.
pub(crate) fn member_text(member: &MemberStatus) -> String {
    let host = member.client_host.trim_start_matches('/');
    let mut text = format!("client {} at {host}", member.client_id.escape_debug());
    if let Some(instance) = &member.instance_id {
        text += &format!(", instance {}", instance.escape_debug());
    }
    if is_silent(member) {
        text += &format!(
            ", silent for {} of a {} session",
            Elapsed(member.silent_ms),
            Elapsed(member.session_timeout_ms)
        );
    }
    format!("{} ({text})", member.member_id.escape_debug())
}

/// Says when and why the group rebalanced, as in `3.0 s ago: member m-1 left.`
pub(crate) fn change_text(rebalance: &Rebalance, now: WallMs) -> String {
    let who = rebalance
        .member_id
        .as_ref()
        .map_or("a member".to_owned(), |id| format!("member {}", id.escape_debug()));
    let what = match rebalance.cause {
        RebalanceCause::Joined => format!("{who} joined"),
        RebalanceCause::Rejoined => format!("{who} joined again"),
        RebalanceCause::SubscriptionChanged => format!("{who} changed its subscription"),
        RebalanceCause::Left => format!("{who} left"),
        RebalanceCause::SessionTimeout => format!("{who} timed out without a heartbeat"),
        RebalanceCause::RebalanceTimeout => format!("{who} timed out in a rebalance (max.poll.interval.ms)"),
        RebalanceCause::TopicsChanged => "a subscribed topic was created, deleted or extended".to_owned(),
        RebalanceCause::Forced => "the lab forced a rebalance".to_owned(),
        RebalanceCause::Downgraded => "the group returned to the classic protocol".to_owned(),
        RebalanceCause::TooLarge => "the group exceeded group.max.size or max.message.bytes".to_owned(),
    };
    let reason =
        rebalance.client_reason.as_ref().map_or_else(String::new, |reason| format!(", saying {reason:?}"));
    format!("{} ago: {what}{reason}.", Elapsed((now.0 - rebalance.at.0).max(0).unsigned_abs()))
}

pub(crate) fn member_text_zh(member: &MemberStatus) -> String {
    let host = member.client_host.trim_start_matches('/');
    let mut text = format!("位于 {host} 的客户端 {}", member.client_id.escape_debug());
    if let Some(instance) = &member.instance_id {
        text += &format!("，实例 {}", instance.escape_debug());
    }
    if is_silent(member) {
        text += &format!(
            "，已沉默 {}，会话时长为 {}",
            Elapsed(member.silent_ms).zh(),
            Elapsed(member.session_timeout_ms).zh()
        );
    }
    format!("{}（{text}）", member.member_id.escape_debug())
}

pub(crate) fn change_text_zh(rebalance: &Rebalance, now: WallMs) -> String {
    let who = rebalance
        .member_id
        .as_ref()
        .map_or("一个成员".to_owned(), |id| format!("成员 {} ", id.escape_debug()));
    let what = match rebalance.cause {
        RebalanceCause::Joined => format!("{who}加入"),
        RebalanceCause::Rejoined => format!("{who}重新加入"),
        RebalanceCause::SubscriptionChanged => format!("{who}更改了订阅"),
        RebalanceCause::Left => format!("{who}离开"),
        RebalanceCause::SessionTimeout => format!("{who}因没有心跳而超时"),
        RebalanceCause::RebalanceTimeout => format!("{who}在再均衡中超时（max.poll.interval.ms）"),
        RebalanceCause::TopicsChanged => "订阅的主题被创建、删除或增加了分区".to_owned(),
        RebalanceCause::Forced => "实验触发了再均衡".to_owned(),
        RebalanceCause::Downgraded => "消费者组回到了经典协议".to_owned(),
        RebalanceCause::TooLarge => "消费者组超过了 group.max.size 或 max.message.bytes".to_owned(),
    };
    let reason = rebalance
        .client_reason
        .as_ref()
        .map_or_else(String::new, |reason| format!("，它给出的原因是 {reason:?}"));
    format!("{}前：{what}{reason}。", Elapsed((now.0 - rebalance.at.0).max(0).unsigned_abs()).zh())
}

/// The lines below the verdict: the coordinator, the members and the recent rebalances.
fn details(diagnostics: &CoordinatorDiagnostics) -> Vec<String> {
    let Some(group) = &diagnostics.status.group else { return Vec::new() };
    let generation = if group.epoch < 0 { String::new() } else { format!(" Generation: {}.", group.epoch) };
    let mut details = vec![format!(
        "Coordinator: broker {}. Protocol: {}. State: {}.{generation}",
        diagnostics.broker, group.group_type, group.state
    )];
    if let CoordinatorState::Active { uncommitted_records: records @ 1.., stalled_ms, .. } =
        diagnostics.status.state
    {
        details.push(format!(
            "{records} records of the coordinator have been uncommitted for {}.",
            Elapsed(stalled_ms)
        ));
    }
    if group.members.len() > 1 {
        details.push("Applications that each need every record need different group ids.".to_owned());
    }
    details.extend(group.members.iter().take(MAX_MEMBERS).map(|it| format!("Member {}.", member_text(it))));
    if group.members.len() > MAX_MEMBERS {
        details.push(format!("{} more members are not listed.", group.members.len() - MAX_MEMBERS));
    }
    details.extend(group.rebalances.iter().map(|rebalance| change_text(rebalance, diagnostics.now)));
    details
}
