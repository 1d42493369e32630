//! A leader that learns of its successor only after a pause.

use std::time::Duration;

use minikafka_model::{BrokerId, ControllerId, ErrorCode};
use minikafka_quorum::{Input, Output, Request};

use crate::cluster::{Cluster, NO_SNAPSHOTS, registration};

#[test]
fn a_deposed_leader_acknowledges_no_truncated_entry() {
    let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
    let old_node = cluster.leader().unwrap();
    let old_id = ControllerId(old_node as i32);

    // The leader appends a registration, which reaches nobody, and is paused.
    let mut old = cluster.engines.remove(&old_node).unwrap();
    let deadline = cluster.now.mono.after(Duration::from_secs(30));
    let request = Request { command: registration(9), deadline, reply: () };
    old.handle(cluster.now, Input::Command(request)).unwrap();
    old.poll(cluster.now).unwrap();
    old.sync(cluster.now).unwrap();
    old.take_outputs();

    // Its successor commits a no-op at that offset, and reconnects.
    assert!(cluster.elects());
    let new_node = cluster.leader().unwrap();
    let new = cluster.engines.get_mut(&new_node).unwrap();
    new.handle(cluster.now, Input::PeerClosed(old_id)).unwrap();
    new.handle(cluster.now, Input::PeerOpened(old_id)).unwrap();
    for output in new.take_outputs() {
        if let Output::Send { to, message } = output
            && to == old_id
        {
            let from = ControllerId(new_node as i32);
            old.handle(cluster.now, Input::Message { from, founding: new.founding(), message }).unwrap();
        }
    }
    assert_eq!(old.image().position(), new.image().position());
    assert!(old.image().broker(BrokerId(9)).is_none());

    let outcomes = old.take_outputs().into_iter().filter_map(|output| match output {
        Output::Reply { outcome, .. } => Some(outcome.map_err(|error| error.code)),
        _ => None,
    });
    assert_eq!(Vec::from_iter(outcomes), [Err(ErrorCode::NotController)]);
}
