//! Polls the lag of consumer groups through the Kafka protocol.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_client::Admin;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::hub::{Hub, INTERVAL};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_GROUPS: usize = 100;
/// Exists once any group has been used.
const OFFSETS_PARTITION: &str = "__consumer_offsets:0";

#[derive(Clone, PartialEq, Serialize)]
struct Group {
    group: String,
    state: String,
    members: usize,
    lag: Option<i64>,
    partitions: Vec<PartitionLag>,
}

#[derive(Clone, PartialEq, Serialize)]
struct PartitionLag {
    topic: String,
    partition: i32,
    committed: Option<i64>,
    lag: Option<i64>,
}

pub(crate) async fn poll(hub: Arc<Hub>) {
    let mut groups = BTreeMap::new();
    loop {
        hub.until_polling().await;
        let has_groups = hub.lock().view.partitions.contains_key(OFFSETS_PARTITION);
        if has_groups && let Ok(admin) = hub.admin() {
            while hub.is_polling() {
                let current = describe_all(&admin, &groups).await;
                hub.lock().recording.diff("groups", &groups, &current);
                groups = current;
                sleep(POLL_INTERVAL).await;
            }
        }
        sleep(INTERVAL).await;
    }
}

async fn describe_all(admin: &Admin, known: &BTreeMap<String, Group>) -> BTreeMap<String, Group> {
    // Listing needs every broker, but the known groups need only their coordinators.
    let names: Vec<String> = match timeout(TIMEOUT, admin.list_groups()).await {
        Ok(Ok(listed)) => listed.into_iter().map(|group| group.id).take(MAX_GROUPS).collect(),
        _ => known.keys().cloned().collect(),
    };
    let described = join_all(names.iter().map(|name| timeout(TIMEOUT, describe(admin, name)))).await;
    let unknown =
        |group| Group { group, state: "Unknown".to_owned(), members: 0, lag: None, partitions: Vec::new() };
    let rows = names.into_iter().zip(described);
    rows.map(|(name, row)| (name.clone(), row.ok().flatten().unwrap_or_else(|| unknown(name)))).collect()
}

async fn describe(admin: &Admin, name: &str) -> Option<Group> {
    let description = admin.describe_group(name).await.ok()?;
    let lags = admin.group_lag(&description).await.ok()?;
    let partitions = lags.iter().map(|it| PartitionLag {
        topic: it.topic.clone(),
        partition: it.partition,
        committed: it.committed.as_ref().map(|committed| committed.offset.0),
        lag: it.lag(),
    });
    Some(Group {
        group: description.id,
        state: description.state,
        members: description.members.len(),
        lag: lags.iter().filter_map(|it| it.lag()).reduce(i64::saturating_add),
        partitions: partitions.collect(),
    })
}
