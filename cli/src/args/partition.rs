//! The arguments of `minikafka partition`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use minikafka_command::Connection;

#[derive(Debug, Subcommand)]
pub(crate) enum Partition {
    Reassign(PartitionReassign),
    /// Show the progress of all reassignments
    Reassignments(Connection),
}

/// Move partitions to other brokers and show the progress.
///
/// The move continues after Ctrl-C. Repeat the command to wait again or to change the throttle.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").required(true))]
#[command(after_help = "Examples:
  minikafka partition reassign orders -p 0 --replicas 2,3
  minikafka partition reassign --file plan.json --throttle 10000000
  minikafka partition reassign orders --cancel")]
pub(crate) struct PartitionReassign {
    /// Topic name
    #[arg(value_name = "TOPIC", group = "source")]
    pub(crate) name: Option<String>,
    /// Topic name, instead of the positional argument
    #[arg(long, group = "source")]
    pub(crate) topic: Option<String>,
    /// A plan in the JSON format of kafka-reassign-partitions.sh
    #[arg(long, group = "source", conflicts_with_all = ["partition", "replicas"])]
    pub(crate) file: Option<PathBuf>,
    /// Partition numbers [default: all]
    #[arg(short, long, value_name = "N,..", value_delimiter = ',')]
    pub(crate) partition: Vec<i32>,
    /// The new replicas, with the preferred leader first
    #[arg(long, value_name = "ID,..", value_delimiter = ',', required_unless_present_any = ["file", "cancel"])]
    pub(crate) replicas: Vec<i32>,
    /// Limit each broker to this many bytes per second until the move is complete
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..=i64::MAX as u64))]
    pub(crate) throttle: Option<u64>,
    /// Return once the move has started
    #[arg(long, conflicts_with = "throttle")]
    pub(crate) no_wait: bool,
    /// Return to the previous replicas and remove the throttle
    #[arg(long, conflicts_with_all = ["replicas", "throttle", "no_wait"])]
    pub(crate) cancel: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
