//! The standalone broker binary: `minikafka-broker --config FILE [-X key=value]...`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use minikafka_model::config::keys;
use minikafka_node::{
    LogFormat, environment, exit_on_panic, flush_log, init_telemetry, load_config, print_version_or_help,
    raise_malloc_thresholds, start_malloc_trimmer,
};

const USAGE: &str = "usage: minikafka-broker [--config FILE] [-X KEY=VALUE]...";

#[derive(Default)]
struct Arguments {
    config: Option<PathBuf>,
    set: Vec<(String, String)>,
}

fn arguments(mut args: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut found = Arguments::default();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--config" => found.config = Some(args.next().ok_or("--config requires a file")?.into()),
            "-X" => {
                let setting = args.next().ok_or("-X requires KEY=VALUE")?;
                let (key, value) = setting.split_once('=').ok_or(format!("'{setting}' is not KEY=VALUE"))?;
                found.set.push((key.to_owned(), value.to_owned()));
            }
            other => return Err(format!("unknown argument '{other}'")),
        }
    }
    Ok(found)
}

fn main() -> ExitCode {
    raise_malloc_thresholds();
    start_malloc_trimmer();
    exit_on_panic();
    if print_version_or_help("minikafka-broker", option_env!("MINIKAFKA_COMMIT"), USAGE) {
        return ExitCode::SUCCESS;
    }
    let arguments = match arguments(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(error) => {
            eprintln!("{error}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    let loaded = match load_config(arguments.config.as_deref(), environment(), &arguments.set) {
        Ok(loaded) => loaded,
        Err(problems) => {
            eprintln!("{problems}");
            return ExitCode::FAILURE;
        }
    };
    minikafka_node::protect_files(&loaded.resolved);
    let json = loaded.resolved.get(keys::MINIKAFKA_LOG_FORMAT) == Some("json");
    init_telemetry("info", if json { LogFormat::Json } else { LogFormat::Text });
    loaded.notes.iter().for_each(|note| tracing::warn!("{note}"));
    loaded.resolved.lines().iter().for_each(|line| tracing::info!("{line}"));
    let outcome =
        minikafka_broker::run(Arc::new(loaded.resolved)).inspect_err(|error| tracing::error!("{error}"));
    flush_log();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
