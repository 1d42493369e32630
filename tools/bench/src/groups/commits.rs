//! Measures offset commits per second. Each client has its own group and connection and one commit in flight.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use minikafka_command::{Failure, Outcome};

use super::subject::{Subject, group_ids, offsets};

/// Lets `clients` clients commit for `duration`, and returns their commits per second. Fails unless each
/// group's stored offset is then the one that its client committed last.
pub(super) async fn rate(subject: &Subject, clients: u16, duration: Duration) -> Outcome<f64> {
    let mut committers = Vec::new();
    for group in group_ids("commits", false).take(clients.into()) {
        let admin = subject.client(&[])?.admin();
        // Connect before the clock starts.
        admin.alter_group_offsets(&group, &offsets(1, 0)).await?;
        committers.push((admin, group));
    }

    let started = Instant::now();
    let counts = try_join_all(committers.iter().map(async |(admin, group)| {
        let mut count = 0;
        while started.elapsed() < duration {
            count += 1;
            admin.alter_group_offsets(group, &offsets(1, count)).await?;
        }
        Outcome::Ok(count)
    }))
    .await?;
    let seconds = started.elapsed().as_secs_f64();

    for ((admin, group), count) in committers.iter().zip(&counts) {
        if admin.group_offsets(group).await? != offsets(1, *count) {
            return Err(Failure::error(format!("group {group} does not have its last commit")));
        }
    }
    Ok(counts.iter().sum::<i64>() as f64 / seconds)
}
