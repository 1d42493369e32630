//! Computes the lag of all consumer groups from the offsets that coordinators and leaders report.
//!
//! A coordinator reports the committed offsets of its groups, and a leader the high watermarks of its
//! partitions. [`Lags::update`] joins the two, and keeps a short history of each group's total lag. It also
//! puts the groups with the most lag into the recording, the set of tables that is streamed to browsers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use minikafka_lab::{Observed, View};
use minikafka_model::group::{GroupSummary, OFFSETS_TOPIC, coordinator_partition};
use minikafka_watch::{Led, partition_key};
use serde::Serialize;

use crate::recording::Recording;

/// The recording has this many groups: those with the most lag.
const RECORDED_GROUPS: usize = 100;
/// Those groups share this many partition rows, each of which takes about 2 kB of memory.
const RECORDED_PARTITIONS: usize = 2000;
/// The history keeps one sample of a group's lag for each interval of this length. Samples are taken only
/// while the nodes are polled, and less often in a large cluster.
const SAMPLE_MS: u64 = 2000;
const MAX_SAMPLES: usize = 300;
const MAX_SAMPLED_GROUPS: usize = 5000;

/// The state of a group whose coordinator does not respond.
const UNKNOWN: &str = "Unknown";

/// A consumer group's state, and its lag summed over its partitions.
#[derive(Clone, PartialEq, Serialize)]
pub struct GroupLag {
    pub group: String,
    pub state: String,
    pub members: usize,
    pub lag: Option<i64>,
    /// Whether `lag` omits partitions, because they are in `uncommitted` or no leader has reported them.
    pub partial: bool,
    /// The partitions of the group's topics that have records, but no committed offset. They add no lag,
    /// because `auto.offset.reset` decides whether the group will read those records.
    uncommitted: RecordTotals,
    pub topics: Vec<String>,
    #[serde(skip)]
    pub coordinator: i32,
    /// Whether `lag` covers every committed offset, so that it can be compared with earlier samples.
    #[serde(skip)]
    is_comparable: bool,
    /// The sum of the committed offsets.
    #[serde(skip)]
    committed: i64,
}

/// The number of records in a set of partitions.
#[derive(Clone, Copy, Default, PartialEq, Serialize)]
struct RecordTotals {
    /// The number of partitions that have records.
    partitions: i64,
    records: i64,
    /// The number of partitions that no leader has reported.
    #[serde(skip)]
    unreported: i64,
}

impl RecordTotals {
    fn of(log: Option<Log>) -> RecordTotals {
        match log {
            Some(Log { records, .. }) => {
                RecordTotals { partitions: i64::from(records > 0), records, unreported: 0 }
            }
            None => RecordTotals { unreported: 1, ..RecordTotals::default() },
        }
    }

    fn add(&mut self, other: RecordTotals) {
        self.partitions += other.partitions;
        self.records = self.records.saturating_add(other.records);
        self.unreported += other.unreported;
    }

    fn subtract(&mut self, other: RecordTotals) {
        self.partitions -= other.partitions;
        self.records = self.records.saturating_sub(other.records);
        self.unreported -= other.unreported;
    }
}

#[derive(Clone, PartialEq, Serialize)]
pub(crate) struct PartitionLag {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) committed: Option<i64>,
    pub(crate) lag: Option<i64>,
}

#[derive(Clone, PartialEq, Serialize)]
struct RecordedGroup {
    #[serde(flatten)]
    group: GroupLag,
    partitions: Vec<PartitionLag>,
    /// The number of partitions that `partitions` leaves out, to stay within `RECORDED_PARTITIONS`.
    omitted_partitions: usize,
}

#[derive(Clone, Copy, Serialize)]
pub struct Sample {
    time_ms: u64,
    pub lag: i64,
    committed: i64,
}

/// The current lag of all groups, and its recent history.
#[derive(Default)]
pub struct Lags {
    pub groups: BTreeMap<String, GroupLag>,
    pub history: HashMap<String, VecDeque<Sample>>,
    /// The number of committed offsets.
    pub(crate) offsets: usize,
    recorded: BTreeMap<String, RecordedGroup>,
}

/// What the leader last reported about a partition.
pub fn led<'a>(observed: &'a Observed, view: &View, key: &str) -> Option<&'a Led> {
    observed.nodes.get(&view.partitions.get(key)?.state.leader?)?.led.get(key)
}

/// A partition as its leader has reported it.
#[derive(Clone, Copy)]
struct Log {
    high_watermark: i64,
    /// The number of offsets between the log start and the high watermark.
    records: i64,
    is_growing: bool,
}

#[derive(Default)]
struct TopicLogs {
    /// Indexed by partition. `None` if no leader has reported the partition.
    logs: Vec<Option<Log>>,
    totals: RecordTotals,
}

type Logs<'a> = HashMap<&'a str, TopicLogs>;

/// The logs of all topics, as their leaders have reported them.
fn logs<'a>(observed: &Observed, view: &'a View) -> Logs<'a> {
    let mut all = Logs::new();
    for (key, row) in &view.partitions {
        let leader = row.state.leader.and_then(|id| observed.nodes.get(&id));
        let log = leader.and_then(|leader| {
            let &Led { log_start, high_watermark, .. } = leader.led.get(key)?;
            let records = high_watermark.saturating_sub(log_start).max(0);
            Some(Log { high_watermark, records, is_growing: leader.records_per_s.contains_key(key) })
        });

        let topic = all.entry(&*row.state.topic).or_default();
        let index = row.state.partition as usize;
        topic.logs.resize(topic.logs.len().max(index + 1), None);
        topic.logs[index] = log;
        topic.totals.add(RecordTotals::of(log));
    }
    all
}

/// Counts the records of `topics` in the partitions for which the group has no committed offset.
///
/// It starts from each topic's total and subtracts the committed partitions. Visiting all other partitions
/// would be slow if many groups each read a few partitions of a large topic.
fn uncommitted(group: &GroupSummary, topics: &[String], logs: &Logs) -> RecordTotals {
    let mut totals = RecordTotals::default();
    for topic in topics.iter().filter_map(|topic| logs.get(&**topic)) {
        totals.add(topic.totals);
    }
    for (topic, partitions, offsets) in &group.offsets {
        let Some(topic) = logs.get(&**topic) else { continue };
        let committed = partitions.iter().zip(offsets).filter(|(_, offset)| **offset >= 0);
        for log in committed.filter_map(|(index, _)| topic.logs.get(*index as usize)) {
            totals.subtract(RecordTotals::of(*log));
        }
    }
    totals
}

/// Yields `(topic, partition, committed offset, lag)` for each of the group's offsets. The lag is `None` if
/// it is unknown, and negative for a commit beyond the end of the log.
fn partition_lags<'a>(
    group: &'a GroupSummary,
    logs: &'a Logs,
) -> impl Iterator<Item = (&'a str, i32, i64, Option<i64>)> {
    group.offsets.iter().flat_map(|(topic, partitions, offsets)| {
        let of_topic = logs.get(&**topic);
        partitions.iter().zip(offsets).map(move |(&index, &committed)| {
            let log =
                if committed >= 0 { of_topic.and_then(|it| *it.logs.get(index as usize)?) } else { None };
            // In a growing log, a negative lag may only mean that the high watermark was reported a moment
            // before the commit.
            let lag = log.map(|log| {
                let lag = log.high_watermark.saturating_sub(committed);
                if log.is_growing { lag.max(0) } else { lag }
            });
            (&**topic, index, committed, lag)
        })
    })
}

/// The topics in which a group has a committed offset or an assigned partition.
fn topics(group: &GroupSummary) -> Vec<String> {
    let committed = group.offsets.iter().map(|(topic, ..)| topic);
    let all: BTreeSet<_> = committed.chain(group.uncommitted.iter().map(|(topic, _)| topic)).collect();
    all.into_iter().cloned().collect()
}

/// Builds a group's row in the recording. It covers the partitions that have a commit or an owner, and lists
/// at most `limit` of them: those with the most lag.
fn recorded_group(group: &GroupLag, summary: &GroupSummary, logs: &Logs, limit: usize) -> RecordedGroup {
    let committed =
        partition_lags(summary, logs).map(|(topic, index, offset, lag)| (topic, index, Some(offset), lag));
    let uncommitted = summary.uncommitted.iter().map(|(topic, index)| (&**topic, *index, None, None));
    let mut rows: Vec<_> = committed.chain(uncommitted).collect();
    let lag = rows.iter().filter_map(|(.., lag)| *lag).reduce(i64::saturating_add);

    let omitted_partitions = rows.len().saturating_sub(limit);
    rows.sort_by_key(|(.., lag)| Reverse(*lag));
    rows.truncate(limit);
    rows.sort_unstable();
    let partitions = rows.iter().map(|&(topic, partition, committed, lag)| PartitionLag {
        topic: topic.to_owned(),
        partition,
        committed,
        lag,
    });
    RecordedGroup {
        group: GroupLag { lag, ..group.clone() },
        partitions: partitions.collect(),
        omitted_partitions,
    }
}

impl Lags {
    /// Computes the lag of every group again, samples it, and records the groups with the most lag.
    pub(crate) fn update(&mut self, now: u64, observed: &Observed, view: &View, recording: &mut Recording) {
        let logs = logs(observed, view);
        let offsets_partitions = logs.get(OFFSETS_TOPIC).map_or(0, |it| it.logs.len());
        let mut summaries = BTreeMap::new();
        self.offsets = 0;
        self.groups.clear();

        // Without the offsets topic, no group has a coordinator.
        let nodes = if offsets_partitions > 0 { &observed.nodes } else { &BTreeMap::new() };
        for (&broker, node) in nodes {
            for group in &node.groups {
                let offsets_key =
                    partition_key(OFFSETS_TOPIC, coordinator_partition(&group.id, offsets_partitions).0);
                let leader = view.partitions.get(&offsets_key).and_then(|it| it.state.leader);
                let is_current = leader == Some(broker);
                // After a coordinator change, two brokers may list the group. The former coordinator's report
                // is used only until the new one has reported the group's partition of the offsets topic.
                let has_new_coordinator_reported = leader.is_some_and(|id| {
                    observed
                        .nodes
                        .get(&id)
                        .is_some_and(|it| it.led.contains_key(&offsets_key) && view.responds(id))
                });
                if !is_current && (has_new_coordinator_reported || self.groups.contains_key(&group.id)) {
                    continue;
                }

                let mut lag = None;
                let mut committed = 0_i64;
                let mut is_comparable = true;
                for (_, _, offset, partition_lag) in partition_lags(group, &logs) {
                    if let Some(partition_lag) = partition_lag {
                        lag = Some(partition_lag.max(0).saturating_add(lag.unwrap_or(0)));
                    }
                    committed = committed.saturating_add(offset);
                    is_comparable &= partition_lag.is_some() || offset < 0;
                    self.offsets += 1;
                }

                let topics = topics(group);
                let uncommitted = uncommitted(group, &topics, &logs);
                let is_known = is_current && view.responds(broker);
                let row = GroupLag {
                    group: group.id.clone(),
                    state: if is_known { group.state.to_string() } else { UNKNOWN.to_owned() },
                    members: group.members,
                    lag,
                    partial: !is_comparable || uncommitted.partitions > 0 || uncommitted.unreported > 0,
                    uncommitted,
                    topics,
                    coordinator: broker,
                    is_comparable,
                    committed,
                };
                self.groups.insert(group.id.clone(), row);
                summaries.insert(&group.id, group);
            }
        }
        self.sample(now);

        let mut worst: Vec<_> = self.groups.values().collect();
        worst.sort_by_key(|it| Reverse(it.lag));
        let limit = RECORDED_PARTITIONS / worst.len().clamp(1, RECORDED_GROUPS);
        let row = |it: &GroupLag| (it.group.clone(), recorded_group(it, summaries[&it.group], &logs, limit));
        let recorded = worst.into_iter().take(RECORDED_GROUPS).map(row).collect();
        recording.diff("groups", &self.recorded, &recorded);
        self.recorded = recorded;
    }

    /// Adds each group's lag to its history, replacing any sample from the same [`SAMPLE_MS`] interval.
    fn sample(&mut self, now: u64) {
        self.history.retain(|id, _| self.groups.contains_key(id));
        for group in self.groups.values().filter(|it| it.state != UNKNOWN).take(MAX_SAMPLED_GROUPS) {
            if !group.is_comparable {
                continue;
            }
            let Some(lag) = group.lag else { continue };
            let samples = self.history.entry(group.group.clone()).or_default();
            if samples.back().is_some_and(|last| last.time_ms / SAMPLE_MS == now / SAMPLE_MS) {
                samples.pop_back();
            }
            if samples.len() == MAX_SAMPLES {
                samples.pop_front();
            }
            samples.push_back(Sample { time_ms: now, lag, committed: group.committed });
        }
    }
}
