//! Scenarios about the two errors of a write: REQUEST_TIMED_OUT and NOT_ENOUGH_REPLICAS.

use super::Operation::{Act, AwaitPredictions};
use super::{IS_REJECTED, Scenario, TIMES_OUT, cut_from_leader, leaves, prepare, step};
use crate::action::ActionKind::{Kill, Stop};
use crate::text;
use crate::write::Acks;

/// Kills two of three brokers. The error that writes get depends on whether a majority of `voters` survives.
pub(super) fn min_isr(voters: &[i32]) -> Scenario {
    // The scenario kills nodes 2 and 3, which in a combined cluster are also controllers.
    let surviving_voters = voters.iter().filter(|id| ![2, 3].contains(id)).count();
    let keeps_quorum = surviving_voters > voters.len() / 2;
    let (result, conclusion) = if keeps_quorum {
        (
            step(text!("The ISR shrinks and writes are rejected", "ISR 收缩，写入被拒绝"), &[IS_REJECTED]),
            text!(
                "The controllers could shrink the ISR, so the error is NOT_ENOUGH_REPLICAS. Compare with \
                 `minikafka up --lab --combined --fresh`.",
                "控制器仍能收缩 ISR，所以错误是 NOT_ENOUGH_REPLICAS。可对比 `minikafka up --lab --combined --fresh`。"
            ),
        )
    } else {
        (
            step(text!("The ISR cannot shrink", "ISR 无法收缩"), &[AwaitPredictions, TIMES_OUT]),
            text!(
                "The two nodes were also the controller majority, so the error stays REQUEST_TIMED_OUT. With \
                 separate controllers it becomes NOT_ENOUGH_REPLICAS.",
                "这两个节点也是控制器的多数派，所以一直超时。控制器独立部署时，错误会变为 NOT_ENOUGH_REPLICAS。"
            ),
        )
    };

    Scenario {
        name: "min-isr",
        chapter: Some(7),
        title: text!("Two of three brokers crash", "三个 broker 宕机两个"),
        summary: text!("A timeout, or NOT_ENOUGH_REPLICAS?", "超时，还是 NOT_ENOUGH_REPLICAS？"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(text!("Kill brokers 3 and 2", "杀掉 broker 3 和 2"), &[Act(Kill.on(3)), Act(Kill.on(2))]),
            result,
        ],
        conclusion,
    }
}

pub(super) fn not_enough_replicas() -> Scenario {
    Scenario {
        name: "not-enough-replicas",
        chapter: Some(7),
        title: text!("Reproduce NOT_ENOUGH_REPLICAS", "复现 NOT_ENOUGH_REPLICAS"),
        summary: text!("The ISR shrinks below min.insync.replicas.", "ISR 收缩到 min.insync.replicas 以下。"),
        steps: vec![
            prepare(3, 3, Acks::All),
            step(
                text!("Stop broker 3. It leaves the ISR at once", "停止 broker 3，它立即离开 ISR"),
                &[Act(Stop.on(3)), leaves(3)],
            ),
            step(text!("The leader rejects writes", "leader 拒绝写入"), &[IS_REJECTED]),
        ],
        conclusion: text!(
            "The ISR has 2 members and the topic requires 3, so the leader rejects each write without \
             storing it. Start broker 3 or lower the minimum to recover.",
            "ISR 只有 2 个成员而主题要求 3 个，leader 直接拒绝写入。启动 broker 3 或调低下限即可恢复。"
        ),
    }
}

pub(super) fn request_timed_out() -> Scenario {
    Scenario {
        name: "request-timed-out",
        chapter: Some(7),
        title: text!("Reproduce REQUEST_TIMED_OUT", "复现 REQUEST_TIMED_OUT"),
        summary: text!("A follower is stuck but still in the ISR.", "follower 卡住了，但仍在 ISR 中。"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(
                text!("Cut broker 3 off from the leader", "切断 broker 3 到 leader 的链路"),
                &[cut_from_leader(3)],
            ),
            step(text!("Writes wait for it and time out", "写入一直等待它，直到超时"), &[TIMES_OUT]),
        ],
        conclusion: text!(
            "acks=all waits for every ISR member, so writes time out until broker 3 is removed. They are in \
             the leader's log and will be committed then.",
            "acks=all 等待 ISR 的每个成员，broker 3 被移出前写入都会超时。记录已在 leader 日志中，届时仍会提交。"
        ),
    }
}
