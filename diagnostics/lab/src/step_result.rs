//! The state of a scenario's partition after a step, and its drawing in a terminal.

use std::fmt;

use minikafka_report::Role;
use serde::{Deserialize, Serialize};

use crate::view::{Replica, State, View};
use crate::write::Write;

/// How many offsets before the end of the longest log are drawn.
const DRAWN_OFFSETS: i64 = 48;

/// The leader, the ISR and the logs of a scenario's partition at the end of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StepResult {
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub isr: Vec<i32>,
    pub elr: Vec<i32>,
    pub logs: Vec<ReplicaLog>,
    /// The write that the step waited for.
    pub write: Option<WriteResult>,
}

/// A log as its broker last reported it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReplicaLog {
    pub broker: i32,
    /// `leader`, `follower`, `offline`, `paused` or `down`.
    pub role: String,
    pub log_end: i64,
    pub high_watermark: i64,
    /// Each leader epoch with its start offset.
    pub epochs: Vec<(i32, i64)>,
    /// How much longer the leader keeps this replica out of the ISR for having delayed writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_for_ms: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WriteResult {
    pub outcome: String,
    pub took_ms: u64,
}

impl StepResult {
    /// Takes the state of the partition `key` from `view`. Returns `None` if the partition is not watched.
    pub fn of(view: &View, key: &str, write: Option<&Write>) -> Option<Self> {
        let partition = &view.partitions.get(key)?.state;
        let detail = view.details.get(key)?;
        let sorted = |brokers: &[i32]| {
            let mut brokers = brokers.to_vec();
            brokers.sort_unstable();
            brokers
        };
        Some(Self {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            isr: sorted(&partition.isr),
            elr: sorted(&partition.elr),
            logs: detail.replicas.iter().map(|replica| ReplicaLog::of(view, key, replica)).collect(),
            write: write
                .map(|it| WriteResult { outcome: it.outcome.to_owned(), took_ms: it.took_ms.unwrap_or(0) }),
        })
    }
}

impl ReplicaLog {
    fn of(view: &View, key: &str, replica: &Replica) -> Self {
        let role = match (view.nodes.get(&replica.broker).map(|node| node.state), replica.role) {
            (None | Some(State::Exited | State::Stopping | State::Silent), _) => "down",
            (Some(State::Paused), _) => "paused",
            (_, Some(Role::Leader)) => "leader",
            (_, Some(Role::Follower)) => "follower",
            (_, Some(Role::Offline) | None) => "offline",
        };
        Self {
            broker: replica.broker,
            role: role.to_owned(),
            log_end: replica.log_end.unwrap_or(0),
            high_watermark: replica.high_watermark.unwrap_or(0),
            epochs: replica.epochs.clone(),
            held_for_ms: view.hold_left_ms(key, replica.broker),
        }
    }

    /// Draws each record from offset `first` as the last digit of its leader epoch, and the high watermark as
    /// a bar. In `0002|22`, three records are from epoch 0, three are from epoch 2, and the last two are not
    /// committed.
    fn draw(&self, first: i64) -> String {
        let mut text = String::from(if first > 0 { ".." } else { "" });
        for offset in first..=self.log_end {
            if offset == self.high_watermark {
                text.push('|');
            }
            if offset < self.log_end {
                let epoch = self.epochs.iter().rfind(|(_, start)| *start <= offset);
                let digit = epoch.and_then(|(epoch, _)| char::from_digit(epoch.unsigned_abs() % 10, 10));
                text.push(digit.unwrap_or('?'));
            }
        }
        text
    }
}

impl fmt::Display for StepResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = self.leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
        write!(f, "leader {leader}, epoch {}, ISR {:?}", self.leader_epoch, self.isr)?;
        if !self.elr.is_empty() {
            write!(f, ", ELR {:?}", self.elr)?;
        }
        let first = (self.logs.iter().map(|log| log.log_end).max().unwrap_or(0) - DRAWN_OFFSETS).max(0);
        for log in &self.logs {
            let ReplicaLog { broker, role, log_end, high_watermark, .. } = log;
            write!(
                f,
                "\nbroker {broker}  {role:<8}  HW {high_watermark:<3} LEO {log_end:<3} {}",
                log.draw(first)
            )?;
        }
        for log in &self.logs {
            if let Some(ms) = log.held_for_ms {
                write!(f, "\nhold on broker {}: {ms} ms", log.broker)?;
            }
        }
        match &self.write {
            Some(WriteResult { outcome, took_ms }) => write!(f, "\nwrite: {outcome} after {took_ms} ms"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_drawn_with_its_epochs_and_its_high_watermark() {
        let log = |high_watermark, log_end| ReplicaLog {
            broker: 1,
            role: "leader".to_owned(),
            log_end,
            high_watermark,
            epochs: vec![(0, 0), (12, 3)],
            held_for_ms: None,
        };
        assert_eq!(log(4, 6).draw(0), "0002|22");
        assert_eq!(log(6, 6).draw(2), "..0222|");
        assert_eq!(log(1, 1).draw(2), "..");
    }
}
