//! The arguments of `minikafka run`.

use std::ffi::OsString;

use clap::Args;
use minikafka_cluster::ExternalHost;
use minikafka_command::key_and_value;

use super::values::topic_and_partitions;

/// Run a command, such as a test suite, with a new cluster that is deleted afterwards
///
/// The cluster has free ports, short timers and a lab. The command gets its addresses as KAFKA_BOOTSTRAP_SERVERS,
/// in Spring Boot's variable and in place of {bootstrap}. Each `minikafka` command that it runs, such as `lab kill`,
/// uses this cluster. If no other client connects, there is a warning.
///
/// The exit code is the command's, or 125 if the cluster does not start. Processes that the command leaves
/// running are killed.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka run --topic orders:3 -- mvn test
  minikafka run -- go test -count=1 ./...
  minikafka run -- env BROKERS={bootstrap} npm test")]
pub(crate) struct Run {
    /// Create this topic with up to three replicas; may be repeated
    #[arg(long, value_name = "NAME[:PARTITIONS]", value_parser = topic_and_partitions)]
    pub(crate) topic: Vec<(String, i32)>,
    /// Number of brokers, with ids from 1
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=50))]
    pub(crate) brokers: u16,
    /// Number of controllers, with ids from 101
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=50))]
    pub(crate) controllers: u16,
    /// Port of the first broker, for a command with a fixed address [default: any free port]
    #[arg(long, visible_alias = "base-port", value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65186))]
    pub(crate) port: Option<u16>,
    /// Set a config on all nodes, or with ID:KEY=VALUE on one
    #[arg(short = 'X', value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,
    /// Require TLS and SASL; KAFKA_CLIENT_PROPERTIES and KAFKA_LIBRDKAFKA_PROPERTIES name the client settings
    #[arg(long)]
    pub(crate) secure: bool,
    /// Also serve containers, which know this machine as HOST, at KAFKA_EXTERNAL_BOOTSTRAP_SERVERS
    #[arg(long, value_name = "HOST")]
    pub(crate) advertise: Option<ExternalHost>,
    /// Run as the process that starts the cluster and cleans up
    #[arg(long, hide = true)]
    pub(crate) watchdog: bool,
    /// The program and its arguments
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}
