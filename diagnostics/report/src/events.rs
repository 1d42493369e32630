//! The events that a node contributes to the cluster's timeline. They are a part of those at `/v1/events`.

use minikafka_model::BrokerId;
use minikafka_model::topic::is_internal;
use serde::{Deserialize, Serialize};

/// Asks a broker or a controller for its [`NodeEvents`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EventsQuery {
    /// The topic whose events are wanted beside those of nodes. Empty for all topics but the internal ones.
    pub events_of: String,
}

/// The `kind` of an event. Brokers and controllers use some of the same words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    QuorumElection,
    /// From a controller: it has fenced a broker. From a leader: it has rejected a fetch of an old epoch.
    Fencing,
    Unfencing,
    /// A broker has learned that it is fenced.
    Fenced,
    Unfenced,
    ControlledShutdown,
    RegistrationRefused,
    Election,
    /// From a controller a decision, and from a leader a proposal. The same holds for `IsrExpand`.
    IsrShrink,
    IsrExpand,
    /// A leader has learned of a new ISR.
    IsrCommitted,
    IsrRefused,
    Truncation,
    StartedAnew,
    /// NOT_ENOUGH_REPLICAS.
    Refusal,
    Timeout,
    WriteRefused,
    /// A kind that is not part of the timeline.
    #[serde(other)]
    Other,
}

/// The fields of an event that the timeline needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub seq: u64,
    pub time_ms: i64,
    pub kind: EventKind,
    pub text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<BrokerId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition_epoch: Option<i32>,
}

/// The response to an [`EventsQuery`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct NodeEvents {
    /// Oldest first.
    pub events: Vec<Event>,
    /// The time of the oldest event of any kind that the node has. It has restarted, or dropped earlier ones.
    pub since_ms: Option<i64>,
}

impl EventsQuery {
    /// Selects from all of a node's events, which must be in order.
    pub fn select(&self, recorded: &[impl Serialize]) -> NodeEvents {
        let read = |event| serde_json::to_value(event).and_then(Event::deserialize).ok();
        let mut events = recorded.iter().filter_map(read).peekable();
        let since_ms = events.peek().map(|event| event.time_ms);
        let is_wanted = |event: &Event| match &event.topic {
            _ if event.kind == EventKind::Other => false,
            Some(topic) if self.events_of.is_empty() => !is_internal(topic),
            Some(topic) => *topic == self.events_of,
            None => true,
        };
        NodeEvents { events: events.filter(is_wanted).collect(), since_ms }
    }
}
