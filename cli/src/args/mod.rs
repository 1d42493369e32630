//! Command-line arguments. Doc comments in this module are the help text.

mod admin;
mod chaos;
mod check;
mod cluster;
mod explain;
mod group;
mod lab;
mod partition;
mod run;
mod schemas;
mod values;
mod wait;

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use clap::{ArgGroup, Args, Parser, Subcommand};
use clap_complete::Shell;
use minikafka_bench::Bench;
use minikafka_cluster::ExternalHost;
use minikafka_command::{ClusterFlags, Connection, DATA_DIR, Output, duration, key_and_value};

pub(crate) use admin::{
    ConfigEntity, Configs, ConfigsDescribe, Election, Features, Leader, LeaderElect, LeaderHistory, LogDirs,
    Offsets, Quorum, TopicAlter, TopicWatch, VoterArgs,
};
pub(crate) use chaos::Chaos;
pub(crate) use check::{Check, Guarantee};
pub(crate) use cluster::{
    Cluster, ClusterBalance, ClusterDrain, ClusterFetchers, ClusterInfo, ClusterRemove, MoveOptions,
};
pub(crate) use explain::{Clients, Events, Explain, QueryTarget};
pub(crate) use group::{Group, GroupDelete, GroupReset};
pub(crate) use lab::{
    DEFAULT_LISTEN, Down, Fail, Lab, LabAddress, LabCommand, LabDisk, LabScenario, Language, Loss, NodeName,
    NodesName, Target, Ui,
};
pub(crate) use partition::{Partition, PartitionReassign};
pub(crate) use run::Run;
use schemas::RecordFormats;
pub(crate) use schemas::SchemaSources;
pub(crate) use schemas::needs_schema;
pub(crate) use values::Position;
use values::{Assignment, TopicName, TopicNames, assignment, position, topic_and_partitions};
pub(crate) use wait::{Partitions, Wait, WaitFor, WantedLeader};

/// The default HTTP address of a node in a container, which its health check uses.
pub(crate) const CONTAINER_HTTP: &str = "127.0.0.1:9644";

static VERSION: LazyLock<String> =
    LazyLock::new(|| minikafka_node::version(Some(env!("MINIKAFKA_BUILT_FROM"))));

/// A small Kafka-compatible cluster that explains why writes fail
#[derive(Debug, Parser)]
#[command(
    name = "minikafka",
    version = VERSION.as_str(),
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a local cluster until Ctrl-C
    Up(Up),
    Down(Down),
    Run(Run),
    Check(Box<Check>),
    Lab(Box<Lab>),
    Wait(Wait),
    Ui(Ui),
    /// Run one broker in the foreground
    #[command(after_help = "Examples:
  minikafka broker --config broker.properties
  minikafka broker --config broker.properties -X num.replica.fetchers=4")]
    Broker(Role),
    /// Run one controller in the foreground
    #[command(after_help = "Examples:
  minikafka controller --config controller.properties
  minikafka controller --config controller.properties -X broker.session.timeout.ms=18000")]
    Controller(Role),
    /// Run a combined node, broker and controller in one process, in the foreground
    #[command(after_help = "Examples:
  minikafka node --config server.properties
  minikafka node --config server.properties -X num.partitions=3")]
    Node(Role),
    /// Run a node as a container's entry point, configured by environment variables
    Container(Container),
    /// Check whether a local node is ready or a cluster is healthy (exit code 10 if it is not)
    Health(Health),
    Explain(Explain),
    Events(Events),
    Clients(Clients),
    /// Create, list, describe, watch, alter and delete topics
    #[command(subcommand)]
    Topic(Topic),
    /// Write the lines of standard input to a topic
    Produce(Produce),
    /// Read records from a topic
    Consume(Consume),
    /// List, describe, reset and delete consumer groups
    #[command(subcommand)]
    Group(Group),
    /// Elect partition leaders and show their history
    #[command(subcommand)]
    Leader(Leader),
    /// Move partitions between brokers
    #[command(subcommand)]
    Partition(Partition),
    /// Show and change topic and broker configs
    #[command(subcommand)]
    Configs(Configs),
    /// Inspect the controller quorum, and add or remove voters
    #[command(subcommand)]
    Quorum(Quorum),
    /// Show the start and end offsets of partitions (all topics by default)
    Offsets(Offsets),
    /// Show the disk usage of each broker, or of each replica of the given topics
    LogDirs(LogDirs),
    Features(Features),
    /// Inspect the cluster, or balance, drain and remove brokers
    #[command(subcommand)]
    Cluster(Cluster),
    /// List the Kafka API versions that each broker supports
    ApiVersions(ApiVersions),
    /// Inspect the files of a log directory
    #[command(subcommand)]
    Log(Log),
    /// Run benchmarks
    #[command(subcommand)]
    Bench(Bench),
    Chaos(Chaos),
    /// Print a shell completion script
    #[command(after_help = "Examples:
  source <(minikafka completions bash)
  source <(minikafka completions zsh)
  minikafka completions fish > ~/.config/fish/completions/minikafka.fish")]
    Completions {
        /// Shell to generate the script for
        #[arg(value_enum)]
        shell: Shell,
    },
}

/// Run a local cluster until Ctrl-C.
///
/// Controllers (ids from 101) and brokers (ids from 1) run as separate processes on 127.0.0.1. With base port
/// P, brokers listen on P, P+2, P+4 and so on, and controllers from P+100. HTTP ports start at P+200 for
/// brokers and at P+300 for controllers. A restart in the same directory keeps all data and settings. Ctrl-C
/// stops the brokers and then the controllers; a second Ctrl-C kills them.
///
/// A new cluster of three or more brokers has default.replication.factor=3 and min.insync.replicas=2.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka up
  minikafka up --lab --detach
  minikafka up --lab --detach --fast --base-port 0 --topic orders:3
  minikafka up --secure
  minikafka up --secure --oauth 30s
  minikafka up --brokers 1 --controllers 1 --fresh
  minikafka up --combined -X log.retention.ms=-1
  minikafka up --unset log.retention.ms
  minikafka up -X 1:broker.rack=a -X 2:broker.rack=b -X 3:broker.rack=c
  minikafka up --advertise host.docker.internal
  minikafka up --base-port 19092 --data-dir /srv/minikafka --json")]
pub(crate) struct Up {
    /// Number of brokers, with ids from 1 [default: as in the data directory, or 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=50))]
    pub(crate) brokers: Option<u16>,
    /// Number of controllers, with ids from 101 [default: as in the data directory, or 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=50))]
    pub(crate) controllers: Option<u16>,
    /// Run nodes that are both broker and controller, with ids from 1
    #[arg(long)]
    pub(crate) combined: bool,
    /// First port of the cluster, or 0 for any free ports
    #[arg(
        long,
        value_name = "P",
        default_value_t = 9092,
        value_parser = clap::value_parser!(u16).range(0..=65186)
    )]
    pub(crate) base_port: u16,
    /// Directory for data, configuration and logs
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    pub(crate) data_dir: PathBuf,
    /// Delete the previous cluster in the data directory before starting
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Also serve containers or other machines, which know this one as HOST, on ports from P+250
    #[arg(long, value_name = "HOST")]
    pub(crate) advertise: Option<ExternalHost>,
    /// Set a config on all nodes, or with ID:KEY=VALUE on one; it stays set at later starts
    #[arg(short = 'X', value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,
    /// Drop the KEY or ID:KEY of an earlier -X; may be repeated
    #[arg(long, value_name = "KEY")]
    pub(crate) unset: Vec<String>,
    /// Require TLS, SASL and ACLs, and write credentials to DIR/security [default: as in the data directory]
    #[arg(long)]
    pub(crate) secure: bool,
    /// Also accept OAuth tokens with this lifetime, from an endpoint on port P+150; implies --secure
    #[arg(long, value_name = "LIFETIME", num_args = 0..=1, default_missing_value = "1m", value_parser = values::token_lifetime)]
    pub(crate) oauth: Option<Duration>,
    /// Allow the web UI and `minikafka lab` to kill, pause and disconnect nodes
    #[arg(long)]
    pub(crate) lab: bool,
    /// Create this topic with up to three replicas, unless it exists; may be repeated
    #[arg(long, value_name = "NAME[:PARTITIONS]", value_parser = topic_and_partitions)]
    pub(crate) topic: Vec<(String, i32)>,
    /// Shorten the cluster's timers, for tests
    #[arg(long)]
    pub(crate) fast: bool,
    /// Kill the cluster when standard input closes or has a line, so that it cannot outlive a test fixture
    #[arg(long, hide = true, conflicts_with = "detach")]
    pub(crate) until_eof: bool,
    /// Return when the cluster is ready, and keep it running until `minikafka down`
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Run as the background process of --detach
    #[arg(long, hide = true)]
    pub(crate) background: bool,
    /// Port of the web UI [default: P+350 with --lab or the default base port, otherwise any free port]
    #[arg(long, value_name = "PORT")]
    pub(crate) ui_port: Option<u16>,
    /// Serve the web UI's files from this directory, for development
    #[arg(long, value_name = "DIR")]
    pub(crate) ui_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) schemas: SchemaSources,
    /// Print events as one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,
}

/// Run one node in the foreground, configured by a file, the environment and the command line.
#[derive(Debug, Args)]
pub(crate) struct Role {
    /// Server configuration file (.properties)
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// Set a config, overriding the file and the environment
    #[arg(short = 'X', value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,
    /// Exit when the supervisor with this process id exits
    #[arg(long, value_name = "PID", hide = true)]
    pub(crate) supervisor: Option<u32>,
    /// The configuration comes from a container's entry point, and begins with this file
    #[arg(long, value_name = "FILE", hide = true)]
    pub(crate) mounted: Option<String>,
    /// Rotate this file, to which the supervisor has redirected the output
    #[arg(long, value_name = "FILE", hide = true)]
    pub(crate) rotated_log: Option<PathBuf>,
}

/// Run a node as a container's entry point.
///
/// The default is one combined node on port 9092. CLUSTER_ID and the KAFKA_* and KAFKA_CFG_* variables of the
/// Apache and Bitnami images override it. Signals are forwarded to the node, so SIGTERM causes a controlled
/// shutdown.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka container --print
  KAFKA_NUM_PARTITIONS=3 minikafka container
  MINIKAFKA_UI_PORT=9442 KAFKA_CREATE_TOPICS=orders:3:1 minikafka container")]
pub(crate) struct Container {
    /// Configuration file, overridden by the environment [default: /mnt/shared/config/server.properties]
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Let the UI server with this --agents address watch, stop and start the node
    #[arg(long, value_name = "HOST:PORT", env = "MINIKAFKA_LAB")]
    pub(crate) lab: Option<String>,
    /// Print the generated configuration and exit
    #[arg(long)]
    pub(crate) print: bool,
}

/// Check whether a local node is ready, or a cluster is healthy.
#[derive(Debug, Args)]
#[command(
    after_help = "Without flags: the node at 127.0.0.1:9644, or else the cluster that other commands use.
A flag that names a cluster checks all its nodes.

Examples:
  minikafka health
  minikafka health --at 127.0.0.1:9292 --wait 30s"
)]
pub(crate) struct Health {
    /// HTTP address of the node; a host that is not a loopback address is replaced by 127.0.0.1
    #[arg(long, value_name = "HOST:PORT", env = "KAFKA_MINIKAFKA_HTTP_LISTEN")]
    pub(crate) at: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
    /// Check liveness only
    #[arg(long)]
    pub(crate) live: bool,
    /// Retry for up to this long, for example 30s
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) wait: Option<Duration>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Create a topic
    Create(TopicCreate),
    /// List the names of all topics
    List(TopicList),
    /// Show leaders, replicas, ISRs and configs (all topics by default)
    Describe(TopicDescribe),
    Watch(TopicWatch),
    /// Increase the number of partitions
    Alter(TopicAlter),
    /// Delete topics
    Delete(TopicDelete),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka topic create orders --partitions 3 --replication-factor 3 --config min.insync.replicas=2
  minikafka topic create ledger --assignment 1:2:3,2:3:1")]
pub(crate) struct TopicCreate {
    #[command(flatten)]
    pub(crate) topic: TopicName,
    /// Number of partitions [default: the broker's num.partitions]
    #[arg(short, long, value_name = "N", conflicts_with = "assignment", allow_negative_numbers = true)]
    pub(crate) partitions: Option<i32>,
    /// Replicas per partition [default: the broker's default.replication.factor]
    #[arg(short, long, value_name = "R", conflicts_with = "assignment", allow_negative_numbers = true)]
    pub(crate) replication_factor: Option<i16>,
    /// Broker ids of each partition; colons separate replicas and commas separate partitions
    #[arg(long, value_name = "1:2:3,..", value_parser = assignment)]
    pub(crate) assignment: Option<Assignment>,
    /// Set a topic config
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) config: Vec<(String, String)>,
    /// Validate the request without creating the topic
    #[arg(long)]
    pub(crate) validate_only: bool,
    /// Succeed if the topic already exists
    #[arg(long)]
    pub(crate) if_not_exists: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct TopicList {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct TopicDescribe {
    #[command(flatten)]
    pub(crate) topics: TopicNames,
    /// Only partitions with fewer in-sync replicas than replicas
    #[arg(long)]
    pub(crate) under_replicated: bool,
    /// Only partitions with fewer in-sync replicas than min.insync.replicas, or without a leader
    #[arg(long)]
    pub(crate) under_min_isr: bool,
    /// Only partitions with exactly min.insync.replicas in-sync replicas
    #[arg(long)]
    pub(crate) at_min_isr: bool,
    /// Only partitions without a live leader
    #[arg(long)]
    pub(crate) unavailable: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["positional", "flag"]).required(true).multiple(true)))]
pub(crate) struct TopicDelete {
    #[command(flatten)]
    pub(crate) topics: TopicNames,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  echo hello | minikafka produce orders
  minikafka produce orders -K : --acks all --timeout 5s < lines.txt
  echo hello | minikafka produce orders --trace
  minikafka produce orders --value-format subject --schema-registry http://localhost:8081 < orders.jsonl
  minikafka produce orders -X linger.ms=20 -X compression.type=zstd < lines.txt")]
pub(crate) struct Produce {
    #[command(flatten)]
    pub(crate) topic: TopicName,
    /// Write to this partition regardless of the key
    #[arg(short, long, value_name = "N")]
    pub(crate) partition: Option<i32>,
    /// What each line holds
    #[arg(long, value_enum, default_value_t = Input::Text)]
    pub(crate) input: Input,
    /// Separator between key and value; a line without it has no key
    #[arg(short = 'K', long, value_name = "TEXT")]
    pub(crate) key_separator: Option<String>,
    /// Add a header to every record
    #[arg(short = 'H', long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) header: Vec<(String, String)>,
    /// What a write waits for: all, 1 or 0
    #[arg(long, value_name = "ACKS", allow_negative_numbers = true)]
    pub(crate) acks: Option<String>,
    /// Require idempotence (enabled by default with acks=all)
    #[arg(long)]
    pub(crate) idempotent: bool,
    /// Print partition and offset of every record
    #[arg(short, long)]
    pub(crate) verbose: bool,
    /// Trace the records across all nodes and print each step, even if the write fails
    #[arg(long)]
    pub(crate) trace: bool,
    #[command(flatten)]
    pub(crate) formats: RecordFormats,
    /// Read the trace from the HTTP address of a local node instead of the bootstrap servers
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) at: Option<String>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Input {
    /// A value, or with -K a key and a value
    Text,
    /// An object as `consume -o json` prints it, for any bytes, tombstones and headers
    Json,
}

#[derive(Debug, Args)]
#[command(after_help = "Placeholders: %t topic, %p partition, %o offset, %k key, %s value, %h headers,
%K key length, %S value length, %T timestamp in milliseconds, %e leader epoch, %% a percent sign.
Escapes: \\n, \\t, \\r, \\0 and \\\\.

Examples:
  minikafka consume orders --from beginning --exit-eof
  minikafka consume orders --group billing --from beginning
  minikafka consume orders -p 0 --from 100 --to 200 -f '%p:%o %k=%s\\n'
  minikafka consume orders --schema-registry http://localhost:8081
  minikafka consume orders --from -1h --to -5m -o json")]
pub(crate) struct Consume {
    #[command(flatten)]
    pub(crate) topic: TopicName,
    /// Partition number; may be repeated [default: all]
    #[arg(short, long, value_name = "N")]
    pub(crate) partition: Vec<i32>,
    /// Join this group and commit the printed records; --from applies to partitions without an offset
    #[arg(short, long, value_name = "GROUP", conflicts_with_all = ["partition", "to"])]
    pub(crate) group: Option<String>,
    /// Start position: beginning, end, an offset, -N (N records before the end), a time such as
    /// 2027-01-08T09:30, a time ago such as -5m, or @MS (a Unix time) [default: end; beginning if --to is a time
    /// or auto.offset.reset is earliest]
    #[arg(
        long,
        value_name = "POSITION",
        value_parser = position,
        allow_hyphen_values = true
    )]
    pub(crate) from: Option<Position>,
    /// Stop before this position: an offset, end for the current end offset, or a time as for --from
    #[arg(long, value_name = "POSITION", value_parser = position, allow_hyphen_values = true)]
    pub(crate) to: Option<Position>,
    /// Exit at the end of all partitions
    #[arg(short, long)]
    pub(crate) exit_eof: bool,
    /// Stop after this many records
    #[arg(short = 'c', long, value_name = "N")]
    pub(crate) max: Option<u64>,
    /// read_committed hides aborted records, and makes an open transaction the end [default: read_uncommitted,
    /// but -o json hides aborted records, and waits for open transactions]
    #[arg(long, value_name = "LEVEL", value_parser = ["read_uncommitted", "read_committed"])]
    pub(crate) isolation_level: Option<String>,
    /// Output template for each record
    #[arg(short, long, value_name = "TEMPLATE", default_value = "%s\\n")]
    pub(crate) format: String,
    #[command(flatten)]
    pub(crate) formats: RecordFormats,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct ApiVersions {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Log {
    /// Print the batches, index entries, epochs or producer state in a file, or the metadata log
    Dump(LogDump),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka log dump minikafka-data/broker-1/orders-0/00000000000000000000.log
  minikafka log dump --json minikafka-data/broker-1/orders-0/leader-epoch-checkpoint
  minikafka log dump minikafka-data/controller-101
  minikafka log dump --export minikafka-data/broker-1/orders-0/*.torn | minikafka produce orders --input json")]
pub(crate) struct LogDump {
    /// .log, .torn, .index, .timeindex, .txnindex, .snapshot, a checkpoint, partition.metadata, meta.properties, a
    /// *-stray or *-damaged directory, or a controller's directory for its metadata log
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Include the records of each batch; those of the metadata log are always printed
    #[arg(long)]
    pub(crate) records: bool,
    /// Print one JSON object per line (one per batch for a .log file)
    #[arg(long)]
    pub(crate) json: bool,
    /// Print the records as lines for `produce --input json`, without aborted and undecided transactions
    #[arg(long, conflicts_with_all = ["records", "json"])]
    pub(crate) export: bool,
}

impl Command {
    /// Returns the output format, which also applies to errors.
    pub(crate) fn output(&self) -> Output {
        let json = match self {
            Command::Lab(args) => return args.output,
            Command::Explain(args) => return args.output,
            Command::Events(args) => return args.output,
            Command::Clients(args) => return args.output,
            Command::Cluster(Cluster::Fetchers(args)) => return args.output,
            Command::Check(args) => return args.output,
            Command::Wait(args) => return args.output(),
            Command::Bench(args) => return args.output(),
            Command::Log(Log::Dump(args)) => args.json,
            Command::Chaos(args) => args.json,
            _ => return self.connection().map_or(Output::Table, |connection| connection.output),
        };
        if json { Output::Json } else { Output::Table }
    }

    /// Returns the connection flags of a client command.
    pub(crate) fn connection(&self) -> Option<&Connection> {
        let connection = match self {
            Command::Up(_)
            | Command::Down(_)
            | Command::Run(_)
            | Command::Ui(_)
            | Command::Broker(_)
            | Command::Controller(_)
            | Command::Node(_)
            | Command::Container(_)
            | Command::Completions { .. }
            | Command::Lab(_)
            | Command::Check(_)
            | Command::Wait(_)
            | Command::Events(_)
            | Command::Clients(_)
            | Command::Explain(_)
            | Command::Log(_)
            | Command::Chaos(_)
            | Command::Bench(_)
            | Command::Health(_) => return None,
            Command::Topic(Topic::Create(args)) => &args.connection,
            Command::Topic(Topic::List(args)) => &args.connection,
            Command::Topic(Topic::Describe(args)) => &args.connection,
            Command::Topic(Topic::Delete(args)) => &args.connection,
            Command::Topic(Topic::Watch(args)) => &args.connection,
            Command::Topic(Topic::Alter(args)) => &args.connection,
            Command::Leader(Leader::Elect(args)) => &args.connection,
            Command::Leader(Leader::History(args)) => &args.connection,
            Command::Partition(Partition::Reassign(args)) => &args.connection,
            Command::Partition(Partition::Reassignments(connection)) => connection,
            Command::Configs(Configs::Describe(args)) => &args.connection,
            Command::Configs(Configs::Set(args)) => &args.connection,
            Command::Configs(Configs::Unset(args)) => &args.connection,
            Command::Quorum(Quorum::Status(args) | Quorum::Replication(args)) => &args.connection,
            Command::Quorum(Quorum::Add(args) | Quorum::Remove(args)) => &args.connection,
            Command::Offsets(args) => &args.connection,
            Command::LogDirs(args) => &args.connection,
            Command::Features(args) => &args.connection,
            Command::Produce(args) => &args.connection,
            Command::Consume(args) => &args.connection,
            Command::Group(args) => args.connection(),
            Command::Cluster(args) => args.connection()?,
            Command::ApiVersions(args) => &args.connection,
        };
        Some(connection)
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn durations_places_and_assignments_are_read() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("2"), Ok(Duration::from_secs(2)));
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
        assert!(duration("0s").is_err() && duration("soon").is_err() && duration("1y").is_err());
        assert_eq!(position("-5"), Ok(Position::BeforeEnd(5)));
        assert_eq!(position("@7"), Ok(Position::Time(7)));
        assert_eq!(position("@1793612345000"), Ok(Position::Time(1_793_612_345_000)));
        for other_unit in ["@1793612345", "@1793612345000000", "@1793612345000000000"] {
            assert!(position(other_unit).unwrap_err().ends_with("write @1793612345000"), "{other_unit}");
        }
        for time in [
            "2026-11-02T09:39:05Z",
            "2026-11-02 17:39:05+08:00",
            "2026-11-02T09:39:05.000Z",
            "2026-11-02 09:39:05,000Z",
            "[2026-11-02 09:39:05,000Z]",
            "2026-11-02 09:39:05 UTC",
        ] {
            assert_eq!(position(time), Ok(Position::Time(1_793_612_345_000)), "{time}");
        }
        assert_eq!(position("1960-01-01"), Ok(Position::Time(0)));
        for (ago, minutes) in [("-5m", 5), ("-1h30m", 90), ("-2d", 2880), ("5 minutes ago", 5), ("-PT5M", 5)]
        {
            let time_ago = || jiff::Timestamp::now().as_millisecond() - minutes * 60_000;
            let (earliest, found) = (time_ago(), position(ago));
            assert!(
                matches!(found, Ok(Position::Time(time)) if (earliest..=time_ago()).contains(&time)),
                "{ago}"
            );
        }
        assert!(position("5m").unwrap_err().ends_with("write -5m"));
        assert!(position("09:30:00").unwrap_err().contains("needs its date"));
        assert!(position("2026-13-02").unwrap_err().contains("month"));
        assert_eq!(position("12"), Ok(Position::Offset(12)));
        assert!(position("middle").is_err() && position("--5").is_err());
        assert_eq!(assignment("1:2,2:1"), Ok(Assignment(vec![vec![1, 2], vec![2, 1]])));
        assert!(assignment("1:x").is_err());
    }

    #[test]
    fn a_setting_is_split_at_its_first_equals_sign() {
        assert_eq!(key_and_value("a.b = c=d"), Ok(("a.b".to_owned(), "c=d".to_owned())));
        assert!(key_and_value("nothing").is_err());
        assert!(key_and_value("=x").is_err());
    }
}
