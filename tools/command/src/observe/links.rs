//! The connections (links) to all brokers of an observed cluster.
//!
//! A paused broker accepts a connection but never responds. So links are opened in background tasks, and each
//! round of sampling waits only briefly for them. An attempt that takes longer is picked up by a later round.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::future::join_all;
use minikafka_client::Address;
use minikafka_explain::AddressFailure;
use minikafka_explain::observed::{NoConnection, ObservedBroker};
use minikafka_model::{BrokerId, Mono};
use minikafka_wire::ApiKey;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::link::{Dialer, Link, REQUEST_TIMEOUT, ReadRequest, RequestError};
use crate::advertised::{api_versions_request, refusing_ip};
use crate::diagnostics::NEXT_BROKER_DELAY;
use crate::failure::{Failure, Kind, Outcome};

/// How long a sample waits for connections if a broker or its address is new.
const FIRST_CONNECT_WAIT: Duration = Duration::from_secs(1);
/// How long a sample waits for connections otherwise.
const RECONNECT_WAIT: Duration = Duration::from_millis(100);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// This version of Produce identifies Kafka 3.7 or later, which caps `min.insync.replicas` at the replication
/// factor.
const PRODUCE_VERSION_OF_3_7: i16 = 10;

/// A link to each broker in the metadata, and one to a bootstrap server.
pub(super) struct Links {
    pub(super) dialer: Dialer,
    pub(super) cluster_id: Option<String>,
    /// The link to a bootstrap server, which is used while no advertised address works.
    bootstrap: (Address, Link),
    brokers: BTreeMap<BrokerId, Slot>,
    /// The connection attempts that run in the background.
    attempts: JoinSet<Attempt>,
}

/// The state of the connection to one broker.
struct Slot {
    address: Address,
    link: Result<Link, NoConnection>,
    is_connecting: bool,
    /// The broker's offset in the metadata log at the last ping, or -1 before the first.
    metadata_offset: i64,
}

/// A finished attempt to connect to a broker.
struct Attempt {
    broker: BrokerId,
    address: Address,
    /// The link, and any IP address of the broker's host that refuses connections.
    result: Result<(Link, Option<IpAddr>), NoConnection>,
}

impl Slot {
    fn open_link(&self) -> Option<&Link> {
        self.link.as_ref().ok().filter(|link| link.is_open())
    }

    /// Whether to start connecting. An address that leads to another broker is not tried again. A failed
    /// login is not retried either, because repeated failures may lock the account.
    fn needs_attempt(&self) -> bool {
        let is_final = matches!(
            self.link,
            Err(NoConnection::Failed(AddressFailure::Rejected(_) | AddressFailure::OtherBroker))
        );
        !self.is_connecting && !is_final && self.open_link().is_none()
    }
}

impl Links {
    /// Connects to the first of the bootstrap servers that responds.
    pub(super) async fn bootstrap(dialer: Dialer, servers: Vec<Address>) -> Outcome<Links> {
        let mut untried = servers.into_iter();
        let mut attempts = JoinSet::new();
        let mut errors = Vec::new();
        let bootstrap = loop {
            if let Some(address) = untried.next() {
                let dialer = dialer.clone();
                attempts.spawn(async move { (dialer.open(&address).await, address) });
            }
            let Ok(attempt) = timeout(NEXT_BROKER_DELAY, attempts.join_next()).await else { continue };
            match attempt.transpose().map_err(Failure::error)? {
                Some((Ok(link), address)) => break (address, link),
                Some((Err(error), address)) => errors.push(format!("{address} ({error})")),
                None => {
                    return Err(Failure::of(
                        Kind::CannotConnect,
                        format!("no broker responded: {}", errors.join(", ")),
                    ));
                }
            }
        };
        Ok(Links { dialer, cluster_id: None, bootstrap, brokers: BTreeMap::new(), attempts: JoinSet::new() })
    }

    /// Connects to the brokers that lack a connection, and records the state of each.
    pub(super) async fn connect(&mut self, now: Mono, listed: &mut BTreeMap<BrokerId, ObservedBroker>) {
        let address_of = |broker: &ObservedBroker| Address { host: broker.host.clone(), port: broker.port };
        self.brokers.retain(|id, slot| listed.get(id).is_some_and(|it| address_of(it) == slot.address));
        let wait = if self.brokers.len() < listed.len() { FIRST_CONNECT_WAIT } else { RECONNECT_WAIT };

        for (id, broker) in &*listed {
            let slot = self.brokers.entry(*id).or_insert_with(|| Slot {
                address: address_of(broker),
                link: Err(NoConnection::Late),
                is_connecting: false,
                metadata_offset: -1,
            });
            if slot.needs_attempt() {
                slot.is_connecting = true;
                self.attempts.spawn(attempt(
                    self.dialer.clone(),
                    *id,
                    slot.address.clone(),
                    self.cluster_id.clone(),
                ));
            }
        }

        let end = Instant::now() + wait;
        while let Ok(Some(Ok(Attempt { broker: id, address, result }))) =
            timeout_at(end, self.attempts.join_next()).await
        {
            let slot = self.brokers.get_mut(&id).filter(|slot| slot.address == address);
            let Some((slot, broker)) = slot.zip(listed.get_mut(&id)) else { continue };
            if let Ok((link, refusing_ip)) = &result {
                broker.refusing_ip = *refusing_ip;
                broker.limits_min_isr = link.offers(ApiKey::Produce, PRODUCE_VERSION_OF_3_7);
            }
            slot.is_connecting = false;
            slot.link = result.map(|(link, _)| link);
        }

        // Both maps now have the same keys, so their values line up.
        for (slot, broker) in self.brokers.values().zip(listed.values_mut()) {
            let state = match &slot.link {
                Ok(link) if link.is_open() => Ok(()),
                Ok(_) => Err(NoConnection::Late),
                Err(reason) => Err(reason.clone()),
            };
            broker.record_connection(now, state);
        }
    }

    /// Sends ApiVersions to each broker, and closes the links on which the request fails. Returns the highest
    /// metadata offset, which a KRaft broker reports as the epoch of its finalized features.
    pub(super) async fn ping(&mut self) -> Option<i64> {
        let request = &api_versions_request();
        if self.responding().is_empty() {
            return Some(
                self.bootstrap.1.send(request, REQUEST_TIMEOUT).await.ok()?.finalized_features_epoch,
            );
        }

        let pings = self.brokers.values_mut().map(|slot| async move {
            let response = slot.link.as_mut().ok()?.send(request, PING_TIMEOUT).await.ok()?;
            slot.metadata_offset = response.finalized_features_epoch;
            Some(slot.metadata_offset)
        });
        join_all(Vec::from_iter(pings)).await.into_iter().flatten().max()
    }

    /// Returns the brokers with an open link. The broker with the newest metadata comes first.
    pub(super) fn responding(&self) -> Vec<BrokerId> {
        let mut open = Vec::from_iter(self.brokers.iter().filter(|(_, slot)| slot.open_link().is_some()));
        open.sort_by_key(|(_, slot)| Reverse(slot.metadata_offset));
        open.into_iter().map(|(id, _)| *id).collect()
    }

    /// Returns the addresses of the responding brokers, or the bootstrap server's if there are none.
    pub(super) fn working_addresses(&self) -> Vec<Address> {
        let addresses = Vec::from_iter(self.responding().iter().map(|id| self.brokers[id].address.clone()));
        if addresses.is_empty() { vec![self.bootstrap.0.clone()] } else { addresses }
    }

    /// Whether every broker that may get a request offers this version. Brokers differ during an upgrade.
    pub(super) fn all_offer(&self, api: ApiKey, version: i16) -> bool {
        let mut links = self.brokers.values().filter_map(Slot::open_link).chain([&self.bootstrap.1]);
        links.all(|link| link.offers(api, version))
    }

    /// Whether any connected broker uses ZooKeeper. During a migration to KRaft, only some brokers do.
    pub(super) fn any_uses_zookeeper(&self) -> bool {
        self.brokers.values().filter_map(Slot::open_link).any(Link::uses_zookeeper)
    }

    /// Opens an extra link to a broker, which the caller owns.
    pub(super) async fn open_another(&self, broker: BrokerId) -> Option<Link> {
        self.dialer.open(&self.brokers.get(&broker)?.address).await.ok()
    }

    /// Sends a request that any broker can answer. Tries up to two brokers, and then the bootstrap server.
    pub(super) async fn send_to_any<R: ReadRequest>(
        &mut self,
        request: &R,
    ) -> Result<R::Response, RequestError> {
        for id in self.responding().into_iter().take(2) {
            match self.send(id, request).await {
                Err(RequestError::Late(_) | RequestError::Broken(..)) => {}
                result => return result,
            }
        }

        let (_, bootstrap) = &mut self.bootstrap;
        if !bootstrap.is_open() {
            bootstrap.reopen(REQUEST_TIMEOUT).await;
        }
        bootstrap.send(request, REQUEST_TIMEOUT).await
    }

    pub(super) async fn send<R: ReadRequest>(
        &mut self,
        broker: BrokerId,
        request: &R,
    ) -> Result<R::Response, RequestError> {
        let link = self.brokers.get_mut(&broker).and_then(|slot| slot.link.as_mut().ok());
        link.ok_or(RequestError::NotConnected)?.send(request, REQUEST_TIMEOUT).await
    }

    /// Sends each request to its broker, and returns the results in the order of the requests. The brokers
    /// work in parallel, each on one request at a time.
    pub(super) async fn send_each<R: ReadRequest>(
        &mut self,
        requests: &[(BrokerId, R)],
    ) -> Vec<Result<R::Response, RequestError>> {
        let mut exchanges = Vec::new();
        for (id, slot) in &mut self.brokers {
            let Ok(link) = &mut slot.link else { continue };
            let indexes = Vec::from_iter((0..requests.len()).filter(|index| requests[*index].0 == *id));
            exchanges.push(async move {
                let mut results = Vec::new();
                for index in indexes {
                    results.push((index, link.send(&requests[index].1, REQUEST_TIMEOUT).await));
                }
                results
            });
        }

        let mut results = BTreeMap::from_iter(join_all(exchanges).await.into_iter().flatten());
        (0..requests.len())
            .map(|index| results.remove(&index).unwrap_or(Err(RequestError::NotConnected)))
            .collect()
    }
}

/// Connects to `address`, and checks that it leads to this broker of this cluster.
async fn attempt(dialer: Dialer, broker: BrokerId, address: Address, cluster_id: Option<String>) -> Attempt {
    let connect = async {
        let mut link = dialer.open(&address).await?;
        if link.is_other_broker(broker, cluster_id).await? {
            return Err(NoConnection::Failed(AddressFailure::OtherBroker));
        }
        Ok((link, refusing_ip(&address).await))
    };
    let result = connect.await;
    Attempt { broker, address, result }
}
