//! Arguments of the administration commands.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use minikafka_command::{Connection, duration, key_and_value};

use super::values::{Assignment, Position, TopicName, TopicNames, assignment, position};

#[derive(Debug, Subcommand)]
pub(crate) enum Leader {
    /// Trigger leader elections
    Elect(LeaderElect),
    /// List the leader epochs of a partition with their offset ranges
    History(LeaderHistory),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka leader elect orders
  minikafka leader elect orders --partition 0 --type unclean
  minikafka leader elect --all")]
#[command(group(ArgGroup::new("target").args(["positional", "flag", "all"]).required(true).multiple(true)))]
pub(crate) struct LeaderElect {
    #[command(flatten)]
    pub(crate) topics: TopicNames,
    /// Select every partition that needs an election
    #[arg(long, conflicts_with = "topics")]
    pub(crate) all: bool,
    /// Partition number; may be repeated [default: all]
    #[arg(short, long, value_name = "N", requires = "topics")]
    pub(crate) partition: Vec<i32>,
    /// Election type
    #[arg(long = "type", value_enum, default_value_t = Election::Preferred)]
    pub(crate) election: Election,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// The type of a leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Election {
    /// Elect the first assigned replica if it is in sync
    Preferred,
    /// Elect any live replica if there is no leader; records that it lacks are lost
    Unclean,
    /// Go on with what is there where every replica has its newest log in another data directory
    Empty,
}

#[derive(Debug, Args)]
pub(crate) struct LeaderHistory {
    #[command(flatten)]
    pub(crate) topic: TopicName,
    /// Partition number
    #[arg(short, long, value_name = "N", default_value_t = 0)]
    pub(crate) partition: i32,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Configs {
    /// Show config values and their sources
    Describe(ConfigsDescribe),
    /// Set config overrides
    Set(ConfigsSet),
    /// Remove config overrides
    Unset(ConfigsUnset),
}

/// The topic or brokers that a config command applies to.
#[derive(Debug, Clone, Args)]
#[group(id = "entity", multiple = false)]
pub(crate) struct ConfigEntity {
    /// Select a topic; the name may also be given as the first argument
    #[arg(long, value_name = "TOPIC")]
    pub(crate) topic: Option<String>,
    /// Select one broker
    #[arg(long, value_name = "ID")]
    pub(crate) broker: Option<i32>,
    /// Select the cluster-wide broker defaults
    #[arg(long)]
    pub(crate) all_brokers: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka configs describe --topic orders
  minikafka configs describe --broker 1 --all")]
pub(crate) struct ConfigsDescribe {
    /// Topic name, instead of --topic
    #[arg(value_name = "TOPIC", conflicts_with = "entity")]
    pub(crate) positional: Option<String>,
    #[command(flatten)]
    pub(crate) entity: ConfigEntity,
    /// Include built-in defaults
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka configs set orders min.insync.replicas=2
  minikafka configs set --all-brokers num.replica.fetchers=4")]
pub(crate) struct ConfigsSet {
    #[command(flatten)]
    pub(crate) entity: ConfigEntity,
    /// Configs to set
    #[arg(required = true, value_name = "KEY=VALUE")]
    pub(crate) values: Vec<String>,
    /// Validate the request without applying it
    #[arg(long)]
    pub(crate) validate_only: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigsUnset {
    #[command(flatten)]
    pub(crate) entity: ConfigEntity,
    /// Configs to remove
    #[arg(required = true, value_name = "KEY")]
    pub(crate) keys: Vec<String>,
    /// Validate the request without applying it
    #[arg(long)]
    pub(crate) validate_only: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Quorum {
    /// Show the quorum leader and the committed offset
    Status(QuorumArgs),
    /// Show the lag and the last fetch time of each member
    Replication(QuorumArgs),
    /// Make a running controller a voter, once it has caught up
    Add(VoterArgs),
    /// Remove a voter, unless the quorum needs it
    Remove(VoterArgs),
}

#[derive(Debug, Args)]
pub(crate) struct VoterArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
    /// The controller's node.id
    pub(crate) id: i32,
}

#[derive(Debug, Args)]
pub(crate) struct QuorumArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka offsets orders
  minikafka offsets orders --at @1793612345000")]
pub(crate) struct Offsets {
    #[command(flatten)]
    pub(crate) topics: TopicNames,
    /// Look up one position: beginning, end, -N (N records before the end), a time such as 2027-01-08T09:30,
    /// a time ago such as -5m, or @MS (a Unix time)
    #[arg(long, value_name = "POSITION", value_parser = position, allow_hyphen_values = true)]
    pub(crate) at: Option<Position>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct LogDirs {
    /// Broker id; may be repeated [default: all]
    #[arg(long, value_name = "ID")]
    pub(crate) broker: Vec<i32>,
    #[command(flatten)]
    pub(crate) topics: TopicNames,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Show or change the feature levels of the cluster
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka features
  minikafka features eligible.leader.replicas.version=1")]
pub(crate) struct Features {
    /// New feature level; 0 disables the feature
    #[arg(value_name = "NAME=LEVEL", value_parser = key_and_level)]
    pub(crate) levels: Vec<(String, i16)>,
    /// Allow downgrades that lose no metadata
    #[arg(long, requires = "levels")]
    pub(crate) downgrade: bool,
    /// Validate the request without applying it
    #[arg(long, requires = "levels")]
    pub(crate) validate_only: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka topic alter orders --partitions 6
  minikafka topic alter ledger --partitions 3 --assignment 3:1:2")]
pub(crate) struct TopicAlter {
    #[command(flatten)]
    pub(crate) topic: TopicName,
    /// New total number of partitions
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(crate) partitions: i32,
    /// Broker ids of the new partitions; colons separate replicas and commas separate partitions
    #[arg(long, value_name = "1:2:3,..", value_parser = assignment)]
    pub(crate) assignment: Option<Assignment>,
    /// Validate the request without applying it
    #[arg(long)]
    pub(crate) validate_only: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Print changes of leaders, replicas and ISRs until Ctrl-C (all topics by default)
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka topic watch orders
  minikafka topic watch orders -o json | tee changes.jsonl")]
pub(crate) struct TopicWatch {
    #[command(flatten)]
    pub(crate) topics: TopicNames,
    /// Polling interval
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "250ms")]
    pub(crate) every: Duration,
    /// Stop after this time
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    pub(crate) within: Option<Duration>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Parses `NAME=LEVEL`, such as `kraft.version=1`.
fn key_and_level(text: &str) -> Result<(String, i16), String> {
    let (name, level) = key_and_value(text)?;
    level
        .parse()
        .map(|level| (name, level))
        .map_err(|_| "the level must be a number; 0 disables the feature".to_owned())
}
