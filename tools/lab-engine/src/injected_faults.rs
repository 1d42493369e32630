//! The faults that an agent sends to its node, and its memory of those that outlast the node's process.
//!
//! A real link or disk stays slow when a process restarts. A node keeps its faults only in memory, so the agent
//! passes the slow ones to each new process.

use std::time::Duration;

use minikafka_lab::view::Fault;
use minikafka_lab::{Action, ActionKind};
use serde::Serialize;
use tokio::time::Instant;

/// The body of `POST /v1/faults`.
#[derive(Clone, Serialize)]
pub(crate) struct FaultRequest {
    kind: String,
    peer: String,
    action: &'static str,
    delay_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_per_s: Option<u64>,
    for_ms: u64,
}

impl FaultRequest {
    /// The faults that an action injects.
    pub(crate) fn of(action: &Action) -> Vec<FaultRequest> {
        let effect = match action.action {
            ActionKind::SlowDisk => "slow",
            ActionKind::SlowLink => "delay",
            ActionKind::StopFetching => "stop",
            _ => "drop",
        };
        let request = |Fault { kind, peer, delay_ms, bytes_per_s, .. }| FaultRequest {
            kind,
            peer,
            action: effect,
            delay_ms,
            bytes_per_s,
            for_ms: action.duration_ms(),
        };
        action.faults().into_iter().map(request).collect()
    }

    /// The fault as its node would list it.
    pub(crate) fn listed(&self) -> minikafka_watch::Fault {
        let FaultRequest { kind, peer, delay_ms, bytes_per_s, for_ms, .. } = self.clone();
        minikafka_watch::Fault { kind, peer, delay_ms, bytes_per_s, expires_in_ms: for_ms }
    }
}

/// The actions that have made a node's links or its disk slow, each with its end.
#[derive(Default)]
pub(crate) struct LastingFaults(Vec<(Action, Instant)>);

impl LastingFaults {
    /// Remembers the action if its faults outlast a restart.
    pub(crate) fn add(&mut self, action: &Action) {
        if action.faults().iter().any(Fault::outlasts_restart) {
            let now = Instant::now();
            self.0.retain(|(earlier, end)| {
                *end > now && !earlier.faults().iter().any(|it| action.replaces(it))
            });
            self.0.push((*action, now + Duration::from_millis(action.duration_ms())));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The faults that have not ended, each for the time that it has left.
    pub(crate) fn remaining(&self) -> Vec<FaultRequest> {
        let now = Instant::now();
        let shortened = self.0.iter().filter_map(|(action, end)| {
            let left_ms = end.saturating_duration_since(now).as_millis() as u64;
            (left_ms > 0).then_some(Action { for_ms: Some(left_ms), ..*action })
        });
        shortened.flat_map(|action| FaultRequest::of(&action)).collect()
    }
}
