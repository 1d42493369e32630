//! Tests the group logic on the real coordinator runtime, with a log in memory and a manual clock.

mod classic;
mod consumer;
mod fixture;
mod migration;
mod offsets;
mod requests;
mod runtime;
mod share;
mod transactions;
