//! The kinds of anomaly, and a report of bounded size.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use strum::VariantArray;

/// Examples kept for each kind of anomaly.
const MAX_EXAMPLES: usize = 10;

/// A violation of the guarantees of a log or a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, VariantArray)]
#[serde(rename_all = "snake_case")]
pub enum Anomaly {
    /// An acknowledged record is not at its offset, and retention does not account for that.
    Lost,
    /// A record of an idempotent producer is at more than one offset.
    Duplicated,
    /// An idempotent producer's records are out of order, or a consumer skipped or repeated offsets.
    Reordered,
    /// A record was read and later disappeared or was replaced.
    ReadThenGone,
    /// Two replicas hold different records.
    DivergedReplicas,
    /// The log holds a record that nobody sent, or whose write was definitely rejected.
    NeverWritten,
    /// A group's offset is below a commit that had been acknowledged.
    CommitWentBack,
    /// A group moved past records that none of its members received.
    SkippedByGroup,
    /// Two members own a partition in the same generation.
    TwoOwners,
    /// Two members of a share group hold unexpired locks on a record in the same leader epoch.
    TwoLocks,
    /// A share group delivers a record after its acceptance or rejection was confirmed.
    Redelivered,
}

impl Anomaly {
    /// Every kind, in the order of a report.
    pub const ALL: [Self; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Lost => "lost",
            Self::Duplicated => "duplicated",
            Self::Reordered => "reordered",
            Self::ReadThenGone => "read then gone",
            Self::DivergedReplicas => "diverged replicas",
            Self::NeverWritten => "never written",
            Self::CommitWentBack => "commit went back",
            Self::SkippedByGroup => "skipped by a group",
            Self::TwoOwners => "two owners",
            Self::TwoLocks => "two locks",
            Self::Redelivered => "redelivered",
        })
    }
}

/// The occurrences of one kind of problem.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize)]
pub struct Findings {
    /// The number of occurrences.
    pub count: u64,
    /// Descriptions of the first few.
    pub examples: Vec<String>,
}

impl Findings {
    /// Counts `count` occurrences that share a description.
    pub fn add(&mut self, count: u64, description: impl fmt::Display) {
        self.count += count;
        if self.examples.len() < MAX_EXAMPLES {
            self.examples.push(description.to_string());
        }
    }
}

/// The result of checking one or more histories.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Report {
    /// Acknowledged records.
    pub acknowledged: u64,
    /// Acknowledged records that were read back, or found in a final log, and not lost afterwards.
    pub verified: u64,
    /// The anomalies that occurred.
    pub anomalies: BTreeMap<Anomaly, Findings>,
}

impl Report {
    /// Returns how often an anomaly occurred.
    pub fn count(&self, kind: Anomaly) -> u64 {
        self.anomalies.get(&kind).map_or(0, |findings| findings.count)
    }

    /// Describes one anomaly, or returns `None` if there is none.
    pub fn first(&self) -> Option<String> {
        let (kind, findings) = self.anomalies.first_key_value()?;
        Some(format!("{kind}: {}", findings.examples.first()?))
    }

    pub(crate) fn add(&mut self, kind: Anomaly, count: u64, description: impl fmt::Display) {
        self.anomalies.entry(kind).or_default().add(count, description);
    }

    pub(crate) fn copy_anomalies(&mut self, other: &Self) {
        for (kind, theirs) in &other.anomalies {
            let ours = self.anomalies.entry(*kind).or_default();
            ours.count += theirs.count;
            ours.examples.extend_from_slice(&theirs.examples);
            ours.examples.truncate(MAX_EXAMPLES);
        }
    }
}
