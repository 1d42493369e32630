//! What every node's process does before its broker or controller starts, and after it has failed.
//!
//! `minikafka-broker`, `minikafka-controller` and `minikafka broker|controller|node` all call [`run_node`],
//! so they load the same settings, handle the same signals and log the same lines.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use minikafka_model::config::{Resolved, Roles, keys, quorum_risk, setting_risk};

use crate::load_config::{
    ConfigProblems, LoadedConfig, environment, load_config, load_config_texts, read_config_file,
};
use crate::log_output::{flush_log, rotate_log};
use crate::panics::exit_on_panic;
use crate::platform::{end_with_parent, start_malloc_trimmer};
use crate::security::protect_files;
use crate::shutdown::Shutdown;
use crate::telemetry::{LogFormat, init_telemetry};
use crate::version::IS_UNOPTIMISED;

/// A container's entry point passes its node one configuration text: the file that the user has mounted, then
/// this line, then the settings that the entry point has derived from defaults and the environment.
pub const DERIVED_HEADING: &str = "# The image's defaults, completed from the environment.\n";

/// The command line of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeArguments {
    /// `--config`. Without it, the environment and `-X` must have all settings.
    pub config: Option<PathBuf>,
    /// The key and value of each `-X`.
    pub overrides: Vec<(String, String)>,
    /// `--supervisor`: the id of the parent process. The node shuts down when that process exits.
    pub supervisor: Option<u32>,
    /// `--mounted`: passed only by a container's entry point. The value is the name of the mounted
    /// configuration file, for error messages, or empty if there is none.
    pub mounted: Option<String>,
    /// `--rotated-log`: passed only by `up`. The file behind standard output, which the node rotates.
    pub rotated_log: Option<PathBuf>,
}

/// What to do if `process.roles` names other roles than the program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnWrongRole {
    Refuse,
    /// Run the program's role anyway. This lets a broker and a controller share the file of a combined node.
    Warn,
}

/// Why a node cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The process could not be tied to its supervisor, which has usually exited.
    #[error(transparent)]
    Supervisor(io::Error),
    /// The process has no thread or file descriptor for its signal handlers.
    #[error("cannot set up signal handling: {0}")]
    Signals(io::Error),
    /// The configuration is invalid. The problems after the first are indented to line up behind `error: `.
    #[error("{}", .0.0.join("\n       "))]
    Config(ConfigProblems),
    /// The error of the broker or controller.
    #[error("{0}")]
    Failed(String),
}

/// Starts the process, and calls `run` with its configuration and the shutdown that SIGTERM or SIGINT
/// requests. `roles` are the roles that `run` performs.
///
/// # Errors
/// The supervisor has exited, the configuration is invalid, or `run` fails. The caller prints the error.
pub fn run_node<E: Display>(
    arguments: &NodeArguments,
    roles: Roles,
    on_wrong_role: OnWrongRole,
    run: impl FnOnce(Resolved, &Shutdown) -> Result<(), E>,
) -> Result<(), NodeError> {
    start_malloc_trimmer();
    exit_on_panic();
    // The handlers come before any file. Opening a log directory removes its clean-shutdown marker, so a
    // signal that killed the process after that would cost a recovery of every log.
    let shutdown = Shutdown::on_signal().map_err(NodeError::Signals)?;

    let config = start_process(arguments, roles, on_wrong_role)?;
    let format = log_format(&config);

    let outcome = run(config, &shutdown).map_err(|error| NodeError::Failed(format!("{error:#}")));
    // The caller prints the error as plain text, which a collector of JSON logs would miss. So also log it.
    if let (Err(error), LogFormat::Json) = (&outcome, format) {
        tracing::error!("{error}");
    }
    flush_log();
    outcome
}

/// Ties the process to its supervisor, loads the configuration, and starts the log with it.
fn start_process(
    arguments: &NodeArguments,
    roles: Roles,
    on_wrong_role: OnWrongRole,
) -> Result<Resolved, NodeError> {
    if let Some(supervisor) = arguments.supervisor {
        end_with_parent(supervisor).map_err(NodeError::Supervisor)?;
    }
    if let Some(path) = &arguments.rotated_log {
        rotate_log(path.clone());
    }

    let LoadedConfig { resolved: config, notes } = load(arguments).map_err(NodeError::Config)?;
    let has_wrong_role = config.roles() != roles;
    let given_roles = config.text(keys::PROCESS_ROLES.name()).unwrap_or_default();
    let right_command = subcommand_for(config.roles());
    if has_wrong_role && on_wrong_role == OnWrongRole::Refuse {
        let file = arguments.config.as_ref().map(|path| format!("{}: ", path.display())).unwrap_or_default();
        let problem = format!("{file}process.roles={given_roles} is run by `minikafka {right_command}`");
        return Err(NodeError::Config(ConfigProblems(vec![problem])));
    }

    protect_files(&config);
    start_log(&config);
    notes.iter().for_each(|note| tracing::warn!("{note}"));
    risks(&config).iter().for_each(|risk| tracing::warn!("{risk}"));
    if has_wrong_role {
        let own = subcommand_for(roles);
        tracing::warn!(
            "process.roles is {given_roles}, but this program runs only a {own}; set process.roles={own}, or run \
             `minikafka {right_command}` instead"
        );
    }
    Ok(config)
}

fn load(arguments: &NodeArguments) -> Result<LoadedConfig, ConfigProblems> {
    match (&arguments.config, &arguments.mounted) {
        (Some(input), Some(file_name)) => load_from_entry_point(input, file_name, &arguments.overrides),
        (file, _) => load_config(file.as_deref(), environment(), &arguments.overrides),
    }
}

/// Loads the configuration text from a container's entry point (see [`DERIVED_HEADING`]).
///
/// The text is split into its two parts, so that errors can name the right source: a line of the mounted
/// file, or for a derived setting the line that `minikafka container --print` shows.
fn load_from_entry_point(
    input: &Path,
    file_name: &str,
    overrides: &[(String, String)],
) -> Result<LoadedConfig, ConfigProblems> {
    let text = read_config_file(input)?;
    // Split at the last heading, because the mounted file may be saved output of `--print` and contain one
    // too.
    let (file, derived) = text.split_at(text.rfind(DERIVED_HEADING).unwrap_or(0));
    // Blank lines stand in for the mounted file, so that the line numbers match those of `--print`.
    let derived = "\n".repeat(file.lines().count()) + derived;
    load_config_texts(&[(file_name, file), ("container --print", &derived)], environment(), overrides)
}

const fn subcommand_for(roles: Roles) -> &'static str {
    match (roles.broker, roles.controller) {
        (true, true) => "node",
        (false, true) => "controller",
        _ => "broker",
    }
}

fn log_format(config: &Resolved) -> LogFormat {
    match config.get(keys::MINIKAFKA_LOG_FORMAT) {
        Some("json") => LogFormat::Json,
        _ => LogFormat::Text,
    }
}

fn start_log(config: &Resolved) {
    init_telemetry("info", log_format(config));
    tracing::info!("minikafka {} starting, pid {}", env!("CARGO_PKG_VERSION"), std::process::id());
    if IS_UNOPTIMISED {
        tracing::info!("this build is unoptimised and several times slower, so do not benchmark it");
    }
    config.lines().iter().for_each(|line| tracing::info!("{line}"));
}

/// Lists the risks of a node's static configuration.
fn risks(config: &Resolved) -> Vec<String> {
    let key = keys::DEFAULT_REPLICATION_FACTOR;
    let replicas = if config.is_given(key.name()) { usize::try_from(config.get(key)).ok() } else { None };
    let settings = config.given().into_iter().filter_map(|(key, value)| setting_risk(&key, &value, replicas));
    settings.chain(quorum_risk(config.get(keys::CONTROLLER_QUORUM_VOTERS).len())).collect()
}
