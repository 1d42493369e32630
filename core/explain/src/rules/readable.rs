//! Have the stored records become visible to consumers?

use super::{counted, others};
use crate::catalog::Code;
use crate::evidence::{Evidence, Partition};
use crate::finding::{Observation, Severity};
use crate::log_evidence::LogEvidence;
use crate::stability::TransactionStatus;
use crate::time::Elapsed;

/// Every record waits for a moment. These times are long enough for somebody to wonder.
const LONG_UNREPLICATED_MS: u64 = 5000;
const LONG_UNSTABLE_MS: u64 = 10_000;

pub(super) fn above_high_watermark(evidence: &Evidence) -> Vec<Observation> {
    let is_below_minimum =
        |partition: &Partition<'_>, log: &LogEvidence| partition.state.isr.len() < log.min_isr;
    let held = Vec::from_iter(evidence.logs().filter(|(partition, log)| {
        log.log_end > log.high_watermark
            && (is_below_minimum(partition, log) || log.unreplicated_ms >= LONG_UNREPLICATED_MS)
    }));
    let Some((partition, log)) = held.iter().rev().max_by_key(|(_, log)| log.log_end - log.high_watermark)
    else {
        return unavailable_ends(evidence);
    };

    let until = if is_below_minimum(partition, log) {
        format!(
            "They stay invisible until the ISR has {} members (min.insync.replicas); it has {}.",
            log.min_isr,
            partition.state.isr.len()
        )
    } else {
        format!("They have waited {} for a member of the ISR to fetch them.", Elapsed(log.unreplicated_ms))
    };
    let seen = format!(
        "{partition} has {} above its high watermark, {}. {until}{}",
        counted(log.log_end - log.high_watermark, "record"),
        log.high_watermark,
        others(held.len())
    );
    vec![Observation::problem(Code::RecordsInvisible, seen).at(*partition, held.len())]
}

fn unavailable_ends(evidence: &Evidence) -> Vec<Observation> {
    let held = Vec::from_iter(evidence.partitions().filter(|it| it.state.is_end_unavailable));
    let Some(first) = held.first() else { return Vec::new() };
    let seen = format!(
        "The new leader of {first} has records above its high watermark. Until the ISR reaches min.insync.replicas they \
         stay invisible, and a consumer that looks for the end gets OFFSET_NOT_AVAILABLE.{}",
        others(held.len())
    );
    vec![Observation::problem(Code::RecordsInvisible, seen).at(*first, held.len())]
}

/// Names each hanging transaction, and the oldest of the others.
pub(super) fn transactions(evidence: &Evidence) -> Vec<Observation> {
    let blocked = evidence.logs().filter(|(_, log)| log.last_stable < log.high_watermark);
    let (hanging, open): (Vec<_>, Vec<_>) = blocked.partition(|(partition, _)| {
        let transaction = partition.state.stability.as_ref().and_then(|it| it.transaction.as_ref());
        transaction.is_some_and(|it| it.status == TransactionStatus::Hanging)
    });
    let mut observations = Vec::from_iter(hanging.iter().map(|(partition, log)| {
        Observation::problem(Code::TransactionHanging, describe(*partition, log)).at(*partition, 1)
    }));

    if let Some((partition, log)) = open.iter().rev().max_by_key(|(_, log)| log.unstable_ms) {
        let is_long = |log: &LogEvidence| log.unstable_ms >= LONG_UNSTABLE_MS;
        let severity = if is_long(log) { Severity::Problem } else { Severity::Note };
        let count = open.iter().filter(|(_, other)| is_long(other) == is_long(log)).count();
        let seen = describe(*partition, log) + &others(count);
        observations.push(Observation::new(severity, Code::TransactionOpen, seen).at(*partition, count));
    }
    observations
}

fn describe(partition: Partition<'_>, log: &LogEvidence) -> String {
    match partition.state.stability.as_ref().filter(|it| it.transaction.is_some()) {
        Some(stability) => stability.text.clone(),
        None => format!(
            "The last stable offset of {partition} is {}, below the high watermark {}.",
            log.last_stable, log.high_watermark
        ),
    }
}
