//! Runs a broker, a controller or a combined node in the foreground.

use std::fmt::Display;
use std::sync::Arc;

use minikafka_command::{Failure, Outcome};
use minikafka_model::config::{Resolved, Roles};
use minikafka_node::{NodeArguments, NodeError, OnWrongRole, Shutdown, run_node};

use crate::args::Role;

/// `minikafka broker`.
pub(crate) fn broker(args: &Role) -> Outcome {
    run(args, Roles { broker: true, controller: false }, |config, shutdown| {
        minikafka_broker::run(Arc::new(config), shutdown)
    })
}

/// `minikafka controller`.
pub(crate) fn controller(args: &Role) -> Outcome {
    run(args, Roles { broker: false, controller: true }, minikafka_controller::run)
}

/// `minikafka node`.
pub(crate) fn node(args: &Role) -> Outcome {
    run(args, Roles { broker: true, controller: true }, |config, shutdown| {
        crate::combined::run(config, shutdown).map_err(|failure| failure.message().to_owned())
    })
}

/// Loads the configuration, checks that it has these `roles`, and runs `node` with it.
fn run<E: Display>(
    args: &Role,
    roles: Roles,
    node: impl FnOnce(Resolved, &Shutdown) -> Result<(), E>,
) -> Outcome {
    // Remove the panic hook of `main`. It would exit before the node's own hook could tell the user what to
    // do.
    drop(std::panic::take_hook());

    let arguments = NodeArguments {
        config: Some(args.config.clone()),
        overrides: args.set.clone(),
        supervisor: args.supervisor,
        mounted: args.mounted.clone(),
        rotated_log: args.rotated_log.clone(),
    };
    run_node(&arguments, roles, OnWrongRole::Refuse, node).map_err(|error| match error {
        NodeError::Config(_) => Failure::usage(error),
        NodeError::Supervisor(_) | NodeError::Signals(_) | NodeError::Failed(_) => Failure::error(error),
    })
}
