//! Builds the response of `/v1/state`. The field names are a public interface.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_log_manager::RepairStatus;
use minikafka_model::{BrokerEpoch, BrokerId, TopicPartition};
use minikafka_node::Clock;
use minikafka_node::net::split_host_port;
use minikafka_replication::{Replica, ReplicaStatus, RoleName};
use serde::Serialize;

use crate::fetcher::ReplicaFetcherManager;
use crate::metadata_cache::MetadataCache;
use crate::partition::{Logs, Partitions};
use crate::replica_manager::Purgatory;
use crate::settings::BrokerSettings;

#[derive(Serialize)]
pub(super) struct StateResponse {
    broker: BrokerState,
    /// How many passes the background check for damaged logs has completed.
    scrub_passes: u64,
    replicas: Vec<ReplicaState>,
    fetchers: Vec<FetcherState>,
}

#[derive(Serialize)]
struct BrokerState {
    id: i32,
    cluster_id: String,
    /// The advertised hosts and ports of all registered brokers.
    broker_addresses: Vec<(String, u16)>,
    /// The host at which this broker reaches each broker and controller.
    node_hosts: BTreeMap<i32, String>,
    broker_epoch: Option<i64>,
    fenced: bool,
    metadata_offset: Option<i64>,
    waiting_writes: usize,
}

#[derive(Serialize)]
struct ReplicaState {
    topic: String,
    topic_id: String,
    partition: i32,
    role: RoleName,
    leader: Option<i32>,
    log_start_offset: Option<i64>,
    log_end_offset: Option<i64>,
    high_watermark: Option<i64>,
    last_stable_offset: Option<i64>,
    leader_epoch: Option<i32>,
    partition_epoch: Option<i32>,
    isr: Vec<i32>,
    isr_change_in_flight: bool,
    takes_writes: bool,
    waiting_writes: usize,
    /// Why a follower does not fetch, if it does not.
    not_fetching: Option<String>,
    offline_reason: Option<String>,
    repair: Option<RepairStatus>,
    followers: Vec<FollowerState>,
}

#[derive(Serialize)]
struct FollowerState {
    broker: i32,
    log_end_offset: Option<i64>,
    caught_up_ms_ago: Option<u64>,
    /// The time since the follower's last fetch.
    asked_ms_ago: Option<u64>,
}

#[derive(Serialize)]
struct FetcherState {
    thread: String,
    /// The leader that the thread fetches from.
    source: i32,
    partitions: usize,
}

/// Reads the state of the replicas and the fetchers.
#[derive(Debug)]
pub(crate) struct StateReader {
    pub(crate) settings: Arc<BrokerSettings>,
    pub(crate) id: BrokerId,
    pub(crate) clock: Clock,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) purgatory: Arc<Purgatory>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
}

impl StateReader {
    pub(super) fn read(&self, epoch: Option<BrokerEpoch>, fenced: bool) -> StateResponse {
        let replicas = self.replicas();
        let fetchers = self.fetchers.snapshot().into_iter().map(|fetcher| FetcherState {
            thread: format!("fetcher-{}-{}", fetcher.source, fetcher.index),
            source: fetcher.source.0,
            partitions: fetcher.partitions,
        });

        let image = self.metadata.load();
        let listeners = image.brokers().values().flat_map(|it| it.advertised());
        let broker = BrokerState {
            id: self.id.0,
            cluster_id: image.cluster().0.clone(),
            broker_addresses: listeners.map(|it| (it.host.clone(), it.port)).collect(),
            node_hosts: self.node_hosts(),
            broker_epoch: epoch.map(|epoch| epoch.0),
            fenced,
            metadata_offset: image.offset().map(|offset| offset.0),
            waiting_writes: self.purgatory.writes_waiting(),
        };
        StateResponse {
            broker,
            scrub_passes: self.logs.scrub_passes(),
            replicas,
            fetchers: fetchers.collect(),
        }
    }

    /// Describes the hosted replicas. If there are none, it describes the logs that wait for metadata.
    fn replicas(&self) -> Vec<ReplicaState> {
        let mut replicas = Vec::new();
        for hosted in &self.partitions.all() {
            let (status, stable) = hosted.status(&self.metadata.load());
            let last_stable_offset = stable.map(|offset| offset.0);
            let replica = self.replica(&hosted.topic, hosted.at, status);
            replicas.push(ReplicaState { last_stable_offset, ..replica });
        }

        if replicas.is_empty() {
            for (topic, at) in self.logs.awaiting_metadata() {
                let reason = "the log stays closed until the broker has metadata".to_owned();
                replicas.push(self.replica(&topic, at, Replica::offline(at, reason).status()));
            }
        }
        replicas
    }

    /// Maps each node id to its host. The sources are, in order of precedence: a broker's inter-broker
    /// listener, a dynamic voter's endpoint, and a configured controller address.
    fn node_hosts(&self) -> BTreeMap<i32, String> {
        let mut hosts = BTreeMap::new();
        for broker in self.metadata.load().brokers().values() {
            let listener = broker.inter_broker_listener(&self.settings.inter_broker_listener);
            hosts.extend(listener.map(|it| (broker.id.0, it.host.clone())));
        }

        let voters = self.metadata.dynamic_voters();
        let configured = self.settings.controllers.iter().filter_map(|it| Some((it.id?, &it.address)));
        for (id, address) in voters.iter().map(|(id, address)| (*id, address)).chain(configured) {
            if let Some((host, _)) = split_host_port(address) {
                hosts.entry(id.0).or_insert_with(|| host.to_owned());
            }
        }
        hosts
    }

    /// Describes one replica. The caller fills in `last_stable_offset`.
    fn replica(&self, topic: &str, at: TopicPartition, status: ReplicaStatus) -> ReplicaState {
        let now = self.clock.mono();
        let followers = status
            .followers
            .iter()
            .map(|(broker, progress)| FollowerState {
                broker: broker.0,
                log_end_offset: progress.acknowledged.map(|end| end.0),
                caught_up_ms_ago: progress.caught_up.map(|at| now.since(at).as_millis() as u64),
                asked_ms_ago: progress.asked.map(|at| now.since(at).as_millis() as u64),
            })
            .collect();

        // A leader reports its own ISR. Other replicas report the ISR from the metadata.
        let isr: Vec<i32> = match status.role {
            RoleName::Leader => status.isr.iter().map(|id| id.0).collect(),
            RoleName::Follower | RoleName::Offline => {
                let image = self.metadata.load();
                image.partition(at).map(|state| state.isr.iter().map(|id| id.0).collect()).unwrap_or_default()
            }
        };

        ReplicaState {
            topic: topic.to_owned(),
            topic_id: at.topic.to_string(),
            partition: at.partition.0,
            role: status.role,
            leader: status.leader.map(|id| id.0),
            log_start_offset: status.bounds.map(|bounds| bounds.log_start.0),
            log_end_offset: status.bounds.map(|bounds| bounds.log_end.0),
            high_watermark: status.bounds.map(|bounds| bounds.high_watermark.0),
            last_stable_offset: None,
            leader_epoch: status.leader_epoch.map(|epoch| epoch.0),
            partition_epoch: status.partition_epoch.map(|epoch| epoch.0),
            isr,
            isr_change_in_flight: status.isr_change.is_some(),
            takes_writes: status.takes_writes,
            waiting_writes: status.waiting_writes,
            not_fetching: status.not_fetching,
            offline_reason: status.offline_reason,
            repair: self.logs.repair_status(at),
            followers,
        }
    }
}
