//! The `minikafka` command: `up` runs a cluster, `broker`, `controller` and `node` run one role of it, the rest asks a cluster over
//! the Kafka protocol. Data goes to standard output, talk to standard error; exit codes are those of [`failure::Kind`].

mod args;
mod bench;
mod chaos;
mod combined;
mod commands;
mod container;
mod failure;
mod kafka_tools;
mod role;
mod up;

use std::process::ExitCode;

use clap::Parser;

use crate::args::{Arguments, Cluster, Command, Log};
use crate::failure::Outcome;

fn main() -> ExitCode {
    minikafka_node::raise_malloc_thresholds();
    if let Some(code) = kafka_tools::run(std::env::args_os().map(|word| word.to_string_lossy().into_owned()))
    {
        return code;
    }
    let arguments = Arguments::parse();
    let output = arguments.command.output();
    // A container ends as its node ended.
    if let Command::Container(asked) = &arguments.command {
        return container::run(asked).map_or_else(|failure| failure.report(output), ExitCode::from);
    }
    match run(&arguments.command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(output),
    }
}

fn run(command: &Command) -> Outcome {
    match command {
        Command::Up(asked) => up::run(asked),
        Command::Broker(asked) => role::broker(asked),
        Command::Controller(asked) => role::controller(asked),
        Command::Node(asked) => role::node(asked),
        Command::Container(asked) => container::run(asked).map(drop),
        Command::Health(asked) => commands::health(asked),
        Command::Explain(asked) => commands::explain(asked),
        Command::Topic(asked) => commands::topic(asked),
        Command::Leader(asked) => commands::leader(asked),
        Command::Configs(asked) => commands::configs(asked),
        Command::Quorum(asked) => commands::quorum(asked),
        Command::Offsets(asked) => commands::offsets(asked),
        Command::LogDirs(asked) => commands::log_dirs(asked),
        Command::Features(asked) => commands::features(asked),
        Command::Produce(asked) => commands::produce(asked),
        Command::Consume(asked) => commands::consume(asked),
        Command::Cluster(Cluster::Info(asked)) => commands::info(asked),
        Command::ApiVersions(asked) => commands::api_versions(asked),
        Command::Log(Log::Dump(asked)) => commands::log_dump(asked),
        Command::Chaos(asked) => chaos::run(asked),
        Command::Bench(asked) => bench::run(asked),
    }
}
