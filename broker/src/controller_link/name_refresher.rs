//! Looks up the host names of the other nodes before they are needed. A broker may not connect to a node
//! until a failover. DNS may be slow or down at that moment, and the node's address may have changed long
//! before.

use std::time::{Duration, Instant};

use minikafka_metadata::Image;
use minikafka_model::BrokerEpoch;
use minikafka_node::net::split_host_port;
use minikafka_security::{LookupBudget, Resolver};

use super::controllers::Controllers;
use crate::settings::BrokerSettings;

/// How often all nodes are looked up again. This matches the JVM's default DNS cache time.
const INTERVAL: Duration = Duration::from_secs(30);
/// The time budget of a look-up is zero, because it only fills the resolver's cache.
const NO_WAIT: LookupBudget = LookupBudget { first: Duration::ZERO, refresh: Duration::ZERO };

#[derive(Default)]
pub(super) struct NameRefresher {
    /// When all nodes were last looked up.
    last_round: Option<Instant>,
    /// The highest broker epoch at the last call. A broker with a higher one has registered since.
    newest_epoch: Option<BrokerEpoch>,
}

impl NameRefresher {
    /// Looks up the brokers that have registered since the last call, and all nodes once per interval.
    pub(super) fn update(&mut self, image: &Image, controllers: &Controllers, settings: &BrokerSettings) {
        let is_round_due = self.last_round.is_none_or(|at| at.elapsed() >= INTERVAL);
        if is_round_due {
            self.last_round = Some(Instant::now());
            // Without an epoch, every broker counts as new.
            self.newest_epoch = None;
            for (host, _) in controllers.voters().iter().filter_map(|it| split_host_port(&it.address)) {
                look_up(host.to_owned());
            }
        }

        let new_brokers = image.brokers().values().filter(|broker| Some(broker.epoch) > self.newest_epoch);
        for listener in
            new_brokers.filter_map(|broker| broker.inter_broker_listener(&settings.inter_broker_listener))
        {
            look_up(listener.host.clone());
        }
        self.newest_epoch = image.brokers().values().map(|broker| broker.epoch).max();
    }
}

/// Fills the resolver's cache in the background. The result is not used, so the port is 0.
fn look_up(host: String) {
    tokio::spawn(async move { Resolver::system().resolve(&host, 0, NO_WAIT).await });
}
