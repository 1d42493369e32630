//! Tests of the client against an embedded cluster, in one binary.

mod admin;
mod causes;
mod cluster;
mod consumer;
mod group_consumer;
mod group_delivery;
mod group_fixture;
mod group_partitions;
mod group_seeded;
mod group_session;
mod harness;
mod producer;
mod share_consumer;
mod token_provider;
mod transactions;
