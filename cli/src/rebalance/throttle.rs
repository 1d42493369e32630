//! Sets and removes the replication throttles of `cluster drain`, `balance` and `remove`.
//!
//! These commands keep no state, so a later run must be able to tell the throttles of an interrupted run from
//! those that an operator has set. Each throttle is therefore written together with a marker:
//!
//! - In a topic's list of throttled replicas, our entries stand between [`BEGIN`] and [`END`]. These markers
//!   look like ordinary entries, but name a partition that cannot exist.
//! - On a broker, a rate gets a second config whose name repeats the key and the value, such as
//!   `minikafka.temporary.leader.replication.throttled.rate.5000`. If somebody changes the rate, the marker
//!   no longer matches, and the rate is left alone.

use std::collections::BTreeSet;

use minikafka_broker::THROTTLE_MARKER_PREFIX;
use minikafka_client::{Admin, ConfigChange, ConfigResource, ConfigSource, Error};
use minikafka_command::reassignment::{
    Assignment, RATE_KEYS, REPLICA_KEYS, join, live_brokers, throttled_replicas,
};
use minikafka_command::{call_each, errln};
use minikafka_model::{BrokerId, ErrorCode};

const BEGIN: &str = "2147483647:0";
const END: &str = "2147483647:1";

/// Throttles the moves to `targets`.
pub(super) async fn set(admin: &Admin, targets: &Assignment, bytes_per_second: u64) -> Result<(), Error> {
    let mut ongoing = admin.list_reassignments(None).await?;
    ongoing.retain(|key, _| targets.contains_key(key));
    let throttled = throttled_replicas(admin, targets, ongoing).await?;
    let lists = call_each(&throttled.lists, |(topic, lists)| {
        edit_lists(admin, topic, |direction, ours| ours.extend(lists[direction].iter().cloned()))
    });
    lists.await.into_iter().try_for_each(|result| result.map(drop))?;
    let brokers = live_brokers(admin).await?.into_keys().filter(|id| throttled.brokers.contains(id));
    call_each(brokers, |id| set_rates(admin, id, Some(bytes_per_second))).await.into_iter().collect()
}

/// Removes the temporary throttles, except those of partitions that another run is still moving.
pub(super) async fn clear(admin: &Admin) -> Result<(), Error> {
    let ongoing = admin.list_reassignments(None).await?.into_keys();
    let moving = &BTreeSet::from_iter(ongoing.map(|(topic, index)| (topic, index.to_string())));
    let topics = admin.list_topics().await?;
    let lists = call_each(&topics, |topic| {
        edit_lists(admin, topic, move |_, ours| {
            ours.retain(|entry| {
                entry
                    .split_once(':')
                    .is_some_and(|(index, _)| moving.contains(&(topic.clone(), index.into())))
            });
        })
    });

    // The brokers' rates stay for as long as any replica is throttled.
    let remaining_entries = lists.await.into_iter().sum::<Result<usize, _>>()?;
    if remaining_entries > 0 {
        return Ok(());
    }
    let brokers = live_brokers(admin).await?.into_keys();
    call_each(brokers, |id| set_rates(admin, id, None)).await.into_iter().collect()
}

/// Edits our entries in each of a topic's [`REPLICA_KEYS`], and returns how many remain. `edit` gets the
/// index of the key, and our entries in it. A deleted topic counts as having none.
async fn edit_lists(
    admin: &Admin,
    topic: &str,
    edit: impl Fn(usize, &mut BTreeSet<String>),
) -> Result<usize, Error> {
    let resource = ConfigResource::Topic(topic.to_owned());
    let result: Result<usize, Error> = async {
        let entries = admin.describe_configs(&resource, Some(&REPLICA_KEYS.map(String::from))).await?;
        let mut changes = Vec::new();
        let mut count = 0;
        for (direction, key) in REPLICA_KEYS.into_iter().enumerate() {
            let value = entries.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref());
            let before = ReplicaList::parse(value.unwrap_or_default());
            let mut after = before.clone();
            edit(direction, &mut after.ours);
            count += after.ours.len();
            // If the list is `*`, leave it as it is. The wildcard already throttles our replicas, and cannot
            // be combined with other entries.
            if after != before && before.others != ["*"] {
                changes.push((key.to_owned(), after.into_change()));
            }
        }
        alter(admin, &resource, &changes).await.map(|()| count)
    }
    .await;
    match result {
        Err(error) if error.kafka_code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(0),
        result => result,
    }
}

/// Sets a broker's throttle rates, or removes them for `None`. Rates that somebody else has set are kept.
async fn set_rates(admin: &Admin, id: BrokerId, rate: Option<u64>) -> Result<(), Error> {
    let resource = ConfigResource::Broker(id);
    let entries = admin.describe_configs(&resource, None).await?;
    let marker = |key: &str, rate: &str| format!("{THROTTLE_MARKER_PREFIX}{key}.{rate}");
    let markers =
        Vec::from_iter(entries.iter().map(|it| &it.name).filter(|it| it.starts_with(THROTTLE_MARKER_PREFIX)));

    // All old markers are removed, except those that are set again below.
    let mut changes = Vec::from_iter(markers.iter().map(|it| ((*it).clone(), ConfigChange::Unset)));
    for key in RATE_KEYS {
        let entry = entries.iter().find(|it| it.name == key && it.source != ConfigSource::Default);
        match (entry.and_then(|it| it.value.as_deref()), rate) {
            // A rate without a matching marker is somebody else's.
            (Some(current), _) if !markers.contains(&&marker(key, current)) => {
                if rate.is_some() {
                    errln!("warning: broker {id} keeps its {key}={current}, which overrides --throttle");
                }
            }
            (_, Some(rate)) => {
                let names = [key.to_owned(), marker(key, &rate.to_string())];
                changes.retain(|(name, _)| !names.contains(name));
                changes.extend(names.map(|name| (name, ConfigChange::Set(rate.to_string()))));
            }
            (Some(_), None) => changes.push((key.to_owned(), ConfigChange::Unset)),
            (None, None) => {}
        }
    }
    alter(admin, &resource, &changes).await
}

async fn alter(admin: &Admin, of: &ConfigResource, changes: &[(String, ConfigChange)]) -> Result<(), Error> {
    if changes.is_empty() { Ok(()) } else { admin.alter_configs(of, changes, false).await }
}

/// The `partition:broker` entries of a topic's throttled replicas.
#[derive(Clone, Default, PartialEq)]
struct ReplicaList {
    /// The entries that somebody else has set.
    others: Vec<String>,
    /// The entries between [`BEGIN`] and [`END`].
    ours: BTreeSet<String>,
}

impl ReplicaList {
    fn parse(value: &str) -> ReplicaList {
        let mut list = ReplicaList::default();
        let mut is_ours = false;
        for entry in value.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            match entry {
                BEGIN => is_ours = true,
                END => is_ours = false,
                _ if is_ours => list.ours.extend([entry.to_owned()]),
                _ => list.others.push(entry.to_owned()),
            }
        }
        list
    }

    fn into_change(self) -> ConfigChange {
        let ours = join(self.ours.iter().filter(|it| !self.others.contains(it)));
        let mut entries = self.others;
        if !ours.is_empty() {
            entries.push(format!("{BEGIN},{ours},{END}"));
        }
        if entries.is_empty() { ConfigChange::Unset } else { ConfigChange::Set(join(entries)) }
    }
}
