//! The arguments of `minikafka cluster`.

use clap::{Args, Subcommand, value_parser};
use minikafka_command::{Connection, Output};

use super::QueryTarget;

#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Show the cluster id, the brokers and each node's version
    Info(ClusterInfo),
    Fetchers(ClusterFetchers),
    Balance(ClusterBalance),
    Drain(ClusterDrain),
    Remove(ClusterRemove),
}

impl Cluster {
    pub(crate) fn connection(&self) -> Option<&Connection> {
        match self {
            Cluster::Info(args) => Some(&args.connection),
            Cluster::Fetchers(_) => None,
            Cluster::Balance(args) => Some(&args.options.connection),
            Cluster::Drain(args) => Some(&args.options.connection),
            Cluster::Remove(args) => Some(&args.options.connection),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ClusterInfo {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Show what each fetcher thread spends its time on, and what limits a follower that is behind
#[derive(Debug, Args)]
#[command(
    after_help = "The figures cover the last 5 seconds, or up to 30 if fetches are slow. A thread's time is:
  IDLE      caught up, waiting for new records
  TRIP      waiting for the round trip to the leader
  READ      waiting for the leader to read the records
  RECEIVE   receiving the records
  APPEND    checking and appending them
  THROTTLE  held back by a replication throttle
  BACKOFF   without a working stream, or waiting after an error

Examples:
  minikafka cluster fetchers
  minikafka cluster fetchers -v -b localhost:9092"
)]
pub(crate) struct ClusterFetchers {
    /// List the partitions of each thread
    #[arg(short, long)]
    pub(crate) verbose: bool,
    #[command(flatten)]
    pub(crate) target: QueryTarget,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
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
