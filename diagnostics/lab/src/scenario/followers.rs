//! Scenarios about followers that are slow or stuck: the high watermark and the ISR.

use super::Operation::{Act, Await, AwaitPredictions, SetAcks};
use super::{SUCCEEDS, Scenario, TIMES_OUT, joins, leaves, prepare, step};
use crate::action::Action;
use crate::action::ActionKind::{Heal, Pause, Resume, SlowDisk, SlowLink, StopFetching};
use crate::prediction::Condition;
use crate::text;
use crate::write::Acks;

pub(super) fn one_write() -> Scenario {
    Scenario {
        name: "one-write",
        chapter: Some(1),
        title: text!("What a write waits for", "一次写入在等待什么"),
        summary: text!(
            "acks=all and acks=1 beside a slow follower.",
            "有慢 follower 时的 acks=all 与 acks=1。"
        ),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(
                text!("Add 300 ms to each append on broker 3", "让 broker 3 的每次追加慢 300 毫秒"),
                &[
                    Act(Action { delay_ms: Some(300), ..SlowDisk.on(3) }),
                    Await(Condition::SlowWrite { at_least_ms: 300 }),
                ],
            ),
            step(text!("Write with acks=1", "改用 acks=1 写入"), &[SetAcks(Acks::Leader), SUCCEEDS]),
            step(text!("Restore the disk", "恢复磁盘"), &[Act(Heal.on(3))]),
        ],
        conclusion: text!(
            "acks=all waits for the slowest member of the ISR, although min.insync.replicas=2 brokers have the \
             record. acks=1 waits for no follower.",
            "即使已有 min.insync.replicas=2 个 broker 拿到记录，acks=all 仍要等待 ISR 中最慢的成员。acks=1 不等待任何 follower。"
        ),
    }
}

pub(super) fn high_watermark() -> Scenario {
    let steps = vec![
        prepare(3, 2, Acks::Leader),
        step(
            text!(
                "Stop the fetchers of broker 3. Writes succeed, and the high watermark stays",
                "停止 broker 3 的拉取。写入成功，高水位却不动"
            ),
            &[Act(StopFetching.on(3)), SUCCEEDS, Await(Condition::Uncommitted { records: 3 })],
        ),
        step(
            text!(
                "Broker 3 leaves the ISR, and the high watermark jumps",
                "broker 3 离开 ISR，高水位随即跃升"
            ),
            &[leaves(3), SUCCEEDS],
        ),
        step(text!("Let it catch up", "让它追平"), &[Act(Heal.on(3)), joins(3)]),
    ];

    Scenario {
        name: "high-watermark",
        chapter: Some(2),
        title: text!("Acknowledged, but not committed", "已确认，却未提交"),
        summary: text!("What holds the high watermark back?", "是什么挡住了高水位？"),
        steps,
        conclusion: text!(
            "The high watermark is the smallest log end offset in the ISR. Consumers cannot read the records \
             above it, even if acks=1 has acknowledged them.",
            "高水位是 ISR 中最小的日志末端位移。其上的记录即使已被 acks=1 确认，消费者也读不到。"
        ),
    }
}

pub(super) fn stalled_follower() -> Scenario {
    Scenario {
        name: "stalled-follower",
        chapter: Some(3),
        title: text!("A follower stalls", "follower 掉队"),
        summary: text!("It sends heartbeats but copies nothing.", "它仍有心跳，却不再复制。"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(
                text!(
                    "Stop the fetchers of broker 3 until it is removed",
                    "停止 broker 3 的拉取，直到它被移出 ISR"
                ),
                &[Act(StopFetching.on(3)), leaves(3)],
            ),
            step(text!("The high watermark advances again", "高水位重新推进"), &[SUCCEEDS, AwaitPredictions]),
            step(text!("Let it catch up", "让它追平"), &[Act(Heal.on(3)), joins(3)]),
        ],
        conclusion: text!(
            "The leader removes a live follower after 1 to 1.5 times replica.lag.time.max.ms.",
            "存活但掉队的 follower 会在 replica.lag.time.max.ms 的 1 到 1.5 倍时间后被 leader 移出。"
        ),
    }
}

pub(super) fn slow_follower() -> Scenario {
    let narrow_link = Action { peer: Some(1), bytes_per_s: Some(100), ..SlowLink.on(3) };
    let steps = vec![
        prepare(3, 2, Acks::All),
        step(
            text!(
                "Limit the link of broker 3 to a third of what is written. Writes wait for it",
                "把 broker 3 的链路限速到写入量的三分之一，写入开始等待它"
            ),
            &[Act(narrow_link), TIMES_OUT],
        ),
        step(
            text!(
                "It falls further behind, until the leader removes it",
                "它越落越远，直到被 leader 移出 ISR"
            ),
            &[leaves(3), SUCCEEDS, AwaitPredictions],
        ),
        step(
            text!("Lift the limit. It catches up and rejoins", "取消限速，它追平后重新加入 ISR"),
            &[Act(Heal.on(3)), joins(3), AwaitPredictions],
        ),
    ];

    Scenario {
        name: "slow-follower",
        chapter: Some(3),
        title: text!("A follower cannot keep up", "follower 跟不上"),
        summary: text!("It copies all the time, but too slowly.", "它一直在复制，只是太慢。"),
        steps,
        conclusion: text!(
            "Fetching is not enough. A follower leaves when it lacks a record that the leader has had for \
             replica.lag.time.max.ms, and until then acks=all waits for it.",
            "光拉取还不够。只要缺少 leader 在 replica.lag.time.max.ms 之前就有的记录，follower 就会被移出；在此之前 acks=all 一直要等它。"
        ),
    }
}

pub(super) fn watch_isr() -> Scenario {
    Scenario {
        name: "watch-isr",
        chapter: Some(3),
        title: text!("Who is in sync, and who decides?", "谁在同步？由谁决定？"),
        summary: text!("A follower hangs and comes back.", "一个 follower 挂起后又恢复。"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(
                text!("Pause broker 3 and watch its countdown", "暂停 broker 3，观察它的倒计时"),
                &[Act(Pause.on(3)), leaves(3)],
            ),
            step(
                text!("Writes succeed with two replicas", "两个副本即可写入成功"),
                &[SUCCEEDS, AwaitPredictions],
            ),
            step(
                text!("Resume it. It catches up and rejoins", "恢复它，追平后重新加入 ISR"),
                &[Act(Resume.on(3)), joins(3)],
            ),
        ],
        conclusion: text!(
            "The controller removes a broker whose heartbeats stop. The leader proposes its return.",
            "心跳中断的 broker 由控制器移出 ISR；重新加入则由 leader 提议。"
        ),
    }
}
