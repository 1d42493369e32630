//! Tests of in-process brokers over real sockets.

mod client;
mod cluster;
mod controller;
mod listener;
mod panics;
mod pipelining;
mod replication;
mod transactions;
mod usage;
