//! Tests of the client against an embedded cluster, in one binary.

mod causes;
mod cluster;
mod consumer;
mod group_consumer;
mod harness;
mod released_api;
mod transactions;
