//! Where and how a node dials a broker.

use minikafka_metadata::BrokerRegistration;
use minikafka_model::BrokerId;
use minikafka_node::net::host_port;
use minikafka_node::{NodeSecurity, Transport, UnusableListener};

/// The address at which a broker serves other nodes, and this node's transport for it.
#[derive(Debug, Clone)]
pub struct Route {
    pub address: String,
    pub transport: Transport,
}

/// Why this node cannot dial a broker.
#[derive(Debug, thiserror::Error)]
pub enum NoRoute {
    /// The broker runs 0.8.0, and lacks this node's inter-broker listener.
    #[error("broker {0} has no listener {1}; set the same inter.broker.listener.name on all nodes")]
    NoListener(BrokerId, String),
    #[error("broker {broker} serves other nodes on listener {name} ({protocol}), but {cause}")]
    Unusable { broker: BrokerId, name: String, protocol: String, cause: UnusableListener },
}

impl Route {
    /// `own_listener` is this node's `inter.broker.listener.name`.
    ///
    /// # Errors
    /// This node's configuration does not have the listener on which the broker serves it.
    pub fn to(
        broker: &BrokerRegistration,
        own_listener: &str,
        security: &NodeSecurity,
    ) -> Result<Route, NoRoute> {
        let Some(listener) = broker.inter_broker_listener(own_listener) else {
            return Err(NoRoute::NoListener(broker.id, own_listener.to_owned()));
        };
        match security.to_broker(&listener.name, &listener.security_protocol) {
            Ok(transport) => Ok(Route { address: host_port(&listener.host, listener.port), transport }),
            Err(cause) => Err(NoRoute::Unusable {
                broker: broker.id,
                name: listener.name.clone(),
                protocol: listener.security_protocol.clone(),
                cause,
            }),
        }
    }
}
