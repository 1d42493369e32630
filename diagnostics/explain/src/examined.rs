//! Predicts what a write does now in a few representative partitions.
//!
//! An incident (see `incident/`) tells the user what a fault means for writes. Predicting that for a partition
//! costs a query of every node, so [`partitions_to_examine`](crate::partitions_to_examine) picks a few, and [`examine`] turns the reports
//! on each into an [`ExaminedPartition`].

use minikafka_model::BrokerId;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_report::{Acks, Elapsed, NodeReport, PartitionDiagnostics, PartitionQuery};

use crate::catalog::Code;
use crate::delay::is_brief;
use crate::explanation::{Cause, Forecast, Outcome, Problem, Verdict};
use crate::text::counted;
use crate::view::{ClusterView, names};

pub(crate) const TRANSACTION_TOPIC: &str = "__transaction_state";
/// If the predicted wait exceeds the timeout by no more than this, the write may still succeed.
const CLOSE_CALL_MS: u64 = 2000;

/// The predicted outcome of a write to one partition, with the faults of its replicas.
#[derive(Debug, Clone)]
pub struct ExaminedPartition {
    pub(crate) topic: String,
    pub(crate) index: i32,
    pub(crate) state: PartitionDiagnostics,
    pub(crate) min_isr: usize,
    /// Whether the leader has reported its replica.
    pub(crate) has_seen_leader: bool,
    pub(crate) verdict: Verdict,
    /// A short form of the verdict that completes the sentence "Writes to the partition ...", such as "still
    /// succeed". `None` if this verdict has no short form, so that its full text has to be quoted.
    pub(crate) outlook: Option<String>,
    /// What an unclean election would do, if the partition has no leader and one is possible.
    pub(crate) unclean_election: Option<String>,
    /// The faults of its replicas, without those that delay a write only briefly.
    pub(crate) problems: Vec<Problem>,
    /// The followers that respond, but cannot fetch from the leader.
    pub(crate) cut_followers: Vec<BrokerId>,
    /// The followers outside the ISR that are catching up, without a throttle or a fault.
    pub(crate) catching_up: Vec<BrokerId>,
}

/// Examines a write of a producer or a coordinator. Returns `None` if the partition does not exist.
pub fn examine(query: &PartitionQuery, reports: &[NodeReport]) -> Option<ExaminedPartition> {
    ClusterView::of(query, reports).examine()
}

/// Who writes to a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Writer {
    Producers,
    Groups,
    Transactions,
}

impl Writer {
    pub(crate) const ALL: [Writer; 3] = [Writer::Producers, Writer::Groups, Writer::Transactions];

    /// The writer of a topic. Returns `None` for the state of share groups, which no incident mentions.
    pub(crate) fn of(topic: &str) -> Option<Writer> {
        match topic {
            OFFSETS_TOPIC => Some(Writer::Groups),
            TRANSACTION_TOPIC => Some(Writer::Transactions),
            "__share_group_state" => None,
            _ => Some(Writer::Producers),
        }
    }
}

impl ExaminedPartition {
    pub(crate) fn writer(&self) -> Option<Writer> {
        Writer::of(&self.topic)
    }

    /// Whether this is a partition of the offsets topic.
    pub(crate) fn is_of_groups(&self) -> bool {
        self.writer() == Some(Writer::Groups)
    }

    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }

    pub(crate) fn has_cause(&self, code: Code) -> bool {
        Code::of(self.verdict.cause) == Some(code)
    }

    /// Whether a write is predicted to fail. An unknown outcome does not count.
    pub(crate) fn fails(&self) -> bool {
        !matches!(self.verdict.outcome, Outcome::Accepted { .. } | Outcome::Unknown)
    }

    /// Whether a write is held up by a replica that runs: a slow or cut-off follower, or a replaced leader.
    /// This is normal for a moment after an election, and after a broker was paused.
    pub fn waits_for_running_replica(&self) -> bool {
        self.has_seen_leader
            && matches!(self.verdict.cause, Cause::FollowerSlow | Cause::LinkCut | Cause::LeaderDeposed)
    }

    pub(crate) fn is_unharmed(&self) -> bool {
        self.verdict.cause == Cause::Nothing
    }
}

impl ClusterView<'_> {
    /// Predicts the queried write, and ignores a delay that is only brief. Returns `None` if the partition
    /// does not exist.
    pub(crate) fn examine(&self) -> Option<ExaminedPartition> {
        let state = self.partition?;
        let mut verdict = self.obstacle().unwrap_or_else(|| self.success_verdict());
        let mut problems = self.replica_problems();

        if let Outcome::Accepted { after_ms: Some(ms) } = verdict.outcome
            && is_brief(verdict.cause, ms)
        {
            problems.retain(|problem| !verdict.text.contains(&problem.text));
            verdict = self.success_verdict();
        }

        let cut = problems.iter().filter(|problem| problem.cause == Cause::LinkCut);
        let cut = cut.filter_map(|problem| problem.parsed_node()?.broker_id());
        let eligible = eligible(state);
        let allow_unclean = true;
        let can_elect_uncleanly =
            state.leader.is_none() && self.successor(state, &eligible, allow_unclean).is_some();
        Some(ExaminedPartition {
            topic: self.query.topic.clone(),
            index: self.query.partition,
            state: state.clone(),
            min_isr: self.min_isr(),
            has_seen_leader: self.designated_leader().is_some(),
            outlook: self.outlook(state, &verdict),
            unclean_election: can_elect_uncleanly.then(|| self.describe_unclean(state, &eligible)),
            cut_followers: cut.filter(|id| self.brokers.contains_key(id)).collect(),
            catching_up: state
                .replicas
                .iter()
                .copied()
                .filter(|id| self.catches_up_unhindered(*id))
                .collect(),
            verdict,
            problems,
        })
    }

    /// Words the verdict as the rest of the sentence "Writes to the partition ...".
    fn outlook(&self, state: &PartitionDiagnostics, verdict: &Verdict) -> Option<String> {
        let acks = if self.query.acks == Acks::All { "with acks=all " } else { "" };
        let weaker_acks = if self.query.acks == Acks::All { "" } else { "with acks=0 or 1 " };
        let in_sync = self.leader().map_or(state.isr.len(), |leader| leader.isr.len());

        Some(match (verdict.outcome, verdict.cause) {
            (Outcome::Accepted { .. }, Cause::Nothing) if in_sync < state.replicas.len() => {
                format!(
                    "{weaker_acks}still succeed, with {in_sync} of {} replicas in sync",
                    state.replicas.len()
                )
            }
            (Outcome::Accepted { .. }, Cause::Nothing) => format!("{weaker_acks}still succeed"),
            // The wait is only an upper bound, because a small write may still fit on the full disk.
            (Outcome::Accepted { after_ms: Some(ms) }, Cause::DiskFull) => {
                format!("{acks}wait up to {}, and then succeed", Elapsed(ms))
            }
            (Outcome::Accepted { after_ms: Some(ms) }, _) => {
                format!("{acks}wait about {}, and then succeed", Elapsed(ms))
            }
            (Outcome::Accepted { after_ms: None }, Cause::HeartbeatsLost) => "succeed until then".to_owned(),
            (Outcome::Refused, Cause::IsrTooSmall) => format!(
                "{acks}fail with NOT_ENOUGH_REPLICAS: the ISR has {}, and min.insync.replicas needs {}",
                counted(in_sync, "replica"),
                if self.min_isr() == 0 { "more".to_owned() } else { self.min_isr().to_string() }
            ),
            (Outcome::TimesOut, _) => format!("{acks}{}", self.timeout_outlook(verdict)?),
            (Outcome::Unsent, Cause::NoLeader | Cause::LeaderSilent) => {
                format!("wait for a leader, as do reads{}", self.election_outlook(state))
            }
            (Outcome::Unknown, Cause::LinkCut) => {
                format!("were not checked: ask their leader, broker {}", state.leader?)
            }
            _ => return None,
        })
    }

    /// Like [`Self::outlook`], for a write that times out.
    fn timeout_outlook(&self, verdict: &Verdict) -> Option<String> {
        let timeout_ms = self.query.timeout_ms;
        let times_out = "time out with REQUEST_TIMED_OUT";

        Some(match verdict.forecast {
            Some(Forecast::IsrTooSmall(ms)) => {
                let start =
                    if self.awaits_first_write(verdict) { ", counted from the next write" } else { "" };
                format!("{times_out}, and in about {} will fail with NOT_ENOUGH_REPLICAS{start}", Elapsed(ms))
            }
            Some(Forecast::Commits(ms)) if ms > timeout_ms.saturating_add(CLOSE_CALL_MS) => {
                format!("{times_out} after {}, because they need about {}", Elapsed(timeout_ms), Elapsed(ms))
            }
            Some(Forecast::Commits(ms)) => format!(
                "wait about {}, so they may succeed or, after {}, get REQUEST_TIMED_OUT",
                Elapsed(ms),
                Elapsed(timeout_ms)
            ),
            Some(Forecast::Stalls) => {
                format!("{times_out}, because the ISR cannot do without a follower that gets no records")
            }
            None if verdict.cause == Cause::IsrFrozen => {
                format!("{times_out}, because the ISR cannot shrink without an active controller")
            }
            None => return None,
        })
    }

    /// Whether the time until the ISR shrinks has not started to run. A follower that is cut off, but has
    /// every record, begins to lag only with the next write.
    fn awaits_first_write(&self, verdict: &Verdict) -> bool {
        let is_idle = self.leader().is_some_and(|leader| {
            let mut members = leader.followers.iter().filter(|follower| leader.isr.contains(&follower.id));
            members.all(|follower| follower.log_end >= leader.log_end)
        });
        is_idle && verdict.cause == Cause::LinkCut
    }

    /// Continues "... wait for a leader, as do reads".
    fn election_outlook(&self, state: &PartitionDiagnostics) -> String {
        if !self.has_quorum() {
            return ", and none can be elected without a controller quorum".to_owned();
        }
        match state.leader {
            Some(leader) if state.replicas.len() > 1 => {
                let when = match self.failover_ms(state, leader) {
                    Some(ms) => format!("in about {}", Elapsed(ms)),
                    None => format!("once broker {leader} is fenced,"),
                };
                let condition =
                    if self.may_send_rare_heartbeats(leader) { ", unless its heartbeats go on" } else { "" };
                let refusal = if self.is_new_isr_too_small(state, leader) {
                    ". Those with acks=all then get NOT_ENOUGH_REPLICAS"
                } else {
                    ""
                };
                format!(", and {when} {}{condition}{refusal}", self.after_fencing(state, leader))
            }
            Some(leader) => format!(", until broker {leader} returns"),
            None => match &eligible(state)[..] {
                [] => String::new(),
                ids => format!(", until broker {} returns", names(ids).replace(" and ", " or ")),
            },
        }
    }
}

/// The replicas that can be elected without an unclean election.
fn eligible(state: &PartitionDiagnostics) -> Vec<BrokerId> {
    match (&state.elr[..], &state.isr[..]) {
        ([], []) => Vec::from_iter(state.last_known_leader),
        ([], isr) => isr.to_vec(),
        (elr, _) => elr.to_vec(),
    }
}
