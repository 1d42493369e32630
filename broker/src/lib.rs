//! The broker. Start one with [`Broker::start`], or run it as a process with [`run()`].
//!
//! The modules form layers, and each imports only from its own layer or those below:
//!
//! 1. `run`, `server`: assembly, start-up and shutdown.
//! 2. `kafka`, `rpc`, `http`, `explain`: request handlers.
//! 3. `coordinator`, `controller_link`, `metadata_publisher`, `fetcher`, `log_maintenance`,
//!    `disk_watchdog`: background tasks.
//! 4. `replica_manager`: appends, reads and replica timers.
//! 5. `metadata_cache`, `diagnostics`, `partition`, `metrics`, `settings` and the other shared types.

mod controller_link;
mod coordinator;
mod diagnostics;
mod disk_probe;
mod disk_watchdog;
mod error_code;
mod event;
mod explain;
mod faulty_link;
mod fetch_codec;
mod fetcher;
mod grpc_limits;
mod hangs;
mod http;
mod job_queue;
mod kafka;
mod log_dir;
mod log_maintenance;
mod metadata_cache;
mod metadata_publisher;
mod metrics;
mod partition;
mod replica_manager;
mod request_faults;
mod response_gate;
mod rpc;
mod run;
mod server;
mod settings;
mod status;

pub use event::{BrokerEvent, NodeEvent};
pub use request_faults::{RequestFaults, RuleHits};
pub use run::{RunError, run};
pub use server::{Broker, BrokerAddresses, BrokerEnd, StartError};
pub use settings::{
    BrokerSettings, ControllerAddress, ListenerSettings, SettingsError, Spread, THROTTLE_MARKER_PREFIX,
};
