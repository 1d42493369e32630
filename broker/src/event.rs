//! The typed events of a broker: what `/v1/events` shows and the log prints.

use std::fmt;

use minikafka_log_manager::LogEvent;
use minikafka_model::{BrokerEpoch, BrokerId, ErrorCode, MetadataOffset};
use minikafka_replication::ReplicaEvent;
use serde::Serialize;

/// An entry of the broker's event ring.
#[derive(Debug, Clone, Serialize)]
#[serde(untagged)]
pub(crate) enum Event {
    Broker(BrokerEvent),
    Log(LogEvent),
}

impl From<BrokerEvent> for Event {
    fn from(event: BrokerEvent) -> Event {
        Event::Broker(event)
    }
}

impl From<NodeEvent> for Event {
    fn from(event: NodeEvent) -> Event {
        Event::Broker(event.into())
    }
}

impl From<LogEvent> for Event {
    fn from(event: LogEvent) -> Event {
        Event::Log(event)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Broker(event) => event.fmt(f),
            Event::Log(event) => event.fmt(f),
        }
    }
}

/// A turn in the life of a broker, with its numbers.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub enum BrokerEvent {
    /// Something happened to a replica.
    Replica {
        /// Its topic.
        topic: String,
        /// Its partition.
        partition: i32,
        /// What.
        #[serde(flatten)]
        event: ReplicaEvent,
        /// Nobody can change the ISR: told where that matters.
        #[serde(flatten)]
        silent: Option<SilentControllers>,
    },
    /// Something happened to the broker itself.
    Node(NodeEvent),
}

/// No controller is heard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct SilentControllers {
    /// For so long.
    pub controllers_silent_ms: u64,
}

impl fmt::Display for SilentControllers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.controllers_silent_ms;
        write!(f, "No controller has been heard for {ms} ms: the ISR cannot change.")
    }
}

/// A turn in the life of the broker itself.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum NodeEvent {
    /// The controllers took the registration.
    Registration {
        /// The epoch given.
        broker_epoch: BrokerEpoch,
    },
    /// They did not.
    RegistrationRefused {
        /// The attempt.
        attempt: u64,
        /// Kafka's name of the error, or that nobody answered.
        reason: String,
    },
    /// A heartbeat was refused.
    HeartbeatRefused {
        /// Kafka's name of the error.
        reason: String,
    },
    /// The controllers fenced this broker.
    Fenced,
    /// The controllers unfenced this broker.
    Unfenced,
    /// The metadata feed started anew, from a snapshot or from the log.
    MetadataFeed {
        /// From whom.
        controller: String,
        /// From which offset on.
        from: i64,
    },
    /// A request was not served.
    RequestRefused {
        /// Who asked: address, software and version as far as they are known.
        client: String,
        /// Which API, version and range.
        reason: String,
    },
    /// Writes to a partition ended with an error. Too few in-sync replicas and time-outs are events of the replica.
    WriteRefused {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// Kafka's number of the error.
        code: i16,
        /// Kafka's name of it.
        reason: &'static str,
        /// How many there were since the last such event.
        times: u64,
        /// What did not fit, for the newest of them.
        why: String,
    },
    /// A follower's stream was refused.
    StreamRefused {
        /// Who asked.
        peer: String,
        /// Why, with both sides.
        reason: String,
    },
    /// A stream to a leader was opened, lost or could not be opened.
    FetcherStream {
        /// The leader.
        source: BrokerId,
        /// The fetcher thread.
        fetcher: u32,
        /// What happened.
        reason: String,
    },
    /// Logs were opened at the start.
    Recovery {
        /// How many.
        logs: usize,
        /// How many had to be recovered.
        recovered: usize,
        /// Whether the last stop was a clean one.
        clean: bool,
        /// Milliseconds it took.
        took_ms: u64,
    },
    /// The log directory failed.
    LogDirectoryOffline {
        /// What the disk said.
        reason: String,
    },
    /// The broker stops.
    Shutdown {
        /// How it went.
        reason: String,
    },
    /// A request to the controllers was not answered in time; its outcome is unknown.
    ForwardTimeout {
        /// Which.
        request: &'static str,
        /// What the last attempt said.
        reason: String,
    },
    /// How far the metadata was applied when the broker began to serve.
    CaughtUp {
        /// The offset.
        offset: MetadataOffset,
    },
}

/// Kafka's name of an error, or that nobody answered.
pub(crate) fn reason_of(code: Option<ErrorCode>) -> String {
    code.map_or_else(|| "no active controller answered".to_owned(), |code| code.to_string())
}

impl BrokerEvent {
    /// Whether it says why a write to this partition failed.
    pub(crate) fn is_failed_write_to(&self, to: &str, number: i32) -> bool {
        match self {
            BrokerEvent::Replica { topic, partition, event, .. } => {
                let failed = matches!(event, ReplicaEvent::Refusal { .. } | ReplicaEvent::Timeout(_));
                failed && topic == to && *partition == number
            }
            BrokerEvent::Node(NodeEvent::WriteRefused { topic, partition, .. }) => {
                topic == to && *partition == number
            }
            BrokerEvent::Node(_) => false,
        }
    }
}

impl From<NodeEvent> for BrokerEvent {
    fn from(event: NodeEvent) -> BrokerEvent {
        BrokerEvent::Node(event)
    }
}

impl fmt::Display for BrokerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BrokerEvent::Replica { topic, partition, event, silent } => {
                write!(f, "[Partition {topic}-{partition}] {event}")?;
                silent.map_or(Ok(()), |silent| write!(f, ". {silent}"))
            }
            BrokerEvent::Node(event) => event.fmt(f),
        }
    }
}

impl fmt::Display for NodeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeEvent::Registration { broker_epoch } => {
                write!(f, "Successfully registered broker with broker epoch {broker_epoch}")
            }
            NodeEvent::RegistrationRefused { attempt, reason } => {
                write!(f, "Unable to register the broker (attempt {attempt}): {reason}")
            }
            NodeEvent::HeartbeatRefused { reason } => write!(f, "A heartbeat was refused: {reason}"),
            NodeEvent::Fenced => f.write_str("The broker has been fenced by the controllers"),
            NodeEvent::Unfenced => {
                f.write_str("The broker has been unfenced. Transitioning from RECOVERY to RUNNING.")
            }
            NodeEvent::MetadataFeed { controller, from } => {
                write!(f, "Following metadata of controller {controller} from offset {from}")
            }
            NodeEvent::RequestRefused { client, reason } => {
                write!(f, "Closing the connection of {client}: {reason}")
            }
            NodeEvent::WriteRefused { topic, partition, reason, times, why, .. } => {
                write!(f, "[Partition {topic}-{partition}] Refused a write with {reason}: {why}")?;
                if *times > 1 { write!(f, " ({times} since this was last told)") } else { Ok(()) }
            }
            NodeEvent::StreamRefused { peer, reason } => {
                write!(f, "Refused the fetch stream of {peer}: {reason}")
            }
            NodeEvent::FetcherStream { source, fetcher, reason } => {
                write!(f, "[ReplicaFetcher fetcherId={fetcher}, leaderId={source}] {reason}")
            }
            &NodeEvent::Recovery { logs, recovered, clean, took_ms } => {
                LogEvent::Recovery { logs, recovered, clean, took_ms }.fmt(f)
            }
            NodeEvent::LogDirectoryOffline { reason } => {
                write!(f, "The log directory is offline: {reason}")
            }
            NodeEvent::Shutdown { reason } => write!(f, "Controlled shutdown: {reason}"),
            NodeEvent::ForwardTimeout { request, reason } => {
                write!(f, "{request} was not answered: {reason}; whether it was carried out is unknown")
            }
            NodeEvent::CaughtUp { offset } => {
                write!(f, "Finished catching up with the metadata at offset {offset}")
            }
        }
    }
}
