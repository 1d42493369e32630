//! The record of one finished run of the application: its input, output, requests, restarts and stalls.
//!
//! Verdicts and diagnoses are computed from this record without a cluster, so tests can replay saved ones.
//!
//! An *inner topic* is one that the application both writes and consumes. The application is *ahead* of its
//! output when it has committed or acknowledged a record whose output does not exist yet.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use minikafka_history::{Comparison, GroupOffsets, PipelineHistory, PipelineReport, Reference};
use minikafka_request_rules::LoggedRequest;
use serde::{Deserialize, Serialize};

use crate::options::Options;
use crate::profile::{Profile, Tracking};
use crate::routes::Routes;
use crate::scenario::Scenario;
use crate::schedule::Interruption;

/// The record of one finished run. Input records are identified by their numbers, which count from 0.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observation {
    pub(crate) history: PipelineHistory,
    /// The records that the verdict covers: those from the end of the warm-up to shortly after the fault.
    pub(crate) judged: Range<u32>,
    pub(crate) layout: Layout,
    /// The Unix time at which each batch of input was fed, keyed by the number of its first record.
    pub(crate) fed_ms: BTreeMap<u32, u64>,
    /// The offsets below which the application is done with its input.
    pub(crate) position: GroupOffsets,
    pub(crate) profile: Profile,
    pub(crate) requests: Vec<LoggedRequest>,
    pub(crate) instances: Vec<Instance>,
    pub(crate) stall: Option<Stall>,
    pub(crate) remark: Option<Remark>,
    /// Why a fault could not be carried out, for example because no request matched it in time.
    pub(crate) missed: Option<String>,
    /// The steps of the schedule that have begun.
    pub(crate) steps: Vec<BegunStep>,
    /// Whether a commit or an acknowledgement was ahead of the output during a fault. That alone is no mistake.
    pub(crate) was_ahead: bool,
    /// The Unix times of the rebalances in which the application got ahead of a failing output.
    pub(crate) rebalances_ahead_ms: Vec<Range<u64>>,
    pub(crate) routes: Routes,
    /// The records that the command of `--pending` listed after the application had stopped.
    pub(crate) pending: BTreeSet<u32>,
    /// How many lines that command printed, with or without an id.
    pub(crate) pending_lines: u32,
    /// The records that the command of `--results` has printed at any time.
    pub(crate) ever_in_results: BTreeSet<u32>,
    /// Whether a producer application (`--feed`) kept refusing records for `--drain` on the healed cluster.
    pub(crate) keeps_refusing: bool,
    /// Whether an inner topic got another partition, so that any key may have moved.
    pub(crate) has_repartitioned: bool,
}

/// A step of the schedule that was performed, or at least tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BegunStep {
    pub(crate) fault: Scenario,
    pub(crate) interruption: Option<Interruption>,
    /// The Unix time at which the fault began.
    #[serde(default)]
    pub(crate) began_ms: u64,
    /// The number of the first record that was fed for this step.
    pub(crate) first_record: u32,
    pub(crate) has_hit: bool,
}

/// The events that put input records at other offsets or in other partitions than in the baseline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    /// The first record of the round that was written in an aborted transaction.
    pub(crate) aborted_round: Option<u32>,
    /// The first record that was fed after the input had got another partition.
    pub(crate) partition_added_at: Option<u32>,
}

/// One start of the application. Times are Unix times. The stop at the end of a trial is not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Instance {
    pub(crate) started_ms: u64,
    /// How and when the instance ended.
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
    pub(crate) symptom: Symptom,
    /// How many records waited.
    pub(crate) waiting: u32,
    /// The partitions in which they waited.
    pub(crate) partitions: Vec<i32>,
    pub(crate) duration: Duration,
    /// The Unix time at which the check gave up.
    pub(crate) until_ms: u64,
    /// How often the application has exited since the cluster was healed.
    pub(crate) crashes: u32,
    /// Whether the application's last OAuth token had expired, and it had requested no new one.
    pub(crate) has_expired_token: bool,
    pub(crate) cured_by_restart: bool,
}

/// How a [`Stall`] shows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Symptom {
    /// The application neither commits nor acknowledges.
    #[default]
    InputWaits,
    /// A group has stopped committing offsets of this inner topic.
    InnerTopicWaits(String),
    /// The application commits or acknowledges new records, but none of them reaches the output.
    OutputEnded,
    /// The application makes only dead letters of records that it would deliver without a fault.
    OnlyDeadLetters,
}

/// Something that a fault's script has observed for the report, and that does not break the guarantee.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Remark {
    /// The size of the backlog, and whether the application finished it before it could be killed.
    Backlog { records: u32, was_finished: bool },
    /// The application did not work until a broker had returned.
    NeedsBroker { broker: i32, waited: Duration, has_connected: bool },
}

impl Observation {
    /// Finds the judged records that are lost, duplicated or reordered. It leaves out reordering that an
    /// added partition explains, and missing records that may still be queued within the application.
    pub(crate) fn compare(&self, reference: &Reference, options: &Options) -> PipelineReport {
        let scope = Comparison {
            records: self.judged.clone(),
            committed: &self.position,
            keys_stay_together: options.ordered,
        };
        let mut found = self.history.compare(&scope, |number| reference.expected(number));
        // Kafka keeps no order for a key that moves to another partition. The feeder moves exactly one key to
        // the added partition: the one whose number is the original partition count.
        if self.layout.partition_added_at.is_some() {
            found.reordered.retain(|it| self.history.key(*it) != Some(options.partitions.unsigned_abs()));
        }
        if self.has_repartitioned {
            found.reordered.clear();
        }

        found.lost.retain(|number| !self.pending.contains(number));
        if self.may_be_queued_behind_stall() {
            found.lost.clear();
        }
        found
    }

    /// Whether the application is stuck even after a restart, and has a place in which the missing records
    /// may still be stored: an inner topic, or a producer's outbox. They are then not provably lost.
    fn may_be_queued_behind_stall(&self) -> bool {
        self.stall.as_ref().is_some_and(|stall| {
            let may_have_outbox =
                self.profile.tracking == Tracking::Acknowledgements && stall.symptom == Symptom::OutputEnded;
            !stall.cured_by_restart && (may_have_outbox || !self.routes.consumed.is_empty())
        })
    }

    /// The step during which a record was fed.
    pub(crate) fn step_of(&self, number: u32) -> Option<&BegunStep> {
        self.steps.iter().rfind(|step| step.first_record <= number).or(self.steps.first())
    }

    /// See [`Routes::intermediate_topic`].
    pub(crate) fn intermediate_topic(&self, options: &Options, number: u32) -> Option<&String> {
        self.routes.intermediate_topic(&self.requests, options, number)
    }

    /// The index of the last instance that had started by then.
    pub(crate) fn instance_at(&self, time_ms: u64) -> usize {
        self.instances.iter().rposition(|it| it.started_ms <= time_ms).unwrap_or(0)
    }
}
