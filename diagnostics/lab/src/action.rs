//! The actions of the lab and their preconditions.

use serde::{Deserialize, Serialize};

use crate::text;
use crate::text::Text;
use crate::view::{Fault, Role, State, View};

const DEFAULT_DURATION_MS: u64 = 300_000;
const MAX_DURATION_MS: u64 = 3_600_000;
const DEFAULT_DELAY_MS: u64 = 1000;
const MAX_DELAY_MS: u64 = 60_000;
/// The default delay of a slow link that has no rate limit.
const DEFAULT_LINK_DELAY_MS: u64 = 200;
/// The longest delay of a slow link. A follower gives up on a fetch after 30 s, so a much longer delay would
/// have the effect of a cut.
const MAX_LINK_DELAY_MS: u64 = 10_000;
/// The lowest rate of a slow link. Even a fetch without records has dozens of bytes, and must not time out.
const MIN_BYTES_PER_S: u64 = 100;

/// What an [`Action`] does to a node's process, disk or links.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActionKind {
    Kill,
    Stop,
    Start,
    Restart,
    Pause,
    Resume,
    SlowDisk,
    /// Delays or limits replication between a broker and one or all others.
    SlowLink,
    StopFetching,
    Cut,
    /// Resumes or starts a node and clears its faults.
    Heal,
}

impl ActionKind {
    /// An action of this kind on `node`, with default parameters.
    pub fn on(self, node: i32) -> Action {
        Action { action: self, node: Some(node), ..Action::HEAL_ALL }
    }
}

/// A request to inject a failure into a node, or to end one.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Action {
    pub action: ActionKind,
    /// The node to act on. Only `heal` may omit it, and then applies to all nodes.
    pub node: Option<i32>,
    /// The node at the other end of the link. The default is the controllers for `cut`, and all other brokers
    /// for `slow_link`.
    pub peer: Option<i32>,
    /// For `cut`: the single controller at the other end. `peer` cannot name the controller of a combined
    /// node, because it stands for that node's broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<i32>,
    /// The added time per append for `slow_disk`, and in each direction for `slow_link`.
    pub delay_ms: Option<u64>,
    /// For `slow_link`: the limit in each direction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_s: Option<u64>,
    /// How long a pause or a fault lasts, or how long a killed or stopped node stays down.
    pub for_ms: Option<u64>,
}

/// Why [`Action::validate`] rejects an action.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum ActionError {
    #[error("the cluster has no node {0}; its nodes are {1:?}")]
    UnknownNode(i32, Vec<i32>),
    #[error("node {} {}", .0, .1.en)]
    WrongState(i32, Text),
    #[error("node {0} is a controller, and this action applies to brokers")]
    NotABroker(i32),
    #[error("node {0} is not a controller; the controllers are {1:?}")]
    NotAController(i32, Vec<i32>),
    #[error("{} must be between 1 and {} ms", .0.en, .1)]
    OutOfRange(Text, u64),
    #[error("the rate must be at least {0} bytes per second; to block a link, cut it")]
    RateTooLow(u64),
    #[error("{0}")]
    Malformed(&'static str),
}

impl ActionError {
    /// The message in Chinese. `None` for a combination of fields that the page never sends.
    pub fn chinese(&self) -> Option<String> {
        Some(match self {
            Self::UnknownNode(id, nodes) => format!("集群中没有节点 {id}，现有节点为 {nodes:?}"),
            Self::WrongState(id, problem) => format!("节点 {id} {}", problem.zh),
            Self::NotABroker(id) => format!("节点 {id} 是控制器，而此操作只适用于 broker"),
            Self::NotAController(id, voters) => format!("节点 {id} 不是控制器，现有控制器为 {voters:?}"),
            Self::OutOfRange(name, max) => format!("{}必须在 1 到 {max} 毫秒之间", name.zh),
            Self::RateTooLow(min) => format!("速率至少为每秒 {min} 字节；要阻断链路，请切断它"),
            Self::Malformed(_) => return None,
        })
    }
}

impl Action {
    pub const HEAL_ALL: Self = Self {
        action: ActionKind::Heal,
        node: None,
        peer: None,
        controller: None,
        delay_ms: None,
        bytes_per_s: None,
        for_ms: None,
    };

    /// If this is a cut whose `peer` is a controller-only node, moves that id to the `controller` field.
    pub fn resolved(self, view: &View) -> Action {
        if self.action != ActionKind::Cut {
            return self;
        }
        match self.peer.and_then(|id| view.nodes.get(&id)) {
            Some(peer) if peer.role == Role::Controller && self.controller.is_none() => {
                Action { peer: None, controller: self.peer, ..self }
            }
            _ => self,
        }
    }

    pub fn affects(&self, node: i32) -> bool {
        self.node.is_none_or(|id| id == node)
    }

    pub fn duration_ms(&self) -> u64 {
        self.for_ms.unwrap_or(DEFAULT_DURATION_MS)
    }

    /// The faults that the action injects, with times relative to the action.
    pub fn faults(&self) -> Vec<Fault> {
        let (kinds, delay_ms): (&[&str], _) = match self.action {
            ActionKind::SlowDisk => (&["disk"], self.delay_ms.unwrap_or(DEFAULT_DELAY_MS)),
            ActionKind::SlowLink if self.bytes_per_s.is_some() => {
                (&["replication"], self.delay_ms.unwrap_or(0))
            }
            ActionKind::SlowLink => (&["replication"], self.delay_ms.unwrap_or(DEFAULT_LINK_DELAY_MS)),
            ActionKind::StopFetching => (&["fetching"], 0),
            ActionKind::Cut if self.peer.is_some() => (&["replication"], 0),
            ActionKind::Cut => (&["heartbeats", "isr", "metadata"], 0),
            _ => (&[], 0),
        };

        let peer = || match (self.peer, self.controller) {
            (Some(id), _) => id.to_string(),
            (None, Some(id)) => format!("{}{id}", Fault::CONTROLLER_PREFIX),
            (None, None) if self.action == ActionKind::Cut => "controllers".to_owned(),
            (None, None) => "*".to_owned(),
        };
        let ends_at_ms = self.duration_ms();
        let bytes_per_s = self.bytes_per_s;
        kinds
            .iter()
            .map(|&kind| Fault { kind: kind.to_owned(), peer: peer(), delay_ms, bytes_per_s, ends_at_ms })
            .collect()
    }

    /// Whether the action ends an `earlier` fault of its node. Slowing a link or a disk again replaces its
    /// values, so that a user can also make it less slow.
    pub fn replaces(&self, earlier: &Fault) -> bool {
        let is_same =
            |new: &Fault| new.outlasts_restart() && (&new.kind, &new.peer) == (&earlier.kind, &earlier.peer);
        earlier.outlasts_restart() && self.faults().iter().any(is_same)
    }

    /// Checks that the action is well formed, and that its nodes exist and are in a state that allows it.
    pub fn validate(&self, view: &View) -> Result<(), ActionError> {
        use ActionKind::{Heal, Kill, Restart, Resume, SlowDisk, SlowLink, Start, Stop};
        self.validate_fields()?;

        let is_fault = !self.faults().is_empty();
        for id in self.node.into_iter().chain(self.peer) {
            let unknown = || ActionError::UnknownNode(id, view.nodes.keys().copied().collect());
            if view.nodes.get(&id).ok_or_else(unknown)?.role == Role::Controller && is_fault {
                return Err(ActionError::NotABroker(id));
            }
        }
        if let Some(id) = self.controller.filter(|id| !view.voters().any(|voter| voter == *id)) {
            return Err(ActionError::NotAController(id, view.voters().collect()));
        }

        let Some(id) = self.node else { return Ok(()) };
        let problem = match (self.action, view.nodes[&id].state) {
            (Heal | Restart, _) | (Start, State::Exited | State::Stopping) => return Ok(()),
            (Start | Resume, State::Silent) | (Resume | Kill | Stop, State::Paused) => return Ok(()),
            (SlowDisk | SlowLink, State::Exited) => return Ok(()),
            (_, State::Exited) => text!("is not running; start it first", "未运行，请先启动它"),
            (_, State::Paused) => text!("is paused; resume it first", "已暂停，请先恢复它"),
            (Start, _) => text!("is already running", "已在运行"),
            (Resume, _) => text!("is not paused", "没有暂停"),
            (action, State::Stopping) if action != Kill => {
                text!("is shutting down; wait or kill it", "正在关闭，请等待或杀掉它")
            }
            _ => return Ok(()),
        };
        Err(ActionError::WrongState(id, problem))
    }

    /// Checks the ranges and the combination of the fields, without looking at the cluster.
    fn validate_fields(&self) -> Result<(), ActionError> {
        let is_slow_link = self.action == ActionKind::SlowLink;
        let max_delay_ms = if is_slow_link { MAX_LINK_DELAY_MS } else { MAX_DELAY_MS };
        let limits = [
            (text!("the duration", "持续时间"), self.for_ms, MAX_DURATION_MS),
            (text!("the delay", "延迟"), self.delay_ms, max_delay_ms),
        ];
        for (name, value, max) in limits {
            if value.is_some_and(|value| !(1..=max).contains(&value)) {
                return Err(ActionError::OutOfRange(name, max));
            }
        }
        if self.bytes_per_s.is_some_and(|rate| rate < MIN_BYTES_PER_S) {
            return Err(ActionError::RateTooLow(MIN_BYTES_PER_S));
        }

        let is_cut = self.action == ActionKind::Cut;
        let takes_delay = is_slow_link || self.action == ActionKind::SlowDisk;
        let expires = matches!(self.action, ActionKind::Pause | ActionKind::Kill | ActionKind::Stop)
            || !self.faults().is_empty();
        let problems = [
            (self.node.is_none() && self.action != ActionKind::Heal, "the action needs a node"),
            (self.peer.is_some() && !is_cut && !is_slow_link, "only cut and slow_link take a peer"),
            (self.controller.is_some() && !is_cut, "only cut takes a controller"),
            (self.peer.is_some() && self.controller.is_some(), "cut takes a peer or a controller, not both"),
            (self.peer.is_some() && self.peer == self.node, "a broker has no link to itself"),
            (self.delay_ms.is_some() && !takes_delay, "only slow_disk and slow_link take a delay"),
            (self.bytes_per_s.is_some() && !is_slow_link, "only slow_link takes a rate"),
            (self.for_ms.is_some() && !expires, "only kill, stop, pause and faults take a duration"),
        ];
        match problems.into_iter().find(|(applies, _)| *applies) {
            Some((_, problem)) => Err(ActionError::Malformed(problem)),
            None => Ok(()),
        }
    }
}
