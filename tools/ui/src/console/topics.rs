//! Lists, describes, creates, alters, empties and deletes topics.

use std::collections::BTreeMap;

use minikafka_client::{ConfigChange, ConfigResource, ConfigSource, ErrorCode, MorePartitions, NewTopic};
use minikafka_lab::view::{PartitionRow, Severity};
use minikafka_lab_engine::{Hub, POLL_TIMEOUT, State, all_accepted};
use minikafka_model::Offset;
use serde::{Deserialize, Serialize};

use super::{Error, Listing, Page, is_internal, record_count};

/// Stands for the high watermark in DeleteRecords.
const HIGH_WATERMARK: Offset = Offset(-1);

#[derive(Default, Serialize)]
struct Topic {
    name: String,
    /// Whether it holds the state of the coordinators, and so cannot be changed here.
    internal: bool,
    partitions: usize,
    replication_factor: usize,
    /// The status of the worst partition. `affected` is the number of partitions with that status.
    status: Option<Severity>,
    affected: usize,
    /// The number of offsets in the leaders' logs, which includes markers and what compaction has removed.
    offsets: i64,
    compacted: bool,
    /// The number of records in a small compacted topic. The list does not count them.
    records: Option<i64>,
    /// The size of the leaders' logs.
    bytes: u64,
    /// The number of partitions that `offsets` and `bytes` omit, because no leader has reported them.
    unreported: usize,
    records_per_s: f64,
}

impl Topic {
    /// Adds one partition to the topic's totals.
    fn add(&mut self, state: &State, key: &str, row: &PartitionRow) {
        self.name.clone_from(&row.state.topic);
        self.internal = is_internal(&self.name);
        self.partitions += 1;
        self.replication_factor = self.replication_factor.max(row.state.replicas.len());
        if self.status.is_none_or(|worst| row.status < worst) {
            self.status = Some(row.status);
            self.affected = 0;
        }
        if self.status == Some(row.status) {
            self.affected += 1;
        }

        let leader = row.state.leader.and_then(|id| state.observed.nodes.get(&id));
        let Some((leader, led)) = leader.and_then(|it| Some((it, it.led.get(key)?))) else {
            self.unreported += 1;
            return;
        };
        self.offsets = self.offsets.saturating_add(led.log_end - led.log_start);
        self.compacted |= led.compacted;
        self.bytes += led.bytes;
        if row.status != Severity::LeaderSilent {
            self.records_per_s += leader.records_per_s.get(key).unwrap_or(&0.0);
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Topics {
    #[serde(flatten)]
    page: Page<Topic>,
    totals: Totals,
}

/// The sums over all pages, before the search is applied.
#[derive(Serialize)]
struct Totals {
    topics: usize,
    /// The number of internal topics, even if the other totals omit them.
    internal: usize,
    partitions: usize,
    bytes: u64,
    records_per_s: f64,
    unhealthy: usize,
}

#[derive(Serialize)]
pub(crate) struct Details {
    topic: Topic,
    /// Tells the topic from an earlier one of the same name.
    topic_id: Option<String>,
    #[serde(flatten)]
    page: Page<Partition>,
}

#[derive(Serialize)]
struct Partition {
    #[serde(flatten)]
    row: PartitionRow,
    log_start: Option<i64>,
    bytes: Option<u64>,
}

#[derive(Serialize)]
pub(crate) struct Configs {
    rows: Vec<Config>,
}

#[derive(Serialize)]
struct Config {
    name: String,
    value: Option<String>,
    source: &'static str,
    read_only: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Creation {
    name: String,
    partitions: Option<i64>,
    replication_factor: Option<i64>,
    #[serde(default)]
    configs: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Alteration {
    partitions: Option<i64>,
    /// The configs to change. Null removes the topic's own value.
    #[serde(default)]
    configs: BTreeMap<String, Option<String>>,
}

/// Narrows a count to its type in the Kafka protocol, whose largest value is `max`. The cluster judges the
/// counts that fit.
fn narrow<T: TryFrom<i64> + Into<i64>>(field: &'static str, count: i64, max: T) -> Result<T, Error> {
    T::try_from(count).map_err(|_| Error::OutOfRange { field, min: 1, max: max.into() })
}

/// The keys and rows of a topic's partitions, in order.
pub(super) fn partitions<'a>(
    state: &'a State,
    topic: &str,
) -> Result<Vec<(&'a str, &'a PartitionRow)>, Error> {
    // Keys are `topic:index`, and `;` is the character after `:`, so this range has all keys of the topic.
    let rows = state.view.partitions.range(format!("{topic}:")..format!("{topic};"));
    let mut rows: Vec<_> =
        rows.filter(|(_, it)| it.state.topic == topic).map(|(key, it)| (&**key, it)).collect();
    rows.sort_by_key(|(_, it)| it.state.partition);
    if rows.is_empty() { Err(Error::UnknownTopic { topic: topic.to_owned() }) } else { Ok(rows) }
}

/// Polls the nodes again if the view lacks `topic`, because it may have been created a moment ago.
pub(super) async fn find(hub: &Hub, topic: &str) {
    hub.ensure_view().await;
    if partitions(&hub.lock(), topic).is_err() {
        hub.refresh(POLL_TIMEOUT).await;
    }
}

pub(crate) async fn list(hub: &Hub, listing: &Listing) -> Result<Topics, Error> {
    hub.ensure_view().await;
    let state = hub.lock();
    let mut topics = BTreeMap::<&str, Topic>::new();
    for (key, row) in &state.view.partitions {
        topics.entry(&row.state.topic).or_default().add(&state, key, row);
    }

    // The totals do not depend on the search text.
    let internal = topics.keys().filter(|name| is_internal(name)).count();
    let mut topics: Vec<_> = topics.into_values().filter(|it| listing.internal || !it.internal).collect();
    let totals = Totals {
        topics: topics.len(),
        internal,
        partitions: topics.iter().map(|it| it.partitions).sum(),
        bytes: topics.iter().map(|it| it.bytes).sum(),
        // Use `fold`, because `sum` returns -0.0 for an empty list.
        records_per_s: topics.iter().fold(0.0, |sum, it| sum + it.records_per_s),
        unhealthy: topics.iter().filter(|it| it.status != Some(Severity::Healthy)).count(),
    };

    topics.retain(|it| listing.matches(&it.name));
    listing.sort(&mut topics, |it, column| match column {
        "partitions" => Some(it.partitions as f64),
        "offsets" => Some(it.offsets as f64),
        "bytes" => Some(it.bytes as f64),
        "rate" => Some(it.records_per_s),
        // `Severity` lists the worst first, so this gives the worst status the highest number.
        "status" => it.status.map(|status| f64::from(Severity::Healthy as u8 - status as u8)),
        _ => None,
    });
    Ok(Topics { page: listing.page(topics, |topic| topic), totals })
}

/// The logs of a compacted topic, if all of its leaders respond.
fn countable_logs(state: &State, name: &str) -> Option<Vec<record_count::Log>> {
    let log = |(key, row): (&str, &PartitionRow)| {
        let led = minikafka_lab_engine::led(&state.observed, &state.view, key).filter(|it| it.compacted)?;
        let leader = row.state.leader.filter(|id| state.view.responds(*id))?;
        Some(record_count::Log {
            leader,
            partition: row.state.partition,
            start: led.log_start,
            bytes: led.bytes,
        })
    };
    partitions(state, name).ok()?.into_iter().map(log).collect()
}

pub(crate) async fn describe(hub: &Hub, name: &str, listing: &Listing) -> Result<Details, Error> {
    find(hub, name).await;
    let logs = countable_logs(&hub.lock(), name);
    let records = async { record_count::count(hub, name, logs?).await }.await;

    let state = hub.lock();
    let mut topic = Topic { records, ..Topic::default() };
    let rows = partitions(&state, name)?;
    rows.iter().for_each(|(key, row)| topic.add(&state, key, row));
    let page = listing.page(rows, |(key, row)| {
        let led = minikafka_lab_engine::led(&state.observed, &state.view, key);
        Partition { row: row.clone(), log_start: led.map(|it| it.log_start), bytes: led.map(|it| it.bytes) }
    });
    Ok(Details { topic, topic_id: state.observed.metadata.topic_ids.get(name).cloned(), page })
}

pub(crate) async fn configs(hub: &Hub, name: &str) -> Result<Configs, Error> {
    hub.ensure_view().await;
    let entries = hub.admin()?.describe_configs(&ConfigResource::Topic(name.to_owned()), None).await?;
    let rows = entries.into_iter().map(|entry| {
        let source = match entry.source {
            ConfigSource::Topic => "topic",
            ConfigSource::DynamicBroker => "dynamic_broker",
            ConfigSource::DynamicDefaultBroker => "dynamic_default_broker",
            ConfigSource::StaticBroker => "static_broker",
            _ => "default",
        };
        Config {
            name: entry.name,
            value: entry.value,
            source,
            read_only: entry.read_only || is_internal(name),
        }
    });
    Ok(Configs { rows: rows.collect() })
}

pub(crate) async fn create(hub: &Hub, creation: Creation) -> Result<(), Error> {
    protect_coordinators(&creation.name)?;
    hub.ensure_view().await;
    let mut topic = NewTopic::new(creation.name);
    if let Some(count) = creation.partitions {
        topic = topic.partitions(narrow("partitions", count, i32::MAX)?);
    }
    if let Some(factor) = creation.replication_factor {
        topic = topic.replication_factor(narrow("replication_factor", factor, i16::MAX)?);
    }
    let topic = creation.configs.into_iter().fold(topic, |topic, (key, value)| topic.config(key, value));
    all_accepted(hub.admin()?.create_topics(&[topic], false).await?)?;
    hub.refresh_offsets(POLL_TIMEOUT).await;
    Ok(())
}

pub(crate) async fn alter(hub: &Hub, name: &str, alteration: Alteration) -> Result<(), Error> {
    protect_coordinators(name)?;
    hub.ensure_view().await;
    let total = alteration.partitions.map(|count| narrow("partitions", count, i32::MAX)).transpose()?;
    let admin = hub.admin()?;
    let resource = ConfigResource::Topic(name.to_owned());
    let change = |(key, value): (_, Option<_>)| (key, value.map_or(ConfigChange::Unset, ConfigChange::Set));
    let changes: Vec<_> = alteration.configs.into_iter().map(change).collect();
    if !changes.is_empty() {
        admin.alter_configs(&resource, &changes, false).await?;
    }
    if let Some(total) = total {
        let more = MorePartitions { topic: name.to_owned(), total, assignment: None };
        all_accepted(admin.create_partitions(&[more], false).await?)?;
    }
    hub.refresh_offsets(POLL_TIMEOUT).await;
    Ok(())
}

/// Refuses any change to the coordinators' topics, since even a config can erase their state.
pub(super) fn protect_coordinators(name: &str) -> Result<(), Error> {
    if is_internal(name) {
        return Err(Error::InternalTopic { topic: name.to_owned() });
    }
    Ok(())
}

/// Deletes all records below the high watermarks. The topic keeps its configs and its end offsets.
pub(crate) async fn empty(hub: &Hub, name: &str) -> Result<(), Error> {
    protect_coordinators(name)?;
    hub.refresh(POLL_TIMEOUT).await;
    let count = led_partitions(&hub.lock(), name)?;

    let before = (0..count).map(|index| (index, HIGH_WATERMARK)).collect();
    let mut lagging = 0;
    for (index, result) in hub.admin()?.delete_topic_records(name, &before).await? {
        let Err(error) = result else { continue };
        let code = match &error {
            minikafka_client::Error::Broker { error, .. } => Some(error.code),
            _ => None,
        };
        match code {
            // The leader has deleted the records, but timed out waiting for a follower to do so.
            Some(ErrorCode::RequestTimedOut) => lagging += 1,
            Some(ErrorCode::PolicyViolation) => return Err(Error::OnlyCompacted { topic: name.to_owned() }),
            _ => {
                let error = error.to_string();
                return Err(Error::PartlyEmptied { topic: name.to_owned(), partition: index, error });
            }
        }
    }

    hub.refresh_offsets(POLL_TIMEOUT).await;
    if lagging > 0 {
        return Err(Error::EmptiedOnLeaders { topic: name.to_owned(), lagging, partitions: count });
    }
    Ok(())
}

/// Returns the number of partitions, or an error if one has no leader that responds.
fn led_partitions(state: &State, name: &str) -> Result<i32, Error> {
    let rows = partitions(state, name)?;
    match rows.iter().find(|(_, it)| !it.state.leader.is_some_and(|id| state.view.responds(id))) {
        Some((_, row)) => Err(Error::NotEmptied { topic: name.to_owned(), partition: row.state.partition }),
        None => Ok(rows.len() as i32),
    }
}

pub(crate) async fn delete(hub: &Hub, name: &str) -> Result<(), Error> {
    protect_coordinators(name)?;
    hub.ensure_view().await;
    all_accepted(hub.admin()?.delete_topics([name]).await?)?;
    hub.refresh(POLL_TIMEOUT).await;
    Ok(())
}
