//! The highest level of `minikafka.version` that each node supports, as far as the active controller knows.
//!
//! Kafka stores this in the registration records. Here a report lasts only as long as the broker's session or
//! the voter's connection, which makes a rollback safe:
//!
//! 1. A node reports level 1 and stops.
//! 2. The operator installs the previous release on it.
//! 3. If the report still counted, level 1 could be finalized, and the node could not start.

use std::collections::BTreeMap;
use std::fmt;

use minikafka_metadata::Image;
use minikafka_model::ControllerId;
use minikafka_model::error_text::LEVEL_NOT_REPORTED;

use crate::session::Sessions;

/// A message names at most this many nodes.
const MAX_NAMED: usize = 10;

/// The level of every other voter; `None` while it is not connected.
pub(crate) type VoterLevels = BTreeMap<ControllerId, Option<u16>>;

/// The levels that the voters and the brokers have reported.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeLevels<'a> {
    pub(crate) voters: &'a VoterLevels,
    pub(crate) sessions: &'a Sessions,
}

impl NodeLevels<'_> {
    /// Checks that every voter and every registered broker supports `level`. A node without a current report
    /// counts as level 0.
    pub(crate) fn require(self, image: &Image, level: u16) -> Result<(), OldNodes> {
        let voters = self.voters.iter().map(|(id, max_level)| Node {
            role: "Controller",
            id: id.0,
            max_level: *max_level,
        });
        let brokers = image.brokers().values().map(|broker| Node {
            role: "Broker",
            id: broker.id.0,
            max_level: self.sessions.get(broker.id, broker.epoch).and_then(|session| session.max_level),
        });

        let old: Vec<Node> =
            voters.chain(brokers).filter(|node| node.max_level.unwrap_or(0) < level).collect();
        if old.is_empty() { Ok(()) } else { Err(OldNodes(old)) }
    }
}

/// A controller or a broker, with the highest level that it has reported, if any.
#[derive(Debug)]
struct Node {
    role: &'static str,
    id: i32,
    max_level: Option<u16>,
}

/// The nodes that are not known to support a level.
#[derive(Debug)]
pub(crate) struct OldNodes(Vec<Node>);

impl fmt::Display for OldNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Node { role, id, max_level } in self.0.iter().take(MAX_NAMED) {
            match max_level {
                Some(level) => write!(f, "{role} {id} only supports levels up to {level}. ")?,
                None => write!(f, "{role} {id} is down or {LEVEL_NOT_REPORTED}. ")?,
            }
        }
        if self.0.len() > MAX_NAMED {
            write!(f, "{} more are not listed. ", self.0.len() - MAX_NAMED)?;
        }
        f.write_str("Run the new release on every node, and unregister brokers that will not return.")
    }
}
