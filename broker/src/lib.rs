//! The broker process: the door for Kafka clients, the door for followers, fetcher threads, the link to the controllers.

mod controller_link;
mod event;
mod fetcher;
mod kafka;
mod log_dir;
mod log_maintenance;
mod metrics;
mod rpc;
mod run;
mod server;
mod service;
mod settings;
mod surface;
mod witness;

pub use event::{BrokerEvent, NodeEvent};
pub use run::{RunError, run};
pub use server::{Broker, BrokerAddresses, BrokerEnd, StartError};
pub use settings::{BrokerSettings, ControllerAddress, ListenerSettings, SettingsError, Spread};
