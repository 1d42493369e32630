//! A configuration for ZooKeeper mode becomes a cluster of one node. It does not say whether there are other
//! brokers, so this module looks for signs of them.

use std::net::ToSocketAddrs;
use std::path::Path;

use super::sources::{ADVERTISED, Sources, split};

const REPLICATION_FACTORS: [&str; 3] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
];
const KRAFT_SETTINGS: &str = "To form one cluster, give each broker KAFKA_PROCESS_ROLES=broker,controller, its own \
    KAFKA_NODE_ID, and the same KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka1:9093,2@kafka2:9093,3@kafka3:9093 with their \
    ids and host names";

/// Fails if this seems to be one of several brokers, unless it has run before. Otherwise warns.
pub(super) fn require_single_broker(sources: &mut Sources, connect: &str, id: &str) -> Result<(), String> {
    let directory = sources.key("log.dirs").or_else(|| sources.key("log.dir")).unwrap_or_default();
    match sign_of_others(sources, connect, id) {
        Some(sign) if !Path::new(&directory).join("meta.properties").exists() => Err(format!(
            "this seems to be one of several brokers for ZooKeeper ({sign}). minikafka does not use ZooKeeper, \
             so each would become a separate cluster. {KRAFT_SETTINGS}. If it is the only broker, remove its \
             ZOOKEEPER_CONNECT variable"
        )),
        _ => {
            sources.warnings.push(format!(
                "ZooKeeper is not used: this broker is a cluster of its own, separate from any other broker that \
                 names {connect}. {KRAFT_SETTINGS}"
            ));
            Ok(())
        }
    }
}

fn sign_of_others(sources: &Sources, connect: &str, id: &str) -> Option<String> {
    let factor = |key: &str| {
        sources.key(key)?.parse::<u16>().ok().filter(|it| *it > 1).map(|it| format!("{key} is {it}"))
    };
    // Series begin at 1, 11, 101 or 1001. Refusing the second and third is enough to be noticed.
    let position = id.strip_prefix('1').map_or(id, |rest| rest.trim_start_matches('0'));
    let advertised = sources.key(ADVERTISED).unwrap_or_default();
    let numbered_host = |(_, host, _): (&str, &str, &str)| {
        let stem = host.trim_end_matches(|c: char| c.is_ascii_digit());
        let number: u8 = host[stem.len()..].parse().ok().filter(|_| !host.contains(['.', ':']))?;
        // In a file with several clusters, `kafka2` goes with `zookeeper2`.
        let has_own_zookeeper = !connect.contains(',') && connect.contains(&format!("{number}:"));
        let has_predecessor = || (format!("{stem}0"), 0).to_socket_addrs().is_ok();
        ((matches!(number, 2 | 3) && !has_own_zookeeper) || (number == 1 && id == "1" && has_predecessor()))
            .then(|| format!("its host is {host}"))
    };
    REPLICATION_FACTORS
        .into_iter()
        .find_map(factor)
        .or_else(|| matches!(position, "2" | "3").then(|| format!("its id is {id}")))
        .or_else(|| split(&advertised).find_map(numbered_host))
}
