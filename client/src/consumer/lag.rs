//! Looks up the end of each partition that is not being fetched. Its lag would otherwise stop growing just
//! when the application is stuck.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use minikafka_model::BrokerId;
use tokio::time::sleep;

use super::positions::Positions;
use super::table::key_of;
use crate::admin::{OffsetSpec, request_offsets};
use crate::connection::Lane;
use crate::error::Error;
use crate::shared::Shared;

const INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn refresh_periodically(shared: &Shared, positions: &Positions) -> Infallible {
    let config = &shared.config;
    loop {
        sleep(INTERVAL).await;

        let view = shared.metadata_cache.view();
        let mut by_leader: BTreeMap<BrokerId, Vec<_>> = BTreeMap::new();
        for ((topic, partition), position) in &positions.table().partitions {
            if position.requested.is_none()
                && let Some(leader) = view.leader(topic, *partition)
            {
                let lookup = ((topic.to_string(), *partition), OffsetSpec::Latest, None);
                by_leader.entry(leader.id).or_default().push(lookup);
            }
        }

        let requests = by_leader.into_iter().map(|(leader, lookups)| async move {
            let connection = shared.broker(leader, Lane::Control).await?;
            let ends = request_offsets(&connection, &lookups, config.isolation_level, config.request_timeout);
            let mut result: Result<(), Error> = Ok(());
            for ((topic, partition), end) in ends.await? {
                if let Some(position) = positions.table().partitions.get_mut(&key_of(&topic, partition.0)) {
                    result = result.and(end.map(|end| position.listed_end = end.offset));
                }
            }
            result
        });
        if join_all(requests).await.iter().any(Result::is_err) {
            shared.metadata_cache.refresh();
        }
    }
}
