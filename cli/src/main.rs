//! The `minikafka` command: parses arguments and runs a cluster, a node, a client command or a tool.
//!
//! Data goes to standard output and diagnostics to standard error. [`minikafka_command::Kind`] lists the exit
//! codes.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod args;
mod chaos;
mod check;
mod combined;
mod commands;
mod container;
mod help;
mod http_address;
mod lab;
mod near_names;
mod permissions;
mod rebalance;
mod role;
mod run;
mod shell;
mod suggestions;
mod table;
mod ui;
mod ui_process;
mod up;
mod wait;

use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches};
use minikafka_command::{Outcome, Output};
use minikafka_model::config::HIDDEN;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::args::{Arguments, Cluster, Command, Log};

const PANIC_EXIT_CODE: i32 = 101;

fn main() -> ExitCode {
    minikafka_node::raise_malloc_thresholds();
    exit_on_panic();
    commands::complete_if_asked();

    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    if let Some(code) = minikafka_kafka_tools::run(words.iter().cloned()) {
        return code;
    }
    let arguments = match parse_arguments(&words) {
        Ok(arguments) => arguments,
        Err(failure) => return failure.report(Output::Table),
    };
    let output = arguments.command.output();
    if !matches!(arguments.command, Command::Broker(_) | Command::Controller(_) | Command::Node(_)) {
        // A node configures its own logging. Other commands log only warnings about the client configuration.
        log_config_warnings();
    }

    // These commands choose their own exit codes. For example, a container returns its node's exit code.
    if let Command::Container(args) = &arguments.command {
        return container::run(args).map_or_else(|failure| failure.report(output), ExitCode::from);
    }
    if let Command::Run(args) = &arguments.command {
        return ExitCode::from(run::run(args));
    }
    if let Command::Check(args) = &arguments.command {
        return check::run(args).map_or_else(|failure| failure.report(output), ExitCode::from);
    }
    if let Command::Up(args) = &arguments.command
        && !args.background
    {
        // Errors are ignored here, because `up` itself reports them.
        if let Ok(shape) = up::resolved_shape(args)
            && let Ok(settings) = up::Settings::of(args, shape)
        {
            commands::warn_for_cluster(settings.given(), shape);
        }
        if args.detach {
            return up::detach().map_or_else(|failure| failure.report(output), ExitCode::from);
        }
    }

    let needed = || permissions::needed_by(&arguments.command);
    let outcome = run(&arguments.command);
    minikafka_node::flush_log();
    match outcome.map_err(|failure| failure.needing(&needed())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => match arguments.command.connection() {
            Some(connection) => connection.explain(near_names::add_hint(failure, connection)).report(output),
            None => failure.report(output),
        },
    }
}

/// Parses the command line, or exits the process after help or a usage error. `words` are the arguments as
/// typed, from which suggestions are made.
fn parse_arguments(words: &[String]) -> Outcome<Arguments> {
    let with_settings = check::with_settings(std::env::args_os().collect())?;
    let matches =
        help::grouped(Arguments::command()).try_get_matches_from(with_settings).unwrap_or_else(|error| {
            suggestions::improve(hide_setting(error), words.get(1..).unwrap_or_default()).exit()
        });
    Ok(Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
}

/// Makes a panic in any thread exit with Rust's usual code. A release build would otherwise end with SIGABRT.
/// The web UI of `up` has its own process, so a panic there does not end the cluster.
fn exit_on_panic() {
    let print_message = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        print_message(info);
        std::process::exit(PANIC_EXIT_CODE);
    }));
}

/// Removes a malformed KEY=VALUE setting from an error, because it may hold a secret.
fn hide_setting(mut error: clap::Error) -> clap::Error {
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    if error.kind() == ErrorKind::ValueValidation && flag.contains("<KEY=VALUE>") {
        error.insert(ContextKind::InvalidValue, ContextValue::String(HIDDEN.to_owned()));
    }
    error
}

/// Sends the client's warnings about its configuration to standard error, and drops all other log events.
fn log_config_warnings() {
    let stderr = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .without_time()
        .with_target(false)
        .with_ansi(false);
    let filter = Targets::new().with_target("minikafka_client::config", tracing::Level::WARN);
    tracing_subscriber::registry().with(stderr).with(filter).init();
}

/// Runs a subcommand.
fn run(command: &Command) -> Outcome {
    match command {
        Command::Run(_) => unreachable!("`main` returns the exit code of its command"),
        Command::Up(args) => up::run(args),
        Command::Down(args) => up::down(args),
        Command::Lab(args) => lab::run(args),
        Command::Check(args) => check::run(args).map(drop),
        Command::Wait(args) => wait::run(args),
        Command::Events(args) => commands::events(args),
        Command::Clients(args) => commands::clients(args),
        Command::Ui(args) => args.supervisor.map_or_else(|| ui::run(args), ui_process::run),
        Command::Broker(args) => role::broker(args),
        Command::Controller(args) => role::controller(args),
        Command::Node(args) => role::node(args),
        Command::Container(args) => container::run(args).map(drop),
        Command::Health(args) => commands::health(args),
        Command::Explain(args) => commands::explain(args),
        Command::Topic(args) => commands::topic(args),
        Command::Leader(args) => commands::leader(args),
        Command::Partition(args) => commands::partition(args),
        Command::Configs(args) => commands::configs(args),
        Command::Quorum(args) => commands::quorum(args),
        Command::Offsets(args) => commands::offsets(args),
        Command::LogDirs(args) => commands::log_dirs(args),
        Command::Features(args) => commands::features(args),
        Command::Produce(args) => commands::produce(args),
        Command::Consume(args) => {
            commands::consume(args).map_err(|failure| failure.about_read(args.topic.name(), &args.partition))
        }
        Command::Group(args) => commands::group(args),
        Command::Cluster(Cluster::Info(args)) => commands::info(args),
        Command::Cluster(Cluster::Fetchers(args)) => commands::fetchers(args),
        Command::Cluster(Cluster::Balance(args)) => rebalance::balance(args),
        Command::Cluster(Cluster::Drain(args)) => rebalance::drain(args),
        Command::Cluster(Cluster::Remove(args)) => rebalance::remove(args),
        Command::ApiVersions(args) => commands::api_versions(args),
        Command::Log(Log::Dump(args)) => commands::log_dump(args),
        Command::Completions { shell } => commands::completions(*shell),
        Command::Chaos(args) => chaos::run(args),
        Command::Bench(args) => minikafka_bench::run(args),
    }
}
