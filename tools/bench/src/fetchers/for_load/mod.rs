//! `bench fetchers --load`: finds the fewest threads that carry one pair of brokers' share of a load.
//!
//! Each of the benchmark's two leaders has that pair's partitions, and the rate of a pair is half of a catch-up's.
//! A real follower copies from all its leaders at once, so a pair gets at most its part of the *ceiling*: the
//! rate at which this machine copies without a delay.

mod text;

use std::time::Duration;

use minikafka_command::{Failure, Kind, Outcome, errln, print_line};
use serde::Serialize;

use super::cell::{CatchUp, Cell, thread_count};
use super::limit::{FULL_PERCENT, OTHER_LOAD_PERCENT};
use super::share::{Share, Workload};
use super::subject::Subject;
use super::threads::{IdleLoad, load_at_start};
use super::{FIRST_RUN_TIME, configure_and_warm_up, plan};
use crate::args::{Fetchers, System};
use crate::cluster;
use crate::machine::{self, CpuBaseline, Machine};
use crate::paired::Summary;

/// A thread count carries the load if its slowest run copies this many times the share. Runs differ by 15 %.
const MIN_HEADROOM: f64 = 1.15;
const MAX_THREADS: u16 = 64;
/// With this many partitions for each leader, even [`MAX_THREADS`] get full responses. More only take longer.
const MAX_PARTITIONS: u64 = 640;
/// A catch-up lasts for at least this many round trips.
const MIN_ROUND_TRIPS: u32 = 15;
/// The benchmark does not start if other programs use this share of the machine.
const BUSY_PERCENT: f64 = 40.0;

/// The JSON output.
#[derive(Serialize)]
struct Answer {
    schema: u8,
    bench: &'static str,
    command: String,
    machine: Machine,
    workload: Workload,
    replicas: u64,
    response_bytes: u64,
    usual_share: Share,
    share_after_outage: Share,
    /// The fewest threads that carry the load. `None` if no measured count does.
    threads: Option<u16>,
    /// The rate of a follower without a delay, from all its leaders together.
    ceiling_mb_per_s: f64,
    /// By thread count.
    rows: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    threads: u16,
    /// What a follower copies from one leader.
    mb_per_s: Summary,
    /// The median rate divided by the share after an outage.
    headroom: f64,
    /// After five minutes away. `None` if the follower never catches up.
    catch_up_s: Option<f64>,
    carries_load: bool,
    /// Whether this machine's CPU or disk, and not the round trip, limits the rate.
    is_at_ceiling: bool,
}

pub(super) fn run(args: &Fetchers, bytes_per_s: u64) -> Outcome {
    let (cell, chosen_threads) = plan::cell_for_load(args)?;
    let workload = Workload {
        mb_per_s: bytes_per_s as f64 / 1e6,
        brokers: args.brokers.into(),
        partitions: cell.partitions as u64,
        rtt_ms: cell.rtt_ms,
    };
    let baseline = CpuBaseline::begin();
    let (ceiling_mb_per_s, rows) = cluster::run(Box::pin(measure(args, workload, cell, &chosen_threads)))?;

    let answer = Answer {
        schema: 1,
        bench: "fetchers-load",
        command: machine::command_line(),
        machine: machine::describe(baseline),
        workload,
        replicas: workload.replicas(),
        response_bytes: cell.response_bytes,
        usual_share: workload.usual_share(),
        share_after_outage: workload.share_after_outage(),
        threads: rows.iter().find(|row| row.carries_load).map(|row| row.threads),
        ceiling_mb_per_s,
        rows,
    };
    print_line(&if args.json {
        serde_json::to_string(&answer).map_err(Failure::error)?
    } else {
        text::text(&answer)
    })
}

/// Returns the ceiling, and a row for each measured thread count in ascending order.
async fn measure(
    args: &Fetchers,
    workload: Workload,
    cell: Cell,
    chosen: &[u16],
) -> Outcome<(f64, Vec<Row>)> {
    let other_load = load_at_start().await;
    if other_load >= BUSY_PERCENT {
        return Err(too_busy(other_load));
    }

    let share = workload.share_after_outage();
    let cell = Cell { partitions: 2 * share.partitions.min(MAX_PARTITIONS) as i32, ..cell };
    errln!("starting minikafka");
    let mut subject = Subject::start(System::Minikafka, args, &cell).await?;
    let prepared = configure_and_warm_up(args, &mut subject, &cell).await;
    subject.explained(prepared).await?;

    // With a thread for each core, nothing but the machine limits the rate.
    let cores = std::thread::available_parallelism().map_or(2, usize::from).clamp(2, MAX_THREADS.into());
    let undelayed = catch_ups(args, &subject, cores as u16, 0).await?;
    let ceiling = Summary::by(&undelayed, CatchUp::mb_per_s).median;
    let pair_ceiling = ceiling / workload.leaders() as f64;

    let mut rows = Vec::<Row>::new();
    let mut chosen = chosen.iter().copied();
    let is_search = chosen.len() == 0;
    while let Some(threads) = if is_search { next_threads(&rows, share) } else { chosen.next() } {
        let runs = catch_ups(args, &subject, threads, cell.rtt_ms).await?;
        let row = Row::of(threads, &runs, share, pair_ceiling);
        errln!("{}: {:.1} MB/s from each leader", thread_count(threads.into()), row.mb_per_s.median);
        rows.push(row);
        rows.sort_by_key(|row| row.threads);
    }

    // A smaller load of other programs matters only if the answer depends on this machine's limit.
    let other_load = other_load.max(IdleLoad::sample(&subject.pids()).await.other_programs);
    let decisive = rows.iter().find(|row| row.carries_load).or(rows.last());
    if other_load >= OTHER_LOAD_PERCENT && decisive.is_some_and(|row| row.is_at_ceiling) {
        return Err(too_busy(other_load));
    }
    Ok((ceiling, rows))
}

fn too_busy(percent: f64) -> Failure {
    Failure::of(
        Kind::Refused,
        format!("other programs use {percent:.0} % of this machine's CPU, which would distort the advice"),
    )
    .hint("stop them, or measure on an idle machine")
}

async fn catch_ups(args: &Fetchers, subject: &Subject, threads: u16, rtt_ms: u64) -> Outcome<Vec<CatchUp>> {
    let time_limit = FIRST_RUN_TIME.max(Duration::from_millis(rtt_ms) * MIN_ROUND_TRIPS);
    subject.explained(subject.set_threads(threads).await).await?;
    let mut runs = Vec::new();
    for _ in 0..args.repeat {
        runs.push(subject.explained(subject.catch_up([rtt_ms; 2], Some(time_limit)).await).await?);
    }
    Ok(runs)
}

impl Row {
    fn of(threads: u16, runs: &[CatchUp], share: Share, pair_ceiling: f64) -> Row {
        let mb_per_s = Summary::by(runs, |run| pair_ceiling.min(run.mb_per_s() / 2.0));
        let is_cpu_full = Summary::by(runs, |run| run.cpu_percent).median >= FULL_PERCENT;
        Row {
            threads,
            mb_per_s,
            headroom: mb_per_s.median / share.mb_per_s,
            catch_up_s: share.catch_up_seconds(mb_per_s.median),
            carries_load: mb_per_s.min >= MIN_HEADROOM * share.mb_per_s,
            is_at_ceiling: is_cpu_full || mb_per_s.median >= pair_ceiling,
        }
    }
}

/// The next thread count to measure. It doubles until a count carries the load, and then bisects down to the
/// fewest. It ends early where more threads cannot help.
fn next_threads(rows: &[Row], share: Share) -> Option<u16> {
    let Some(last) = rows.last() else { return Some(1) };
    if let Some(enough) = rows.iter().find(|row| row.carries_load) {
        let too_few = rows.iter().rfind(|row| row.threads < enough.threads)?.threads;
        return (too_few + 1 < enough.threads).then(|| too_few.midpoint(enough.threads));
    }

    // A partition belongs to one thread.
    let useful = share.partitions.min(MAX_THREADS.into()) as u16;
    (last.threads < useful && !last.is_at_ceiling).then(|| useful.min(2 * last.threads))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The counts that are measured if `needed` threads carry the load, and `full` reach the ceiling.
    fn search(partitions: u64, needed: u16, full: u16) -> Vec<u16> {
        let mut rows = Vec::<Row>::new();
        while let Some(threads) = next_threads(&rows, Share { partitions, mb_per_s: 1.0 }) {
            let (carries_load, is_at_ceiling) = (threads >= needed, threads >= full);
            rows.push(Row {
                threads,
                mb_per_s: Summary::default(),
                headroom: 0.0,
                catch_up_s: None,
                carries_load,
                is_at_ceiling,
            });
            rows.sort_by_key(|row| row.threads);
        }
        rows.iter().map(|row| row.threads).collect()
    }

    #[test]
    fn the_search_finds_the_fewest_threads_and_stops_where_more_cannot_help() {
        assert_eq!(search(60, 1, 99), [1]);
        assert_eq!(search(60, 5, 99), [1, 2, 4, 5, 6, 8]);
        assert_eq!(search(3, 99, 99), [1, 2, 3]);
        assert_eq!(search(60, 99, 4), [1, 2, 4]);
        assert_eq!(search(600, 99, 99).last(), Some(&MAX_THREADS));
    }
}
