//! The standalone controller binary: `minikafka-controller --config FILE [-X key=value ...]`.

use std::path::PathBuf;
use std::process::ExitCode;

use minikafka_model::config::keys;
use minikafka_node::{
    LogFormat, environment, exit_on_panic, flush_log, init_telemetry, load_config, print_version_or_help,
    raise_malloc_thresholds, start_malloc_trimmer,
};

const USAGE: &str = "usage: minikafka-controller --config FILE [-X key=value ...]";

/// The exit code of a controller that cannot start or continue.
const EXIT_FAILURE: u8 = 1;
/// The exit code for invalid arguments, or a configuration that does not load.
const EXIT_USAGE: u8 = 2;

struct Arguments {
    config_file: PathBuf,
    /// The key and value of each `-X`.
    overrides: Vec<(String, String)>,
}

fn parse_arguments() -> Result<Arguments, String> {
    let mut arguments = std::env::args().skip(1);
    let mut file = None;
    let mut overrides = Vec::new();

    while let Some(argument) = arguments.next() {
        let value = arguments.next().ok_or_else(|| format!("{argument} needs a value\n{USAGE}"));
        match argument.as_str() {
            "--config" => file = Some(PathBuf::from(value?)),
            "-X" => {
                let value = value?;
                let (key, value) =
                    value.split_once('=').ok_or_else(|| format!("-X {value}: expected key=value"))?;
                overrides.push((key.to_owned(), value.to_owned()));
            }
            _ => return Err(format!("unknown argument {argument}\n{USAGE}")),
        }
    }
    Ok(Arguments { config_file: file.ok_or(USAGE)?, overrides })
}

/// Runs the controller until it stops. The error is the exit code and the message to print.
fn run() -> Result<(), (u8, String)> {
    let Arguments { config_file, overrides } = parse_arguments().map_err(|text| (EXIT_USAGE, text))?;
    let loaded = load_config(Some(&config_file), environment(), &overrides)
        .map_err(|error| (EXIT_USAGE, error.to_string()))?;
    minikafka_node::protect_files(&loaded.resolved);

    let format = match loaded.resolved.get(keys::MINIKAFKA_LOG_FORMAT) {
        Some("json") => LogFormat::Json,
        _ => LogFormat::Text,
    };
    init_telemetry("info", format);
    loaded.resolved.lines().iter().for_each(|line| tracing::info!("{line}"));
    loaded.notes.iter().for_each(|note| tracing::warn!("{note}"));

    minikafka_controller::run(loaded.resolved).map_err(|error| (EXIT_FAILURE, format!("{error:#}")))
}

fn main() -> ExitCode {
    raise_malloc_thresholds();
    start_malloc_trimmer();
    exit_on_panic();
    if print_version_or_help("minikafka-controller", option_env!("MINIKAFKA_COMMIT"), USAGE) {
        return ExitCode::SUCCESS;
    }

    let outcome = run();
    flush_log();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err((code, text)) => {
            eprintln!("error: {text}");
            ExitCode::from(code)
        }
    }
}
