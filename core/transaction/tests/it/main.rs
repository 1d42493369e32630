//! Tests the transaction logic on the real coordinator runtime, with a log in memory and a manual clock.

mod fixture;
mod markers;
mod producers;
