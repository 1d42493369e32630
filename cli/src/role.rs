//! Runs a broker, a controller or a combined node in the foreground.

use std::sync::Arc;

use minikafka_command::{Failure, Outcome};
use minikafka_model::config::{Resolved, Roles};
use minikafka_node::{NodeArguments, OnWrongRole, StartupError, start_process};

use crate::args::Role;

/// `minikafka broker`.
pub(crate) fn broker(args: &Role) -> Outcome {
    let config = start(args, Roles { broker: true, controller: false })?;
    minikafka_broker::run(Arc::new(config)).map_err(Failure::error)
}

/// `minikafka controller`.
pub(crate) fn controller(args: &Role) -> Outcome {
    let config = start(args, Roles { broker: false, controller: true })?;
    minikafka_controller::run(config).map_err(|error| Failure::error(format_args!("{error:#}")))
}

/// `minikafka node`.
pub(crate) fn node(args: &Role) -> Outcome {
    crate::combined::run(start(args, Roles { broker: true, controller: true })?)
}

fn start(args: &Role, roles: Roles) -> Outcome<Resolved> {
    // The command's hook would exit before the node's could say what to do.
    drop(std::panic::take_hook());

    let arguments = NodeArguments {
        config: Some(args.config.clone()),
        overrides: args.set.clone(),
        supervisor: args.supervisor,
        mounted: args.mounted.clone(),
    };
    start_process(&arguments, roles, OnWrongRole::Refuse).map_err(|error| match error {
        StartupError::Config(_) => Failure::usage(error),
        StartupError::Supervisor(_) => Failure::error(error),
    })
}
