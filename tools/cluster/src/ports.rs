//! Finds and checks the ports of a cluster.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::path::Path;

use minikafka_node::net::check_not_served;
use rand::seq::SliceRandom;

use crate::error::Error;
use crate::external::ExternalHost;
use crate::layout::{self, HOST, Node, Shape};

/// Ports are divided into blocks of 400, each of which begins with five slots of ten ports. A cluster gets
/// adjacent slots for its Kafka ports. Its other listeners are at fixed offsets from those slots, within the
/// block, so several small clusters fit side by side.
const SLOT_PORTS: u16 = 10;
const SLOTS_PER_BLOCK: u16 = 5;
const BLOCK_PORTS: usize = 400;
/// The ports at which a block may start.
const BLOCK_STARTS: Range<u16> = 20_050..32_000;

/// A base port that no other `PortRange` on this machine gets while this value exists.
#[derive(Debug)]
pub struct PortRange {
    base: u16,
    /// One listener on the port just below each slot. They keep the range reserved while every node is down.
    _guards: Vec<TcpListener>,
}

impl PortRange {
    /// Reserves free ports for a cluster, below the ephemeral range and away from round numbers.
    pub fn reserve(shape: Shape) -> Result<Self, Error> {
        // The brokers' Kafka ports are two apart, and the controllers' ports are adjacent.
        let slots = (2 * shape.brokers).max(shape.controllers).div_ceil(SLOT_PORTS).min(SLOTS_PER_BLOCK);
        let in_block = |block| (0..=SLOTS_PER_BLOCK - slots).map(move |slot| block + slot * SLOT_PORTS);
        let mut bases: Vec<u16> = BLOCK_STARTS.step_by(BLOCK_PORTS).flat_map(in_block).collect();
        bases.shuffle(&mut rand::rng());
        let reserve = |base| {
            let guard = |slot| TcpListener::bind((HOST, base + slot * SLOT_PORTS - 1)).ok();
            let guards = (0..slots).map(guard).collect::<Option<_>>()?;
            check_free(&layout::nodes(shape, base, Path::new(""))).ok()?;
            Some(Self { base, _guards: guards })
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
            let address = (Ipv4Addr::LOCALHOST, port).into();
            let bound = check_not_served(address).and_then(|()| TcpListener::bind(address));
            bound.map_err(|source| Error::Port { port, listener, node: node.to_string(), source })?;
        }
    }
    Ok(())
}

/// Checks that each broker can bind its external listener. This also fails if `host` is an address of another
/// machine.
pub(crate) fn check_external(nodes: &[Node], host: &ExternalHost) -> Result<(), Error> {
    for node in nodes {
        let Some(port) = node.external_port() else { continue };
        minikafka_node::net::bind(&host.bound(port)).map_err(|source| match source.kind() {
            std::io::ErrorKind::AddrNotAvailable => Error::Config(vec![format!(
                "{host} is not an address of this machine; advertise one that is, or a host name"
            )]),
            _ => Error::Port { port, listener: "external", node: node.to_string(), source },
        })?;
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
        let ranges: Vec<_> = (0..60).map(|_| PortRange::reserve(SHAPE).unwrap()).collect();
        assert_eq!(ranges.iter().map(PortRange::base).collect::<BTreeSet<_>>().len(), 60);
    }
}
