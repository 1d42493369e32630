//! The standalone controller binary: `minikafka-controller --config FILE [-X key=value ...]`.

use std::path::PathBuf;
use std::process::ExitCode;

use minikafka_model::config::keys;
use minikafka_node::{
    LogFormat, environment, exit_on_panic, flush_log, init_telemetry, load_config, print_version_or_help,
    raise_malloc_thresholds,
};

const USAGE: &str = "usage: minikafka-controller --config FILE [-X key=value ...]";

fn arguments() -> Result<(PathBuf, Vec<(String, String)>), String> {
    let mut arguments = std::env::args().skip(1);
    let (mut file, mut set) = (None, Vec::new());
    while let Some(argument) = arguments.next() {
        let value = arguments.next().ok_or_else(|| format!("{argument} needs a value\n{USAGE}"));
        match argument.as_str() {
            "--config" => file = Some(PathBuf::from(value?)),
            "-X" => {
                let value = value?;
                let (key, value) =
                    value.split_once('=').ok_or_else(|| format!("-X {value}: expected key=value"))?;
                set.push((key.to_owned(), value.to_owned()));
            }
            _ => return Err(format!("unknown argument {argument}\n{USAGE}")),
        }
    }
    Ok((file.ok_or(USAGE)?, set))
}

fn run() -> Result<(), (u8, String)> {
    let (file, set) = arguments().map_err(|text| (2, text))?;
    let loaded = load_config(Some(&file), environment(), &set).map_err(|e| (2, e.to_string()))?;
    minikafka_node::protect_files(&loaded.resolved);
    let format = match loaded.resolved.get(keys::MINIKAFKA_LOG_FORMAT) {
        Some("json") => LogFormat::Json,
        _ => LogFormat::Text,
    };
    init_telemetry("info", format);
    loaded.resolved.lines().iter().for_each(|line| tracing::info!("{line}"));
    loaded.notes.iter().for_each(|note| tracing::warn!("{note}"));
    minikafka_controller::run(loaded.resolved).map_err(|error| (1, format!("{error:#}")))
}

fn main() -> ExitCode {
    raise_malloc_thresholds();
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
