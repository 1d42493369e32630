//! Cordoned brokers (KIP-1066), which keep their replicas but get no new ones.
//!
//! A broker has one log directory, so any entry in `cordoned.log.dirs` cordons all of it. The state lives in
//! config records, which every release reads.

use minikafka_model::BrokerId;
use minikafka_model::config::keys;

use crate::image::Image;
use crate::record::ConfigResource;

/// The hidden broker config in which the controller notes that the broker's static configuration cordons it.
pub const STATIC_CORDON: &str = "minikafka.statically.cordoned";

impl Image {
    /// The number of brokers that may get new replicas.
    pub fn uncordoned_brokers(&self) -> usize {
        self.brokers().keys().filter(|id| !self.is_cordoned(**id)).count()
    }

    /// Returns text that names the cordoned brokers, to append to a topic's refusal. Empty if there are none.
    pub fn describe_cordons(&self) -> String {
        let cordoned = self.brokers().keys().filter(|id| self.is_cordoned(**id));
        let ids: Vec<String> = cordoned.map(ToString::to_string).collect();
        let Some(first) = ids.first() else { return String::new() };

        let subject = if ids.len() == 1 {
            format!("Broker {first} is")
        } else {
            format!("Brokers {} are", ids.join(", "))
        };
        format!(
            " {subject} cordoned; `minikafka configs set --broker {first} cordoned.log.dirs=` lifts a cordon."
        )
    }

    /// Whether a broker is cordoned. A dynamic value overrides the static one, even if it is empty.
    pub fn is_cordoned(&self, broker: BrokerId) -> bool {
        let Some(configs) = self.configs(ConfigResource::Broker(broker)) else { return false };
        match configs.get(keys::CORDONED_LOG_DIRS.name()) {
            Some(dirs) => dirs.split(',').any(|dir| !dir.trim().is_empty()),
            None => configs.contains_key(STATIC_CORDON),
        }
    }
}
