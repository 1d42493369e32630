//! The transports with which a node dials brokers that serve it on another listener than its own
//! `inter.broker.listener.name`. That is so while a rolling restart changes that setting.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use minikafka_model::config::{Resolved, SecurityProtocol};

use crate::security::transport;
use crate::transport::Transport;

/// The listeners of this node's configuration at which it may dial a broker.
#[derive(Debug)]
pub(crate) struct BrokerListeners {
    config: Resolved,
    /// A transport is loaded on first use, because the stores of a client listener need not suit a node.
    known: BTreeMap<String, (SecurityProtocol, OnceLock<Transport>)>,
}

/// Why a node does not dial the listener on which a broker serves other nodes.
#[derive(Debug, thiserror::Error)]
pub enum UnusableListener {
    #[error("this node has no such listener; add it to listeners and listener.security.protocol.map")]
    Missing,
    #[error("this node maps it to {0}; correct listener.security.protocol.map")]
    OtherProtocol(SecurityProtocol),
    #[error("{0}")]
    Unsecured(Box<crate::SecurityError>),
}

impl BrokerListeners {
    /// A broker has the listeners that it binds. A dedicated controller binds none of them, so it has those in its
    /// `listener.security.protocol.map`.
    pub(crate) fn new(config: &Resolved) -> BrokerListeners {
        let bound = config.listeners().unwrap_or_default();
        let mut protocols = config.protocols().unwrap_or_default();
        protocols.retain(|name, _| !config.roles().broker || bound.iter().any(|it| it.name == *name));

        let known = protocols.into_iter().map(|(name, protocol)| (name, (protocol, OnceLock::new())));
        BrokerListeners { config: config.clone(), known: known.collect() }
    }

    /// The transport for a listener that a broker has registered with this name and protocol. `own` is the one for
    /// this node's inter-broker listener, and `controllers` the one for the controller listener.
    pub(crate) fn transport(
        &self,
        name: &str,
        protocol: &str,
        own: &Transport,
        controllers: &Transport,
    ) -> Result<Transport, UnusableListener> {
        if name == self.config.inter_broker_listener() {
            return Ok(own.clone());
        }
        let (configured, loaded) = self.known.get(name).ok_or(UnusableListener::Missing)?;
        if configured.name() != protocol {
            return Err(UnusableListener::OtherProtocol(*configured));
        }
        if let Some(transport) = loaded.get() {
            return Ok(transport.clone());
        }

        let transport = match transport(&self.config, name) {
            Ok(transport) => transport,
            // A dedicated controller may have stores only for its own listener.
            Err(_) if !self.config.roles().broker && controllers.is_secure() => controllers.clone(),
            Err(error) => return Err(UnusableListener::Unsecured(error.into())),
        };
        Ok(loaded.get_or_init(|| transport.beside(own)).clone())
    }
}
