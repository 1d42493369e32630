//! Keeps new replicas off cordoned brokers (KIP-1066).
//!
//! A cordon comes from `cordoned.log.dirs`, in the broker's static configuration or as a dynamic config. The
//! metadata stores both as configs of the broker, under different keys.

use minikafka_metadata::{ConfigResource, Record, STATIC_CORDON};
use minikafka_model::config::keys;
use minikafka_model::{BrokerId, ErrorCode};

use crate::draft::Draft;
use crate::response::Refusal;

impl Draft<'_> {
    /// Stores the static cordon that a heartbeat reports, so that it holds while the broker is down and after
    /// a controller failover.
    pub(crate) fn set_static_cordon(&mut self, broker: BrokerId, cordoned: bool) {
        let value = if cordoned { Some("true") } else { None };
        self.set_broker_config(broker, STATIC_CORDON, value);
    }

    /// Cordons a broker by setting its dynamic `cordoned.log.dirs` to `*`. Draining a broker does the same,
    /// so the operator lifts both cordons in the same way.
    pub(crate) fn cordon(&mut self, broker: BrokerId) {
        self.set_broker_config(broker, keys::CORDONED_LOG_DIRS.name(), Some("*"));
    }

    /// Lifts both kinds of cordon, so that a later broker with the same id does not inherit them.
    pub(crate) fn remove_cordon(&mut self, broker: BrokerId) {
        self.set_static_cordon(broker, false);
        self.set_broker_config(broker, keys::CORDONED_LOG_DIRS.name(), None);
    }

    /// Refuses a manual assignment if any of `brokers`, which would get a new replica, is cordoned.
    pub(crate) fn check_not_cordoned(&self, brokers: &[BrokerId]) -> Result<(), Refusal> {
        let lowest_cordoned = brokers.iter().filter(|id| self.image.is_cordoned(**id)).min();
        let Some(id) = lowest_cordoned else { return Ok(()) };

        let text = format!(
            "The manual partition assignment includes broker {id}, but all its log directories are cordoned."
        );
        Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, text))
    }

    /// Sets a broker's dynamic config, or deletes it for `None`. Writes nothing if it is unchanged.
    fn set_broker_config(&mut self, broker: BrokerId, key: &str, value: Option<&str>) {
        let resource = ConfigResource::Broker(broker);
        if self.image.config(resource, key) != value {
            self.put(Record::Config { resource, key: key.to_owned(), value: value.map(str::to_owned) });
        }
    }
}
