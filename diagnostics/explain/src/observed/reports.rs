//! Converts the samples that a Kafka client has taken into [`NodeReport`]s, as minikafka nodes would have
//! sent them. The checks that predict a write can then run unchanged on any Kafka cluster.

use std::collections::BTreeMap;

use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch};
use minikafka_report::{
    AutoCreation, BrokerDiagnostics, BrokerLiveness, FollowerDiagnostics, Limits, Node, NodeDiagnostics,
    NodeReport, PartitionDiagnostics, PartitionQuery, ReplicaDiagnostics, ReplicationThrottle, Role,
    ServiceDiagnostics, StreamPace,
};

use super::assessment::{Assessment, BrokerState};
use super::partitions::ObservedPartition;
use super::quorum::QuorumState;
use crate::statement::QuorumLoss;
use crate::verdict::Source;
use crate::view::{ClientView, ClusterView};

/// Kafka's defaults of `broker.session.timeout.ms`, `zookeeper.session.timeout.ms` and
/// `replica.lag.time.max.ms`, for a user who may not read the brokers' settings.
const SESSION_MS: u64 = 9000;
const ZOOKEEPER_SESSION_MS: u64 = 18_000;
const LAG_LIMIT_MS: u64 = 30_000;

/// The node reports that were derived from the samples. It owns what a [`ClusterView`] borrows.
pub(super) struct Reports {
    pub(super) query: PartitionQuery,
    nodes: Vec<NodeReport>,
    client: ClientView,
}

impl Reports {
    pub(super) fn view(&self) -> ClusterView<'_> {
        ClusterView::of(&self.query, &self.nodes).seen_by(&self.client)
    }
}

impl Assessment<'_> {
    /// Derives the nodes' reports on the queried partition. Every broker that is not known to be down gets a
    /// report, so that no check takes it for dead.
    pub(super) fn reports(&self, query: PartitionQuery) -> Reports {
        let report = |node, response| NodeReport { node, age_ms: 0, response, address_faults: Vec::new() };
        let mut nodes = Vec::new();
        for (id, state) in &self.brokers {
            let response = if state.is_down() {
                Err(self.why_silent(*id))
            } else {
                Ok(NodeDiagnostics { broker: Some(self.broker(*id, &query)), controller: None })
            };
            nodes.push(report(Node::Broker(*id), response));
        }
        let quorum = &self.cluster.quorum;
        for id in quorum.voters().filter(|id| quorum.misses(*id)) {
            nodes.push(report(Node::Controller(id.to_string()), Err("it does not fetch".to_owned())));
        }

        let client = ClientView {
            no_quorum: match self.quorum {
                QuorumState::Silent(ms) if quorum.is_unsupported => Some(QuorumLoss::ZooKeeperSilent { ms }),
                QuorumState::Silent(ms) => Some(QuorumLoss::ControllersSilent { ms }),
                _ => None,
            },
            has_seen_controller: self.quorum == QuorumState::Active,
            knows_settings: !self.cluster.topic_configs(&query.topic, None).0.is_empty(),
            down: self.brokers.keys().filter_map(|id| self.liveness(*id)).collect(),
        };
        Reports { query, nodes, client }
    }

    pub(super) fn sources(&self) -> Vec<Source> {
        let source = |(id, state): (&BrokerId, &BrokerState)| {
            let responds = *state == BrokerState::Responding;
            Source {
                node: Node::Broker(*id),
                age_ms: responds.then_some(0),
                silent_because: (!responds).then(|| self.why_silent(*id)),
            }
        };
        self.brokers.iter().map(source).collect()
    }

    pub(super) fn why_silent(&self, id: BrokerId) -> String {
        let Some(broker) = self.cluster.brokers.get(&id) else {
            return "the cluster lists no address for it".to_owned();
        };
        broker
            .failure
            .as_ref()
            .map_or_else(|| "the request has failed".to_owned(), |(_, reason)| reason.to_string())
    }

    /// How long a dead broker stays listed in the metadata. This reads the brokers' session timeout. The
    /// controllers apply their own value, which is usually the same.
    pub(super) fn session_ms(&self) -> u64 {
        if self.cluster.quorum.is_unsupported {
            self.cluster.setting("zookeeper.session.timeout.ms").unwrap_or(ZOOKEEPER_SESSION_MS)
        } else {
            self.cluster.setting("broker.session.timeout.ms").unwrap_or(SESSION_MS)
        }
    }

    /// The session of a broker that is down, or `None` for any other broker.
    fn liveness(&self, id: BrokerId) -> Option<BrokerLiveness> {
        let fenced = self.state(id) == BrokerState::Fenced;
        let silence_ms = self.cluster.quorum.silence_ms(id.0).unwrap_or(0);
        let session_left_ms = if fenced { None } else { self.session_ms().checked_sub(silence_ms) };
        self.state(id).is_down().then_some(BrokerLiveness { id, fenced, heard_ms_ago: None, session_left_ms })
    }

    /// The report that a broker would give. What a client cannot observe stays empty.
    fn broker(&self, id: BrokerId, query: &PartitionQuery) -> BrokerDiagnostics {
        let partition = self.cluster.partition(&query.topic, query.partition);
        let broker_configs = self.cluster.broker_configs(Some(id));
        let topic_configs = self.cluster.topic_configs(&query.topic, Some(id));

        let metadata = partition.map(|partition| PartitionDiagnostics {
            replicas: partition.metadata.replicas.clone(),
            isr: partition.metadata.isr.clone(),
            elr: partition.elr.clone(),
            last_known_leader: partition.last_known_leader,
            leader: partition.metadata.leader,
            leader_epoch: LeaderEpoch(partition.metadata.leader_epoch),
            partition_epoch: PartitionEpoch(0),
            unclean_allowed: topic_configs.get("unclean.leader.election.enable").unwrap_or(false),
        });
        // A limit that is unknown must not reject a write.
        let limits = Limits {
            request: broker_configs.get("socket.request.max.bytes").unwrap_or(u64::MAX),
            batch: topic_configs.get("max.message.bytes").unwrap_or(u64::MAX),
            segment: topic_configs.get("segment.bytes").unwrap_or(u64::MAX),
        };

        BrokerDiagnostics {
            id,
            fenced: false,
            is_applying_metadata: false,
            applied_offset: None,
            controller_silence_ms: None,
            metadata_offset: None,
            partition: metadata,
            replica: partition.and_then(|partition| self.replica(id, query, partition)),
            limits,
            recent: Vec::new(),
            shortage: None,
            blocked_repairs: Vec::new(),
            failed_writes: Vec::new(),
            throttled_clients: Vec::new(),
            auto_creation: self.auto_creation(&query.topic),
            troubled_partitions: Vec::new(),
            below_min_isr: Vec::new(),
            offline_leaders: BTreeMap::new(),
            hung_disk: None,
            refused_topics: self.refused_topics(&query.topic),
            service: ServiceDiagnostics::default(),
        }
    }

    /// The defaults with which a write would create the topic, if it is missing and automatic creation is on.
    fn auto_creation(&self, topic: &str) -> Option<AutoCreation> {
        let is_missing = self.cluster.topic_errors.get(topic) == Some(&ErrorCode::UnknownTopicOrPartition);
        let defaults = AutoCreation {
            partitions: self.cluster.setting("num.partitions")?,
            replication_factor: self.cluster.setting("default.replication.factor")?,
        };
        (is_missing && self.cluster.setting("auto.create.topics.enable")?).then_some(defaults)
    }

    /// The topics that are created on first use, and need more brokers than there are.
    fn refused_topics(&self, topic: &str) -> BTreeMap<String, String> {
        let brokers = self.cluster.registered_brokers.max(self.brokers.len());
        let refusal = |topic: &str, key: &str| {
            let needed = self.cluster.setting::<usize>(key).filter(|needed| *needed > brokers)?;
            Some((
                topic.to_owned(),
                format!("It needs {needed} brokers ({key}), and the cluster has {brokers}."),
            ))
        };

        let mut refused = BTreeMap::new();
        if self.auto_creation(topic).is_some() {
            refused.extend(refusal(topic, "default.replication.factor"));
        }
        if self.cluster.lacks_topic(OFFSETS_TOPIC) {
            refused.extend(refusal(OFFSETS_TOPIC, "offsets.topic.replication.factor"));
        }
        refused
    }

    /// The report of this broker's replica. Returns `None` for a follower whose log end was not sampled.
    fn replica(
        &self,
        id: BrokerId,
        query: &PartitionQuery,
        partition: &ObservedPartition,
    ) -> Option<ReplicaDiagnostics> {
        let metadata = &partition.metadata;
        let follower = ReplicaDiagnostics {
            role: Role::Follower,
            leader_epoch: Some(LeaderEpoch(metadata.leader_epoch)),
            log_end: partition.latest.log_ends.get(&id).copied().map(Offset),
            high_watermark: None,
            offline_because: None,
            isr: metadata.isr.clone(),
            needed: self.cluster.min_isr(&query.topic, partition).unwrap_or(0),
            configured: self
                .cluster
                .topic_configs(&query.topic, Some(id))
                .get("min.insync.replicas")
                .unwrap_or(0),
            isr_change: None,
            followers: Vec::new(),
            lag_limit_ms: self.cluster.setting("replica.lag.time.max.ms").unwrap_or(LAG_LIMIT_MS),
            isr_check_in_ms: None,
            producer_refused: None,
            fetching: None,
        };
        if metadata.leader != Some(id) {
            return follower.log_end.is_some().then_some(follower);
        }
        if partition.latest.error == Some(ErrorCode::KafkaStorageError) {
            let offline_because = Some("its log directory has failed.".to_owned());
            return Some(ReplicaDiagnostics { role: Role::Offline, offline_because, ..follower });
        }

        // Leave out a replica that a reassignment is still filling: it is expected to be outside the ISR.
        let is_filling =
            |id| partition.adding.contains(&id) && !metadata.isr.contains(&id) && !self.state(id).is_down();
        let mut followers = self.followers(&query.topic, query.partition, partition);
        followers.retain(|follower| !is_filling(follower.id));
        Some(ReplicaDiagnostics {
            role: Role::Leader,
            log_end: partition.offsets().map(|it| Offset(it.log_end)),
            high_watermark: partition.offsets().map(|it| Offset(it.high_watermark)),
            followers,
            ..follower
        })
    }

    pub(super) fn followers(
        &self,
        topic: &str,
        index: i32,
        partition: &ObservedPartition,
    ) -> Vec<FollowerDiagnostics> {
        let leader = partition.metadata.leader;
        let describe = |id: BrokerId| {
            let throttles = [
                leader.and_then(|it| self.throttle("leader", topic, index, it)),
                self.throttle("follower", topic, index, id),
            ];
            let tightest_throttle = throttles.into_iter().flatten().min_by_key(|it| it.bytes_per_second);

            FollowerDiagnostics {
                id,
                log_end: partition.latest.log_ends.get(&id).copied().map(Offset),
                caught_up_ms_ago: partition.lagging_ms(id),
                stream: None,
                pace: StreamPace::default(),
                reported_ms_ago: None,
                fetches_behind: 0,
                joining: false,
                straggler_ms: None,
                held_for_ms: None,
                was_held: false,
                trend: partition.history.lag_trend(id),
                throttle: tightest_throttle,
            }
        };

        partition.metadata.replicas.iter().copied().filter(|id| Some(*id) != leader).map(describe).collect()
    }

    /// The replication throttle that applies to this broker's replica, if any. `side` is `leader` or
    /// `follower`.
    fn throttle(&self, side: &str, topic: &str, index: i32, broker: BrokerId) -> Option<ReplicationThrottle> {
        let key = format!("{side}.replication.throttled.rate");
        let configs = self.cluster.broker_configs(Some(broker));
        if !configs.0.contains_key(&key) {
            return None;
        }
        let bytes_per_second = configs.get(&key).unwrap_or(ReplicationThrottle::HIDDEN_RATE);

        let replicas = format!("{side}.replication.throttled.replicas");
        let is_listed = self.cluster.topic_configs(topic, None).lists_replica(&replicas, index, broker);
        (is_listed && bytes_per_second < i64::MAX).then_some(ReplicationThrottle {
            key,
            broker,
            bytes_per_second,
        })
    }
}
