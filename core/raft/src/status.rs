//! The status of a Raft node, for `/v1/state`, DescribeQuorum and messages.

use std::fmt;

use minikafka_model::{ControllerId, DirectoryId, MetadataOffset, Mono, Term};

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RoleName {
    /// Follows, or waits for, a leader.
    Follower,
    /// Running a pre-vote (Kafka's prospective state).
    PreCandidate,
    /// Running an election.
    Candidate,
    /// Accepts proposals and replicates the log.
    Leader,
}

impl RoleName {
    /// The name of the role in lower case.
    pub const fn word(self) -> &'static str {
        match self {
            RoleName::Follower => "follower",
            RoleName::PreCandidate => "prospective",
            RoleName::Candidate => "candidate",
            RoleName::Leader => "leader",
        }
    }
}

impl fmt::Display for RoleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// A node's role, log offsets and view of the voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub id: ControllerId,
    pub role: RoleName,
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<ControllerId>,
    /// The end of the committed entries (exclusive): the high watermark of the metadata log.
    pub committed: MetadataOffset,
    /// First offset of the log.
    pub log_start: MetadataOffset,
    pub log_end: MetadataOffset,
    /// The end of the durable part of the log.
    pub durable: MetadataOffset,
    /// The status of each voter. The leader knows the progress of all voters, and any other node only its
    /// own.
    pub voters: Vec<VoterStatus>,
    /// On the leader: the controllers that copy the log without a vote.
    pub observers: Vec<VoterStatus>,
    /// Why there is no leader yet, or why this node takes no part.
    pub waiting: Option<Waiting>,
    /// The target of a leadership transfer in progress.
    pub transferring_to: Option<ControllerId>,
}

/// A voter as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterStatus {
    /// The voter's id.
    pub id: ControllerId,
    /// Its directory, where known.
    pub directory: Option<DirectoryId>,
    /// Its durable log end, where known (DescribeQuorum's log end offset).
    pub match_end: Option<MetadataOffset>,
    /// The send time of the newest request that the voter acknowledged.
    pub last_contact: Option<Mono>,
    /// The last time it was known to hold all of the leader's log.
    pub last_caught_up: Option<Mono>,
    /// Whether its acknowledgements and votes count. They do only if its directory id is the committed one.
    pub counts: bool,
    /// Whether it is being sent a snapshot.
    pub snapshot: bool,
}

/// What a node without a leader waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Waiting {
    /// The cluster is new. Its first election needs the vote of every voter, each with an empty log.
    FirstStart {
        /// Voters that have not responded or whose log is not empty.
        missing: Vec<ControllerId>,
    },
    /// The quorum knows this node by another directory id, so it waits until the leader admits the new one.
    Admission {
        /// The directory the quorum knows.
        known: DirectoryId,
        /// The directory of this node.
        own: DirectoryId,
    },
    /// More voters are needed for a majority.
    Majority {
        /// Voters that did not respond to the last election attempt or rejected it.
        missing: Vec<ControllerId>,
    },
    /// This node is not a voter, and waits for a leader to connect.
    Observer,
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names =
            |list: &[ControllerId]| list.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match self {
            Waiting::FirstStart { missing } => {
                write!(f, "the first start needs every voter once; waiting for {}", names(missing))
            }
            Waiting::Admission { known, own } => write!(
                f,
                "the directory of this voter is {own}, the quorum knows {known}: waiting until the leader \
                 has admitted the new one"
            ),
            Waiting::Observer => f.write_str(
                "not a voter, and no active controller has connected (its log names any refusal); a new cluster \
                 needs controller.quorum.voters",
            ),
            Waiting::Majority { missing } => {
                write!(f, "no leader; waiting for a majority, no response from {}", names(missing))
            }
        }
    }
}
