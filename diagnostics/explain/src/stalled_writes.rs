//! Explains the writes of real clients that wait or are retried.
//!
//! Brokers report only which writes are stalled. To find the reason, `explain` diagnoses a hypothetical write
//! to the same partition with the same `acks` and timeout. The reason therefore describes the present state,
//! and an entry disappears from the list once its cause has ended.

use std::collections::BTreeSet;
use std::fmt;

use minikafka_model::BrokerId;
use serde::{Deserialize, Serialize};

use crate::explanation::{Explanation, Outcome};
use crate::query::{Acks, PartitionQuery};
use crate::time::Elapsed;

/// How a write is stalled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum Stall {
    /// The write failed with an error that clients retry.
    Retried {
        /// Kafka's name of the error.
        error: String,
        /// The number of failed attempts.
        count: u64,
        /// The time since the last failed attempt.
        ms_ago: u64,
        /// Whether the write keeps failing, with no successful request of the client in between.
        persists: bool,
    },
    /// The broker has not responded yet.
    Waiting,
    /// The client keeps asking for the topic's leaders, and this partition's leader is missing or silent.
    NoLeader { leader: Option<BrokerId> },
}

/// One client's stalled writes to one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StalledWrites {
    pub topic: String,
    pub partition: i32,
    #[serde(flatten)]
    pub stall: Stall,
    /// How long this has lasted.
    pub for_ms: u64,
    /// The request's `acks`, with -1 for all.
    pub acks: i16,
    /// The request's timeout.
    pub timeout_ms: u64,
    /// The reason from the diagnosis, or the broker's own reason if the diagnosis finds no cause.
    pub why: String,
}

impl StalledWrites {
    /// Returns the query for a hypothetical write with the same partition, `acks` and timeout.
    pub fn query(&self) -> PartitionQuery {
        let acks = match self.acks {
            0 => Acks::None,
            1 => Acks::Leader,
            _ => Acks::All,
        };
        PartitionQuery {
            acks,
            timeout_ms: self.timeout_ms,
            ..PartitionQuery::new(&self.topic, self.partition)
        }
    }

    /// Takes the reason from the diagnosis, if there is one. Returns whether the writes are still stalled.
    fn explain(&mut self, diagnosis: Option<&Explanation>) -> bool {
        let explains_stall = |it: &&Explanation| match it.outcome {
            Outcome::Accepted { after_ms } => after_ms.is_some() && self.stall == Stall::Waiting,
            _ => true,
        };
        if let Some(cause) = diagnosis.filter(explains_stall) {
            self.why.clone_from(&cause.text);
            return true;
        }
        // No cause was found. Retries stay listed if they keep failing. The other kinds stay only if they
        // were not diagnosed at all.
        match self.stall {
            Stall::Retried { persists, .. } => persists,
            Stall::Waiting | Stall::NoLeader { .. } => diagnosis.is_none(),
        }
    }
}

/// Shortens the list to one entry for each topic and kind of stall, where each error counts as its own kind.
///
/// A broker reports [`Stall::NoLeader`] with a leader's id on suspicion only. Such an entry is dropped unless
/// that leader is among the `silent_brokers`, which did not respond to this query.
pub(crate) fn keep_representatives(all: &mut Vec<StalledWrites>, silent_brokers: &[BrokerId]) {
    all.retain(
        |it| !matches!(it.stall, Stall::NoLeader { leader: Some(id) } if !silent_brokers.contains(&id)),
    );
    // The first entry of each kind stays. Among retries, a persistent one wins, then the latest.
    all.sort_by_key(|it| match it.stall {
        Stall::NoLeader { .. } => (0, 0, it.partition),
        Stall::Retried { persists: true, .. } => (1, 0, it.partition),
        Stall::Retried { ms_ago, .. } => (2, ms_ago, it.partition),
        Stall::Waiting => (3, 0, it.partition),
    });
    let mut seen = BTreeSet::new();
    all.retain(|it| {
        let error = if let Stall::Retried { error, .. } = &it.stall { Some(error.clone()) } else { None };
        seen.insert((it.topic.clone(), error, it.stall == Stall::Waiting))
    });
}

/// Explains one client's writes, and keeps one entry for each partition that is still stalled.
pub(crate) fn explain(all: &mut Vec<StalledWrites>, diagnoses: &[(PartitionQuery, Explanation)]) {
    let mut seen = BTreeSet::new();
    all.retain_mut(|writes| {
        let query = writes.query();
        let diagnosis =
            diagnoses.iter().find(|(diagnosed, _)| *diagnosed == query).map(|(_, diagnosis)| diagnosis);
        writes.explain(diagnosis) && seen.insert((query.topic, query.partition))
    });
    // A missing leader comes last. It is inferred from Metadata requests, which name no partition, so the
    // client may never write to this partition.
    all.sort_by_key(|writes| matches!(writes.stall, Stall::NoLeader { .. }));
}

impl fmt::Display for StalledWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StalledWrites { topic, partition, why, .. } = self;
        let time = Elapsed(self.for_ms);
        match &self.stall {
            Stall::Retried { error, count, .. } => {
                write!(f, "{count} x {error} from {topic}-{partition} in {time}. {why}")
            }
            Stall::Waiting => write!(f, "a write to {topic}-{partition} has waited for {time}. {why}"),
            Stall::NoLeader { .. } => write!(
                f,
                "it keeps asking for the leaders of {topic}, and cannot read or write {topic}-{partition}. \
                 {why}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observed_write_comes_before_an_inferred_one() {
        let stalled = |partition, stall| StalledWrites {
            topic: "t".to_owned(),
            partition,
            stall,
            for_ms: 0,
            acks: -1,
            timeout_ms: 0,
            why: String::new(),
        };
        let mut all = vec![stalled(2, Stall::NoLeader { leader: None }), stalled(0, Stall::Waiting)];
        explain(&mut all, &[]);
        assert_eq!(all.iter().map(|it| it.partition).collect::<Vec<_>>(), [0, 2]);
    }
}
