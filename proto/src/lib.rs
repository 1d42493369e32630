//! The gRPC services between nodes, and conversions for their messages.
//!
//! There are four packages: [`raft`] between controllers, [`cluster`] between brokers and controllers,
//! [`replica`] between brokers, and [`witness`] for diagnostics between any two nodes.

mod admin;
mod convert_acl;
mod convert_founding;
mod convert_history;
mod convert_replica;
mod convert_time;
pub mod window;

pub use admin::AdminCommand;
pub use convert_founding::{decode_founding, encode_founding};
pub use convert_replica::{Malformed, PartitionFetch, PeerBroker};

/// `minikafka.raft.v1`: the Raft of the metadata log, controller to controller.
#[allow(unused_qualifications, clippy::all)]
pub mod raft {
    include!("generated/minikafka.raft.v1.rs");
}

/// `minikafka.cluster.v1`: registration, heartbeats, ISR changes, admin commands and the metadata feed.
#[allow(unused_qualifications, clippy::all)]
pub mod cluster {
    include!("generated/minikafka.cluster.v1.rs");
}

/// `minikafka.replica.v1`: follower fetch, transaction markers and the verification of transactional writes.
#[allow(unused_qualifications, clippy::all)]
pub mod replica {
    include!("generated/minikafka.replica.v1.rs");
}

/// `minikafka.witness.v1`: diagnostics for `explain` and write tracing.
#[allow(unused_qualifications, clippy::all)]
pub mod witness {
    include!("generated/minikafka.witness.v1.rs");
}

/// The inter-node protocol level. Every handshake carries it, and a peer with another level is refused.
/// Raising it rules out a rolling upgrade, so prefer a new level of `minikafka.version`.
pub const PROTOCOL_LEVEL: u32 = 4;

/// This release. Every handshake carries it, so that a later release can tell two releases with the same feature
/// level apart. A handshake of 0.8.0 has none.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// A header of `FollowMetadata`: the term of the broker's last applied entry.
pub const LAST_TERM_HEADER: &str = "last-term";
/// A header of `FollowMetadata`: the CRC-32 of that entry's records, unless it came in a snapshot.
pub const LAST_CHECKSUM_HEADER: &str = "last-checksum";
/// A header of `Administer`: a random `u64` that is the same in every attempt of one request.
pub const REQUEST_ID_HEADER: &str = "request-id";
