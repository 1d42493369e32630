//! The arguments of `minikafka cluster`.

use clap::{Args, Subcommand, value_parser};
use minikafka_command::Connection;

#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Show the cluster id, the brokers and each node's version
    Info(ClusterInfo),
    Balance(ClusterBalance),
    Drain(ClusterDrain),
    Remove(ClusterRemove),
}

impl Cluster {
    pub(crate) fn connection(&self) -> &Connection {
        match self {
            Cluster::Info(args) => &args.connection,
            Cluster::Balance(args) => &args.options.connection,
            Cluster::Drain(args) => &args.options.connection,
            Cluster::Remove(args) => &args.options.connection,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ClusterInfo {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Spread replicas and leaders evenly over racks and brokers, with the fewest moves.
///
/// The moves continue after Ctrl-C. Repeat the command to finish or to change the throttle.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka cluster balance --dry-run
  minikafka cluster balance --replication-factor 3 --throttle 50000000")]
pub(crate) struct ClusterBalance {
    /// Add replicas to all partitions that have fewer, including those of internal topics
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    pub(crate) replication_factor: Option<u16>,
    #[command(flatten)]
    pub(crate) options: MoveOptions,
}

/// Cordon brokers and move their replicas to the others.
///
/// The moves continue after Ctrl-C. Repeat the command to finish or to change the throttle.
/// `minikafka configs unset --broker ID cordoned.log.dirs` lifts the cordon.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka cluster drain 4 --dry-run
  minikafka cluster drain 4 5 6 --throttle 50000000")]
pub(crate) struct ClusterDrain {
    /// Broker ids
    #[arg(value_name = "ID", required = true, value_delimiter = ',', value_parser = value_parser!(i32).range(0..))]
    pub(crate) brokers: Vec<i32>,
    #[command(flatten)]
    pub(crate) options: MoveOptions,
}

/// Replace the remaining replicas of a stopped broker, and unregister it.
///
/// Drain a broker before you stop it, so that its partitions never lack a replica.
#[derive(Debug, Args)]
pub(crate) struct ClusterRemove {
    /// Broker id
    #[arg(value_name = "ID", value_parser = value_parser!(i32).range(0..))]
    pub(crate) broker: i32,
    #[command(flatten)]
    pub(crate) options: MoveOptions,
}

#[derive(Debug, Args)]
pub(crate) struct MoveOptions {
    /// Show the moves and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Limit each broker to this many bytes per second until the moves are complete
    #[arg(long, value_name = "BYTES", value_parser = value_parser!(u64).range(1..=i64::MAX as u64))]
    pub(crate) throttle: Option<u64>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
