//! A real cluster inside a test's own process: brokers and controllers with their sockets and files, ready in a fraction of a second, and
//! gone with the value that holds them. Any Kafka client can talk to it.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use minikafka_client::Record;
//! use minikafka_testing::{ApiKey, ErrorCode, TestCluster, Then};
//!
//! let cluster = TestCluster::start(3).await?;
//! // The second write that reaches broker 1 is refused; the client has to try again.
//! let refused = cluster.when(ApiKey::Produce).at(1).call(2).then(Then::Refuse(ErrorCode::NotLeaderOrFollower));
//!
//! let producer = cluster.client().build()?.producer();
//! producer.send(Record::to("orders").value("hello")).await?.await?;
//! println!("refused so far: {}", refused.happened());
//! # Ok(())
//! # }
//! ```
//!
//! Each node is broker and controller in one. Timers are those of a test: a node that is gone is noticed after 1.5 s, a replica that lags
//! after 2 s. Faults between the nodes (delayed, held or dropped replication, a slow disk) are those of the lab: [`TestCluster::faults`].
//!
//! A node that panics stops serving and leaves the test's process running. [`TestCluster::check`] returns the
//! panic, and dropping the cluster fails the test with it.

mod cluster;
mod door;
mod refusal;
mod script;

pub use cluster::{ClusterBuilder, NodePanic, StartError, TestCluster};
pub use minikafka_model::ErrorCode;
pub use minikafka_node::{Action, Direction, FaultKind, FaultSpec, Faults};
pub use minikafka_wire::ApiKey;
pub use script::{Planned, Then, When};
