//! Tests of the embedded cluster.

mod cluster;
