//! The guided scenarios. They use brokers 1 to 3 and a new topic that broker 1 leads.

use serde::Serialize;

use crate::action::Action;
use crate::action::ActionKind::{Cut, Heal, Kill, Pause, Resume, SlowDisk, Start, Stop, StopFetching};
use crate::prediction::Condition;
use crate::text;
use crate::text::Text;
use crate::write::{Acks, Write};
use Operation::{Act, Await, AwaitPredictions, CompareFetchers, ElectUnclean, ExpectLoss, SetAcks};

#[derive(Debug, Clone, Serialize)]
pub struct Scenario {
    pub name: &'static str,
    pub title: Text,
    pub summary: Text,
    pub steps: Vec<Step>,
    pub conclusion: Text,
}

#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub struct Step {
    pub text: Text,
    #[serde(skip)]
    pub operations: Vec<Operation>,
}

#[derive(Debug, Clone, Copy)]
pub enum Operation {
    /// Heals the cluster, creates the topic on brokers `1..=replicas` and starts the producer.
    Prepare {
        replicas: i32,
        min_isr: u16,
        acks: Acks,
    },
    Act(Action),
    /// Restarts the producer with another `acks` setting.
    SetAcks(Acks),
    /// Fails the scenario if the condition does not come true.
    Await(Condition),
    AwaitPredictions,
    ElectUnclean,
    /// Reads the log back, and checks whether acknowledged records are missing.
    ExpectLoss(bool),
    /// Times writes to many partitions before and after this broker's fetcher threads are quadrupled.
    CompareFetchers(i32),
    /// Starts a consumer in the rack of one broker, and checks which broker serves it.
    ReadInRack {
        rack_of: i32,
        served_by: i32,
    },
}

const SUCCEEDS: Operation = Await(Condition::Write { outcome: Write::OK });
const TIMES_OUT: Operation = Await(Condition::Write { outcome: Write::TIMED_OUT });
const IS_REJECTED: Operation = Await(Condition::Write { outcome: Write::NOT_ENOUGH_REPLICAS });

/// Lists the scenarios for a cluster with these controllers.
pub fn scenarios(voters: &[i32]) -> Vec<Scenario> {
    vec![
        not_enough_replicas(),
        request_timed_out(),
        watch_isr(),
        kill_leader(),
        min_isr(voters),
        unclean_election(),
        fetcher_threads(),
        stalled_follower(),
        network_partition(),
        epoch_truncation(),
        quorum_loss(voters),
        one_write(),
        high_watermark(),
        eligible_leader(),
        follower_reads(),
    ]
}

fn step(text: Text, operations: &[Operation]) -> Step {
    Step { text, operations: operations.to_vec() }
}

fn prepare(replicas: i32, min_isr: u16, acks: Acks) -> Step {
    let level = if acks == Acks::All { "all" } else { "1" };
    let text = text!(
        "Heal the cluster. Write with acks={level} to {replicas} replicas with min.insync.replicas={min_isr}",
        "恢复集群，以 acks={level} 写入 {replicas} 副本、min.insync.replicas={min_isr} 的主题"
    );
    step(text, &[Operation::Prepare { replicas, min_isr, acks }, SUCCEEDS])
}

fn leaves(broker: i32) -> Operation {
    Await(Condition::LeavesIsr { broker })
}

fn joins(broker: i32) -> Operation {
    Await(Condition::JoinsIsr { broker, since: 0 })
}

fn leads(broker: i32) -> Operation {
    Await(Condition::Leader { leader: Some(broker) })
}

fn cut_from_leader(broker: i32) -> Operation {
    Act(Action { peer: Some(1), ..Cut.on(broker) })
}

fn not_enough_replicas() -> Scenario {
    Scenario {
        name: "not-enough-replicas",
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

fn request_timed_out() -> Scenario {
    Scenario {
        name: "request-timed-out",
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

fn watch_isr() -> Scenario {
    Scenario {
        name: "watch-isr",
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

fn kill_leader() -> Scenario {
    Scenario {
        name: "kill-leader",
        title: text!("The leader crashes", "leader 宕机"),
        summary: text!("How many acknowledged writes are lost?", "会丢失多少已确认的写入？"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(
                text!(
                    "Kill broker 1 and wait until the controller fences it",
                    "杀掉 broker 1，等待 controller 将它隔离"
                ),
                &[Act(Kill.on(1)), leads(2)],
            ),
            step(
                text!("Broker 2 leads in a new epoch", "broker 2 在新的 epoch 中担任 leader"),
                &[SUCCEEDS, AwaitPredictions],
            ),
            step(
                text!("Start broker 1 and read the log back", "启动 broker 1，回读日志"),
                &[Act(Start.on(1)), joins(1), ExpectLoss(false)],
            ),
        ],
        conclusion: text!(
            "Nothing was lost: the new leader came from the ISR, which has every acknowledged record.",
            "没有丢失：新 leader 来自 ISR，拥有全部已确认的记录。"
        ),
    }
}

fn min_isr(voters: &[i32]) -> Scenario {
    let keeps_quorum = voters.iter().filter(|id| ![2, 3].contains(id)).count() > voters.len() / 2;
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

fn unclean_election() -> Scenario {
    let leaderless = Await(Condition::Leader { leader: None });
    let unfenced = Await(Condition::Unfenced { broker: 2, old_pid: None });
    Scenario {
        name: "unclean-election",
        title: text!("An unclean election", "Unclean 选举"),
        summary: text!("Can acks=all lose a record?", "acks=all 也会丢数据吗？"),
        steps: vec![
            prepare(2, 1, Acks::All),
            step(
                text!("Stop broker 2. The leader acknowledges alone", "停止 broker 2，leader 独自确认写入"),
                &[Act(Stop.on(2)), leaves(2), AwaitPredictions, SUCCEEDS, SUCCEEDS],
            ),
            step(
                text!(
                    "Kill broker 1 and start broker 2, which may not lead",
                    "杀掉 broker 1，启动无权当选的 broker 2"
                ),
                &[Act(Kill.on(1)), Act(Start.on(2)), leaderless, unfenced],
            ),
            step(
                text!("Force the election of broker 2", "强制选举 broker 2"),
                &[ElectUnclean, leads(2), SUCCEEDS],
            ),
            step(
                text!("Start broker 1. It truncates its log", "启动 broker 1，它截断自己的日志"),
                &[Act(Start.on(1)), joins(1), ExpectLoss(true)],
            ),
        ],
        conclusion: text!(
            "The partition is available again, but the records that only broker 1 had are lost.",
            "分区恢复可用，但只存在于 broker 1 上的记录永久丢失。"
        ),
    }
}

fn fetcher_threads() -> Scenario {
    Scenario {
        name: "fetcher-threads",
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

fn stalled_follower() -> Scenario {
    Scenario {
        name: "stalled-follower",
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

fn network_partition() -> Scenario {
    Scenario {
        name: "network-partition",
        title: text!("A network partition", "网络分区"),
        summary: text!("Can two leaders both commit?", "两个 leader 能同时提交吗？"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(
                text!("Cut broker 1 off from the controllers", "切断 broker 1 与控制器的连接"),
                &[Act(Cut.on(1)), leads(2)],
            ),
            step(
                text!("Broker 2 leads, and broker 1 does not know", "broker 2 已当选，而 broker 1 并不知情"),
                &[SUCCEEDS, AwaitPredictions],
            ),
            step(
                text!("Restore the link and read the log back", "恢复链路，回读日志"),
                &[Act(Heal.on(1)), joins(1), ExpectLoss(false)],
            ),
        ],
        conclusion: text!(
            "The old leader could commit nothing: its followers had left, and it could not shrink the ISR.",
            "旧 leader 无法提交任何记录：follower 已离开，它自己又无法收缩 ISR。"
        ),
    }
}

fn epoch_truncation() -> Scenario {
    Scenario {
        name: "epoch-truncation",
        title: text!("Truncation by leader epoch", "按 leader epoch 截断"),
        summary: text!("Two logs diverge. Which one wins?", "两份日志出现分叉，以谁为准？"),
        steps: vec![
            prepare(3, 2, Acks::Leader),
            step(
                text!(
                    "Cut off both followers, write, and kill broker 1",
                    "切断两个 follower，写入后杀掉 broker 1"
                ),
                &[cut_from_leader(2), cut_from_leader(3), SUCCEEDS, SUCCEEDS, Act(Kill.on(1)), leads(2)],
            ),
            step(
                text!(
                    "Broker 2 reuses the offsets in a new epoch",
                    "broker 2 在新的 epoch 中写入相同的 offset"
                ),
                &[SUCCEEDS, SUCCEEDS, AwaitPredictions],
            ),
            step(
                text!("Start broker 1. It truncates its log", "启动 broker 1，它截断自己的日志"),
                &[Act(Action::HEAL_ALL), joins(1), ExpectLoss(true)],
            ),
        ],
        conclusion: text!(
            "Broker 1 truncated to where its epoch ends in the new leader's log. The records beyond that \
             were acknowledged with acks=1 but never committed.",
            "broker 1 截断到旧 epoch 在新 leader 日志中的终点。其后的记录虽经 acks=1 确认，却从未提交。"
        ),
    }
}

fn quorum_loss(voters: &[i32]) -> Scenario {
    let mut victims = voters[voters.len() / 2..].to_vec();
    if !victims.contains(&3) {
        victims.push(3);
    }
    let kills: Vec<_> = victims.into_iter().map(|id| Act(Kill.on(id))).collect();
    Scenario {
        name: "quorum-loss",
        title: text!("The controllers lose their majority", "控制器失去多数派"),
        summary: text!("Who removes a dead follower now?", "这时谁来移出宕机的 follower？"),
        steps: vec![
            prepare(3, 2, Acks::All),
            step(text!("Kill most controllers, and broker 3", "杀掉多数控制器以及 broker 3"), &kills),
            step(
                text!("The ISR is frozen and writes time out", "ISR 被冻结，写入超时"),
                &[Await(Condition::NoQuorum), AwaitPredictions, TIMES_OUT],
            ),
        ],
        conclusion: text!(
            "Every ISR change needs a controller majority. Writes time out until you heal the cluster.",
            "每次 ISR 变更都需要控制器多数派提交。恢复集群之前，写入会一直超时。"
        ),
    }
}

fn one_write() -> Scenario {
    Scenario {
        name: "one-write",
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

fn high_watermark() -> Scenario {
    Scenario {
        name: "high-watermark",
        title: text!("Acknowledged, but not committed", "已确认，却未提交"),
        summary: text!("What holds the high watermark back?", "是什么挡住了高水位？"),
        steps: vec![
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
        ],
        conclusion: text!(
            "The high watermark is the smallest log end offset in the ISR. Consumers cannot read the records \
             above it, even if acks=1 has acknowledged them.",
            "高水位是 ISR 中最小的日志末端位移。其上的记录即使已被 acks=1 确认，消费者也读不到。"
        ),
    }
}

fn eligible_leader() -> Scenario {
    Scenario {
        name: "eligible-leader",
        title: text!("An election from the ELR", "从 ELR 中选举"),
        summary: text!(
            "A replica outside the ISR that may still lead.",
            "不在 ISR 中，却仍有资格当选的副本。"
        ),
        steps: vec![
            prepare(2, 2, Acks::All),
            step(
                text!("Stop broker 2. The leader rejects writes", "停止 broker 2，leader 拒绝写入"),
                &[Act(Stop.on(2)), leaves(2), AwaitPredictions, IS_REJECTED],
            ),
            step(
                text!(
                    "Kill broker 1 and start broker 2, which is elected",
                    "杀掉 broker 1，启动 broker 2，它随即当选"
                ),
                &[Act(Kill.on(1)), Act(Start.on(2)), leads(2)],
            ),
            step(
                text!("Start broker 1 and read the log back", "启动 broker 1，回读日志"),
                &[Act(Start.on(1)), joins(1), SUCCEEDS, ExpectLoss(false)],
            ),
        ],
        conclusion: text!(
            "Nothing was committed while the ISR was below the minimum, so broker 2 still had every committed \
             record.",
            "ISR 低于下限期间没有任何记录被提交，所以 broker 2 仍然拥有全部已提交的记录。"
        ),
    }
}

fn follower_reads() -> Scenario {
    let reads_from = |served_by| Operation::ReadInRack { rack_of: 3, served_by };
    Scenario {
        name: "follower-reads",
        title: text!("Reading from a follower", "从 follower 读取"),
        summary: text!(
            "Which broker serves a consumer in another rack?",
            "另一个机架上的消费者由哪个 broker 服务？"
        ),
        steps: vec![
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
        ],
        conclusion: text!(
            "The leader sends a consumer to the follower in its client.rack only while that follower is in the \
             ISR. A follower serves the records below its own high watermark.",
            "只有当 client.rack 中的 follower 仍在 ISR 中时，leader 才让消费者去那里读取。follower 只提供自己高水位以下的记录。"
        ),
    }
}
