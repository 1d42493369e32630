//! The flags of `minikafka group`.

use clap::{ArgGroup, Args, Subcommand};
use minikafka_command::Connection;

use super::values::{Position, position};

#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    /// List groups with their state, members and total lag
    List(GroupList),
    /// Show the members of a group and its lag in each partition
    Describe(GroupDescribe),
    /// Change the offsets of a group that has no members
    Reset(GroupReset),
    /// Delete groups that have no members, or only their offsets of some topics
    Delete(GroupDelete),
}

impl Group {
    pub(crate) fn connection(&self) -> &Connection {
        match self {
            Group::List(args) => &args.connection,
            Group::Describe(args) => &args.connection,
            Group::Reset(args) => &args.connection,
            Group::Delete(args) => &args.connection,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct GroupList {
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct GroupDescribe {
    /// Group id
    pub(crate) group: String,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["to", "shift"]).required(true)))]
#[command(after_help = "Offsets are limited to the range of each log.

Examples:
  minikafka group reset billing --to beginning --dry-run
  minikafka group reset billing --topic orders -p 0 --shift -10")]
pub(crate) struct GroupReset {
    /// Group id
    pub(crate) group: String,
    /// Topic name; may be repeated [default: the partitions with committed offsets]
    #[arg(long, value_name = "TOPIC")]
    pub(crate) topic: Vec<String>,
    /// Partition number; may be repeated [default: all]
    #[arg(short, long, value_name = "N", requires = "topic")]
    pub(crate) partition: Vec<i32>,
    /// New position: beginning, end, an offset, -N (N records before the end), a time such as
    /// 2027-01-08T09:30, a time ago such as -5m, or @MS (a Unix time)
    #[arg(long, value_name = "POSITION", value_parser = position, allow_hyphen_values = true)]
    pub(crate) to: Option<Position>,
    /// Move the committed offsets forwards or, if negative, backwards
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(crate) shift: Option<i64>,
    /// Print the new offsets without committing them
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct GroupDelete {
    /// Group ids
    #[arg(value_name = "GROUP", required = true)]
    pub(crate) groups: Vec<String>,
    /// Delete only the offsets of this topic; may be repeated
    #[arg(long, value_name = "TOPIC")]
    pub(crate) topic: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}
