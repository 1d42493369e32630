//! Says which settings keep the records of a log whose segments are unknown.

use super::size;
use crate::evidence::Partition;
use crate::log_evidence::{CleanupSettings, CompactionSettings, LogEvidence};
use crate::time::Elapsed;

fn when_active_closes(settings: &CleanupSettings) -> String {
    format!("segment.ms={} or segment.bytes={}", settings.segment_ms, settings.segment_bytes)
}

pub(super) fn why_retained(
    partition: Partition<'_>,
    log: &LogEvidence,
    settings: &CleanupSettings,
) -> String {
    let ages = log.ages.unwrap_or_default();
    let next_check = match settings.retention_check_interval_ms {
        0 => "the next check (log.retention.check.interval.ms)".to_owned(),
        ms => format!("the next check (log.retention.check.interval.ms={ms})"),
    };

    let by_time = match (settings.retention_ms, ages.first_ms) {
        (None, _) => format!("{partition} keeps records of any age (retention.ms=-1)."),
        (Some(limit), _) if ages.latest_ms > Some(limit) => {
            format!(
                "All records of {partition} are older than retention.ms={limit}, and should go at {next_check}."
            )
        }
        (Some(limit), Some(age_ms)) if age_ms > limit => format!(
            "The first record of {partition} is {} old, despite retention.ms={limit}. Its segment goes at {next_check} \
             after its newest record is that old. Each write renews the active segment, which closes only at {}.",
            Elapsed(age_ms.unsigned_abs()),
            when_active_closes(settings)
        ),
        (Some(limit), Some(age_ms)) => format!(
            "The first record of {partition} reaches retention.ms={limit} in {}.",
            Elapsed(limit.abs_diff(age_ms))
        ),
        (Some(limit), None) => {
            format!("{partition} has retention.ms={limit}, and the age of its first record is unknown.")
        }
    };
    let Some(limit) = settings.retention_bytes else { return by_time };

    let own_size =
        if log.bytes > 0 { format!(", and {partition} has {}", size(log.bytes)) } else { String::new() };
    format!(
        "retention.bytes={limit} counts for each partition{own_size}. A segment (segment.bytes={}) goes only if that much \
         remains without it. {by_time}",
        settings.segment_bytes
    )
}

pub(super) fn why_not_compacted(
    partition: Partition<'_>,
    settings: &CleanupSettings,
    compaction: &CompactionSettings,
) -> String {
    let mut text = format!(
        "The active segment of {partition} is never compacted, and closes only at {}. Closed segments wait for \
         min.cleanable.dirty.ratio={}",
        when_active_closes(settings),
        compaction.min_dirty_ratio
    );
    if compaction.min_lag_ms > 0 {
        text += &format!(" and min.compaction.lag.ms={}", compaction.min_lag_ms);
    }
    text += &format!(", and tombstones for delete.retention.ms={}.", compaction.delete_retention_ms);
    if compaction.max_lag_ms < i64::MAX {
        text += &format!(" max.compaction.lag.ms={} limits the wait.", compaction.max_lag_ms);
    }
    text
}
