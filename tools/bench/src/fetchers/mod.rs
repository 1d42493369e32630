//! `minikafka bench fetchers`: measures follower catch-up by threads, fetches in flight, round-trip time,
//! partitions and fetch size.
//!
//! A *cell* is one combination of these parameters, and a *curve* is the cells that differ only in their
//! threads. A *subject* is a cluster under test: minikafka's, and with `--kafka` also Kafka's.
//!
//! In a *catch-up*, a follower with empty replicas copies a topic from two leaders. After all curves, a last
//! measurement delays one leader, to show whether a slow leader holds back the other leader's partitions.
//!
//! With `--load`, `for_load.rs` runs the catch-ups instead.

mod advice;
mod cell;
mod for_load;
mod limit;
mod markdown;
mod page;
mod plan;
mod results;
mod share;
mod subject;
mod text;
mod threads;

use std::time::{Duration, Instant};

use minikafka_command::{Failure, Outcome, errln, print_line};

use crate::args::{FetchSize, Fetchers, System, ThreadSpread};
use crate::metrics::LatencyMs;
use crate::paired::{Summary, alternate};
use crate::{cluster, kafka, machine};
use cell::{CatchUp, Cell};
pub(crate) use page::page;
pub(crate) use results::Results;
use results::{CellResult, Figures, LeaderRates, Limit, Rates, SlowSource};
use subject::Subject;
use threads::{IdleLoad, wait_until_idle};

/// Without `--volume`, the first runs of a curve copy as much as they can in this time.
const FIRST_RUN_TIME: Duration = Duration::from_millis(1200);
/// While a curve's rates disagree, its runs are repeated with these multiples of [`FIRST_RUN_TIME`].
const RERUN_FACTORS: [u32; 2] = [2, 4];
/// The defaults of `--time-budget`.
const DEFAULT_BUDGET: Duration = Duration::from_secs(5 * 60);
const DEFAULT_BUDGET_WITH_KAFKA: Duration = Duration::from_secs(8 * 60);
/// One catch-up of a warm-up may take `--warmup` divided by this, or [`FIRST_RUN_TIME`] if that is longer.
const WARMUP_PARTS: u32 = 6;
/// The round-trip time and the duration of the slow-leader measurement.
const SLOW_RTT_MS: u64 = 100;
const SLOW_TIME: Duration = Duration::from_secs(2);

/// Measures every combination, prints the results and writes the HTML page.
pub(crate) fn fetchers(args: &Fetchers) -> Outcome {
    if let Some(bytes_per_s) = args.load {
        return for_load::run(args, bytes_per_s);
    }

    // A path that cannot be written fails now, and not after minutes of measuring.
    if let Some(path) = &args.html {
        let opened = std::fs::File::options().append(true).create(true).open(path);
        opened.map_err(|error| Failure::usage(format!("--html {}: {error}", path.display())))?;
    }

    let cells = plan::cells(args)?;
    let baseline = machine::CpuBaseline::begin();
    let (cells, slow_source) = cluster::run(Box::pin(measure(args, &cells)))?;
    let document = Results {
        schema: 1,
        bench: "fetchers".to_owned(),
        command: Some(machine::command_line()),
        machine: machine::describe(baseline),
        kafka_version: args.kafka.then(|| kafka::VERSION.to_owned()),
        volume_mb: args.topic_mb(),
        repeat: args.repeat,
        recommendations: advice::advise(&cells, System::Minikafka),
        kafka_recommendations: advice::advise(&cells, System::Kafka),
        cells,
        slow_source,
    };

    if args.json {
        print_line(&serde_json::to_string(&document).map_err(Failure::error)?)?;
    } else {
        print_line(&text::text(&document, args.verbose))?;
    }
    if let Some(path) = &args.html {
        std::fs::write(path, page(&document))
            .map_err(|error| Failure::error(format!("{}: {error}", path.display())))?;
        errln!("wrote {}", path.display());
    }
    Ok(())
}

/// Starts the clusters, and measures one curve after another and then the slow leader.
async fn measure(args: &Fetchers, cells: &[Cell]) -> Outcome<(Vec<CellResult>, SlowSource)> {
    let other_load = threads::load_at_start().await;
    if other_load >= limit::OTHER_LOAD_PERCENT {
        errln!(
            "warning: other programs use {other_load:.0} % of the machine, so there will be no advice where the CPU is the limit"
        );
    }

    let started = Instant::now();
    let default_budget = if args.kafka { DEFAULT_BUDGET_WITH_KAFKA } else { DEFAULT_BUDGET };
    let budget = args.time_budget.unwrap_or(default_budget);
    let mut subjects = start_subjects(args, &cells[0]).await?;

    let curves = Vec::from_iter(cells.chunk_by(Cell::differs_only_in_threads));
    let mut results = Vec::new();
    let mut time_measuring = Duration::ZERO;
    for (index, curve) in curves.iter().enumerate() {
        for subject in &mut subjects {
            let prepared = configure_and_warm_up(args, subject, &curve[0]).await;
            subject.explained(prepared).await?;
        }

        let warmup_time = later_warmup_time(args, &cells[results.len()..]);
        let time_left = budget.saturating_sub(started.elapsed() + warmup_time);
        // Add one for the final measurement with a slow leader, which is budgeted like a cell.
        let later_cells = (cells.len() - results.len() - curve.len() + 1) as u32;

        let curve_started = Instant::now();
        let measured = measure_curve(args, &subjects, curve, time_left, later_cells).await?;
        time_measuring += curve_started.elapsed();

        let medians = median_rates_text(&measured);
        results.extend(measured);
        let time_per_cell = time_measuring / results.len() as u32;
        let time_needed = text::roughly(time_per_cell * later_cells + warmup_time);
        let name = curve[0].curve_name();
        errln!("[{} of {}, {time_needed} left] {name}: {medians} MB/s", index + 1, curves.len());
    }

    // The slow leader is measured on minikafka only.
    subjects.truncate(1);
    let slow_source = measure_slow_leader(args, &mut subjects[0], cells[cells.len() - 1]).await;
    Ok((results, subjects[0].explained(slow_source).await?))
}

/// Starts minikafka's cluster and, with `--kafka`, Kafka's. They are returned in this order.
async fn start_subjects(args: &Fetchers, first_cell: &Cell) -> Outcome<Vec<Subject>> {
    let mut subjects = Vec::new();
    for system in std::iter::once(System::Minikafka).chain(args.kafka.then_some(System::Kafka)) {
        errln!("starting {}", system.to_text());
        subjects.push(Subject::start(system, args, first_cell).await?);
    }
    Ok(subjects)
}

/// Estimates the time that Kafka will need to restart and warm up, once for each change of setup in
/// `remaining_cells`. The first of those cells is already prepared.
fn later_warmup_time(args: &Fetchers, remaining_cells: &[Cell]) -> Duration {
    if !args.kafka {
        return Duration::ZERO;
    }

    let setup = |cell: &Cell| (cell.response_bytes, cell.partitions, cell.in_flight);
    // There is one change fewer than there are stretches of cells with the same setup.
    let setup_changes = remaining_cells.chunk_by(|a, b| setup(a) == setup(b)).count() as u32 - 1;
    // A restart of Kafka's follower takes about as long as its warm-up.
    let restart_and_warmup = args.warmup * 2;
    restart_and_warmup * setup_changes
}

/// Formats the cells' median rates in MB/s for a progress line, such as `210, 395, 610`.
fn median_rates_text(results: &[CellResult]) -> String {
    Vec::from_iter(results.iter().map(|cell| format!("{:.0}", cell.figures.mb_per_s.median))).join(", ")
}

/// Configures a cluster for a cell, and warms it up if the topic or the follower's process is new. Kafka
/// repeats catch-ups until `--warmup` has passed, and minikafka does one.
async fn configure_and_warm_up(args: &Fetchers, subject: &mut Subject, cell: &Cell) -> Outcome {
    let needs_warmup = subject.configure(cell, args.topic_mb()).await?;
    if !needs_warmup {
        return Ok(());
    }

    let started = Instant::now();
    let warmup = if subject.system == System::Kafka { args.warmup } else { Duration::ZERO };
    let run_time = FIRST_RUN_TIME.max(warmup / WARMUP_PARTS);
    loop {
        let rate = subject.catch_up([0, 0], Some(run_time)).await?.mb_per_s();
        errln!("warming up {}: {rate:.0} MB/s", subject.system.to_text());
        if started.elapsed() >= warmup {
            return Ok(());
        }
    }
}

/// Measures the catch-up rate and the write latency of each cell of a curve. If the rates disagree, the
/// catch-ups are repeated with two and then four times the time limit, unless they copied the complete topic.
async fn measure_curve(
    args: &Fetchers,
    subjects: &[Subject],
    curve: &[Cell],
    time_left: Duration,
    later_cells: u32,
) -> Outcome<Vec<CellResult>> {
    let runner = CurveRunner::new(args, subjects, curve);
    let load_before = IdleLoad::sample(&runner.pids).await.other_programs;
    let started = Instant::now();
    let time_limit = if args.volume.is_none() { Some(FIRST_RUN_TIME) } else { None };
    let mut runs = runner.catch_ups(time_limit).await?;
    let steady = runner.steady_latencies().await?;

    let first_attempt_time = started.elapsed();
    let time_for_later_cells = first_attempt_time / curve.len() as u32 * later_cells;
    // Measure again only if the `later_cells` still fit into the time budget afterwards.
    for factor in RERUN_FACTORS {
        let has_time = started.elapsed() + first_attempt_time * factor + time_for_later_cells < time_left;
        if has_time && runs.iter().any(|runs| needs_more_volume(runs)) {
            runs = runner.catch_ups(Some(FIRST_RUN_TIME * factor)).await?;
        }
    }

    // The load of other programs was sampled before the runs, and is sampled again now. Take the lower value,
    // because a single high one may come from cleaning up after the cluster's last run.
    let other_load_percent = load_before.min(IdleLoad::sample(&runner.pids).await.other_programs);

    let by_cell = curve.iter().zip(runs.chunks(subjects.len())).zip(steady.chunks(subjects.len()));
    Ok(by_cell.map(|((cell, runs), steady)| summarize(cell, runs, steady, other_load_percent)).collect())
}

/// Runs each cell of a curve on each subject. The runs alternate, so that drifting speed favours none.
struct CurveRunner<'a> {
    args: &'a Fetchers,
    /// Each cell with each subject, cell by cell. The results have the same order.
    turns: Vec<(&'a Cell, &'a Subject)>,
    /// The processes of all subjects.
    pids: Vec<u32>,
}

impl<'a> CurveRunner<'a> {
    fn new(args: &'a Fetchers, subjects: &'a [Subject], curve: &'a [Cell]) -> Self {
        let turns = Vec::from_iter(curve.iter().flat_map(|cell| subjects.iter().map(move |it| (cell, it))));
        let pids = Vec::from_iter(subjects.iter().flat_map(Subject::pids));
        CurveRunner { args, turns, pids }
    }

    /// Measures `--repeat` catch-ups of each cell on each subject. Without a time limit, each copies the
    /// complete topic.
    async fn catch_ups(&self, time_limit: Option<Duration>) -> Outcome<Vec<Vec<CatchUp>>> {
        let run = async |(cell, subject): &(&Cell, &Subject)| {
            self.begin_turn(cell, subject).await?;
            subject.explained(subject.catch_up([cell.rtt_ms; 2], time_limit).await).await
        };
        alternate(&self.turns, self.args.repeat.into(), run).await
    }

    /// Measures the write latency of each cell on each subject, while the follower is in sync.
    async fn steady_latencies(&self) -> Outcome<Vec<Vec<LatencyMs>>> {
        let run = async |(cell, subject): &(&Cell, &Subject)| {
            self.begin_turn(cell, subject).await?;
            subject.explained(subject.steady_latency().await).await
        };
        // The thread count hardly changes the latency, so repeat the runs only to compare fetches in flight.
        let repeat = if self.args.in_flight.len() > 1 { self.args.repeat.into() } else { 1 };
        alternate(&self.turns, repeat, run).await
    }

    /// Sets the cell's thread count on the subject. With `--kafka`, then waits until both clusters are idle.
    async fn begin_turn(&self, cell: &Cell, subject: &Subject) -> Outcome {
        subject.explained(subject.set_threads(cell.threads).await).await?;
        if self.args.kafka {
            wait_until_idle(&self.pids).await;
        }
        Ok(())
    }
}

fn rates(runs: &[CatchUp]) -> Vec<f64> {
    runs.iter().map(CatchUp::mb_per_s).collect()
}

/// Whether longer runs could help: the rates disagree, and some run did not copy the complete topic.
fn needs_more_volume(runs: &[CatchUp]) -> bool {
    !Summary::of(&rates(runs)).is_some_and(advice::agree) && runs.iter().any(|run| !run.is_complete)
}

/// Builds a cell's result. In `runs` and `steady`, index 0 is minikafka, and index 1 is Kafka if it ran.
fn summarize(
    cell: &Cell,
    runs: &[Vec<CatchUp>],
    steady: &[Vec<LatencyMs>],
    other_load_percent: f64,
) -> CellResult {
    let result = CellResult {
        threads: cell.threads.into(),
        in_flight: cell.in_flight.into(),
        rtt_ms: cell.rtt_ms,
        partitions: cell.partitions as u64,
        response_bytes: cell.response_bytes,
        partition_bytes: cell.partition_bytes,
        spread: cell.spread,
        figures: Figures::of(&runs[0], &steady[0]),
        kafka_steady_latency_ms: steady.get(1).map(|runs| LatencyMs::spread(runs)),
        threads_of: runs[0].last().map(|run| run.threads.clone()).unwrap_or_default(),
        runs: Rates {
            minikafka: rates(&runs[0]),
            kafka: runs.get(1).map(|runs| rates(runs)).unwrap_or_default(),
        },
        limit: Limit::default(),
        other_load_percent,
    };
    CellResult { limit: limit::explain(&result), ..result }
}

/// Measures the catch-up rate per leader with and without a delay on the first leader.
async fn measure_slow_leader(args: &Fetchers, subject: &mut Subject, last: Cell) -> Outcome<SlowSource> {
    let cell = Cell {
        threads: 2,
        in_flight: 1,
        response_bytes: FetchSize::Small.response_bytes(),
        spread: ThreadSpread::Even,
        ..last
    };
    subject.configure(&cell, args.topic_mb()).await?;
    let rates = async |delays| {
        let run = subject.catch_up(delays, Some(SLOW_TIME)).await?;
        Outcome::Ok(LeaderRates { first: run.mb_per_s_of(|it| it[0]), second: run.mb_per_s_of(|it| it[1]) })
    };
    Ok(SlowSource { rtt_ms: SLOW_RTT_MS, near: rates([0, 0]).await?, slow: rates([SLOW_RTT_MS, 0]).await? })
}
