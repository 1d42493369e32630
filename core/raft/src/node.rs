//! The state that a Raft node has in every role.

use minikafka_model::{ControllerId, MetadataOffset, Mono, Term};

use crate::config::{RaftConfig, Span};
use crate::entry::HardState;
use crate::random::Random;
use crate::seeded::Faults;
use crate::snapshot::IncomingSnapshot;
use crate::step::Effect;
use crate::view::View;
use crate::voter_set::Endpoints;

/// The number of leaderless terms before the election timeouts start to grow. One failed election and its
/// retry are normal, as after a split vote.
const TERMS_AT_NORMAL_PACE: u32 = 2;
/// How often the election timeouts may double. They grow to four times their setting at most.
const MAX_DOUBLINGS: u32 = 2;

/// The state that outlasts a change of role: the term, the vote, the log and the election timer.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) config: RaftConfig,
    /// The paper's `currentTerm` and `votedFor`, and the committed voter set. `Effect::SaveVote` stores them.
    pub(crate) hard: HardState,
    /// The log's bounds, terms, voter sets and newest entries.
    pub(crate) view: View,
    /// The paper's `commitIndex`, as an exclusive end.
    pub(crate) committed: MetadataOffset,
    /// The commit offset from before the restart. It only protects entries from being replaced: they are not
    /// applied until a leader confirms that they are committed.
    pub(crate) committed_before_start: MetadataOffset,
    /// The end of the entries that are synced to disk.
    pub(crate) durable: MetadataOffset,
    /// The snapshot that is arriving from the leader. The download continues after a pre-vote, since one
    /// chunk may take longer than the election timeout.
    pub(crate) receiving: Option<IncomingSnapshot>,
    /// When a node that does not lead starts its next pre-vote.
    pub(crate) election_deadline: Mono,
    /// The term of the first split vote since this node last knew a leader. Only that election is retried
    /// early.
    pub(crate) first_split_vote: Option<Term>,
    /// The number of terms that this node has entered since it last knew a leader.
    pub(crate) leaderless_terms: u32,
    pub(crate) random: Random,
    /// Whether this node may take part in the first election of a new cluster. It may not if it joins an
    /// existing quorum, or if its log is empty because it was damaged.
    pub(crate) may_bootstrap: bool,
    /// The controllers that the transport reaches, and this node itself. Those that are not voters are
    /// observers.
    pub(crate) connected: Endpoints,
    /// The seeded bug that a test has enabled, if any.
    pub(crate) faults: Faults,
}

impl Node {
    pub(crate) fn term(&self) -> Term {
        self.hard.term
    }

    /// The highest commit offset that this node has known, before or since its restart. No entry below this
    /// offset may be removed or replaced.
    pub(crate) fn known_committed(&self) -> MetadataOffset {
        self.committed.max(self.committed_before_start)
    }

    /// Enters a later term. The effect makes it durable before any message of that term is sent.
    pub(crate) fn enter_term(&mut self, term: Term, voted_for: Option<ControllerId>, out: &mut Vec<Effect>) {
        assert!(term > self.hard.term, "the term would go from {} to {term}", self.hard.term);
        self.hard.term = term;
        self.hard.voted_for = voted_for;
        self.leaderless_terms = self.leaderless_terms.saturating_add(1);
        out.push(Effect::SaveVote(self.hard.clone()));
    }

    /// Returns the election timeouts to their configured lengths, and allows another early retry after a
    /// split vote. Called when this node learns of a leader or becomes one.
    pub(crate) fn reset_election_backoff(&mut self) {
        self.first_split_vote = None;
        self.leaderless_terms = 0;
    }

    /// Lengthens an election timeout after repeated failures: it is doubled in the third leaderless term, and
    /// again in the fourth.
    ///
    /// The disks of a candidate and a voter together may take longer than the timeout to save their votes.
    /// With a fixed timeout, every election would then be given up too soon.
    pub(crate) fn with_election_backoff(&self, timeout: Span) -> Span {
        let doublings = self.leaderless_terms.saturating_sub(TERMS_AT_NORMAL_PACE).min(MAX_DOUBLINGS);
        let factor = 2_u32.pow(doublings);
        Span { min: timeout.min * factor, max: timeout.max * factor }
    }

    /// Restarts the election timer. The timeout is random, so that one voter usually starts its election
    /// before the others do.
    pub(crate) fn reset_election_timer(&mut self, now: Mono, timeout: Span) {
        self.election_deadline = now.after(self.random.draw(timeout));
    }

    /// Schedules the next pre-vote after a short random backoff, unless it is due sooner.
    pub(crate) fn campaign_soon(&mut self, now: Mono) {
        let soon = now.after(self.random.draw(self.config.timers.backoff));
        self.election_deadline = self.election_deadline.min(soon);
    }

    /// Advances the commit offset. It never decreases.
    pub(crate) fn commit(&mut self, end: MetadataOffset, out: &mut Vec<Effect>) {
        if end <= self.committed {
            return;
        }
        assert!(end <= self.view.end(), "committing up to {end} in a log that ends at {}", self.view.end());

        self.committed = end;
        out.push(Effect::Committed { end });

        self.view.forget_tail_below(end.min(self.durable));
        self.save_committed_voters(out);
    }
}
