//! The gRPC server on the inter-broker listener, from which followers replicate.

mod chunks;
mod replica_service;
mod server;
mod stream;

pub(crate) use replica_service::ReplicaService;
pub(crate) use server::{CONNECTIONS, serve_grpc};
pub(crate) use stream::LeaderContext;
