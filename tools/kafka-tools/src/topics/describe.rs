//! `kafka-topics.sh --describe`: prints each topic's summary and a line per partition, in Kafka's order.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_client::{
    Admin, ConfigEntry, ConfigResource, ConfigSource, EligibleLeaders, Error, ErrorCode, PartitionView,
    Reassignment, TopicDescription,
};
use minikafka_model::{BrokerId, PartitionIndex, TopicId, Uuid};

use crate::java::{Exception, bucket_order, hash_order, uuid};
use crate::options::ParsedOptions;
use crate::tool::out;
use crate::topic_filter::{find, must_exist};

/// The number of buckets of the Java `HashMap` in which a Kafka broker keeps the configs of a topic.
const BROKER_MAP_BUCKETS: usize = 128;
/// The default of `--partition-size-limit-per-response`.
const DEFAULT_PARTITIONS_PER_RESPONSE: i32 = 2000;

/// Describes the topics that `--topic-id` or `--topic` selects, or all. `internal` includes internal topics.
pub(super) async fn describe(args: &ParsedOptions, admin: &Admin, internal: bool) -> Result<(), Exception> {
    let id = args.value("topic-id")?.map(uuid).transpose()?.filter(|id| *id != Uuid::ZERO);
    let mut topics = match id {
        Some(id) => by_id(args, admin, TopicId(id), internal).await?,
        None => by_name(args, admin, internal).await?,
    };
    if topics.is_empty() {
        return Ok(());
    }

    hash_order(&mut topics, |topic| &topic.view.name);
    let printer = Printer::new(args, admin).await?;
    for topic in &topics {
        let resource = ConfigResource::Topic(topic.view.name.clone());
        let configs = admin.describe_configs(&resource, None).await;
        let mut configs = configs.map_err(|error| Exception::of_call("describeConfigs", &error))?;
        // Kafka's tool prints the configs in the iteration order of the client's `HashMap`. Within a bucket,
        // that is the order of the response, which comes from the broker's map. So sort by both in turn.
        bucket_order(&mut configs, BROKER_MAP_BUCKETS, |entry| &entry.name);
        hash_order(&mut configs, |entry| &entry.name);
        printer.print(topic, &configs);
    }
    Ok(())
}

async fn by_name(
    args: &ParsedOptions,
    admin: &Admin,
    internal: bool,
) -> Result<Vec<TopicDescription>, Exception> {
    let found = find(admin, args.value("topic")?, internal).await?;
    must_exist(args, found.is_empty())?;
    let names: Vec<String> = found.into_iter().map(|topic| topic.name).collect();
    let page = args.number("partition-size-limit-per-response")?.unwrap_or(DEFAULT_PARTITIONS_PER_RESPONSE);
    if names.is_empty() {
        return Ok(Vec::new());
    }

    let topics = admin.describe_topic_partitions(&names, page).await;
    topics.map_err(|error| Exception::of_call("describeTopics", &error))
}

async fn by_id(
    args: &ParsedOptions,
    admin: &Admin,
    id: TopicId,
    internal: bool,
) -> Result<Vec<TopicDescription>, Exception> {
    let all = find(admin, None, internal).await?;
    let found: Vec<TopicDescription> =
        all.into_iter().filter(|topic| topic.id == Some(id)).map(TopicDescription::from).collect();
    if found.is_empty() && !args.has("if-exists") {
        return Err(Exception::illegal_argument(format!("TopicId '{id}' does not exist as expected")));
    }
    Ok(found)
}

/// The filters and the cluster state that determine the output.
struct Printer {
    under_replicated: bool,
    under_min_isr: bool,
    at_min_isr: bool,
    unavailable: bool,
    only_overridden: bool,
    live: BTreeSet<BrokerId>,
    reassigning: BTreeMap<(String, PartitionIndex), Reassignment>,
}

impl Printer {
    async fn new(args: &ParsedOptions, admin: &Admin) -> Result<Printer, Exception> {
        let cluster = admin.describe_cluster().await;
        let cluster = cluster.map_err(|error| Exception::of_call("listNodes", &error))?;
        let reassigning = match admin.list_reassignments(None).await {
            Ok(reassigning) => reassigning,
            Err(Error::Unsupported { .. }) => BTreeMap::new(),
            Err(error) if error.kafka_code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                BTreeMap::new()
            }
            Err(error) => {
                let cause = Exception::of_call("listPartitionReassignments", &error).in_a_future();
                return Err(Exception::new("java.lang.RuntimeException", cause.to_string()));
            }
        };
        let live = cluster.nodes.into_iter().filter(|(_, node)| node.fenced != Some(true));
        Ok(Printer {
            under_replicated: args.has("under-replicated-partitions"),
            under_min_isr: args.has("under-min-isr-partitions"),
            at_min_isr: args.has("at-min-isr-partitions"),
            unavailable: args.has("unavailable-partitions"),
            only_overridden: args.has("topics-with-overrides"),
            live: live.map(|(id, _)| id).collect(),
            reassigning,
        })
    }

    /// Whether any option restricts the partitions that are printed.
    fn has_filters(&self) -> bool {
        self.under_replicated || self.under_min_isr || self.at_min_isr || self.unavailable
    }

    /// Prints the topic's summary and its partitions. With a filter, prints only the matching partitions.
    fn print(&self, topic: &TopicDescription, configs: &[ConfigEntry]) {
        let view = &topic.view;
        let overrides: Vec<&ConfigEntry> =
            configs.iter().filter(|entry| entry.source != ConfigSource::Default).collect();
        let lacks_required_overrides = self.only_overridden && overrides.is_empty();
        if !self.has_filters() && !lacks_required_overrides {
            let id = view.id.map_or(Uuid::ZERO, |id| id.0);
            let factor = view.partitions.get(&PartitionIndex::ZERO).map_or(0, |p| self.factor(&view.name, p));
            let overrides: Vec<String> = overrides
                .iter()
                .map(|entry| format!("{}={}", entry.name, entry.value.as_deref().unwrap_or("null")))
                .collect();
            out(format_args!(
                "Topic: {}\tTopicId: {id}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
                view.name,
                view.partitions.len(),
                overrides.join(",")
            ));
        }
        if self.only_overridden {
            return;
        }

        let min_isr = configs.iter().find(|entry| entry.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or(1);
        for partition in view.partitions.values().filter(|p| self.is_shown(&view.name, p, min_isr)) {
            let eligible = topic.eligible.as_ref().map(|all| all.get(&partition.index).cloned());
            out(self.line(&view.name, partition, eligible.map(Option::unwrap_or_default)));
        }
    }

    /// Returns the replication factor, excluding replicas that a reassignment is adding.
    fn factor(&self, topic: &str, partition: &PartitionView) -> usize {
        let reassigning = self.reassigning.get(&(topic.to_owned(), partition.index));
        partition.replicas.len() - reassigning.map_or(0, |reassigning| reassigning.adding.len())
    }

    /// A partition is printed if it matches any filter.
    fn is_shown(&self, topic: &str, partition: &PartitionView, min_isr: usize) -> bool {
        let isr = partition.isr.len();
        !self.has_filters()
            || (self.under_replicated && isr < self.factor(topic, partition))
            || (self.under_min_isr && (partition.leader.is_none() || isr < min_isr))
            || (self.at_min_isr && isr == min_isr)
            || (self.unavailable && partition.leader.is_none_or(|leader| !self.live.contains(&leader)))
    }

    /// Formats one partition. `eligible` is `None` if the eligible leader replicas are not known.
    fn line(&self, topic: &str, partition: &PartitionView, eligible: Option<EligibleLeaders>) -> String {
        let leader = partition.leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
        let reassigning = self.reassigning.get(&(topic.to_owned(), partition.index)).map_or_else(
            String::new,
            |reassigning| {
                format!(
                    "\tAdding Replicas: {}\tRemoving Replicas: {}",
                    ids(&reassigning.adding),
                    ids(&reassigning.removing)
                )
            },
        );
        let eligible = eligible.map_or_else(
            || "\tElr: N/A\tLastKnownElr: N/A".to_owned(),
            |leaders| format!("\tElr: {}\tLastKnownElr: {}", ids(&leaders.elr), ids(&leaders.last_known)),
        );
        format!(
            "\tTopic: {topic}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{reassigning}{eligible}",
            partition.index,
            ids(&partition.replicas),
            ids(&partition.isr)
        )
    }
}

fn ids(ids: &[BrokerId]) -> String {
    ids.iter().map(BrokerId::to_string).collect::<Vec<String>>().join(",")
}
