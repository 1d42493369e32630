//! The processes behind the brokers, where they run on this machine: found by the port they listen on, so that it works for any broker.

use std::collections::BTreeMap;

use minikafka_client::Client;
use minikafka_node::platform::{listening_process, process_usage};

use crate::failure::Outcome;

/// Processes of brokers by broker id.
#[derive(Debug, Clone, Default)]
pub(super) struct BrokerProcesses(BTreeMap<i32, u32>);

impl BrokerProcesses {
    /// Those of this cluster that run here. None are found without `/proc`, or where the processes are another user's.
    ///
    /// # Errors
    /// The cluster does not tell its brokers.
    pub(super) async fn of(client: &Client) -> Outcome<BrokerProcesses> {
        let cluster = client.admin().describe_cluster().await?;
        let brokers = cluster.nodes.values().map(|node| &node.broker);
        let local = brokers.filter(|broker| is_here(&broker.address.host));
        let found = local.filter_map(|broker| Some((broker.id.0, listening_process(broker.address.port)?)));
        Ok(BrokerProcesses(found.collect()))
    }

    /// CPU seconds that each has used so far.
    pub(super) fn cpu(&self) -> BTreeMap<i32, f64> {
        self.0.iter().filter_map(|(id, pid)| Some((*id, cpu_seconds(*pid)?))).collect()
    }

    /// Memory of the largest of them, in MB (10^6 bytes).
    pub(super) fn resident_mb(&self) -> Option<f64> {
        let resident = |pid: &u32| Some(process_usage(*pid)?.resident_bytes as f64 / 1e6);
        self.0.values().filter_map(resident).reduce(f64::max)
    }
}

/// CPU seconds of this process.
pub(super) fn own_cpu() -> f64 {
    cpu_seconds(std::process::id()).unwrap_or(0.0)
}

fn cpu_seconds(pid: u32) -> Option<f64> {
    Some(process_usage(pid)?.cpu.as_secs_f64())
}

fn is_here(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
}
