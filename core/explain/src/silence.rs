//! Decides whether a node that has accepted a connection, and has not responded, is out of service.
//!
//! A paused process and a starved one look the same to the caller. So a late answer proves no outage until other
//! nodes miss the node too.

use minikafka_model::ControllerId;

use crate::query::PartitionQuery;
use crate::report::{Node, NodeReport};
use crate::view::ClusterView;

/// A broker's heartbeat is overdue after half of its session, or after this time: more than two default intervals.
pub(crate) const MAX_OVERDUE_MS: u64 = 4500;

/// Whether the nodes that have responded confirm the silence of `node`.
pub fn is_silence_confirmed(node: &Node, reports: &[NodeReport]) -> bool {
    let query = PartitionQuery::without_partition();
    let view = ClusterView::of(&query, reports);

    let Some(active) = view.active() else {
        // If anybody is in touch with an active controller, that one is only late, and its view is missing.
        let is_served =
            view.brokers.values().any(|it| it.controller_silence_ms.is_some() && !it.has_stale_metadata());
        let is_led = view
            .controllers
            .iter()
            .any(|it| it.quorum.as_ref().is_some_and(|own| own.in_sync.contains(&it.id)));
        let has_witness = !view.brokers.is_empty() || !view.controllers.is_empty();
        return has_witness && !is_served && !is_led;
    };

    match node {
        Node::Broker(id) => view.liveness(*id).is_none_or(|liveness| {
            match (liveness.heard_ms_ago, liveness.session_left_ms) {
                (Some(silence), Some(left)) => silence > MAX_OVERDUE_MS.min((silence + left) / 2),
                // A new controller starts each session without having had a heartbeat.
                (None, Some(_)) => true,
                (_, None) => liveness.fenced,
            }
        }),
        Node::Controller(name) => match (name.parse().map(ControllerId), &active.quorum) {
            (Ok(id), Some(quorum)) => !quorum.in_sync.contains(&id),
            // It is known only by its address, so any voter that is missed may be it.
            (Err(_), Some(quorum)) => quorum.in_sync.len() < quorum.voters.len(),
            (_, None) => true,
        },
    }
}
