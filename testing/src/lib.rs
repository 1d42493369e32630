//! Runs a real cluster inside a test process. The brokers and controllers use real sockets and files, start
//! in a fraction of a second and stop when the cluster is dropped. Any Kafka client can connect.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use minikafka_client::Record;
//! use minikafka_testing::{ApiKey, ErrorCode, TestCluster, Then};
//!
//! let cluster = TestCluster::start(3).await?;
//! // Reject the second write to broker 1, so that the client must retry.
//! let fault = Then::Refuse(ErrorCode::NotLeaderOrFollower);
//! let refused = cluster.when(ApiKey::Produce).at(1).call(2).then(fault);
//!
//! let producer = cluster.client().build()?.producer();
//! producer.send(Record::to("orders").value("hello")).await?.await?;
//! println!("refused so far: {}", refused.hits());
//! # Ok(())
//! # }
//! ```
//!
//! Each node is both broker and controller, unless [`ClusterBuilder::controllers`] separates them.
//! Timers are short: a dead node is detected after 1.5 s and a
//! lagging replica after 2 s. Use [`TestCluster::faults`] to delay, hold or drop replication, or to slow a
//! disk.
//!
//! A node that panics stops serving and leaves the test's process running. [`TestCluster::check`] returns the
//! panic, and dropping the cluster fails the test with it.

#![warn(missing_docs)]

mod cluster;
mod error;
mod node;
mod script;
mod topics;

pub use cluster::{ClusterBuilder, TestCluster};
pub use error::{NodePanic, StartError, TopicError};
pub use minikafka_model::ErrorCode;
pub use minikafka_node::{Action, Direction, FaultKind, FaultSpec, Faults};
pub use minikafka_wire::ApiKey;
pub use script::{RuleHandle, Then, When};
