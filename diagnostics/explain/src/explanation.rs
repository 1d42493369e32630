//! The result of a diagnosis: the cause, the predicted outcome of a write, and the text for the user.

use minikafka_model::ErrorCode;
use minikafka_report::{Node, NodeReport};
use serde::Serialize;

/// The cause of a write's outcome, or of the state of a group or the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// No problem was found.
    Nothing,
    /// There is no such topic or partition.
    Unknown,
    InternalTopic,
    /// The write exceeds the request, batch or segment size limit.
    TooLarge,
    /// The partition has no leader.
    NoLeader,
    /// The leader is down, paused or unreachable, and has not been replaced yet.
    LeaderSilent,
    /// A broker that acts as leader is fenced or has been replaced.
    LeaderDeposed,
    /// The leader's log failed.
    ReplicaOffline,
    /// Fewer in-sync replicas than `min.insync.replicas`.
    IsrTooSmall,
    /// The producer's epoch or sequence number is invalid.
    ProducerRefused,
    /// A silent member cannot be removed from the ISR: the controllers have no majority.
    IsrFrozen,
    /// An in-sync replica is dead, paused or out of reach.
    FollowerSilent,
    /// Two running brokers, such as a follower and its leader, cannot reach each other in at least one
    /// direction.
    LinkCut,
    /// A follower appends slowly.
    FollowerDiskSlow,
    /// A follower is running but lags.
    FollowerSlow,
    /// The write would succeed with the default timeout, but its own is too short.
    DeadlineTooShort,
    /// The leader appends slowly.
    LeaderDiskSlow,
    /// A running broker's heartbeats do not reach the active controller.
    HeartbeatsLost,
    /// A running broker does not receive metadata.
    MetadataStale,
    /// The leader's ISR change gets no response, although the controllers have a majority.
    IsrChangeStuck,
    /// The controllers have no majority or no active controller.
    NoQuorum,
    /// A broker is down, paused or unreachable.
    BrokerSilent,
    /// A controller is down, paused or unreachable, or takes no part in the quorum.
    ControllerSilent,
    /// The offsets topic has not been created.
    OffsetsTopicMissing,
    /// The group's coordinator is loading its partition.
    CoordinatorLoading,
    /// The group has no members.
    GroupEmpty,
    /// A rebalance waits for members to join.
    WaitingForJoin,
    /// A rebalance waits for the assignment to be computed or received.
    WaitingForSync,
    /// A rebalance waits for members to give up partitions (KIP-848).
    WaitingForRevocation,
    /// A group member has stopped sending heartbeats.
    MemberSilent,
    /// A node lacks disk space or file descriptors.
    DiskFull,
    /// The partition accepts writes, but those of a real client are rejected.
    ClientWritesFail,
    /// The cluster is healthy, but a quota throttles a client of the topic or a member of the group.
    ClientThrottled,
    /// A disk operation of a broker does not return.
    DiskHung,
    /// The name of a node does not resolve, or not in time.
    DnsFailure,
    /// Another node responds at a node's address.
    WrongPeer,
    /// A node responds, but is starting, stopping or fenced.
    NodeNotReady,
    /// The nodes report no problem, but a replica is outside its ISR or lags inside it.
    ReplicaOutOfSync,
    /// The topic of the transaction coordinators cannot be created.
    TransactionTopicMissing,
    /// Nodes of a separately founded cluster use the same cluster id.
    SecondCluster,
    /// A node runs a release from which there is no rolling upgrade.
    OlderRelease,
    /// A second process keeps trying to join with the id of a node.
    DuplicateNode,
    /// A node that matters has not answered in time, but is not known to be down.
    NotChecked,
    /// This machine cannot use the address that the leader advertises.
    AddressUnreachable,
    /// Another broker responds at the address that the leader advertises.
    AddressShared,
}

/// The predicted outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Outcome {
    /// The write is acknowledged.
    Accepted {
        /// The estimated delay, or `None` if nothing delays the write.
        after_ms: Option<u64>,
    },
    /// The write is refused at once; nothing is written.
    Refused,
    /// The write is appended but fails with `REQUEST_TIMED_OUT`. It may still be committed later.
    TimesOut,
    /// The write is never sent: the client waits for a leader until its delivery timeout.
    Unsent,
    /// The broker closes the connection without a response.
    ConnectionClosed,
    /// The reports of the nodes that have responded allow no prediction.
    Unknown,
}

/// A node that was queried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Source {
    pub node: String,
    /// The maximum age of its report, or `None` if the query failed.
    pub age_ms: Option<u64>,
    /// The reason the query failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent_because: Option<String>,
}

impl Source {
    pub fn of(report: &NodeReport) -> Source {
        Source {
            node: report.node.to_string(),
            age_ms: report.response.is_ok().then_some(report.age_ms),
            silent_because: report.response.as_ref().err().cloned(),
        }
    }
}

/// A fault in the cluster, whether or not it affects the subject of the question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// The root cause.
    pub cause: Cause,
    /// The affected node, such as `broker 2`, if there is a single one.
    pub node: Option<String>,
    /// The description for the user.
    pub text: String,
}

impl Problem {
    /// The affected node, parsed from its name.
    pub(crate) fn parsed_node(&self) -> Option<Node> {
        Node::parse(self.node.as_deref()?)
    }
}

/// The state of a group or the cluster, and its cause. The fields are those of [`Explanation`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Diagnosis {
    pub cause: Cause,
    /// The explanation for the user.
    pub text: String,
    /// Supporting details, one sentence each.
    pub details: Vec<String>,
    /// The nodes that were queried.
    #[serde(rename = "facts")]
    pub sources: Vec<Source>,
}

/// What would happen to a write now, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Explanation {
    pub cause: Cause,
    /// The predicted outcome.
    #[serde(flatten)]
    pub outcome: Outcome,
    /// The Kafka error code, if the broker returns one.
    pub code: Option<i16>,
    /// The name of that error code.
    pub error: Option<&'static str>,
    /// The explanation for the user.
    pub text: String,
    /// Supporting details, one sentence each.
    pub details: Vec<String>,
    /// What stock clients print.
    pub clients: Vec<(&'static str, String)>,
    /// Commands that show the underlying state.
    pub commands: Vec<String>,
    /// The nodes that were queried.
    #[serde(rename = "facts")]
    pub sources: Vec<Source>,
}

impl Diagnosis {
    /// Creates a `NotChecked` diagnosis. `text` says why nothing could be diagnosed.
    pub fn not_checked(text: String) -> Diagnosis {
        Diagnosis { cause: Cause::NotChecked, text, details: Vec::new(), sources: Vec::new() }
    }
}

impl Explanation {
    /// Replaces the prediction with `NotChecked` and `text`. Keeps the details, the commands and the sources.
    #[must_use]
    pub fn not_checked(self, text: String) -> Explanation {
        let (cause, outcome) = (Cause::NotChecked, Outcome::Unknown);
        Explanation { cause, outcome, code: None, error: None, text, clients: Vec::new(), ..self }
    }
}

/// The result of one check, from which an [`Explanation`] is built.
#[derive(Debug, Clone)]
pub(crate) struct Verdict {
    pub(crate) cause: Cause,
    pub(crate) outcome: Outcome,
    pub(crate) code: Option<ErrorCode>,
    pub(crate) text: String,
    /// Set for some writes that time out.
    pub(crate) forecast: Option<Forecast>,
}

/// What happens later to a write that times out, if the faults stay as they are.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Forecast {
    /// The write commits after this many milliseconds.
    Commits(u64),
    /// After this many milliseconds the ISR is too small, and later writes are refused.
    IsrTooSmall(u64),
    /// The write never commits, and a follower keeps leaving and joining the ISR.
    Stalls,
}

impl Verdict {
    /// Creates the verdict for a write that gets no error code from a broker.
    pub(crate) fn unanswered(cause: Cause, outcome: Outcome, text: String) -> Verdict {
        Verdict { cause, outcome, code: None, text, forecast: None }
    }

    pub(crate) fn refused(cause: Cause, code: ErrorCode, text: String) -> Verdict {
        Verdict { cause, outcome: Outcome::Refused, code: Some(code), text, forecast: None }
    }

    pub(crate) fn times_out(cause: Cause, text: String) -> Verdict {
        Verdict {
            cause,
            outcome: Outcome::TimesOut,
            code: Some(ErrorCode::RequestTimedOut),
            text,
            forecast: None,
        }
    }

    pub(crate) fn accepted(cause: Cause, after_ms: Option<u64>, text: String) -> Verdict {
        Verdict::unanswered(cause, Outcome::Accepted { after_ms }, text)
    }
}
