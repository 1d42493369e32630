//! What the feed gives a broker at each position.

use minikafka_model::{ControllerId, MetadataOffset, Term};
use minikafka_quorum::{Cursor, Divergence, Input, Next};
use minikafka_raft::{AppendRequest, Message};

use crate::cluster::{Cluster, NO_SNAPSHOTS};

#[test]
fn a_new_broker_gets_the_snapshot_and_then_entries_in_order() {
    let mut cluster = Cluster::new(1, 1);
    cluster.config.snapshot_bytes = NO_SNAPSHOTS;
    cluster.start_all();
    (3..7).for_each(|broker| assert!(cluster.register(broker)));
    let feed = cluster.engines[&0].feed();
    let mut cursor = Cursor::after(None, cluster.now.mono);
    assert!(matches!(feed.next(&mut cursor, 9, 999), Next::Snapshot(snapshot) if snapshot.end.0 == 5));
    for (max_entries, max_bytes, offsets) in [(2, 999, 5..7), (9, 1, 7..8), (9, 999, 8..10)] {
        let Next::Entries(entries) = feed.next(&mut cursor, max_entries, max_bytes) else { panic!() };
        assert!(entries.iter().map(|entry| entry.at.offset.0).eq(offsets));
    }
    assert!(matches!(feed.next(&mut cursor, 9, 999), Next::UpToDate { committed } if committed.0 == 10));

    for (next, term, last_checksum) in [(3, 2, None), (5, 0, None), (8, 1, None), (8, 2, Some(7))] {
        let mut other =
            Cursor { next: MetadataOffset(next), last_term: Some(Term(term)), last_checksum, ..cursor };
        assert!(
            matches!(feed.next(&mut other, 9, 999), Next::Diverged(Divergence::Different(_))),
            "{other:?}"
        );
    }
}

#[test]
fn only_a_leader_with_a_current_majority_says_that_metadata_went_backwards() {
    let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
    let leader = cluster.leader().unwrap();
    let ahead = Cursor { next: MetadataOffset(99), ..Cursor::after(None, cluster.now.mono) };
    let diverged = |cluster: &Cluster, node, mut cursor| {
        matches!(cluster.engines[&node].feed().next(&mut cursor, 9, 999), Next::Diverged(_))
    };
    assert!(cluster.run_until(|cluster| diverged(cluster, leader, ahead)));
    assert!(!diverged(&cluster, (leader + 1) % 3, ahead));
    cluster.engines.retain(|node, _| *node == leader);
    let ahead = Cursor { opened: cluster.now.mono, ..ahead };
    assert!(!cluster.run_until(|cluster| diverged(cluster, leader, ahead)));
}

#[test]
fn a_follower_that_lags_or_has_no_leader_is_not_caught_up() {
    let mut cluster = Cluster::new(3, NO_SNAPSHOTS);
    let leader = cluster.leader().unwrap();
    let node = (leader + 1) % 3;
    let now = cluster.now;
    assert!(cluster.engines.values().all(|engine| engine.raft().is_caught_up()));
    let follower = cluster.engines.get_mut(&node).unwrap();
    let term = follower.raft().term();
    let start = follower.raft().log_end();
    let message = Message::AppendRequest(AppendRequest {
        term,
        start,
        start_term: term,
        start_checksum: None,
        entries: Vec::new(),
        committed: start.next(),
        sequence: u64::MAX,
        sent_at: now.mono,
    });
    follower
        .handle(now, Input::Message { from: ControllerId(leader as i32), message, founding: None })
        .unwrap();
    assert!(!follower.raft().is_caught_up());
    cluster.kill(leader);
    cluster.kill(node);
    assert!(cluster.run_until(|cluster| !cluster.engines[&((leader + 2) % 3)].raft().is_caught_up()));
}
