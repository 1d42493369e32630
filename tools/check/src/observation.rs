//! Everything that a trial has seen. Verdicts and diagnoses are functions of it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use minikafka_history::{Comparison, GroupOffsets, PipelineHistory, PipelineReport, Reference};
use minikafka_request_rules::LoggedRequest;
use serde::{Deserialize, Serialize};

use crate::options::Options;
use crate::profile::Profile;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observation {
    pub(crate) history: PipelineHistory,
    /// The records between the warm-up and shortly after the fault.
    pub(crate) judged: Range<u32>,
    pub(crate) layout: Layout,
    /// The Unix time at which each batch of input was fed, by its first record.
    pub(crate) fed_ms: BTreeMap<u32, u64>,
    /// The offsets below which the application is done with its input.
    pub(crate) position: GroupOffsets,
    pub(crate) profile: Profile,
    pub(crate) requests: Vec<LoggedRequest>,
    pub(crate) instances: Vec<Instance>,
    pub(crate) stall: Option<Stall>,
    pub(crate) remark: Option<Remark>,
    /// Why the fault was not complete.
    pub(crate) missed: Option<String>,
}

/// What moves records away from their usual partitions and offsets. Both are numbers of a round's first record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) aborted_round: Option<u32>,
    pub(crate) partition_added_at: Option<u32>,
}

/// One start of the application, in Unix time. The stop at the end of a trial is not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Instance {
    pub(crate) started_ms: u64,
    pub(crate) end: Option<(Ending, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ending {
    Exited,
    Terminated,
    Killed,
    Paused,
}

/// The application has stopped advancing on a healthy cluster, while input waits.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Stall {
    pub(crate) waiting: u32,
    pub(crate) partitions: Vec<i32>,
    pub(crate) duration: Duration,
    /// The Unix time at which the check gave up.
    pub(crate) until_ms: u64,
    /// Its exits since the cluster was healed.
    pub(crate) crashes: u32,
    /// Whether it had asked for no token since its last one expired.
    pub(crate) has_expired_token: bool,
    pub(crate) cured_by_restart: bool,
}

/// What a script has noticed that breaks no guarantee.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Remark {
    Backlog {
        records: u32,
        was_finished: bool,
    },
    /// It did not work until a broker had returned.
    NeedsBroker {
        broker: i32,
        waited: Duration,
        has_connected: bool,
    },
}

impl Observation {
    pub(crate) fn compare(&self, reference: &Reference, options: &Options) -> PipelineReport {
        let scope = Comparison {
            records: self.judged.clone(),
            committed: &self.position,
            keys_stay_together: options.ordered,
        };
        let mut found = self.history.compare(&scope, |number| reference.expected(number));
        // Kafka keeps no order for a key that moves to another partition.
        if self.layout.partition_added_at.is_some() {
            found.reordered.retain(|it| self.history.key(*it) != Some(options.partitions.unsigned_abs()));
        }
        found
    }

    /// The index of the last instance that had started by then.
    pub(crate) fn instance_at(&self, time_ms: u64) -> usize {
        self.instances.iter().rposition(|it| it.started_ms <= time_ms).unwrap_or(0)
    }
}
