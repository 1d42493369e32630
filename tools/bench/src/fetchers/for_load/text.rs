//! Words the answer for a load: the advice first, then the measurements and the assumptions.

use super::{Answer, MAX_THREADS, Row};
use crate::fetchers::cell::{IN_FLIGHT_KEY, RESPONSE_BYTES_KEY, THREADS_KEY, size, thread_count};
use crate::fetchers::share::Workload;
use crate::table::{Entry, Table};

pub(super) fn text(answer: &Answer) -> String {
    let Workload { mb_per_s, brokers, partitions, rtt_ms } = answer.workload;
    let Answer { replicas, usual_share: usual, share_after_outage: peak, .. } = answer;
    format!(
        "{advice}

{table}

Each pair of brokers copies {} MB/s of your {} MB/s, in {} of {partitions} partitions. A broker that has been away
leads nothing at first, and copies {} MB/s in {} partitions from each leader. Headroom counts from that.

This assumes:
- {brokers} brokers and {replicas} replicas, with leaders and load spread evenly.
- {rtt_ms} ms between any two brokers, no limit of bandwidth, and responses of up to {}.
- A backlog in the page cache. This machine's CPU and disk stand in for yours: its follower copies {:.0} MB/s at most.",
        rate(usual.mb_per_s),
        rate(mb_per_s),
        usual.partitions,
        rate(peak.mb_per_s),
        peak.partitions,
        size(answer.response_bytes),
        answer.ceiling_mb_per_s,
        advice = advice(answer),
        table = table(&answer.rows).text(),
    )
}

fn advice(answer: &Answer) -> String {
    if let Some(row) = answer.rows.iter().find(|row| row.carries_load) {
        return format!(
            "Use {THREADS_KEY}={}: it can copy {:.1} times your load. After five minutes away, a follower catches up in {}.",
            row.threads,
            row.headroom,
            catch_up(row)
        );
    }

    let most = answer.rows.last().expect("one count is always measured");
    let remedy = if most.is_at_ceiling {
        "This machine's CPU or disk is the limit: add brokers, or measure on a machine like yours.".to_owned()
    } else if u64::from(most.threads) >= answer.share_after_outage.partitions {
        format!(
            "A partition has only one thread: add partitions, or raise {IN_FLIGHT_KEY} (try --in-flight 8)."
        )
    } else if most.threads >= MAX_THREADS {
        format!("Raise {RESPONSE_BYTES_KEY} or {IN_FLIGHT_KEY} (try --in-flight 8).")
    } else {
        "Leave out --threads to try more.".to_owned()
    };
    format!(
        "No thread count that was measured carries your load with a margin: with {}, a follower copies {:.2} times as much.\n{remedy}",
        thread_count(most.threads.into()),
        most.headroom
    )
}

fn table(rows: &[Row]) -> Table {
    let entries = |row: &Row| {
        let limit = if row.is_at_ceiling { "this machine" } else { "round trip" };
        let cells = [
            row.threads.to_string(),
            format!("{:.*}", usize::from(row.mb_per_s.median < 100.0), row.mb_per_s),
            format!("{:.1}", row.headroom),
            catch_up(row),
            limit.to_owned(),
        ];
        cells.map(Entry::Text).into()
    };
    let header = vec!["threads", "MB/s from a leader", "headroom", "catch-up", "limit"];
    Table { header, rows: rows.iter().map(entries).collect() }
}

fn catch_up(row: &Row) -> String {
    match row.catch_up_s {
        None => "never".to_owned(),
        Some(seconds @ ..120.0) => format!("{:.0} s", seconds.max(1.0)),
        Some(seconds) => format!("{:.0} min", seconds / 60.0),
    }
}

/// Rounds MB/s to one decimal, or to three below 1.
fn rate(mb_per_s: f64) -> f64 {
    let scale = if mb_per_s < 1.0 { 1000.0 } else { 10.0 };
    (mb_per_s * scale).round() / scale
}
