//! `minikafka check`: turns the flags into a run, prints its progress and report, and chooses the exit code.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use minikafka_check::{DIRECTORY_VARIABLE, Options, Report, Scenario, ScenarioReport, Status, Template};
use minikafka_cluster::StopSignals;
use minikafka_command::{Failure, Kind, Outcome, Output, errln, print_line, printable};

use crate::args::{Check, Guarantee};

const BROKEN: u8 = 1;
const INCONCLUSIVE: u8 = 3;
const MAX_DEFAULT_JOBS: usize = Scenario::ALL.len();

/// Returns the exit code. A failure of the check itself never has the code of a broken guarantee.
pub(crate) fn run(args: &Check) -> Outcome<u8> {
    let options = options(args)?;
    options.validate().map_err(Failure::usage)?;
    let unwritable = |error| Failure::usage(format!("--junit: cannot write the file: {error}"));
    let junit = args.junit.as_deref().map(create_with_parents).transpose().map_err(unwritable)?;
    let report = match check(&options) {
        Ok(report) => report,
        Err(failure) if failure.kind() == Kind::Interrupted => return Err(failure),
        Err(failure) => {
            failure.report(args.output);
            return Ok(INCONCLUSIVE);
        }
    };
    let text = match args.output {
        Output::Json => serde_json::to_string(&report).expect("all keys are strings"),
        Output::Table => report.to_string().lines().map(printable).collect::<Vec<_>>().join("\n"),
    };
    let written =
        junit.map_or(Ok(()), |mut file| file.write_all(report.junit().as_bytes()).map_err(unwritable));
    if let Err(failure) = print_line(&text).and(written) {
        errln!("warning: {}", failure.message());
    }
    Ok(match report.verdict {
        Status::Held | Status::NotApplicable => 0,
        Status::Broken => BROKEN,
        Status::Inconclusive => INCONCLUSIVE,
    })
}

fn create_with_parents(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    File::create(path)
}

fn check(options: &Options) -> Outcome<Report> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    let (total, mut done) = (options.scenarios.len() + 1, 0);
    errln!(
        "checking {}: a baseline, then {} at a time",
        printable(&options.command.join(" ")),
        match options.jobs {
            1 => "1 scenario".to_owned(),
            jobs => format!("{jobs} scenarios"),
        }
    );
    let progress = |it: &ScenarioReport| {
        done += 1;
        errln!("[{done}/{total}] {}: {} ({:.0} s)", it.name, it.status, it.duration_ms as f64 / 1000.0);
    };
    runtime.block_on(async {
        let mut signals = StopSignals::install()?;
        tokio::select! {
            // Dropping the run kills its processes and removes its directories.
            report = Box::pin(minikafka_check::run(options, progress)) => Ok(report),
            () = signals.recv() => Err(Failure::of(Kind::Interrupted, "interrupted")),
        }
    })
}

fn options(args: &Check) -> Outcome<Options> {
    let is_selected = |it: &Scenario| match args.only.is_empty() {
        true => args.oauth || *it != Scenario::TokenExpired,
        false => args.only.contains(it),
    };
    let scenarios: Vec<_> = Scenario::ALL.into_iter().filter(is_selected).collect();
    let shares_state = args.results.iter().chain(&args.setup).any(|it| !it.contains(DIRECTORY_VARIABLE));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let default_jobs = if shares_state { 1 } else { MAX_DEFAULT_JOBS.min(2 * cores) };
    Ok(Options {
        program: std::env::current_exe().map_err(Failure::usage)?,
        command: args.command.clone(),
        input: args.input.clone(),
        outputs: args.outputs.clone(),
        dead_letters: args.dead_letter.clone(),
        other_topics: args.topic.clone(),
        partitions: args.partitions,
        results: args.results.clone(),
        setup: args.setup.clone(),
        template: Template {
            key: args.key.clone(),
            value: args.template.clone(),
            headers: args.header.clone(),
        },
        exactly_once: args.guarantee == Guarantee::ExactlyOnce,
        ordered: args.ordered,
        oauth: args.oauth,
        jobs: args.jobs.map_or(default_jobs, usize::from).min(scenarios.len()),
        scenarios,
        seed: args.seed.unwrap_or_else(|| rand::random::<u32>().into()),
        timeout: args.timeout,
        report_dir: args.report_dir.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directories_of_the_junit_file_are_created() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("reports/kafka/junit.xml");
        create_with_parents(&path).expect("the directories are missing");
        create_with_parents(&path).expect("the file exists");
        assert!(path.is_file());
        create_with_parents(&path.join("junit.xml")).expect_err("the parent is a file");
    }
}
