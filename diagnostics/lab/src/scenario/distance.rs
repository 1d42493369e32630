//! Scenarios about distant or slow replicas: fetcher threads, stragglers and follower reads.

use super::Operation::{
    Act, Await, AwaitPredictions, CompareFetchers, EndOverload, PrepareOverload, SetFetchers, SetTopicConfig,
    StartOverload,
};
use super::{Operation, SUCCEEDS, Scenario, joins, leaves, prepare, step};
use crate::action::Action;
use crate::action::ActionKind::{Heal, SlowDisk, SlowLink, StopFetching};
use crate::prediction::Condition;
use crate::text;
use crate::write::Acks;

/// How long a leader holds a straggler out of the ISR the first time.
const FIRST_HOLD_MS: u64 = 5000;

pub(super) fn fetcher_threads() -> Scenario {
    Scenario {
        name: "fetcher-threads",
        chapter: Some(8),
        title: text!("How fast do followers copy?", "副本复制有多快？"),
        summary: text!("Do more fetcher threads help?", "增加 fetcher 线程有用吗？"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(
                text!("Add 40 ms to each append on broker 3", "让 broker 3 的每次追加慢 40 毫秒"),
                &[Act(Action { delay_ms: Some(40), ..SlowDisk.on(3) })],
            ),
            step(
                text!(
                    "Write to 12 partitions, then quadruple the threads",
                    "写入 12 个分区，再把线程数增至四倍"
                ),
                &[CompareFetchers(3)],
            ),
            step(text!("Restore the disk", "恢复磁盘"), &[Act(Heal.on(3))]),
        ],
        conclusion: text!(
            "A thread copies its partitions in turn, so more threads help when each one waits. \
             `minikafka bench fetchers` measures this for slow networks.",
            "一个线程依次复制各个分区，等待越多，加线程越有用。慢速网络可用 `minikafka bench fetchers` 测量。"
        ),
    }
}

/// A distant follower falls behind with one fetcher thread, and catches up with eight.
///
/// A thread copies one bulk record per round trip of 1 s. The producer writes four a second, which is half of
/// what eight threads copy. With Kafka's default timers, the scenario takes two minutes.
pub(super) fn long_link() -> Scenario {
    let distant = Action { peer: Some(1), delay_ms: Some(500), ..SlowLink.on(3) };
    let steps = vec![
        prepare(3, 2, Acks::Leader),
        step(
            text!(
                "Give broker 3 a round trip of 1 s to the leader",
                "让 broker 3 到 leader 的往返时间变为 1 秒"
            ),
            &[PrepareOverload(3), Act(distant), AwaitPredictions],
        ),
        step(
            text!(
                "Write four large records a second to eight partitions. One thread cannot keep up, and \
                 broker 3 leaves the ISR",
                "每秒向八个分区写入四条大记录。一个线程跟不上，broker 3 离开 ISR"
            ),
            &[StartOverload, leaves(3)],
        ),
        step(
            text!(
                "Set num.replica.fetchers=8. It catches up under the same load",
                "设置 num.replica.fetchers=8，它在同样的负载下追平"
            ),
            &[SetFetchers(8), Await(Condition::TopicInSync)],
        ),
        step(
            text!("End the load, and restore the threads and the link", "结束负载，恢复线程数和链路"),
            &[EndOverload, Act(Heal.on(3))],
        ),
    ];

    Scenario {
        name: "long-link",
        chapter: Some(8),
        title: text!("A follower behind a long link", "长链路另一端的 follower"),
        summary: text!("It falls behind, until it has more threads.", "它不断落后，直到有了更多线程。"),
        steps,
        conclusion: text!(
            "A thread gets one response per round trip, however fast the link is. Eight threads wait at the same \
             time, and so copy eight times as much.",
            "无论链路带宽多大，一个线程每次往返只能得到一个响应。八个线程同时等待，复制量就是八倍。"
        ),
    }
}

pub(super) fn straggler() -> Scenario {
    let distant = Action { peer: Some(1), delay_ms: Some(200), ..SlowLink.on(3) };
    let rule = SetTopicConfig { key: "minikafka.replica.straggler.ms", value: "100" };
    let held = |beyond_ms| Await(Condition::Held { broker: 3, beyond_ms });
    let steps = vec![
        prepare(3, 2, Acks::All),
        step(
            text!(
                "Give broker 3 a round trip of 400 ms to the leader. Every write waits for it",
                "让 broker 3 到 leader 的往返时间变为 400 毫秒，每次写入都要等它"
            ),
            &[Act(distant), AwaitPredictions, Await(Condition::SlowWrite { at_least_ms: 400 })],
        ),
        step(
            text!(
                "Set minikafka.replica.straggler.ms=100. The leader holds broker 3 out of the ISR for 5 s",
                "设置 minikafka.replica.straggler.ms=100，leader 把 broker 3 移出 ISR，并让它暂缓加入 5 秒"
            ),
            &[rule, leaves(3), SUCCEEDS, held(1000)],
        ),
        step(
            text!(
                "The hold ends. Broker 3 delays another write, and is held twice as long",
                "暂缓结束。broker 3 又拖慢一次写入，这次暂缓的时间加倍"
            ),
            &[held(FIRST_HOLD_MS), leaves(3), SUCCEEDS],
        ),
        step(
            text!(
                "Restore the link. Broker 3 has every record, but rejoins only after its hold",
                "恢复链路。broker 3 已有全部记录，但要等暂缓结束才能重新加入"
            ),
            &[Act(Heal.on(3)), joins(3), AwaitPredictions],
        ),
    ];

    Scenario {
        name: "straggler",
        chapter: Some(9),
        title: text!("Not waiting for a straggler", "不再等待掉队者"),
        summary: text!("Must a write wait for the slowest follower?", "写入必须等待最慢的 follower 吗？"),
        steps,
        conclusion: text!(
            "The leader shrinks the ISR early, so writes are fast and every replica that can be elected has them. \
             The price is one copy less in sync during each hold.",
            "leader 提前收缩 ISR，写入因此很快，而且每个可当选的副本都有这些记录。代价是暂缓期间同步的副本少了一个。"
        ),
    }
}

pub(super) fn follower_reads() -> Scenario {
    let reads_from = |served_by| Operation::ReadInRack { rack_of: 3, served_by };
    let steps = vec![
        prepare(3, 2, Acks::All),
        step(
            text!(
                "Start a consumer in the rack of broker 3. The leader sends it there",
                "在 broker 3 的机架上启动消费者，leader 让它去那里读取"
            ),
            &[reads_from(3), SUCCEEDS],
        ),
        step(
            text!(
                "Stop the fetchers of broker 3 until it leaves the ISR. The leader serves the next consumer",
                "停止 broker 3 的拉取，直到它被移出 ISR。下一个消费者由 leader 服务"
            ),
            &[Act(StopFetching.on(3)), leaves(3), SUCCEEDS, reads_from(1)],
        ),
        step(text!("Let it catch up", "让它追平"), &[Act(Heal.on(3)), joins(3)]),
    ];

    Scenario {
        name: "follower-reads",
        chapter: None,
        title: text!("Reading from a follower", "从 follower 读取"),
        summary: text!(
            "Who serves a consumer in another rack? Needs a cluster with racks.",
            "另一个机架上的消费者由谁服务？需要配置了机架的集群。"
        ),
        steps,
        conclusion: text!(
            "The leader sends a consumer to the follower in its client.rack only while that follower is in the \
             ISR. A follower serves the records below its own high watermark.",
            "只有当 client.rack 中的 follower 仍在 ISR 中时，leader 才让消费者去那里读取。follower 只提供自己高水位以下的记录。"
        ),
    }
}
