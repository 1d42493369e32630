//! What an operator can do without changing a leader.

use std::rc::Rc;

use minikafka_model::PartitionIndex;

use super::monitor::Monitor;
use crate::admin::{self, ARCHIVE, EVENTS};
use crate::cluster::Cluster;
use crate::context::Checked;
use crate::faults::Injector;

pub(super) fn act(injector: &mut Injector, monitor: &mut Monitor) -> Checked {
    let cx = Rc::clone(&injector.cluster.cx);
    match cx.range(0..20) {
        0 => injector.add_partition().map(drop),
        1..3 => injector.delete_records().map(drop),
        3..7 => {
            let (key, values) = cx.pick(&[
                ("internal.segment.bytes", [4096, 16_384]),
                ("flush.messages", [1, i64::MAX]),
                ("segment.ms", [200, i64::MAX]),
            ]);
            let command = admin::set_config(cx.pick(&[ARCHIVE, EVENTS]), key, cx.pick(&values));
            injector.cluster.submit(command).map(drop)
        }
        _ => move_followers(&mut injector.cluster, monitor),
    }
}

/// Adds, removes or replaces followers in any topic, including those of the coordinators.
fn move_followers(cluster: &mut Cluster, monitor: &mut Monitor) -> Checked {
    let cx = Rc::clone(&cluster.cx);
    let image = cluster.image();
    let partitions: Vec<_> =
        image.partitions().filter(|(at, _)| at.partition == PartitionIndex::ZERO).collect();
    let (at, state) = cx.pick(&partitions);
    if state.is_reassigning() {
        return Ok(());
    }
    let mut replicas = cx.shuffled(cluster.broker_ids.clone());
    replicas.sort_by_key(|id| Some(*id) != state.leader);
    replicas.truncate(cx.pick(&[2, 3, 3, 4]));
    cx.log(format_args!("--- {} moves from {:?} to {replicas:?}", cluster.name(at), state.replicas));
    let command = admin::reassign(&image.topics()[&at.topic].name, Some(replicas));
    monitor.reassignment_begins(cluster, at);
    cluster.submit(command).map(drop)
}
