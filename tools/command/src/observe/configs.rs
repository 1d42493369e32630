//! Reads the settings of topics and brokers, and the state of the log directories.
//!
//! Only *watched* partitions are covered: those that the collector has selected for sampling. Each `Denial`
//! constant says which ACL a request needs, and what the user cannot see without it.

use std::collections::BTreeSet;

use minikafka_explain::EvidenceKind::{Logs, Nodes};
use minikafka_explain::observed::{BROKER_KEYS, Configs, Denial, TOPIC_KEYS};
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_wire::describe_configs::{ConfigResource, ConfigResult, DescribeConfigsRequest};
use minikafka_wire::describe_log_dirs::{DescribableTopic, DescribeLogDirsRequest, LogDirResult};

use super::collector::Collector;
use super::link::BROKER_RESOURCE;
use super::requests::{DESCRIBE_CLUSTER, batches, error, partition_batches};

/// The resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
const MAX_RESOURCES_PER_REQUEST: usize = 200;

const TOPIC_CONFIGS: Denial = Denial {
    acl: "DescribeConfigs on topic",
    shows: "min.insync.replicas, size limits and retention",
    evidence: &[Logs],
};
const BROKER_CONFIGS: Denial =
    Denial { acl: "DescribeConfigs on the cluster", shows: "throttles and timers", evidence: &[Nodes] };
const LOG_DIRS: Denial = Denial { acl: DESCRIBE_CLUSTER, shows: "the disks", evidence: &[Nodes] };

fn resource(resource_type: i8, resource_name: String, keys: &[&str]) -> ConfigResource {
    let keys = keys.iter().map(|key| (*key).to_owned());
    ConfigResource { resource_type, resource_name, configuration_keys: Some(keys.collect()) }
}

fn request(resources: Vec<ConfigResource>) -> DescribeConfigsRequest {
    DescribeConfigsRequest { resources, ..Default::default() }
}

impl Collector {
    /// Reads the settings of the watched topics and of the responding brokers. A topic's settings come from
    /// each of its leaders, and another broker stands in for a leader that does not respond.
    pub(super) async fn read_configs(&mut self) {
        let responding = self.links.responding();
        let Some(substitute) = responding.first().copied() else { return };

        let mut topics = BTreeSet::new();
        for (topic, _, partition) in self.cluster.watched() {
            if !self.cluster.is_denied(TOPIC_CONFIGS, Some(topic)) {
                let leader = partition.metadata.leader.filter(|id| responding.contains(id));
                topics.insert((leader.unwrap_or(substitute), topic));
            }
        }
        let resources = topics
            .into_iter()
            .map(|(id, topic)| (id, resource(TOPIC_RESOURCE, topic.to_owned(), TOPIC_KEYS)));
        let requests = batches(resources, MAX_RESOURCES_PER_REQUEST, request);
        let mut responses = if self.links.any_uses_zookeeper() {
            self.read_from_zookeeper(requests).await
        } else {
            self.send_each(Logs, requests).await
        };

        if !self.cluster.is_denied(BROKER_CONFIGS, None) {
            let request_for =
                |id: BrokerId| (id, request(vec![resource(BROKER_RESOURCE, id.to_string(), BROKER_KEYS)]));
            let requests = responding.into_iter().map(request_for).collect();
            responses.extend(self.send_each(Nodes, requests).await);
        }
        for (id, response) in responses {
            for result in response.results {
                self.record_configs(id, result);
            }
        }
    }

    fn record_configs(&mut self, id: BrokerId, result: ConfigResult) {
        // Some releases hide the rate of a throttle, but show that it is set.
        let set = result.configs.into_iter().filter(|entry| entry.value.is_some() || entry.is_sensitive);
        let configs = Configs(set.map(|entry| (entry.name, entry.value)).collect());

        if result.resource_type == TOPIC_RESOURCE {
            if self.check_and_record(result.error_code, TOPIC_CONFIGS, Some(&result.resource_name))
                && let Some(topic) = self.cluster.topics.get_mut(&result.resource_name)
            {
                topic.configs.insert(id, configs);
            }
        } else if self.check_and_record(result.error_code, BROKER_CONFIGS, None)
            && let Some(broker) = self.cluster.brokers.get_mut(&id)
        {
            broker.configs = configs;
        }
    }

    /// Reads the free space of each log directory, and each watched partition's size on its leader.
    pub(super) async fn read_log_dirs(&mut self) {
        let by_leader = self
            .cluster
            .watched()
            .filter_map(|(topic, index, it)| Some((it.metadata.leader?, (topic, index))));
        let mut requests = partition_batches(
            by_leader,
            |topic, partitions| DescribableTopic { topic, partitions },
            |topics| DescribeLogDirsRequest { topics: Some(topics) },
        );
        let responding = self.links.responding();
        requests.retain(|(id, _)| responding.contains(id));
        // Also query the brokers that lead nothing: a failed directory may have cost them their leadership.
        for id in responding {
            if requests.iter().all(|(asked, _)| *asked != id) {
                requests.push((id, DescribeLogDirsRequest { topics: Some(Vec::new()) }));
            }
        }

        for (id, response) in self.send_each(Nodes, requests).await {
            if self.check_and_record(response.error_code, LOG_DIRS, None) {
                response.results.into_iter().for_each(|directory| self.record_log_dir(id, directory));
            }
        }
    }

    /// Records the partition sizes and the free space of one directory. A failed directory gets `None`.
    fn record_log_dir(&mut self, id: BrokerId, directory: LogDirResult) {
        for topic in directory.topics {
            for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                if let Some(partition) = self.cluster.partition_mut(&topic.name, replica.partition_index) {
                    partition.bytes = replica.partition_size.try_into().ok();
                }
            }
        }

        let Some(broker) = self.cluster.brokers.get_mut(&id) else { return };
        if error(directory.error_code) == Some(ErrorCode::KafkaStorageError) {
            broker.log_dirs.insert(directory.log_dir, None);
        } else if directory.total_bytes > 0 && directory.usable_bytes >= 0 {
            broker.log_dirs.insert(directory.log_dir, Some(directory.usable_bytes.unsigned_abs()));
        } else {
            self.cluster.add_gap(Nodes, "a broker does not report the free space of its disks".to_owned());
        }
    }
}
