//! The network: delay, loss, duplication, and links that are cut in one direction or both.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::Mono;
use minikafka_replication::StreamId;

use crate::context::Context;
use crate::message::{Message, Node};

pub(crate) enum Delivery {
    Lost,
    At(Mono),
    Twice(Mono, Mono),
    /// The message is lost and its stream fails.
    StreamFailed(StreamId),
}

#[derive(Default)]
pub(crate) struct Network {
    /// Directed links that carry nothing.
    pub(crate) cut: BTreeSet<(Node, Node)>,
    pub(crate) max_extra_delay_micros: u64,
    pub(crate) loss_percent: u64,
    /// How much longer the responses to each follower take.
    pub(crate) fetch_delays: BTreeMap<Node, Duration>,
    /// How much longer each message between two controllers takes.
    pub(crate) quorum_delay: Duration,
    /// The two roles of each combined node, in both directions. Nothing is lost between them.
    combined: BTreeMap<Node, Node>,
    last_arrival: BTreeMap<(Node, Node), Mono>,
    failed: BTreeSet<StreamId>,
}

impl Network {
    pub(crate) fn combine(&mut self, broker: Node, controller: Node) {
        self.combined.extend([(broker, controller), (controller, broker)]);
    }

    pub(crate) fn other_role(&self, node: Node) -> Option<Node> {
        self.combined.get(&node).copied()
    }

    pub(crate) fn route(&mut self, cx: &Context, from: Node, to: Node, message: &Message) -> Delivery {
        let arrival = Mono(cx.now().0 + cx.range(50..500 + self.max_extra_delay_micros));
        let delay = self.fetch_delays.get(&to).filter(|_| matches!(message, Message::Fetched { .. }));
        let arrival = delay.map_or(arrival, |delay| arrival.after(*delay));
        let is_within_quorum = matches!((from, to), (Node::Controller(_), Node::Controller(_)));
        let arrival = if is_within_quorum { arrival.after(self.quorum_delay) } else { arrival };
        let is_local = self.other_role(from) == Some(to);
        let lost = !is_local && (self.cut.contains(&(from, to)) || cx.chance(self.loss_percent));
        match (message.stream(), message) {
            (Some(stream), _) if self.failed.contains(&stream) => Delivery::Lost,
            (Some(stream), _) if lost => {
                self.failed.insert(stream);
                Delivery::StreamFailed(stream)
            }
            _ if lost => Delivery::Lost,
            (Some(_), _) | (_, Message::Raft(..) | Message::PeerOpened | Message::PeerClosed) => {
                let last = self.last_arrival.entry((from, to)).or_default();
                *last = arrival.max(*last);
                Delivery::At(*last)
            }
            // The RPC client resends a request whose connection broke.
            (_, Message::Request { .. }) if self.loss_percent > 0 && cx.chance(10) => {
                Delivery::Twice(arrival, arrival.after(cx.millis(0..50)))
            }
            _ => Delivery::At(arrival),
        }
    }
}
