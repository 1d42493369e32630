//! Handles a configuration that was written for ZooKeeper mode, by running it as a cluster of one node.
//!
//! With several brokers, each would become a separate cluster. The configuration does not list the other
//! brokers, so this module looks for signs of them, and then explains how to convert the Compose file.

use std::net::ToSocketAddrs;
use std::path::Path;

use minikafka_model::config::split_address;
use minikafka_node::net::host_port;

use super::listeners::{PRIVATE_LISTENER, advertises_loopback_to_brokers, is_loopback};
use super::sources::{ADVERTISED, CLUSTER_ID_VARIABLES, Sources, split_listeners};
use super::web_ui::PORT_VARIABLE;

const REPLICATION_FACTORS: [&str; 3] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
];
/// Keys that brokers applied in ZooKeeper mode, but that the controller applies here. The conversion
/// instructions copy them to the controller's environment.
const CONTROLLER_KEYS: [&str; 6] = [
    "num.partitions",
    "default.replication.factor",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "auto.leader.rebalance.enable",
    "delete.topic.enable",
];
/// The first id that is suggested for a controller. It is above the ids that people give brokers, and above
/// those that ZooKeeper generates from 1001.
const FIRST_CONTROLLER_ID: u32 = 9001;
const ZOOKEEPER_PORT: u16 = 2181;

/// Fails if this broker has never run and seems to be one of several. Otherwise it warns that ZooKeeper is
/// not used. `connect` is `zookeeper.connect`, and `has_id` says whether the user has chosen `id`.
pub(super) fn require_single_broker(
    sources: &mut Sources,
    connect: &str,
    id: &str,
    has_id: bool,
) -> Result<(), String> {
    let directory = sources.key("log.dirs").or_else(|| sources.key("log.dir")).unwrap_or_default();
    let has_run = Path::new(&directory).join("meta.properties").exists();
    if !has_run && let Some(sign) = evidence_of_other_brokers(sources, connect, id) {
        return Err(format!(
            "this seems to be one of several brokers for ZooKeeper ({sign}). minikafka does not use ZooKeeper, so each \
             would become a separate cluster.\n\n{}\nIf it is the only broker, remove its ZOOKEEPER_CONNECT variable \
             instead, and set no replication factor above 1.",
            conversion_instructions(sources, connect, has_id)
        ));
    }

    sources.warnings.push(format!(
        "ZooKeeper is not used: this broker is a cluster of its own, separate from any other broker that names \
         {connect}. To join several, see \"From ZooKeeper\" in docs/using/containers.md"
    ));
    Ok(())
}

/// Returns instructions that replace each ZooKeeper server by a controller at the same address. They need no
/// knowledge of the other brokers, because any broker that reached ZooKeeper also reaches that controller.
fn conversion_instructions(sources: &Sources, connect: &str, has_id: bool) -> String {
    let servers = connect.split('/').next().unwrap_or_default().split(',').map(str::trim);
    let servers = servers.map(|server| split_address(server).unwrap_or((server, ZOOKEEPER_PORT)));
    let controllers: Vec<_> = (FIRST_CONTROLLER_ID..).zip(servers).collect();
    let voters: Vec<_> =
        controllers.iter().map(|(id, (host, port))| format!("{id}@{}", host_port(host, *port))).collect();
    let voters = voters.join(",");

    let mut variables = vec![("KAFKA_PROCESS_ROLES", "broker"), ("KAFKA_CONTROLLER_QUORUM_VOTERS", &voters)];
    let has_container_network = controllers.iter().all(|(_, (host, _))| !is_loopback(host));
    let needs_listener = has_container_network && advertises_loopback_to_brokers(sources);
    // The private listener has no authentication, so a secured cluster gets other advice below.
    if needs_listener && !sources.is_secured() {
        variables.push(("KAFKA_INTER_BROKER_LISTENER_NAME", PRIVATE_LISTENER));
    }
    let as_map: String = variables.iter().map(|(name, value)| format!("      {name}: {value}\n")).collect();
    let as_list: String = variables.iter().map(|(name, value)| format!("      - {name}={value}\n")).collect();

    let mut text = format!(
        "To form one cluster, paste this into the environment of every broker, in place of any variable of the same \
         name:\n\n{as_map}\nor, if that is a list:\n\n{as_list}\n"
    );
    if needs_listener && sources.is_secured() {
        text += "Brokers cannot reach each other at localhost: also give each a secured listener under its service's \
                 name, and name it in KAFKA_INTER_BROKER_LISTENER_NAME.\n\n";
    }
    if !has_id {
        text += "Also give each broker its own KAFKA_BROKER_ID, such as 1, 2 and 3.\n\n";
    }

    let variable = |key: &str| format!("KAFKA_{}", key.to_uppercase().replace('.', "_"));
    let keys = CONTROLLER_KEYS.iter().filter_map(|key| Some((variable(key), sources.key(key)?)));
    let others = [PORT_VARIABLE]
        .into_iter()
        .chain(CLUSTER_ID_VARIABLES)
        .filter_map(|name| Some((name.to_owned(), sources.variable(name)?)));
    let shared: String =
        keys.chain(others).map(|(name, value)| format!("      {name}: {value:?}\n")).collect();
    for (id, (host, _)) in &controllers {
        text += &format!(
            "In the ZooKeeper service that brokers reach as {host}, replace the image and the environment with this, and \
             remove any command, health check and volumes:\n\n    \
             image: minikafka\n    \
             environment:\n      \
             KAFKA_PROCESS_ROLES: controller\n      \
             KAFKA_NODE_ID: {id}\n      \
             KAFKA_CONTROLLER_QUORUM_VOTERS: {voters}\n\
             {shared}\n"
        );
    }
    text + "Then run `docker compose down`, and start again. A broker that has started meanwhile needs a new volume.\n"
}

/// Returns a setting that suggests other brokers: a replication factor above 1, an id such as 2, or an
/// advertised host such as `kafka2`.
fn evidence_of_other_brokers(sources: &Sources, connect: &str, id: &str) -> Option<String> {
    let factor = |key: &str| {
        sources.key(key)?.parse::<u16>().ok().filter(|it| *it > 1).map(|it| format!("{key} is {it}"))
    };
    // Brokers are usually numbered from 1, 11, 101 or 1001. Dropping a leading 1 and the zeros after it gives
    // the broker's position in the cluster: 2, 12, 102 and 1002 all become 2. Only the second and third
    // broker are refused, which is enough for the user to notice.
    let position = id.strip_prefix('1').map_or(id, |rest| rest.trim_start_matches('0'));
    let advertised = sources.key(ADVERTISED).unwrap_or_default();
    // Looks for a number at the end of a host name such as `kafka2`. IP addresses and names with a domain are
    // skipped.
    let host_evidence = |(_, host, _): (&str, &str, &str)| {
        let stem = host.trim_end_matches(|c: char| c.is_ascii_digit());
        if host.contains(['.', ':']) {
            return None;
        }
        let number: u8 = host[stem.len()..].parse().ok()?;
        // A Compose file may hold several clusters of one broker. `kafka2` that connects only to `zookeeper2`
        // is such a cluster, not a second broker.
        let has_own_zookeeper = !connect.contains(',') && connect.contains(&format!("{number}:"));
        let has_predecessor = || (format!("{stem}0"), 0).to_socket_addrs().is_ok();
        let is_second_or_third = matches!(number, 2 | 3) && !has_own_zookeeper;
        // `kafka1` is the second broker if `kafka0` resolves.
        let follows_zero = number == 1 && id == "1" && has_predecessor();
        (is_second_or_third || follows_zero).then(|| format!("its host is {host}"))
    };
    REPLICATION_FACTORS
        .into_iter()
        .find_map(factor)
        .or_else(|| matches!(position, "2" | "3").then(|| format!("its id is {id}")))
        .or_else(|| split_listeners(&advertised).find_map(host_evidence))
}
