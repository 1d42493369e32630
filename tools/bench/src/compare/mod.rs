//! `minikafka bench compare`: runs the same workloads alternately on minikafka and on Apache Kafka. The
//! cluster of each system is a *subject* of the measurement.

pub(crate) mod costs;
mod java;
mod reads;
mod results;
mod storage;
mod subject;
mod tls;
mod workload;

use std::time::{Duration, Instant};

use minikafka_command::{Failure, Outcome, errln, print_line};
use minikafka_node::platform;

use crate::args::{Compare, System};
use crate::metrics::{Figure, Metrics, Spread};
use crate::{cluster, kafka, machine, paired, table};
pub(crate) use results::Results;
use storage::Storage;
use subject::Subject;
use workload::{DEFAULT, Mode, SINGLE, SMALL_BATCHES, TOP_RATE, WORKLOADS, Workload};

/// A run at half rate lasts this many times `--duration`, so that its p99 covers rare stalls.
const HALF_RATE_FACTOR: u32 = 4;
/// The approximate length of one round of [`warm_up`].
const WARMUP_ROUND_SECONDS: u64 = 15;
/// Kafka first runs each workload unmeasured for `--warmup` divided by this, except with the Java client.
const WORKLOAD_WARMUP_DIVISOR: u32 = 25;

/// Checks the flags, runs the comparison and prints the results.
pub(crate) fn compare(args: &Compare) -> Outcome {
    if let Some(directory) = args.data_dir.as_deref() {
        Storage::select(directory)?;
    }
    if !args.costs.is_empty() {
        return costs::costs(args);
    }

    let workloads = select(args)?;
    let needs_disk = workloads.iter().any(|workload| workload.mode == Mode::ColdRead);
    if needs_disk && platform::is_tmpfs(&tempfile::env::temp_dir()) {
        return Err(Failure::usage("cold-read needs a disk, and the data would be on tmpfs; set --data-dir"));
    }
    // A path that cannot be written fails now, and not after minutes of measuring.
    if let Some(path) = &args.save {
        let opened = std::fs::File::options().append(true).create(true).open(path);
        opened.map_err(|error| Failure::usage(format!("--save {}: {error}", path.display())))?;
    }

    let results = cluster::run(Box::pin(measure(args, &workloads)))?;
    print_line(&if args.json {
        serde_json::to_string(&results).map_err(Failure::error)?
    } else {
        results.text()
    })
}

/// Returns the workloads that `--only` or `--workloads` names, or else the default ones.
fn select(args: &Compare) -> Outcome<Vec<Workload>> {
    let unknown = |text: &str| {
        let known: Vec<String> = WORKLOADS.iter().map(|it| format!("\n  {:14}{}", it.id, it.name)).collect();
        Failure::usage(format!("no workload matches `{text}`; the workloads are:{}", known.concat()))
    };
    let find = |id: &str| WORKLOADS.iter().find(|it| it.id == id).copied().ok_or_else(|| unknown(id));
    if let Some(text) = &args.only {
        let found: Vec<Workload> = WORKLOADS.iter().filter(|it| it.name.contains(text)).copied().collect();
        return if found.is_empty() { Err(unknown(text)) } else { Ok(found) };
    }
    if args.workloads.is_empty() {
        let has_java = args.systems.contains(&System::Kafka);
        return DEFAULT.into_iter().filter(|id| has_java || !id.starts_with("java")).map(find).collect();
    }
    args.workloads.iter().map(|id| find(id)).collect()
}

/// Starts and warms up a cluster of each system, and then measures one workload after another.
async fn measure(args: &Compare, workloads: &[Workload]) -> Outcome<Results> {
    let baseline = machine::CpuBaseline::begin();
    let started = Instant::now();
    let mut results = Results {
        schema: 1,
        bench: if args.tls { "compare-tls" } else { "compare" }.to_owned(),
        command: Some(machine::command_line()),
        repeat: args.repeat,
        seconds: args.duration.as_secs_f64(),
        segment_mib: Some(args.segment_mib),
        producers: Some(args.producers),
        warmup_seconds: Some(args.warmup.as_secs_f64()),
        storage: Some(Storage::measure(args.segment_mib, args.duration / 3)?),
        kafka_version: kafka::VERSION.to_owned(),
        ..Results::default()
    };

    let mut subjects = Vec::new();
    // minikafka starts first, because a new JVM stays busy and would slow down the next start.
    for system in [System::Minikafka, System::Kafka].into_iter().filter(|it| args.systems.contains(it)) {
        errln!("starting {}", system.to_text());
        let subject = Subject::start(system, args).await?;
        results.system(system).start = subject.startup;
        let warmup = if system == System::Kafka { args.warmup } else { args.duration / 5 };
        warm_up(&subject, warmup).await?;
        subjects.push(subject);
    }
    subjects.sort_by_key(|subject| args.systems.iter().position(|system| *system == subject.system));

    // A workload that fails does not stop the others. The first failure is returned at the end.
    let mut outcome = Ok(());
    for (index, workload) in workloads.iter().enumerate() {
        let elapsed = started.elapsed().as_secs();
        errln!("[{elapsed} s] {} of {}: {}", index + 1, workloads.len(), workload.name);
        if let Err(failure) = measure_workload(args, &subjects, *workload, &mut results).await {
            errln!("  {failure}");
            if outcome.is_ok() {
                outcome = Err(failure);
            }
        }

        results.machine = machine::describe(baseline);
        if let Some(path) = &args.save {
            let text = serde_json::to_string(&results).map_err(Failure::error)?;
            std::fs::write(path, text)
                .map_err(|error| Failure::error(format!("{}: {error}", path.display())))?;
        }
    }
    outcome.map(|()| results)
}

/// Warms up a cluster for about `time`. Full load alternates with single records, which leave CPU time to the
/// JIT compiler.
async fn warm_up(subject: &Subject, time: Duration) -> Outcome {
    let rounds = (time.as_secs() / WARMUP_ROUND_SECONDS).max(1) as u32;
    for _ in 0..rounds {
        subject.run(&SINGLE, time / rounds / 3).await?;
        errln!("  warming up: {}", subject.run(&SMALL_BATCHES, time / rounds * 2 / 3).await?);
    }
    Ok(())
}

/// Runs one workload on all subjects in turn, and adds the runs to `results`.
async fn measure_workload(
    args: &Compare,
    subjects: &[Subject],
    mut workload: Workload,
    results: &mut Results,
) -> Outcome {
    let mut time = args.duration;
    // Both systems get the same fixed rate: half of Kafka's top rate, or of minikafka's if it runs alone.
    if workload.mode == Mode::HalfRate {
        let reference = subjects.iter().find(|it| it.system == System::Kafka).unwrap_or(&subjects[0]);
        let top = match results.summary(reference.system, TOP_RATE.name, Figure::RecordRate) {
            Some(rate) => rate.median,
            None => reference.run(&TOP_RATE, time).await?.records_per_s,
        };
        workload.mode = Mode::Paced((top / 2.0).max(1.0));
        time *= HALF_RATE_FACTOR;
    }

    for subject in subjects {
        subject.set_up(&workload).await?;
        if subject.system == System::Kafka && workload.mode != Mode::JavaProducer {
            subject.run(&workload, args.warmup / WORKLOAD_WARMUP_DIVISOR).await?;
        }
    }

    let run = async |subject: &Subject| {
        let metrics: Metrics = subject.run(&workload, time).await?;
        errln!("  {:>12}: {metrics}", subject.system.to_text());
        Ok(metrics)
    };
    let runs_by_subject = paired::alternate(subjects, args.repeat.into(), run).await?;

    for (subject, runs) in subjects.iter().zip(runs_by_subject) {
        let system = results.system(subject.system);
        system.rows.insert(workload.name.to_owned(), Spread::of(&runs));
        system.runs.insert(workload.name.to_owned(), runs);
        subject.tear_down(&workload).await?;
    }

    for row in results.rows(workload.name) {
        errln!("  => {}", table::texts(&row.cells()).join(" | "));
    }
    Ok(())
}
