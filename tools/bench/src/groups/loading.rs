//! Measures the time from a leader election in the offsets topic until the new coordinator serves its groups.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use minikafka_client::{ElectionType, ErrorCode, FactorChange, PartitionIndex};
use minikafka_command::{Failure, Outcome, errln};

use super::subject::{LOADED_PARTITION, OFFSETS_TOPIC, Subject, group_ids, offsets, with_timeout};
use crate::topic;

/// How many clients commit concurrently in [`fill`].
const WRITERS: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Divides `total` offsets among groups, and returns each group with its share.
fn groups(subject: &Subject, total: usize) -> Vec<(String, usize)> {
    let shares = (0..total).step_by(subject.partitions).map(|done| subject.partitions.min(total - done));
    group_ids("loading", true).zip(shares).collect()
}

/// Commits `total` offsets, all for groups that are stored in [`LOADED_PARTITION`].
pub(super) async fn fill(subject: &Subject, total: usize) -> Outcome {
    let groups = groups(subject, total);
    let writers = groups.chunks(groups.len().div_ceil(WRITERS)).map(async |groups| {
        let admin = subject.client(&[])?.admin();
        for (group, share) in groups {
            admin.alter_group_offsets(group, &offsets(*share, 1)).await?;
        }
        Ok(())
    });
    try_join_all(writers).await.map(drop)
}

/// Moves the leadership of [`LOADED_PARTITION`] to the next broker. Returns the milliseconds until that
/// broker serves the offsets of the last group.
pub(super) async fn measure_ms(subject: &Subject, total: usize) -> Outcome<f64> {
    let (group, share) = groups(subject, total).pop().expect("there is at least one offset");
    let client = subject.client(&[])?;
    let admin = client.admin();
    let key = (OFFSETS_TOPIC.to_owned(), PartitionIndex(LOADED_PARTITION));
    topic::wait_until_in_sync(&client, OFFSETS_TOPIC).await?;

    // Make the next broker the preferred leader. With leader 2, the replicas become [3, 1, 2].
    let leader = admin.describe_group(&group).await?.coordinator.id;
    let mut replicas: Vec<_> = admin.describe_cluster().await?.nodes.into_keys().collect();
    replicas.sort_by_key(|id| *id <= leader);
    let next = replicas[0];
    for (_, result) in
        admin.alter_reassignments(&[(key.clone(), Some(replicas))], FactorChange::Allow).await?
    {
        result.map_err(Failure::error)?;
    }

    let started = Instant::now();
    for (_, result) in admin.elect_leaders(ElectionType::Preferred, Some(&[key])).await? {
        result.map_err(Failure::error)?;
    }
    with_timeout("loading", async {
        loop {
            let moved = match admin.describe_group(&group).await {
                // A new coordinator may hide the last commits until its high watermark has caught up.
                Err(error) if error.kafka_code() == Some(ErrorCode::GroupIdNotFound) => {
                    errln!("note: {}: {error}", subject.system.to_text());
                    false
                }
                result => result?.coordinator.id == next,
            };
            if moved && admin.group_offsets(&group).await? == offsets(share, 1) {
                return Ok(started.elapsed().as_secs_f64() * 1e3);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await
}
