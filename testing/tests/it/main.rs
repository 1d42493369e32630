//! Tests of the client against an embedded cluster, in one binary.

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
#[expect(
    clippy::unneeded_wildcard_pattern,
    clippy::result_large_err,
    reason = "these programs name every released field and signature"
)]
mod released_api;
mod share_consumer;
mod token_provider;
mod transactions;
