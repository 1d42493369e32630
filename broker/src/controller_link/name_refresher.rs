//! Looks up the other nodes before they are needed. A broker may first connect to one at a failover, when DNS is
//! slow or down, and long after that node has moved.

use std::time::{Duration, Instant};

use minikafka_metadata::Image;
use minikafka_model::BrokerEpoch;
use minikafka_node::net::split_host_port;
use minikafka_security::{LookupBudget, Resolver};

use super::controllers::Controllers;
use crate::settings::BrokerSettings;

/// As long as a JVM keeps an address.
const INTERVAL: Duration = Duration::from_secs(30);
const NO_WAIT: LookupBudget = LookupBudget { first: Duration::ZERO, refresh: Duration::ZERO };

#[derive(Default)]
pub(super) struct NameRefresher {
    last_round: Option<Instant>,
    newest_epoch: Option<BrokerEpoch>,
}

impl NameRefresher {
    /// Looks up the brokers that have registered since the last call, and all nodes once per interval.
    pub(super) fn update(&mut self, image: &Image, controllers: &Controllers, settings: &BrokerSettings) {
        if self.last_round.is_none_or(|at| at.elapsed() >= INTERVAL) {
            *self = NameRefresher { last_round: Some(Instant::now()), newest_epoch: None };
            for (host, _) in controllers.voters().iter().filter_map(|it| split_host_port(&it.address)) {
                look_up(host.to_owned());
            }
        }
        let new = image.brokers().values().filter(|broker| Some(broker.epoch) > self.newest_epoch);
        for listener in new.filter_map(|broker| broker.listener(&settings.inter_broker_listener)) {
            look_up(listener.host.clone());
        }
        self.newest_epoch = image.brokers().values().map(|broker| broker.epoch).max();
    }
}

fn look_up(host: String) {
    tokio::spawn(async move { Resolver::system().resolve(&host, 0, NO_WAIT).await });
}
