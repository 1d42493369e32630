//! `minikafka lab`: injects faults into a cluster, such as a killed node or a failed request.
//!
//! The *lab* is the part of the cluster's UI server that carries out these actions. Most subcommands send it
//! a request over HTTP, and print the result.

mod disk;
mod groups;
mod nodes;
mod rules;
mod scenario;
mod server;
mod snapshot;
mod status;
mod temporary;

use minikafka_command::Outcome;
use minikafka_lab::GroupAction;

use crate::args::{Lab, LabCommand};
pub(crate) use server::LabServer;

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(args: &Lab) -> Outcome {
    // The server is looked up on demand, because `disk` and `scenario` also work without one.
    let server = || LabServer::find(&args.address);
    let output = args.output;

    // The subcommands for groups only build an action, which is sent below. All others return here.
    let action = match &args.command {
        LabCommand::Disk(disk) => return disk::run(disk, &args.address.data_dir, output),
        LabCommand::Scenario(flags) => return scenario::run(flags, &args.address, output).await,
        LabCommand::Fail(rule) => return rules::add(&server()?, rule, output).await,
        LabCommand::Rules => return rules::print(&server()?.rules().await?, "no rules", output),
        LabCommand::Clear { rule } => {
            return rules::print(&server()?.clear(*rule).await?, "no rules to remove", output);
        }
        LabCommand::Rebalance { group } => GroupAction::Rebalance { group: group.clone() },
        LabCommand::Expire { group, member } => {
            GroupAction::Expire { group: group.clone(), member: member.clone() }
        }
        LabCommand::MoveCoordinator { group, to } => {
            GroupAction::MoveCoordinator { group: group.clone(), to: *to }
        }
        _ => return nodes::run(&server()?, args).await,
    };
    groups::run(&server()?, &action, output).await
}
