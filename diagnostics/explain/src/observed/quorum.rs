//! Decides from DescribeQuorum whether the controllers work, and which nodes have stopped fetching from them.
//!
//! A broker forwards that request to the active controller, and holds it while there is none. An unanswered
//! request therefore suggests a lost quorum. It counts as evidence only if the broker answers other requests,
//! and no broker receives new metadata meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::Mono;
use minikafka_report::ms_between;

use crate::silence::MAX_OVERDUE_MS;

/// The controllers count as silent only after this long, because an election takes two to four seconds.
const MIN_SILENCE_MS: u64 = 5000;
/// They must also have been silent in this many samples, because one long wait may be a pause of this
/// process.
const MIN_SILENT_SAMPLES: u32 = 3;
/// Metadata that was committed just before the quorum failed may reach a broker this much later, and so does
/// not prove that the quorum works.
const METADATA_DELAY_MS: u64 = 1000;
/// An upper bound on the duration of a metadata fetch, and on the interval between two heartbeats. Kafka
/// records a fetch when it completes, which may be this long after its node has died.
const FETCH_MS: u64 = 2500;
/// A voter that has not fetched for this long is late. It normally fetches twice a second.
const VOTER_LATE_MS: u64 = 1500;

/// A response of the active controller.
#[derive(Debug, Clone, Default)]
pub struct QuorumSample {
    pub voters: BTreeSet<i32>,
    /// How long ago each voter and broker last fetched. A new leader omits nodes that have not fetched yet.
    pub fetched_ms_ago: BTreeMap<i32, u64>,
}

/// Whether the controllers work, as far as this machine can tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QuorumState {
    Active,
    /// No controller has answered for this many milliseconds.
    Silent(u64),
    /// No controller has answered, but it is too early to call them silent.
    Late,
    /// DescribeQuorum is unsupported, was denied or could not be sent.
    Unknown,
}

/// Whether ZooKeeper works, judged by a probe: a request that a broker answers from ZooKeeper.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ZooKeeperState {
    /// Nothing suggests that ZooKeeper has failed.
    #[default]
    Unsuspected,
    /// An earlier request has failed, and no probe has shown since whether ZooKeeper is the cause.
    Suspected,
    /// The probe has had no answer for this long, although the broker responds to other requests.
    Silent { ms: u64 },
}

/// What the samples have shown of the controllers.
#[derive(Debug, Default)]
pub struct ObservedQuorum {
    pub zookeeper: ZooKeeperState,
    /// Whether the brokers lack DescribeQuorum, as they do with ZooKeeper.
    pub is_unsupported: bool,
    /// The latest response, with the time of its request.
    latest: Option<(Mono, QuorumSample)>,
    /// The time since which all responses have listed the same nodes.
    same_nodes_since: Mono,
    /// The time of the first request without a response, and the number of samples since.
    unanswered: Option<(Mono, u32)>,
    /// The highest metadata offset of any broker.
    metadata_offset: Option<i64>,
    /// When that offset last rose. Even an idle KRaft cluster commits twice a second.
    metadata_advanced_at: Option<Mono>,
}

impl ObservedQuorum {
    pub fn record_response(&mut self, requested_at: Mono, sample: QuorumSample) {
        let earlier = self.latest.as_ref().map(|(_, earlier)| earlier.fetched_ms_ago.keys());
        if !earlier.is_some_and(|nodes| nodes.eq(sample.fetched_ms_ago.keys())) {
            self.same_nodes_since = requested_at;
        }
        self.latest = Some((requested_at, sample));
        self.unanswered = None;
    }

    /// Records that DescribeQuorum has had no answer from a broker that responds to other requests.
    pub fn record_silence(&mut self, requested_at: Mono) {
        let (_, samples) = self.unanswered.get_or_insert((requested_at, 0));
        *samples += 1;
    }

    /// Records that DescribeQuorum was denied, or could not be sent.
    pub fn record_failure(&mut self) {
        self.latest = None;
        self.unanswered = None;
    }

    pub fn record_metadata_offset(&mut self, now: Mono, offset: i64) {
        if self.metadata_offset.is_some_and(|highest| offset > highest) {
            self.metadata_advanced_at = Some(now);
        }
        self.metadata_offset = self.metadata_offset.max(Some(offset));
    }

    pub fn is_unanswered(&self) -> bool {
        self.unanswered.is_some() || self.zookeeper != ZooKeeperState::Unsuspected
    }

    pub(super) fn state(&self, now: Mono) -> QuorumState {
        if let ZooKeeperState::Silent { ms } = self.zookeeper {
            return QuorumState::Silent(ms);
        }
        let Some((since, samples)) = self.unanswered else {
            return if self.latest.is_some() { QuorumState::Active } else { QuorumState::Unknown };
        };

        // The request may be stuck at a paused controller that has been replaced since. Newly committed
        // metadata proves that some controller was active, so the silence is measured from that commit.
        let committed_at = self.metadata_advanced_at.filter(|at| ms_between(since, *at) > METADATA_DELAY_MS);
        let silent_ms = ms_between(committed_at.unwrap_or(since), now);
        if silent_ms >= MIN_SILENCE_MS && samples >= MIN_SILENT_SAMPLES {
            QuorumState::Silent(silent_ms)
        } else if committed_at.is_some() && silent_ms < VOTER_LATE_MS {
            QuorumState::Active
        } else {
            QuorumState::Late
        }
    }

    /// A lower bound on how long the node had not fetched when the active controller last responded. A node
    /// that the response omits has not fetched for at least as long as the responses have listed the same
    /// nodes.
    pub(super) fn silence_ms(&self, node: i32) -> Option<u64> {
        let (at, sample) = self.latest.as_ref().filter(|(_, sample)| !sample.fetched_ms_ago.is_empty())?;
        Some(sample.fetched_ms_ago.get(&node).copied().unwrap_or(ms_between(self.same_nodes_since, *at)))
    }

    /// Whether the node's fetch from the active controller is overdue.
    pub(super) fn misses(&self, node: i32) -> bool {
        self.silence_ms(node).is_some_and(|ms| ms > MAX_OVERDUE_MS)
    }

    /// Whether a node was still fetching at the last response, and has begun a fetch after `since`.
    pub(super) fn has_heard_since(&self, node: i32, since: Mono) -> bool {
        self.latest.as_ref().is_some_and(|(at, sample)| {
            sample
                .fetched_ms_ago
                .get(&node)
                .is_some_and(|ms_ago| *ms_ago < FETCH_MS && ms_ago + FETCH_MS < ms_between(since, *at))
        })
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = i32> {
        self.latest.iter().flat_map(|(_, sample)| sample.voters.iter().copied())
    }

    /// The voters whose last fetch is late, but not yet late enough for them to count as down (see
    /// [`Self::misses`]).
    pub(super) fn late_voters(&self) -> impl Iterator<Item = i32> {
        self.voters().filter(|id| {
            let fetched_ms_ago = self.latest.as_ref().and_then(|(_, sample)| sample.fetched_ms_ago.get(id));
            let is_current = fetched_ms_ago.is_some_and(|ms| *ms < VOTER_LATE_MS);
            self.silence_ms(*id).is_some() && !is_current && !self.misses(*id)
        })
    }
}
