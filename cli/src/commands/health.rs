//! `minikafka health`: checks whether a local node or a cluster is alive or ready. Containers use it.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use minikafka_cluster::{Health as Status, Http};
use minikafka_command::{BOOTSTRAP, Connection, Failure, Kind, LocalCluster, Outcome, Output};
use serde::Deserialize;

use super::diagnostics;
use crate::args::{CONTAINER_HTTP, Health};

/// The retry interval of `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Health {
    /// The address of a local node's health routes, from the value of `--at`.
    pub(crate) fn address(at: Option<&str>) -> Outcome<SocketAddr> {
        diagnostics::http_address(at.unwrap_or(CONTAINER_HTTP))
    }
}

/// Checks a local node or a cluster, and retries until `--wait` expires. A local node is reached over
/// loopback, without name resolution. A failure includes the reported reasons.
pub(crate) fn health(args: &Health) -> Outcome {
    let address = Health::address(args.at.as_deref())?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    let deadline = Instant::now() + args.wait.unwrap_or_default();

    loop {
        // Ask the local node, unless bootstrap servers were given explicitly. If it is not asked or does not
        // respond, ask the cluster instead, if one is known.
        let asks_local_node = explicit_bootstrap(args).is_none();
        let node = asks_local_node.then(|| runtime.block_on(Http::at(address).health()));
        let status = match (node, cluster_connection(args)) {
            (None | Some(Status::Unreachable), Some(cluster)) => {
                runtime.block_on(confirmed_status(&cluster))?
            }
            (node, _) => node.unwrap_or(Status::Unreachable),
        };

        let failure = match status {
            Status::Ready => return print("ready"),
            Status::NotReady(_) if args.live => return print("alive"),
            Status::NotReady(reasons) if reasons.is_empty() => Failure::of(Kind::Unhealthy, "not ready"),
            Status::NotReady(reasons) => {
                Failure::of(Kind::Unhealthy, format!("not ready: {}", reasons.join("; ")))
            }
            Status::Unreachable => {
                let servers = cluster_connection(args).map_or_else(|| address.to_string(), |it| it.bootstrap);
                Failure::of(Kind::Unhealthy, format!("no response from {servers}"))
            }
        };
        if Instant::now() >= deadline {
            return Err(failure);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the bootstrap servers to check instead of a local node. They come from `-b`, or from
/// `MINIKAFKA_BOOTSTRAP` under `minikafka run` or a test fixture. For other uses of that variable, see
/// [`fallback_bootstrap`].
fn explicit_bootstrap(args: &Health) -> Option<String> {
    if args.bootstrap.is_none() && args.at.is_none() && crate::run::is_inside() {
        return std::env::var("MINIKAFKA_BOOTSTRAP").ok();
    }
    args.bootstrap.clone()
}

/// Returns `MINIKAFKA_BOOTSTRAP`, as the cluster to check if no local node responds.
///
/// Returns `None` if the flags or the environment show that the check is about one node. In a node's own
/// container, the check must fail when that node fails, even if the other brokers are healthy.
fn fallback_bootstrap(args: &Health) -> Option<String> {
    let node_variables = ["KAFKA_NODE_ID", "KAFKA_PROCESS_ROLES", "POD_NAME"];
    let is_about_node =
        args.at.is_some() || args.live || node_variables.iter().any(|it| std::env::var_os(it).is_some());
    if is_about_node { None } else { std::env::var("MINIKAFKA_BOOTSTRAP").ok().filter(|it| !it.is_empty()) }
}

/// Returns the connection to the cluster that `-b` or the environment names. If neither does, and there is no
/// `--at`, it is the cluster that `up` runs in this directory.
fn cluster_connection(args: &Health) -> Option<Connection> {
    let bootstrap = explicit_bootstrap(args).or_else(|| fallback_bootstrap(args));
    let flags = Connection {
        bootstrap: bootstrap.as_deref().unwrap_or(BOOTSTRAP).to_owned(),
        timeout: None,
        set: Vec::new(),
        command_config: args.command_config.clone(),
        output: Output::Table,
    };
    match bootstrap {
        Some(_) => Some(flags),
        None if args.at.is_none() && std::env::var_os("MINIKAFKA_BOOTSTRAP").is_none() => {
            Some(LocalCluster::preferred_here()?.apply(&flags))
        }
        None => None,
    }
}

/// Returns the cluster's status, and asks a second time before it reports "not ready". Scripts exit on a
/// failed check, so a node that stalls for a moment must not fail it.
async fn confirmed_status(cluster: &Connection) -> Outcome<Status> {
    match cluster_status(cluster).await? {
        Status::NotReady(_) => cluster_status(cluster).await,
        status => Ok(status),
    }
}

/// Asks a broker to diagnose the cluster. The cluster is ready if the cause of the diagnosis is `nothing`.
async fn cluster_status(cluster: &Connection) -> Outcome<Status> {
    #[derive(Deserialize)]
    struct Diagnosis {
        cause: String,
        text: String,
    }
    match cluster.brokers()?.query_async::<Diagnosis>("explain", &[("cluster", "health".to_owned())]).await {
        Ok(diagnosis) if diagnosis.cause == "nothing" => Ok(Status::Ready),
        Ok(diagnosis) => Ok(Status::NotReady(vec![diagnosis.text])),
        Err(failure) if failure.kind() == Kind::CannotConnect => Ok(Status::Unreachable),
        Err(failure) => Err(failure),
    }
}

fn print(word: &str) -> Outcome {
    writeln!(io::stdout(), "{word}").map_err(Failure::error)
}
