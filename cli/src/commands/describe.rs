//! `minikafka topic describe`: prints the columns of `kafka-topics.sh`, or JSON that includes leader epochs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_client::{
    Client, ConfigEntry, ConfigResource, ConfigSource, EligibleLeaders, Error, PartitionView,
    TopicDescription, TopicView,
};
use minikafka_command::partition_rows::PartitionRows;
use minikafka_command::reassignment::join;
use minikafka_command::{Brokers, Failure, Outcome, Output, connect, errln, print_line, printable};
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex};
use minikafka_report::controller_contact::{self, ControllerContact};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::args::TopicDescribe;

/// The page size of DescribeTopicPartitions.
const MAX_PARTITIONS_PER_RESPONSE: i32 = 2000;
/// How long the command waits to learn whether the metadata is frozen.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

struct TopicWithConfigs {
    topic: TopicView,
    /// `None` if the broker does not report eligible leader replicas (KIP-966).
    eligible: Option<BTreeMap<PartitionIndex, EligibleLeaders>>,
    configs: Vec<ConfigEntry>,
}

impl TopicWithConfigs {
    fn min_isr(&self) -> Option<usize> {
        let entry = self.configs.iter().find(|entry| entry.name == "min.insync.replicas")?;
        entry.value.as_ref()?.parse().ok()
    }

    /// The partitions that the filter selects.
    fn shown(&self, filter: &Filter<'_>) -> PartitionRows<'_> {
        let min_isr = self.min_isr();
        let partitions = self.topic.partitions.values().filter(|it| filter.shows(it, min_isr)).collect();
        PartitionRows { partitions, eligible: self.eligible.as_ref() }
    }

    /// Every value that does not come from the built-in defaults, as in Kafka's tool.
    fn non_default_configs(&self) -> impl Iterator<Item = (&str, &str)> {
        let set = self.configs.iter().filter(|entry| entry.source != ConfigSource::Default);
        set.map(|entry| (entry.name.as_str(), entry.value.as_deref().unwrap_or("null")))
    }
}

pub(super) async fn describe(args: &TopicDescribe) -> Outcome {
    let client = connect(&args.connection, &[]).await?;
    let brokers = args.connection.brokers()?;
    let (outcome, warning) = tokio::join!(print_topics(args, &client), frozen_warning(&brokers));
    if let Some(warning) = warning {
        errln!("warning: {warning}");
    }
    outcome
}

/// Returns a warning if a broker reports that it receives no metadata. Apache Kafka does not tell.
async fn frozen_warning(brokers: &Brokers) -> Option<String> {
    let query = brokers.query_async(controller_contact::ROUTE, &[]);
    let ControllerContact { broker, silent_ms } =
        tokio::time::timeout(CONTACT_TIMEOUT, query).await.ok()?.ok()?;
    let seconds = Duration::from_millis(silent_ms?).as_secs_f64();
    Some(format!(
        "the metadata of broker {broker} is frozen: it has heard from no active controller for {seconds:.1} s, so \
         a leader or an ISR member shown here may be down. `minikafka explain` checks the controller quorum."
    ))
}

async fn print_topics(args: &TopicDescribe, client: &Client) -> Outcome {
    let mut names = args.topics.names();
    let mut live = BTreeSet::new();
    // The metadata of all topics takes long in a large cluster.
    if names.is_empty() || args.unavailable {
        let cluster = client.admin().describe_all_topics().await?;
        live.extend(cluster.brokers.into_keys());
        if names.is_empty() {
            names.extend(cluster.topics.into_keys());
        }
    }
    let topics = match names.as_slice() {
        [] => Vec::new(),
        names => client.admin().describe_topic_partitions(names, MAX_PARTITIONS_PER_RESPONSE).await?,
    };

    // A topic with an error does not stop the command. The first error is returned after the other topics are
    // printed.
    let mut failure = None;
    let mut described = Vec::new();
    for TopicDescription { view: topic, eligible, .. } in topics {
        match topic.error {
            // A topic without leaders can still be described.
            Some(ErrorCode::LeaderNotAvailable) | None => {
                let configs = configs(client, &topic.name).await?;
                described.push(TopicWithConfigs { topic, eligible, configs });
            }
            Some(code) => {
                let text = match code {
                    ErrorCode::UnknownTopicOrPartition => format!("topic {} does not exist", topic.name),
                    _ => format!("topic {}: {code}", topic.name),
                };
                failure = failure.or(Some(Failure::kafka(code, text)));
            }
        }
    }

    print(&described, &Filter { args, live }, args.connection.output)?;
    failure.map_or(Ok(()), Err)
}

fn print(topics: &[TopicWithConfigs], filter: &Filter<'_>, output: Output) -> Outcome {
    match output {
        Output::Table => {
            let text: String = topics.iter().map(|described| topic_text(described, filter)).collect();
            if text.is_empty() { Ok(()) } else { print_line(&text) }
        }
        Output::Json => {
            let topics = topics.iter().map(|described| topic_json(described, filter)).collect();
            print_line(&serde_json::to_string(&TopicsJson { schema: 1, topics }).map_err(Failure::error)?)
        }
    }
}

/// Returns the topic's configs, or an empty list if the topic has just been deleted.
async fn configs(client: &Client, topic: &str) -> Outcome<Vec<ConfigEntry>> {
    let resource = ConfigResource::Topic(topic.to_owned());
    match client.admin().describe_configs(&resource, None).await {
        Ok(configs) => Ok(configs),
        Err(Error::Broker { error, .. }) if error.code == ErrorCode::UnknownTopicOrPartition => {
            Ok(Vec::new())
        }
        Err(error) => Err(error.into()),
    }
}

/// Selects the partitions to print.
struct Filter<'a> {
    args: &'a TopicDescribe,
    /// With `--unavailable`: the brokers in the cluster's metadata. A partition whose leader is not among them is unavailable.
    live: BTreeSet<BrokerId>,
}

impl Filter<'_> {
    fn is_active(&self) -> bool {
        let args = self.args;
        args.under_replicated || args.under_min_isr || args.at_min_isr || args.unavailable
    }

    /// A partition is printed if it matches any filter, as in Kafka's tool.
    fn shows(&self, partition: &PartitionView, min_isr: Option<usize>) -> bool {
        let args = self.args;
        let isr = partition.isr.len();
        // Brokers cap the minimum in the same way. Kafka's tool does not, and lists partitions that take writes.
        let min_isr = min_isr.map(|minimum| minimum.min(partition.replicas.len()));
        let leader = partition.leader.filter(|leader| self.live.contains(leader));
        let is_under_min_isr = partition.leader.is_none() || min_isr.is_some_and(|min| isr < min);
        !self.is_active()
            || (args.under_replicated && isr < partition.replicas.len())
            || (args.under_min_isr && is_under_min_isr)
            || (args.at_min_isr && min_isr == Some(isr))
            || (args.unavailable && leader.is_none())
    }
}

fn replication_factor(topic: &TopicView) -> usize {
    topic.partitions.get(&PartitionIndex::ZERO).map_or(0, |partition| partition.replicas.len())
}

/// Formats a topic's summary line and a line for each selected partition. With a filter, the summary is left
/// out.
fn topic_text(described: &TopicWithConfigs, filter: &Filter<'_>) -> String {
    let mut text = if filter.is_active() { String::new() } else { topic_line(described) };
    text += &described.shown(filter).text(&described.topic.name);
    text
}

fn topic_line(described: &TopicWithConfigs) -> String {
    let topic = &described.topic;
    let configs = join(described.non_default_configs().map(|(key, value)| format!("{key}={value}")));
    format!(
        "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}\n",
        topic.name,
        topic.id.map(|id| id.to_string()).unwrap_or_default(),
        topic.partitions.len(),
        replication_factor(topic),
        printable(&configs),
    )
}

/// The output of `-o json`.
#[derive(Serialize)]
struct TopicsJson<'a> {
    schema: u8,
    topics: Vec<TopicJson<'a>>,
}

#[derive(Serialize)]
struct TopicJson<'a> {
    configs: BTreeMap<&'a str, &'a str>,
    id: Option<String>,
    min_isr: Option<usize>,
    name: &'a str,
    partition_count: usize,
    partitions: Box<RawValue>,
    replication_factor: usize,
}

fn topic_json<'a>(described: &'a TopicWithConfigs, filter: &Filter<'_>) -> TopicJson<'a> {
    let topic = &described.topic;
    TopicJson {
        configs: described.non_default_configs().collect(),
        id: topic.id.map(|id| id.to_string()),
        min_isr: described.min_isr(),
        name: &topic.name,
        partition_count: topic.partitions.len(),
        partitions: described.shown(filter).json(),
        replication_factor: replication_factor(topic),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use minikafka_model::{LeaderEpoch, TopicId, Uuid};

    use super::*;
    use crate::args::{Arguments, Command, Topic};

    fn described() -> TopicWithConfigs {
        let partition = |index: i32, leader: Option<i32>, isr: &[i32]| {
            let mut view = PartitionView::default();
            view.index = PartitionIndex(index);
            view.leader = leader.map(BrokerId);
            view.leader_epoch = Some(LeaderEpoch(4));
            view.replicas = vec![BrokerId(1), BrokerId(2), BrokerId(3)];
            view.isr = isr.iter().copied().map(BrokerId).collect();
            view
        };
        let partitions = [partition(0, Some(1), &[1, 2, 3]), partition(1, None, &[])];
        let entry = |name: &str, value: &str, source| {
            let mut entry = ConfigEntry::default();
            entry.name = name.to_owned();
            entry.value = Some(value.to_owned());
            entry.source = source;
            entry
        };
        let mut topic = TopicView::default();
        topic.name = "orders".to_owned();
        topic.id = Some(TopicId(Uuid(1)));
        topic.partitions = partitions.into_iter().map(|p| (p.index, p)).collect();
        let mut eligible = EligibleLeaders::default();
        eligible.elr = vec![BrokerId(3)];
        TopicWithConfigs {
            topic,
            eligible: Some([(PartitionIndex(1), eligible)].into()),
            configs: vec![
                entry("min.insync.replicas", "2", ConfigSource::Topic),
                entry("segment.bytes", "1048576", ConfigSource::StaticBroker),
                entry("retention.ms", "604800000", ConfigSource::Default),
            ],
        }
    }

    fn shown(flags: &[&str]) -> String {
        let words = ["minikafka", "topic", "describe"].iter().chain(flags);
        let Command::Topic(Topic::Describe(args)) =
            Arguments::try_parse_from(words).expect("good flags").command
        else {
            panic!("another command");
        };
        topic_text(&described(), &Filter { args: &args, live: [BrokerId(1)].into() })
    }

    #[test]
    fn the_columns_are_kafkas() {
        assert_eq!(
            shown(&[]),
            "Topic: orders\tTopicId: AAAAAAAAAAAAAAAAAAAAAQ\tPartitionCount: 2\tReplicationFactor: \
             3\tConfigs: min.insync.replicas=2,segment.bytes=1048576\n\tTopic: orders\tPartition: \
             0\tLeader: 1\tReplicas: 1,2,3\tIsr: 1,2,3\tElr: \tLastKnownElr: \n\tTopic: orders\tPartition: \
             1\tLeader: none\tReplicas: 1,2,3\tIsr: \tElr: 3\tLastKnownElr: \n"
        );
    }

    #[test]
    fn filters_print_partitions_alone() {
        let second =
            "\tTopic: orders\tPartition: 1\tLeader: none\tReplicas: 1,2,3\tIsr: \tElr: 3\tLastKnownElr: \n";
        for flag in ["--under-replicated", "--under-min-isr", "--unavailable"] {
            assert_eq!(shown(&[flag]), second, "{flag}");
        }
        assert_eq!(shown(&["--at-min-isr"]), "");
    }
}
