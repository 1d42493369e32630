//! Finds and checks the ports of a cluster.

use std::net::TcpListener;
use std::path::Path;

use rand::seq::SliceRandom;

use crate::error::Error;
use crate::layout::{self, HOST, Node, Shape};

/// A base port that no other `PortRange` on this machine gets while this value exists.
#[derive(Debug)]
pub struct PortRange {
    base: u16,
    /// Listens just below the base, so that the range stays reserved while every node is down.
    _guard: TcpListener,
}

impl PortRange {
    /// Reserves free ports for a cluster, below the ephemeral range and away from round numbers.
    pub fn reserve(shape: Shape) -> Result<Self, Error> {
        let mut bases: Vec<u16> = (20_050..32_000).step_by(400).collect();
        bases.shuffle(&mut rand::rng());
        let reserve = |base| {
            let guard = TcpListener::bind((HOST, base - 1)).ok()?;
            check_free(&layout::nodes(shape, base, Path::new(""))).ok()?;
            Some(Self { base, _guard: guard })
        };
        bases.into_iter().find_map(reserve).ok_or(Error::NoFreePorts)
    }

    /// The first port of the cluster.
    pub fn base(&self) -> u16 {
        self.base
    }
}

/// Checks all ports up front, so that a cluster does not fail halfway through its start.
pub(crate) fn check_free(nodes: &[Node]) -> Result<(), Error> {
    for node in nodes {
        for (port, listener) in node.ports() {
            // The standard library sets SO_REUSEADDR, as the nodes do, so only a live listener conflicts.
            TcpListener::bind((HOST, port)).map_err(|source| Error::Port {
                port,
                listener,
                node: node.to_string(),
                source,
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const SHAPE: Shape = Shape { brokers: 1, controllers: 1, combined: false };

    #[test]
    fn a_port_in_use_is_named() {
        let range = PortRange::reserve(SHAPE).unwrap();
        let _taken = TcpListener::bind((HOST, range.base())).unwrap();
        let error = check_free(&layout::nodes(SHAPE, range.base(), Path::new("/d"))).unwrap_err().to_string();
        assert!(error.contains(&format!("{} (Kafka listener of broker 1)", range.base())), "{error}");
    }

    #[test]
    fn reserved_ranges_are_distinct() {
        let ranges: Vec<_> = (0..15).map(|_| PortRange::reserve(SHAPE).unwrap()).collect();
        assert_eq!(ranges.iter().map(PortRange::base).collect::<BTreeSet<_>>().len(), 15);
    }
}
