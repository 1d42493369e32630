//! Builds the registration that the broker sends to the controller.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::UNIX_EPOCH;

use minikafka_log_manager::{DirectoryIdentity, METADATA_CHECKPOINT};
use minikafka_metadata::INTER_BROKER_MARK;
use minikafka_model::config::keys;
use minikafka_model::{DirectoryId, IncarnationId, WallMs};
use minikafka_node::platform;
use minikafka_proto::cluster::Listener;
use minikafka_storage::REPLICATION_CHECKPOINT;

use crate::controller_link::Registration;
use crate::settings::BrokerSettings;

/// Describes this incarnation of the broker. `bound` has the address of each listener, by name. A successor
/// is a broker that has registered with the same id from another log directory. `is_forced` lets this broker
/// take the id back from any successor, and `forced_over` only from those with the listed directories.
pub(super) fn registration(
    settings: &BrokerSettings,
    identity: &DirectoryIdentity,
    bound: &BTreeMap<String, SocketAddr>,
    is_forced: bool,
    forced_over: Vec<DirectoryId>,
    incarnation: IncarnationId,
) -> Registration {
    Registration {
        is_forced,
        forced_over,
        last_ran: last_ran(&settings.log_dir),
        incarnation,
        listeners: advertised(settings, bound),
        rack: settings.rack.clone(),
        directory: identity.directory,
        statically_cordoned: !settings.config.get(keys::CORDONED_LOG_DIRS).is_empty(),
        // The broker epoch in the clean-shutdown marker, if the previous process left one.
        previous_epoch: identity.previous_epoch,
    }
}

/// When a broker last ran on this log directory, judged by the newer of two checkpoint files. Only a
/// registered broker writes them, whenever its records or its metadata have changed.
fn last_ran(log_dir: &Path) -> Option<WallMs> {
    let modified = |name| std::fs::metadata(log_dir.join(name)).ok()?.modified().ok();
    let latest = [METADATA_CHECKPOINT, REPLICATION_CHECKPOINT].into_iter().filter_map(modified).max()?;
    Some(WallMs(latest.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()?))
}

/// Returns the advertised address of each bound listener, and marks the one that serves other nodes.
fn advertised(settings: &BrokerSettings, bound: &BTreeMap<String, SocketAddr>) -> Vec<Listener> {
    let advertise = |(name, address): (&String, &SocketAddr)| {
        let configured = settings.listeners.iter().find(|listener| listener.name == *name);
        let (host, port) = match configured.and_then(|listener| listener.advertised.clone()) {
            // Port 0 in `advertised.listeners` stands for the port that was bound.
            Some((host, 0)) => (host, address.port()),
            Some((host, port)) => (host, port),
            None => {
                let is_on_all_interfaces = address.ip().is_unspecified();
                let host = match configured.map(|listener| &listener.bind) {
                    Some((host, _)) if !host.is_empty() && !is_on_all_interfaces => host.clone(),
                    _ => advertised_host(),
                };
                (host, address.port())
            }
        };

        Listener {
            name: name.clone(),
            host,
            port: u32::from(port),
            security_protocol: settings.config.listener_protocol(name).to_string(),
        }
    };

    let mut listeners = Vec::from_iter(bound.iter().map(advertise));
    if listeners.len() > 1
        && let Some(serving) = listeners.iter().find(|it| it.name == settings.inter_broker_listener)
    {
        listeners.push(Listener { name: INTER_BROKER_MARK.to_owned(), ..serving.clone() });
    }
    listeners
}

/// The host to advertise for a listener on all interfaces: the machine's name, as in Kafka.
fn advertised_host() -> String {
    platform::canonical_host_name().unwrap_or_else(|| {
        let host = platform::host_name();
        tracing::warn!("advertising the host name {host}, which does not resolve; set advertised.listeners");
        host
    })
}
