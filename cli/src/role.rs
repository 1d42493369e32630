//! Runs a broker, a controller or a combined node in the foreground.

use std::sync::Arc;

use minikafka_command::{Failure, Outcome};
use minikafka_explain::{quorum_risk, setting_risk};
use minikafka_model::config::{Resolved, Roles, keys};
use minikafka_node::{LogFormat, load_config};

use crate::args::Role;

/// `minikafka broker`.
pub(crate) fn broker(args: &Role) -> Outcome {
    let config = initialize(args, Roles { broker: true, controller: false })?;
    minikafka_broker::run(Arc::new(config)).map_err(Failure::error)
}

/// `minikafka controller`.
pub(crate) fn controller(args: &Role) -> Outcome {
    let config = initialize(args, Roles { broker: false, controller: true })?;
    minikafka_controller::run(config).map_err(Failure::error)
}

/// `minikafka node`.
pub(crate) fn node(args: &Role) -> Outcome {
    crate::combined::run(initialize(args, Roles { broker: true, controller: true })?)
}

/// Ties the process to its supervisor, and loads and logs the configuration.
fn initialize(args: &Role, roles: Roles) -> Outcome<Resolved> {
    // The command's hook would exit before the node's could say what to do.
    drop(std::panic::take_hook());
    minikafka_node::exit_on_panic();
    if let Some(supervisor) = args.supervisor {
        minikafka_node::end_with_parent(supervisor).map_err(Failure::error)?;
    }
    if let Some(path) = std::env::var_os(minikafka_node::ROTATED_LOG_VARIABLE) {
        minikafka_node::rotate_log(path.into());
    }
    let loaded = match &args.mounted {
        Some(file_name) => crate::container::load_passed_config(&args.config, file_name, &args.set),
        None => load_config(Some(&args.config), minikafka_node::environment(), &args.set),
    };
    let loaded = loaded.map_err(|problems| Failure::usage(problems.0.join("\n       ")))?;
    let config = loaded.resolved;
    if config.roles() != roles {
        return Err(Failure::usage(format!(
            "{}: process.roles={} is run by `minikafka {}`",
            args.config.display(),
            config.text(keys::PROCESS_ROLES.name()).unwrap_or_default(),
            command_for(config.roles())
        )));
    }
    minikafka_node::protect_files(&config);
    let format = match config.get(keys::MINIKAFKA_LOG_FORMAT) {
        Some("json") => LogFormat::Json,
        _ => LogFormat::Text,
    };
    minikafka_node::init_telemetry("info", format);
    tracing::info!("minikafka {} starting, pid {}", env!("CARGO_PKG_VERSION"), std::process::id());
    config.lines().iter().for_each(|line| tracing::info!("{line}"));
    loaded.notes.iter().for_each(|note| tracing::warn!("{note}"));
    risks(&config).iter().for_each(|risk| tracing::warn!("{risk}"));
    Ok(config)
}

/// Lists the risks of a node's static configuration.
fn risks(config: &Resolved) -> Vec<String> {
    let key = keys::DEFAULT_REPLICATION_FACTOR;
    let replicas = config.is_given(key.name()).then(|| usize::try_from(config.get(key)).ok()).flatten();
    let settings = config.given().into_iter().filter_map(|(key, value)| setting_risk(&key, &value, replicas));
    settings.chain(quorum_risk(config.get(keys::CONTROLLER_QUORUM_VOTERS).len())).collect()
}

const fn command_for(roles: Roles) -> &'static str {
    match (roles.broker, roles.controller) {
        (true, true) => "node",
        (false, true) => "controller",
        _ => "broker",
    }
}
