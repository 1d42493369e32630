//! Measures the time from when a member joins a stable group until every member has its new assignment.

use std::time::Instant;

use futures::future::try_join_all;
use minikafka_client::{Client, GroupConsumer, Offset, RebalanceKind, Start};
use minikafka_command::{Failure, Outcome};
use tokio::sync::watch;

use super::subject::{HEARTBEAT_MS, Subject, TOPIC, group_ids, with_timeout};
use crate::paired::median;

/// A run is the median of this many rebalances, because each depends on the phase of the heartbeats.
const REBALANCES: usize = 5;

/// The generation and the number of partitions of each member.
type Assignments = watch::Sender<Vec<(i32, usize)>>;

/// Returns the median time of a rebalance in milliseconds, in a group with one member for each partition. The
/// last member joins and leaves repeatedly.
pub(super) async fn measure_ms(subject: &Subject, protocol: &str) -> Outcome<f64> {
    let group = group_ids(protocol, false).next().expect("the ids are endless");
    let client = subject.client(&[
        ("group.id", &group),
        ("group.protocol", protocol),
        ("heartbeat.interval.ms", HEARTBEAT_MS),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "none"),
    ])?;
    let count = subject.partitions;
    let assignments = Assignments::new(vec![(0, 0); count]);
    let others =
        (0..count - 1).map(|index| join(&client, &assignments, index)).collect::<Outcome<Vec<_>>>()?;
    let mut times = Vec::new();
    for _ in 0..REBALANCES {
        wait_until_stable(&assignments, count - 1).await?;
        let started = Instant::now();
        let last = join(&client, &assignments, count - 1)?;
        wait_until_stable(&assignments, count).await?;
        times.push(started.elapsed().as_secs_f64() * 1e3);
        last.close().await?;
    }
    try_join_all(others.into_iter().map(GroupConsumer::close)).await?;
    times.sort_by(f64::total_cmp);
    Ok(median(&times))
}

/// Starts a member, which reports each of its rebalances in entry `index` of `assignments`.
fn join(client: &Client, assignments: &Assignments, index: usize) -> Outcome<GroupConsumer> {
    let assignments = assignments.clone();
    let builder = client.group_consumer().on_rebalance(move |event, group| {
        let positions = group.positions();
        let mut owned = 0;
        if event.kind == RebalanceKind::Assigned {
            // Only the coordinator is measured, so nothing is fetched.
            for (topic, partition) in &event.partitions {
                positions.pause(topic, *partition);
                positions.seek(topic, *partition, Start::At(Offset::ZERO));
            }
            owned = positions.assigned().len();
        }
        assignments.send_modify(|all| all[index] = (event.generation, owned));
        std::future::ready(())
    });
    Ok(builder.subscribe([TOPIC])?)
}

/// Waits until the first `members` are in the same generation and share all partitions.
async fn wait_until_stable(assignments: &Assignments, members: usize) -> Outcome {
    let is_stable = |all: &Vec<(i32, usize)>| {
        let present = &all[..members];
        present.iter().all(|(generation, owned)| *generation == all[0].0 && *owned > 0)
            && present.iter().map(|(_, owned)| owned).sum::<usize>() == all.len()
    };
    with_timeout("a rebalance", async {
        assignments.subscribe().wait_for(is_stable).await.map(drop).map_err(Failure::error)
    })
    .await
}
