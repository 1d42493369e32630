//! Prints the partitions of `topic describe`. There may be many thousands, so this is in an optimised crate.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use minikafka_client::{EligibleLeaders, PartitionView};
use minikafka_model::{BrokerId, LeaderEpoch, PartitionIndex};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

/// Some partitions of one topic.
pub struct PartitionRows<'a> {
    pub partitions: Vec<&'a PartitionView>,
    /// `None` if the broker does not report eligible leader replicas (KIP-966).
    pub eligible: Option<&'a BTreeMap<PartitionIndex, EligibleLeaders>>,
}

#[derive(Serialize)]
struct PartitionJson<'a> {
    elr: Option<&'a [BrokerId]>,
    isr: &'a [BrokerId],
    last_known_elr: Option<&'a [BrokerId]>,
    leader: Option<BrokerId>,
    leader_epoch: Option<LeaderEpoch>,
    offline: &'a [BrokerId],
    partition: i32,
    replicas: &'a [BrokerId],
}

/// Displays ids as `1,2,3`, or else the text.
struct Ids<'a>(Result<&'a [BrokerId], &'static str>);

impl fmt::Display for Ids<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Ok([]) => Ok(()),
            Ok([first, rest @ ..]) => {
                write!(f, "{first}").and(rest.iter().try_for_each(|id| write!(f, ",{id}")))
            }
            Err(text) => f.write_str(text),
        }
    }
}

impl PartitionRows<'_> {
    /// One line for each partition, with the columns of `kafka-topics.sh`.
    pub fn text(&self, topic: &str) -> String {
        let none = EligibleLeaders::default();
        let mut text = String::new();
        for partition in &self.partitions {
            let eligible = self.eligible.map(|all| all.get(&partition.index).unwrap_or(&none)).ok_or("N/A");
            writeln!(
                text,
                "\tTopic: {topic}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}\tElr: {}\tLastKnownElr: {}",
                partition.index,
                Ids(partition.leader.as_ref().map(std::slice::from_ref).ok_or("none")),
                Ids(Ok(&partition.replicas)),
                Ids(Ok(&partition.isr)),
                Ids(eligible.map(|it| &it.elr[..])),
                Ids(eligible.map(|it| &it.last_known[..])),
            )
            .expect("writing to a String cannot fail");
        }
        text
    }

    /// An array with an object for each partition.
    pub fn json(&self) -> Box<RawValue> {
        let rows = self.partitions.iter().map(|partition| {
            let eligible = self.eligible.and_then(|all| all.get(&partition.index));
            PartitionJson {
                elr: eligible.map(|it| &it.elr[..]),
                isr: &partition.isr,
                last_known_elr: eligible.map(|it| &it.last_known[..]),
                leader: partition.leader,
                leader_epoch: partition.leader_epoch,
                offline: &partition.offline,
                partition: partition.index.0,
                replicas: &partition.replicas,
            }
        });
        to_raw_value(&Vec::from_iter(rows)).expect("numbers and lists are valid JSON")
    }
}
