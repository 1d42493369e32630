//! Merges the steps that each node recorded for a traced write, and reports how far the write got.

use std::collections::BTreeSet;

use minikafka_model::{BrokerId, Offset};
use minikafka_report::{Step, StepKind};
use serde::Serialize;

/// The merged trace of a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Trace {
    /// Whether no more steps are expected: every batch was rejected, or committed and responded to.
    pub complete: bool,
    /// One summary sentence per batch.
    pub end: Vec<String>,
    /// The steps in time order.
    pub steps: Vec<TraceEntry>,
}

/// A step with its description and relative time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TraceEntry {
    /// Microseconds after the first step.
    pub after_us: i64,
    /// The description.
    pub text: String,
    #[serde(flatten)]
    pub step: Step,
}

/// Sorts the steps by time and summarizes the progress of each batch.
pub fn merge_trace(mut steps: Vec<Step>) -> Trace {
    steps.sort_by_key(|step| step.time_us);
    let first = steps.first().map_or(0, |step| step.time_us);

    // A batch is identified by its topic, partition and base offset.
    let mut batches: BTreeSet<(&str, i32, Offset)> = BTreeSet::new();
    for step in &steps {
        if let StepKind::Appended { base_offset, .. } = step.what {
            batches.insert((&step.topic, step.partition, base_offset));
        }
    }
    let ends: Vec<(bool, String)> = batches
        .iter()
        .map(|(topic, partition, base)| summarize_batch(&steps, topic, *partition, *base))
        .collect();

    let refused = steps.iter().any(|step| matches!(step.what, StepKind::Refused { .. }));
    let complete =
        !steps.is_empty() && ends.iter().all(|(complete, _)| *complete) && (refused || !ends.is_empty());
    let mut end: Vec<String> = ends.into_iter().map(|(_, end)| end).collect();
    if end.is_empty() && refused {
        end.push("Nothing was written.".to_owned());
    }

    let entry = |step: Step| TraceEntry { after_us: step.time_us - first, text: step.what.to_string(), step };
    Trace { complete, end, steps: steps.into_iter().map(entry).collect() }
}

/// Returns whether a batch is complete, and a summary of its progress.
fn summarize_batch(steps: &[Step], topic: &str, partition: i32, base: Offset) -> (bool, String) {
    let mut in_partition = steps.iter().filter(|step| step.topic == topic && step.partition == partition);
    let events = Vec::from_iter(in_partition.clone().map(|step| &step.what));
    let appended = events.iter().find_map(|event| match event {
        StepKind::Appended { base_offset, last_offset, isr, .. } if *base_offset == base => {
            Some((*last_offset, isr))
        }
        _ => None,
    });
    let Some((last, isr)) = appended else { return (false, String::new()) };

    // Several batches can share a trace id, and the steps after the append do not name their batch. Each
    // batch takes each step once, in the order of the log, so the first steps belong to the earlier batches.
    let is_earlier = |event| matches!(event, &StepKind::Appended { base_offset, .. } if base_offset < base);
    let earlier = events.iter().filter(|event| is_earlier(**event)).count();

    let batch = format!("{topic}-{partition} offset {base}");
    let is_committed = events
        .iter()
        .any(|event| matches!(event, StepKind::Committed { high_watermark } if *high_watermark > last));
    if is_committed {
        let responses = events.iter().filter(|event| matches!(event, StepKind::Answered { .. })).count();
        return (responses > earlier, format!("{batch} is committed."));
    }

    // The leader is in the ISR but sends no acknowledgement.
    let leader = in_partition.find_map(|step| match step.what {
        StepKind::Appended { base_offset, .. } if base_offset == base => {
            step.node.strip_prefix("broker ")?.parse().ok().map(BrokerId)
        }
        _ => None,
    });
    let followers = isr.iter().copied().filter(|id| Some(*id) != leader);
    let stuck = Vec::from_iter(followers.filter_map(|id| describe_stuck_follower(&events, earlier, id)));
    if stuck.is_empty() {
        return (false, format!("{batch} is held by every in-sync replica and not committed yet."));
    }
    (false, format!("{batch} is not committed: {}.", stuck.join("; ")))
}

/// Says how far a batch got on its way to a follower, or returns `None` if the follower has acknowledged it.
/// The first `earlier` steps of each kind belong to earlier batches.
fn describe_stuck_follower(events: &[&StepKind], earlier: usize, id: BrokerId) -> Option<String> {
    let mut sent = 0;
    let mut appended = 0;
    let mut acknowledged = 0;
    for event in events {
        match event {
            StepKind::AcknowledgedBy { follower } if *follower == id => acknowledged += 1,
            StepKind::Replicated { follower, .. } if *follower == id => appended += 1,
            StepKind::FetchedBy { follower, .. } if *follower == id => sent += 1,
            _ => {}
        }
    }
    if acknowledged > earlier {
        return None;
    }

    Some(if appended > earlier {
        format!("broker {id} has appended it, but the leader has no acknowledgement")
    } else if sent > earlier {
        format!("broker {id} was sent it and has not appended it")
    } else {
        format!("broker {id} has not fetched it")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(time_us: i64, node: &str, what: StepKind) -> Step {
        Step { time_us, node: node.to_owned(), topic: "t".to_owned(), partition: 0, what }
    }

    fn appended() -> Step {
        let isr = (1..=3).map(BrokerId).collect();
        let what =
            StepKind::Appended { base_offset: Offset(5), last_offset: Offset(6), duplicate: false, isr };
        step(11, "broker 1", what)
    }

    #[test]
    fn steps_come_in_order_and_a_committed_batch_is_complete() {
        let trace = merge_trace(vec![
            step(40, "broker 1", StepKind::Answered { error: None }),
            step(30, "broker 1", StepKind::Committed { high_watermark: Offset(7) }),
            appended(),
            step(10, "broker 1", StepKind::Received { bytes: 70, records: 2 }),
        ]);
        assert!(trace.complete && trace.end == ["t-0 offset 5 is committed."], "{trace:?}");
        assert_eq!(trace.steps.iter().map(|entry| entry.after_us).collect::<Vec<_>>(), [0, 1, 20, 30]);
    }

    #[test]
    fn a_stuck_batch_says_where_it_stopped() {
        let two = BrokerId(2);
        let trace = merge_trace(vec![
            appended(),
            step(12, "broker 1", StepKind::FetchedBy { follower: two, position: Offset(5) }),
            step(13, "broker 1", StepKind::AcknowledgedBy { follower: two }),
            step(14, "broker 1", StepKind::Committed { high_watermark: Offset(6) }),
            step(99, "broker 1", StepKind::Answered { error: Some("REQUEST_TIMED_OUT".to_owned()) }),
        ]);
        assert!(!trace.complete);
        assert_eq!(trace.end, ["t-0 offset 5 is not committed: broker 3 has not fetched it."]);
    }

    #[test]
    fn each_partition_has_its_own_leader() {
        let other = Step { partition: 1, node: "broker 2".to_owned(), ..appended() };
        let end = &merge_trace(vec![appended(), other]).end[1];
        assert!(end.contains("broker 1 has not") && !end.contains("broker 2"), "{end}");
    }

    #[test]
    fn a_refused_write_is_complete_and_an_unknown_one_is_not() {
        let refused = StepKind::Refused { error: "NOT_ENOUGH_REPLICAS".to_owned(), why: "few".to_owned() };
        let trace = merge_trace(vec![step(1, "broker 1", refused)]);
        assert!(trace.complete && trace.end == ["Nothing was written."]);
        assert!(!merge_trace(Vec::new()).complete);
    }
}
