//! Arguments of `lab`, `ui` and `down`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use minikafka_command::{Output, duration};

/// Break and heal the nodes of a cluster started with `up --lab`
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka lab status
  minikafka lab kill --leader-of orders:0 --wait
  minikafka lab cut 2 --from 1 --for 1m
  minikafka lab heal")]
pub(crate) struct Lab {
    #[command(subcommand)]
    pub(crate) command: LabCommand,
    /// Data directory of the cluster
    #[arg(long, global = true, value_name = "DIR", default_value = "minikafka-data")]
    pub(crate) data_dir: PathBuf,
    /// Address of the web UI, including its key [default: read from the data directory]
    #[arg(long, global = true, value_name = "URL", env = "MINIKAFKA_UI", hide_env_values = true)]
    pub(crate) ui: Option<String>,
    /// File that contains that address
    #[arg(long, global = true, value_name = "FILE", env = "MINIKAFKA_UI_FILE")]
    pub(crate) address_file: Option<PathBuf>,
    /// Wait until each prediction is met or missed
    #[arg(long, global = true)]
    pub(crate) wait: bool,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LabCommand {
    /// Show the state and the faults of each node
    Status,
    /// Crash a node (SIGKILL)
    Kill(Target),
    /// Shut a node down cleanly (SIGTERM)
    Stop(Target),
    /// Freeze a node with its connections open (SIGSTOP)
    Pause(Temporary),
    /// Continue a paused node
    Resume(Target),
    /// Start a node that has exited
    Start(Target),
    /// Shut a node down cleanly and start it again
    Restart(Target),
    /// Delay each append of a broker
    SlowDisk {
        #[command(flatten)]
        fault: Temporary,
        /// Added time per append [default: 1s]
        #[arg(long, value_name = "TIME", value_parser = duration)]
        delay: Option<Duration>,
    },
    /// Stop the fetcher threads of a broker
    StopFetching(Temporary),
    /// Cut a broker off from the controllers or from another broker
    Cut {
        #[command(flatten)]
        fault: Temporary,
        /// The broker at the other end of the link [default: cut it from the controllers]
        #[arg(long, value_name = "NODE")]
        from: Option<i32>,
    },
    /// Resume or start nodes and clear their faults (all nodes by default)
    Heal(Target),
    /// Limit the disk of a local node, or drop what a killed node has not synced
    Disk(LabDisk),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka lab disk minikafka-data/broker-1 --free 1000000
  minikafka lab disk minikafka-data/broker-1 --unlimited
  minikafka lab kill 1 && minikafka lab disk minikafka-data/broker-1 --power-loss all")]
pub(crate) struct LabDisk {
    /// Data directory of the node (log.dirs)
    #[arg(value_name = "NODE_DIR")]
    pub(crate) directory: PathBuf,
    /// Limit the disk to this size
    #[arg(long, value_name = "BYTES", group = "limit")]
    pub(crate) capacity: Option<u64>,
    /// Limit the disk so that this much is free now
    #[arg(long, value_name = "BYTES", group = "limit")]
    pub(crate) free: Option<u64>,
    /// Lift the limit
    #[arg(long, group = "limit")]
    pub(crate) unlimited: bool,
    /// Drop changes that were not synced; the node must be down
    #[arg(long, value_name = "LOSS", value_enum)]
    pub(crate) power_loss: Option<Loss>,
    /// Seed for --power-loss random
    #[arg(long, default_value_t = 0, requires = "power_loss")]
    pub(crate) seed: u64,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Loss {
    /// Cut every unsynced tail, and undo unsynced creations, renames and removals
    All,
    /// Zero one page in the middle of each unsynced tail
    ZeroedPage,
    /// Choose for each file and directory
    Random,
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Node id
    pub(crate) node: Option<i32>,
    /// Select the leader of this partition
    #[arg(long, value_name = "TOPIC:PARTITION", conflicts_with = "node", value_parser = partition)]
    pub(crate) leader_of: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Temporary {
    #[command(flatten)]
    pub(crate) target: Target,
    /// How long it lasts [default: 5m]
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    pub(crate) duration: Option<Duration>,
}

/// Serve the web UI for nodes that `up` did not start
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  minikafka ui --node 1@127.0.0.1:9292 --node 101@127.0.0.1:9392
  MINIKAFKA_HTTP_TOKEN=... minikafka ui --node 1@https://kafka1:9292 --command-config admin.properties")]
pub(crate) struct Ui {
    /// Id and HTTP address (minikafka.http.listen) of a node; repeat for all nodes
    #[arg(long, value_name = "ID@HOST:PORT", value_parser = node, required_unless_present = "agents")]
    pub(crate) node: Vec<(i32, String)>,
    /// Address on which to accept containers that set MINIKAFKA_LAB
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) agents: Option<String>,
    /// Address on which to serve browsers
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9442")]
    pub(crate) listen: String,
    /// A name or address that browsers may use for this server, besides loopback
    #[arg(long, value_name = "NAME")]
    pub(crate) allow_host: Vec<String>,
    /// Client configuration for a secured cluster; its truststore also verifies https:// nodes
    #[arg(long, value_name = "FILE", env = "MINIKAFKA_COMMAND_CONFIG")]
    pub(crate) command_config: Option<PathBuf>,
    /// Allow actions that break the cluster
    #[arg(long)]
    pub(crate) lab: bool,
    /// Write the address and its key to this file, for `minikafka lab`
    #[arg(long, value_name = "FILE", env = "MINIKAFKA_UI_FILE")]
    pub(crate) address_file: Option<PathBuf>,
}

/// Stop the cluster that `up` runs, and keep its data
#[derive(Debug, Args)]
pub(crate) struct Down {
    /// Data directory of the cluster
    #[arg(long, value_name = "DIR", default_value = "minikafka-data")]
    pub(crate) data_dir: PathBuf,
}

fn partition(text: &str) -> Result<String, &'static str> {
    let parts = text.rsplit_once(':').and_then(|(topic, index)| Some((topic, index.parse::<u32>().ok()?)));
    parts.map(|(topic, index)| format!("{topic}:{index}")).ok_or("expected a partition such as orders:0")
}

fn node(text: &str) -> Result<(i32, String), &'static str> {
    let parts = text.split_once('@').and_then(|(id, address)| Some((id.parse().ok()?, address.to_owned())));
    parts.ok_or("expected a node such as 1@127.0.0.1:9292")
}
