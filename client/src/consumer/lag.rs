//! Looks up the end offset of each partition that is not being fetched. The reported lag would otherwise stop
//! growing just when the application is stuck.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use minikafka_model::{BrokerId, LeaderEpoch, PartitionIndex};
use tokio::time::sleep;

use super::positions::Positions;
use super::table::key_of;
use crate::admin::{OffsetSpec, request_offsets};
use crate::connection::Lane;
use crate::error::Error;
use crate::shared::Shared;

const INTERVAL: Duration = Duration::from_secs(5);

/// One partition of a ListOffsets request, with the leader epoch that the broker should check, if any.
type Lookup = ((String, PartitionIndex), OffsetSpec, Option<LeaderEpoch>);

/// Refreshes the end offsets every [`INTERVAL`], on the fetcher's task. Errors are not reported, because they
/// only leave a lag out of date.
pub(super) async fn refresh_periodically(shared: &Shared, positions: &Positions) -> Infallible {
    loop {
        sleep(INTERVAL).await;

        let requests = lookups_by_leader(shared, positions)
            .into_iter()
            .map(|(leader, lookups)| refresh_ends(shared, positions, leader, lookups));
        if join_all(requests).await.iter().any(Result::is_err) {
            shared.metadata_cache.refresh();
        }
    }
}

/// Builds a lookup for each partition that has a leader and no request in flight.
fn lookups_by_leader(shared: &Shared, positions: &Positions) -> BTreeMap<BrokerId, Vec<Lookup>> {
    let view = shared.metadata_cache.view();
    let mut by_leader: BTreeMap<BrokerId, Vec<Lookup>> = BTreeMap::new();
    for ((topic, partition), position) in &positions.table().partitions {
        if position.requested.is_none()
            && let Some(leader) = view.leader(topic, *partition)
        {
            let lookup = ((topic.to_string(), *partition), OffsetSpec::Latest, None);
            by_leader.entry(leader.id).or_default().push(lookup);
        }
    }
    by_leader
}

/// Records every end offset that the leader reports, and returns the first error.
async fn refresh_ends(
    shared: &Shared,
    positions: &Positions,
    leader: BrokerId,
    lookups: Vec<Lookup>,
) -> Result<(), Error> {
    let config = &shared.config;
    let connection = shared.broker(leader, Lane::Control).await?;
    let ends = request_offsets(&connection, &lookups, config.isolation_level, config.request_timeout).await?;

    let mut result = Ok(());
    for ((topic, partition), end) in ends {
        if let Some(position) = positions.table().partitions.get_mut(&key_of(&topic, partition.0)) {
            match end {
                Ok(end) => position.listed_end = end.offset,
                Err(error) if result.is_ok() => result = Err(error),
                Err(_) => {}
            }
        }
    }
    result
}
