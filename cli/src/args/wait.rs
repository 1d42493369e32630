//! Arguments of `minikafka wait`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use minikafka_command::{Connection, Output, duration};

use super::LabAddress;

/// Wait for a healthy cluster, a stable group, zero lag or the hits of a rule (exit code 5 after a timeout)
#[derive(Debug, Args)]
#[command(after_help = "The default --timeout is 60s.

Examples:
  minikafka wait healthy
  minikafka wait stable billing --members 2
  minikafka wait lag billing --topic orders --timeout 2m
  minikafka wait hits 1 --count 3")]
pub(crate) struct Wait {
    #[command(subcommand)]
    pub(crate) condition: WaitFor,
}

#[derive(Debug, Subcommand)]
pub(crate) enum WaitFor {
    /// All nodes respond, and every replica is in sync
    Healthy(Brokers),
    /// A consumer group has members, and each has its assignment
    Stable {
        /// Group id
        group: String,
        /// The exact number of members [default: at least one]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        members: Option<u32>,
        #[command(flatten)]
        brokers: Brokers,
    },
    /// A consumer group has committed every record
    Lag {
        /// Group id
        group: String,
        /// Require all partitions of this topic; may be repeated [default: those that the group uses]
        #[arg(long)]
        topic: Vec<String>,
        #[command(flatten)]
        brokers: Brokers,
    },
    /// A rule of `minikafka lab fail` has hit requests
    Hits {
        /// Rule id
        rule: u64,
        /// The number of hits [default: the rule's count, or 1]
        #[arg(short = 'c', long, value_name = "N")]
        count: Option<u64>,
        #[command(flatten)]
        lab: LabAddress,
        /// How long to wait [default: 60s]
        #[arg(long, value_name = "TIME", value_parser = duration)]
        timeout: Option<Duration>,
        /// Output format
        #[arg(short, long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Brokers {
    /// Without -b, use the cluster that runs in this data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

impl Wait {
    pub(crate) fn output(&self) -> Output {
        match &self.condition {
            WaitFor::Healthy(brokers) | WaitFor::Stable { brokers, .. } | WaitFor::Lag { brokers, .. } => {
                brokers.connection.output
            }
            WaitFor::Hits { output, .. } => *output,
        }
    }
}
