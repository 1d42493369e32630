//! The connection pool. Connections are opened on demand, one per broker and lane, and reopened with backoff.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_model::BrokerId;
use tokio::time::Instant;

use super::actor::Connection;
use super::connector::Connector;
use crate::backoff::Backoff;
use crate::config::{Address, ClientConfig};
use crate::error::Error;

/// The purpose of a connection. Separate lanes keep a long poll or stalled write from delaying other
/// requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Metadata, admin calls, lookups.
    Control,
    /// Dedicated to one producer or consumer, to avoid head-of-line blocking.
    Own(u32),
}

/// A dedicated lane. Dropping it closes its connections.
pub(crate) struct OwnLane {
    pool: Arc<Pool>,
    number: u32,
}

impl OwnLane {
    /// The lane's key in the pool.
    pub(crate) fn lane(&self) -> Lane {
        Lane::Own(self.number)
    }
}

impl Drop for OwnLane {
    fn drop(&mut self) {
        let mut slots = self.pool.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|(_, lane), _| *lane != self.lane());
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Peer {
    Broker(BrokerId),
    Bootstrap(Address),
}

#[derive(Default)]
struct Slot {
    connection: Option<Arc<Connection>>,
    failures: u32,
    not_before: Option<Instant>,
}

/// All connections of one client.
pub(crate) struct Pool {
    config: Arc<ClientConfig>,
    connector: Connector,
    backoff: Backoff,
    slots: Mutex<BTreeMap<(Peer, Lane), SharedSlot>>,
    next_lane: AtomicU32,
}

/// Locked while connecting, to prevent duplicate connections.
type SharedSlot = Arc<tokio::sync::Mutex<Slot>>;

impl Pool {
    pub(crate) fn new(config: Arc<ClientConfig>, connector: Connector) -> Pool {
        let backoff = Backoff::new(config.reconnect_backoff, config.reconnect_backoff_max);
        Pool { config, connector, backoff, slots: Mutex::default(), next_lane: AtomicU32::new(0) }
    }

    /// See [`Connector::await_token`].
    pub(crate) async fn await_token(&self) {
        self.connector.await_token().await;
    }

    /// Allocates a dedicated lane.
    pub(crate) fn own_lane(self: &Arc<Pool>) -> Arc<OwnLane> {
        let number = self.next_lane.fetch_add(1, Ordering::Relaxed);
        Arc::new(OwnLane { pool: Arc::clone(self), number })
    }

    /// The connection to a known broker.
    ///
    /// Waits for the reconnect backoff. Callers apply their own timeout.
    pub(crate) async fn broker(
        &self,
        id: BrokerId,
        address: &Address,
        lane: Lane,
    ) -> Result<Arc<Connection>, Error> {
        self.get(Peer::Broker(id), address, lane).await
    }

    /// A connection to one of the bootstrap servers.
    pub(crate) async fn bootstrap(&self, address: &Address) -> Result<Arc<Connection>, Error> {
        self.get(Peer::Bootstrap(address.clone()), address, Lane::Control).await
    }

    /// Whether a control connection to this broker is open now.
    pub(crate) fn has_broker(&self, id: BrokerId) -> bool {
        self.is_open(Peer::Broker(id))
    }

    /// Whether a connection to this bootstrap server is open now.
    pub(crate) fn has_bootstrap(&self, address: &Address) -> bool {
        self.is_open(Peer::Bootstrap(address.clone()))
    }

    fn is_open(&self, peer: Peer) -> bool {
        let slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.get(&(peer, Lane::Control)).is_some_and(|slot| {
            // A locked slot is still connecting.
            slot.try_lock().is_ok_and(|slot| slot.connection.as_ref().is_some_and(|open| !open.is_closed()))
        })
    }

    async fn get(&self, peer: Peer, address: &Address, lane: Lane) -> Result<Arc<Connection>, Error> {
        let slot = {
            let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
            slots.entry((peer, lane)).or_default().clone()
        };
        let mut slot = slot.lock().await;
        if let Some(connection) = &slot.connection
            && !connection.is_closed()
            && connection.address() == address
        {
            return Ok(connection.clone());
        }
        slot.connection = None;
        if let Some(moment) = slot.not_before {
            tokio::time::sleep_until(moment).await;
        }
        match Connection::open(address, &self.config, &self.connector).await {
            Ok(connection) => {
                tracing::debug!("connected to {address} for {lane:?}");
                let connection = Arc::new(connection);
                // The backoff also applies if the broker accepts the connection and drops it immediately.
                *slot = Slot {
                    connection: Some(connection.clone()),
                    failures: 0,
                    not_before: Some(Instant::now() + self.config.reconnect_backoff),
                };
                Ok(connection)
            }
            Err(error) => {
                tracing::debug!("no connection to {address} for {lane:?}: {error}");
                slot.not_before = Some(Instant::now() + self.pause(slot.failures));
                slot.failures = slot.failures.saturating_add(1);
                Err(error)
            }
        }
    }

    fn pause(&self, failures: u32) -> Duration {
        self.backoff.pause(failures)
    }
}
