//! Predictions, and how they are checked against what the cluster does.
//!
//! A [`Prediction`] says that a [`Condition`] becomes true within a window of time after a lab action.
//! [`check`] compares the pending predictions with each new view, and marks them as met or missed.

use serde::Serialize;

use crate::action::Action;
use crate::text;
use crate::text::Text;
use crate::view::{State, View, Window};
use crate::write::Write;

/// An observable state of the cluster or of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Condition {
    Fenced {
        broker: i32,
    },
    /// The broker is running and unfenced, in a process other than `old_pid`.
    Unfenced {
        broker: i32,
        old_pid: Option<u32>,
    },
    Leader {
        leader: Option<i32>,
    },
    AnyLeader,
    LeavesIsr {
        broker: i32,
    },
    /// The broker is in the ISR of a partition epoch after `since`.
    JoinsIsr {
        broker: i32,
        since: i32,
    },
    /// Unlike the other conditions, this one must hold for its entire window.
    Unchanged {
        partition_epoch: i32,
    },
    /// A controller is active in `term` or later.
    Controller {
        term: i32,
    },
    /// This many controllers respond, and one of them is active.
    Quorum {
        responding: usize,
    },
    /// No responding controller considers itself active.
    NoQuorum,
    /// A write ends with this outcome. `no_response` includes writes that could not be sent.
    Write {
        outcome: &'static str,
    },
    SlowWrite {
        at_least_ms: u64,
    },
    /// The leader has at least this many records above the high watermark.
    Uncommitted {
        records: i64,
    },
    /// The leader has removed the broker from the ISR for delaying writes (`minikafka.replica.straggler.ms`),
    /// and will keep it out for more than another `beyond_ms`.
    Held {
        broker: i32,
        beyond_ms: u64,
    },
    /// All partitions of the topic have all their replicas in the ISR.
    TopicInSync,
}

impl Condition {
    /// Evaluates the condition for the partition `key`, counting the writes sent after `since_ms`.
    pub fn holds(self, view: &View, key: &str, writes: &[Write], since_ms: u64) -> bool {
        let row = view.partitions.get(key);
        let partition = row.map(|row| &row.state);
        let quorum = view.cluster.quorum;

        match self {
            Self::Fenced { broker } => view.nodes.get(&broker).is_some_and(|it| it.fenced),
            Self::Unfenced { broker, old_pid } => view.nodes.get(&broker).is_some_and(|node| {
                let is_old_process = old_pid.is_some() && node.pid == old_pid;
                node.state == State::Running && !is_old_process
            }),
            Self::Leader { leader } => partition.is_some_and(|it| it.leader == leader),
            Self::AnyLeader => partition
                .and_then(|it| view.nodes.get(&it.leader?))
                .is_some_and(|it| it.state == State::Running),
            Self::LeavesIsr { broker } => partition.is_some_and(|it| !it.isr.contains(&broker)),
            Self::JoinsIsr { broker, since } => {
                partition.is_some_and(|it| it.isr.contains(&broker) && it.partition_epoch > since)
            }
            Self::Unchanged { partition_epoch } => {
                partition.is_some_and(|it| it.partition_epoch == partition_epoch)
            }
            Self::Controller { term } => quorum.active.is_some() && quorum.term >= term,
            Self::Quorum { responding } => quorum.active.is_some() && quorum.responding == responding,
            Self::NoQuorum => !view
                .nodes
                .values()
                .any(|it| it.state.responds() && it.raft.as_ref().is_some_and(|raft| raft.active)),
            Self::Write { .. } | Self::SlowWrite { .. } => self.matching_write(writes, since_ms).is_some(),
            Self::Uncommitted { records } => row
                .and_then(|row| Some(row.log_end? - row.high_watermark?))
                .is_some_and(|uncommitted| uncommitted >= records),
            Self::Held { broker, beyond_ms } => view.hold_left_ms(key, broker) > Some(beyond_ms),
            Self::TopicInSync => partition.is_some_and(|own| {
                let all = view.partitions.values().map(|row| &row.state);
                all.filter(|it| it.topic == own.topic).all(|it| it.isr.len() == it.replicas.len())
            }),
        }
    }

    /// The first write sent after `since_ms` that meets a condition on writes.
    pub fn matching_write(self, writes: &[Write], since_ms: u64) -> Option<&Write> {
        writes.iter().filter(|write| write.sent_at_ms > since_ms).find(|it| match self {
            Self::Write { outcome } => {
                it.outcome == outcome || (outcome, it.outcome) == (Write::NO_RESPONSE, Write::NOT_SENT)
            }
            Self::SlowWrite { at_least_ms } => it.took_ms >= Some(at_least_ms),
            _ => false,
        })
    }

    /// Describes the condition for the partition `key`, in the languages of the UI.
    pub fn text(self, key: &str) -> Text {
        let name = key.replace(':', "-");
        match self {
            Self::Fenced { broker } => text!("Broker {broker} is fenced", "broker {broker} 被隔离（fenced）"),
            Self::Unfenced { broker, .. } => text!("Broker {broker} is unfenced", "broker {broker} 解除隔离"),
            Self::Leader { leader: Some(id) } => {
                text!("Broker {id} becomes the leader of {name}", "broker {id} 成为 {name} 的 leader")
            }
            Self::Leader { leader: None } => text!("{name} has no leader", "{name} 没有 leader"),
            Self::AnyLeader => text!("{name} has a leader again", "{name} 重新选出 leader"),
            Self::LeavesIsr { broker } => {
                text!("Broker {broker} leaves the ISR of {name}", "broker {broker} 离开 {name} 的 ISR")
            }
            Self::JoinsIsr { broker, .. } => {
                text!("Broker {broker} rejoins the ISR of {name}", "broker {broker} 重新加入 {name} 的 ISR")
            }
            Self::Unchanged { .. } => {
                text!("The leader and the ISR of {name} stay the same", "{name} 的 leader 和 ISR 保持不变")
            }
            Self::Controller { .. } => text!("A controller is elected", "选出活跃控制器"),
            Self::Quorum { responding } => text!(
                "The quorum continues with {responding} controllers",
                "仲裁由 {responding} 个控制器继续维持"
            ),
            Self::NoQuorum => text!(
                "The controllers lose their majority, so no ISR or leader can change",
                "控制器失去多数派，ISR 和 leader 都无法再变更"
            ),
            Self::Write { outcome: Write::OK } => text!("Writes succeed", "写入成功"),
            Self::Write { outcome: Write::NO_RESPONSE } => {
                text!("Writes get no response from a leader", "写入得不到 leader 的响应")
            }
            Self::Write { outcome } => text!("Writes fail with {outcome}", "写入失败，错误为 {outcome}"),
            Self::SlowWrite { at_least_ms } => {
                text!("Writes take at least {at_least_ms} ms", "写入至少耗时 {at_least_ms} 毫秒")
            }
            Self::Uncommitted { records } => {
                text!("{records} records of {name} are not committed", "{name} 有 {records} 条记录尚未提交")
            }
            Self::Held { broker, .. } => {
                text!(
                    "Broker {broker} is held out of the ISR of {name}",
                    "broker {broker} 暂缓加入 {name} 的 ISR"
                )
            }
            Self::TopicInSync => text!("All replicas of the topic are in sync", "主题的所有副本都已同步"),
        }
    }
}

/// Whether a prediction has come true.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Pending,
    Met,
    /// The condition came true too early, or not in time.
    Missed,
    /// A later action changed the cluster before this was decided, so the prediction no longer applies.
    Superseded,
}

/// An expected effect of an action. Its times count from the action.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Prediction {
    #[serde(flatten)]
    pub condition: Condition,
    pub partition: String,
    pub text: Text,
    pub window_ms: Window,
    pub status: Status,
    /// When the prediction was met or contradicted. `None` if neither was observed.
    pub after_ms: Option<u64>,
}

/// An action that was performed.
#[derive(Debug, Clone, Serialize)]
pub struct ActionRecord {
    pub id: u64,
    pub time_ms: u64,
    #[serde(flatten)]
    pub action: Action,
    pub predictions: Vec<Prediction>,
}

impl ActionRecord {
    pub fn is_pending(&self) -> bool {
        self.predictions.iter().any(|it| it.status == Status::Pending)
    }

    /// Gives up the pending predictions, because a later action has changed their premises.
    pub fn supersede(&mut self) {
        for prediction in self.predictions.iter_mut().filter(|it| it.status == Status::Pending) {
            prediction.status = Status::Superseded;
        }
    }
}

/// Marks the pending predictions that are decided at `now`.
///
/// A condition on writes counts only writes that were sent after all earlier predictions in the list came
/// true. For example, "writes succeed" after "broker 3 leaves the ISR" ignores writes before that removal.
pub fn check(record: &mut ActionRecord, view: &View, writes: &[Write], now: u64) {
    let elapsed = now.saturating_sub(record.time_ms);
    let mut last_change_ms = 0;
    for prediction in &mut record.predictions {
        let is_invariant = matches!(prediction.condition, Condition::Unchanged { .. });
        if prediction.status == Status::Pending {
            let [earliest, latest] = prediction.window_ms;
            let writes_since_ms = record.time_ms + last_change_ms;
            let holds = prediction.condition.holds(view, &prediction.partition, writes, writes_since_ms);
            // An invariant must hold until its window ends. Any other condition must first hold inside its
            // window, so it is also missed if it comes true too early.
            let (status, after_ms) = match (is_invariant, holds) {
                (true, true) if elapsed >= latest => (Status::Met, Some(latest)),
                (false, true) if (earliest..=latest).contains(&elapsed) => (Status::Met, Some(elapsed)),
                (true, false) | (false, true) => (Status::Missed, Some(elapsed)),
                (false, false) if elapsed > latest => (Status::Missed, None),
                _ => (Status::Pending, None),
            };
            prediction.status = status;
            prediction.after_ms = after_ms;
        }
        if !is_invariant {
            last_change_ms = last_change_ms.max(prediction.after_ms.unwrap_or(prediction.window_ms[1]));
        }
    }
}
