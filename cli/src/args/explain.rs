//! Arguments of the commands that query a local node over HTTP.

use std::time::Duration;

use clap::Args;
use minikafka_command::{BOOTSTRAP, Output, duration};

use super::values::TopicName;

/// Predict the result of a write and explain it
///
/// A node on this machine collects the state of the other nodes. It reports whether the write would be
/// accepted, rejected or delayed, and for a delay, by which replicas and for how long.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka explain orders --partition 0
  minikafka explain orders --timeout 5s --size 2000000
  minikafka explain orders --at 127.0.0.1:9392 -o json")]
pub(crate) struct Explain {
    #[command(flatten)]
    pub(crate) topic: TopicName,
    /// Partition number
    #[arg(short, long, value_name = "P", default_value_t = 0)]
    pub(crate) partition: i32,
    /// Required acknowledgements: all, 1 or 0
    #[arg(long, value_name = "ACKS", default_value = "all", allow_negative_numbers = true)]
    pub(crate) acks: String,
    /// The producer's request.timeout.ms [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    /// Batch size in bytes
    #[arg(long, value_name = "BYTES")]
    pub(crate) size: Option<u64>,
    /// Id of an idempotent producer
    #[arg(long, value_name = "ID")]
    pub(crate) producer_id: Option<i64>,
    /// Producer epoch
    #[arg(long, value_name = "E", requires = "producer_id")]
    pub(crate) producer_epoch: Option<i16>,
    /// Sequence number of the producer's next record
    #[arg(long, value_name = "N", requires = "producer_id")]
    pub(crate) sequence: Option<i32>,
    #[command(flatten)]
    pub(crate) node: LocalNode,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Flags that locate the HTTP server of a node on this machine.
#[derive(Debug, Clone, Args)]
pub(crate) struct LocalNode {
    /// HTTP address of a running local node; only the port is used
    #[arg(long, value_name = "HOST:PORT", env = "KAFKA_MINIKAFKA_HTTP_LISTEN")]
    pub(crate) at: Option<String>,
    /// Brokers started by `minikafka up`, used to derive the HTTP ports if --at is omitted
    #[arg(
        short,
        long = "bootstrap-server",
        visible_alias = "bootstrap-servers",
        value_name = "HOST:PORT,..",
        env = "MINIKAFKA_BOOTSTRAP",
        default_value = BOOTSTRAP
    )]
    pub(crate) bootstrap: String,
}
