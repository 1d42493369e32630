//! The configuration of a Raft node.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_model::{ControllerId, DirectoryId};

/// A range from which a waiting time is drawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The shortest time, inclusive.
    pub min: Duration,
    /// The longest time, inclusive.
    pub max: Duration,
}

impl Span {
    /// Creates a span from its bounds in milliseconds.
    pub const fn millis(min: u64, max: u64) -> Span {
        Span { min: Duration::from_millis(min), max: Duration::from_millis(max) }
    }
}

/// Raft timeouts. The `controller.quorum.*` keys override the defaults.
///
/// The timeouts that detect a silent peer have Kafka's defaults, 2 s and more, so a leader keeps its role over
/// a link with a round trip of 1.8 s. A leader that stops or crashes closes its connections. Its followers
/// then wait only for the backoff, which is shorter than Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// The longest interval between the leader's messages to each follower.
    pub heartbeat: Duration,
    /// A follower starts a pre-vote after a random time from this range without leader
    /// contact. Until the lower bound has passed, it rejects other candidates.
    pub election_timeout: Span,
    /// A failed election is retried after a random time from this range.
    pub retry: Span,
    /// The delay before a pre-vote at start-up, after a first split vote, when the leader closes
    /// its connection, or when a leaderless voter connects to another voter. It can be short because a
    /// pre-vote changes no state.
    pub backoff: Span,
    /// A leader that had no contact with a majority for this long steps down.
    pub check_quorum: Duration,
    /// How long a leadership transfer may take. The leader then gives it up, and accepts proposals again.
    pub transfer: Duration,
}

impl Timers {
    /// The timers of test clusters, which replace a silent leader within a second. They do not suit a link
    /// whose round trip takes a second: no leader would keep its role.
    pub const SHORT: Timers = Timers {
        heartbeat: Duration::from_millis(100),
        election_timeout: Span::millis(500, 1000),
        retry: Span::millis(500, 1000),
        backoff: Span::millis(50, 150),
        check_quorum: Duration::from_millis(1000),
        transfer: Duration::from_millis(1000),
    };
}

impl Default for Timers {
    fn default() -> Timers {
        Timers {
            heartbeat: Duration::from_millis(100),
            election_timeout: Span::millis(2000, 4000),
            retry: Span::millis(1000, 2000),
            backoff: Span::millis(50, 150),
            check_quorum: Duration::from_millis(3000),
            transfer: Duration::from_millis(2000),
        }
    }
}

/// Limits on memory use and on the size of messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum payload bytes in one append request. A larger entry is sent alone.
    pub append_bytes: usize,
    /// Maximum non-empty append requests in flight to one follower.
    pub in_flight: usize,
    /// Bytes of a snapshot in one message.
    pub snapshot_chunk_bytes: usize,
    /// Maximum payload bytes that the leader has appended and not committed. Further proposals are refused.
    pub uncommitted_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            append_bytes: 1 << 20,
            in_flight: 16,
            snapshot_chunk_bytes: 1 << 20,
            uncommitted_bytes: 64 << 20,
        }
    }
}

/// The startup configuration of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftConfig {
    /// This node.
    pub id: ControllerId,
    /// The `directory.id` of this node's metadata directory. If it differs from the id in the voter set, the
    /// directory was wiped.
    pub directory: DirectoryId,
    /// The configured voters (`controller.quorum.voters`). They include this node, or are empty if it joins
    /// an existing quorum. The voter set in the log takes precedence.
    pub voters: BTreeSet<ControllerId>,
    /// The heartbeat interval and the timeouts.
    pub timers: Timers,
    /// The limits on memory use and on the size of messages.
    pub limits: Limits,
    /// Seed of this node's random waiting times. Must differ from node to node and from start to start.
    pub seed: u64,
}

/// Why a node cannot start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// This node is not among the configured voters.
    #[error(
        "controller {id} is not in controller.quorum.voters ({voters:?}): add it there or correct node.id"
    )]
    NotAVoter {
        /// This node.
        id: ControllerId,
        /// The configured voters.
        voters: Vec<i32>,
    },
    /// The voters in the log differ from the configured voters.
    #[error(
        "controller.quorum.voters is {configured:?}, but this metadata log belongs to the voters \
         {founded:?}. Restore the setting. To change the voters, see \"Adding a controller\" in \
         docs/operating/resize.md. Emptying the controllers' directories would start a new cluster, without any topic. \
         If this directory has founded one by mistake, see \"A second cluster\" in docs/operating/lost-quorum.md"
    )]
    OtherVoters {
        /// Ids of `controller.quorum.voters`.
        configured: Vec<i32>,
        /// Ids in the log.
        founded: Vec<i32>,
    },
    /// The log could not be read at the start.
    #[error(transparent)]
    Log(#[from] crate::LogReadError),
}
