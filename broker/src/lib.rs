//! The broker: it serves Kafka clients, stores their records and copies records from other brokers. Start one
//! with [`Broker::start`], or run it as a process with [`run()`].
//!
//! The rules are state machines in the crates under `core/`. This crate gives them sockets, threads, locks
//! and clocks, and performs the effects that they return.
//!
//! # One write with `acks=all`
//!
//! 1. `kafka/listener.rs` has given the producer's connection a task. `scheduler.rs` polls it on a network
//!    thread, or on the blocking pool while the disk is slow. There `kafka/connection.rs` reads the Produce
//!    request, and `kafka/dispatch.rs` routes it to `kafka/handlers/produce/`, which authorizes and validates
//!    its batch.
//! 2. `replica_manager/append.rs` locks the replica (`partition.rs`), which checks and appends the batch in
//!    `core/replication/src/produce.rs`. The write then waits in `replica_manager/purgatory.rs`.
//! 3. `rpc/stream.rs` sends the batch to the followers, in response to their fetches.
//! 4. On each follower, `fetcher/stream.rs` appends it and fetches again, which reports the new log end.
//! 5. Once all in-sync replicas have done so, the leader's high watermark passes the batch, and
//!    `replica_manager/effects.rs` completes the write.
//! 6. `kafka/response_writer.rs` sends the response, in request order.
//! 7. The new high watermark also wakes the consumers that wait in `kafka/handlers/fetch/`
//!    (`replica_manager/watcher.rs`), and `replica_manager/read.rs` reads the batch for them.
//!
//! Read `replica_manager/append.rs` first. `kafka/mod.rs` follows the request from the socket to its handler
//! and back. `docs/guide/1-one-write.md` explains this path, and `docs/guide/8-fetcher-threads.md` the
//! follower's side.
//!
//! # Layers
//!
//! The modules form layers, and each imports only from its own layer or those below:
//!
//! 1. `run`, `server`: assembly, start-up and shutdown.
//! 2. `kafka`, `rpc`, `http`, `diagnostics::explain`: request handlers.
//! 3. `coordinator`, `controller_link`, `metadata_publisher`, `fetcher`, `log_maintenance`,
//!    `disk_watchdog`: background tasks.
//! 4. `replica_manager`: appends, reads and replica timers.
//! 5. `scheduler`, `metadata_cache`, the rest of `diagnostics`, `partition`, `metrics`, `settings` and the other shared
//!    types.

mod controller_link;
mod coordinator;
mod diagnostics;
mod disk_probe;
mod disk_slots;
mod disk_watchdog;
mod error_code;
mod event;
mod faulty_link;
mod fetch_codec;
mod fetcher;
mod grpc_limits;
mod hangs;
mod http;
mod job_queue;
mod kafka;
mod log_cleaner;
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
mod scheduler;
mod server;
mod settings;
mod status;
mod stuck_work;
mod watched_semaphore;

pub use event::{BrokerEvent, NodeEvent};
pub use request_faults::{RequestFaults, RuleHits};
pub use run::{RunError, run};
pub use server::{Broker, BrokerAddresses, BrokerEnd, StartError};
pub use settings::{
    BrokerSettings, ControllerAddress, ListenerSettings, SettingsError, Spread, THROTTLE_MARKER_PREFIX,
};
