//! Explains and traces writes: collects the state of all nodes, and serves this broker's state to the others.

use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::{
    BrokerFacts, Facts, Fetching, FollowerFacts, IsrChange, Limits, Node, Question, Recent, ReplicaFacts,
    Role,
};
use minikafka_metadata::Image;
use minikafka_model::batch::BatchHeader;
use minikafka_model::{
    BrokerId, Mono, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition, TraceId,
};
use minikafka_node::Clock;
use minikafka_proto::witness::witness_server::Witness;
use minikafka_proto::witness::{FactsRequest, FactsResponse, StepsRequest, StepsResponse};
use minikafka_proto::{
    Peer, check_caller, collect_reports, collect_trace, facts_answer, partition_facts, read_question,
    read_trace, steps_answer,
};
use minikafka_replication::{ReplicaStatus, RoleName};
use minikafka_storage::ProducerVerdict;
use serde_json::Value;
use tonic::{Request, Response, Status};

use crate::diagnostics::Diagnostics;
use crate::event::Event;
use crate::fetcher::ReplicaFetcherManager;
use crate::metadata_cache::MetadataCache;
use crate::partition::{Logs, Partition, Partitions};
use crate::settings::BrokerSettings;

/// Maximum number of recent events in an explanation.
const RECENT: usize = 3;
/// Maximum age of those events.
const RECENT_MS: i64 = 60_000;

/// Serves explain and trace queries over HTTP and gRPC.
#[derive(Debug, Clone)]
pub(crate) struct Explainer {
    pub(crate) id: BrokerId,
    pub(crate) settings: Arc<BrokerSettings>,
    pub(crate) clock: Clock,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
}

fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

impl Explainer {
    /// Queries every node, including this one, and predicts the result of the write.
    pub(crate) async fn explain(self, question: Question) -> Value {
        let image = self.metadata.image();
        let reports = collect_reports(self.peers(&image), image.cluster(), &question).await;
        let explanation = minikafka_explain::diagnose(&question, &reports);
        serde_json::to_value(explanation).unwrap_or_default()
    }

    /// Collects the steps of a traced write from all nodes.
    pub(crate) async fn trace(self, trace: TraceId) -> Value {
        let image = self.metadata.image();
        let steps = collect_trace(self.peers(&image), image.cluster(), trace).await;
        serde_json::to_value(steps).unwrap_or_default()
    }

    fn peers(&self, image: &Image) -> Vec<Peer> {
        let listener = &self.settings.inter_broker_listener;
        let address = |broker: &minikafka_metadata::BrokerRegistration| {
            broker.listener(listener).map(|it| minikafka_node::net::host_port(&it.host, it.port))
        };
        let brokers = image.brokers().values().map(|broker| Peer {
            node: Node::Broker(broker.id),
            addresses: address(broker).into_iter().collect(),
        });
        let controllers = self.settings.controllers.iter().map(|controller| {
            let name = controller.id.map_or_else(|| controller.address.clone(), |id| id.to_string());
            Peer { node: Node::Controller(name), addresses: vec![controller.address.clone()] }
        });
        brokers.chain(controllers).collect()
    }

    pub(crate) fn facts(&self, question: &Question) -> BrokerFacts {
        let now = self.clock.mono();
        let image = self.metadata.load();
        let hosted = find(&image, question).and_then(|at| self.partitions.get(at));
        let settings = hosted.as_ref().map(|hosted| hosted.settings());
        let bytes = |bytes: Option<usize>| bytes.map_or(u64::MAX, |bytes| bytes as u64);
        BrokerFacts {
            id: self.id,
            fenced: image.broker(self.id).is_none_or(|own| own.fenced),
            controller_silence_ms: self.diagnostics.metrics.controller_silence(now).map(ms),
            metadata_offset: image.offset(),
            partition: partition_facts(&image, question),
            replica: hosted.as_ref().map(|hosted| self.replica(hosted, question, now)),
            limits: Limits {
                request: self.settings.request_max_bytes as u64,
                batch: bytes(settings.as_ref().map(|it| it.rules.max_message_bytes)),
                segment: bytes(settings.as_ref().map(|it| it.log.segment_bytes as usize)),
            },
            recent: hosted
                .iter()
                .filter_map(|it| self.repair(it, now))
                .chain(self.recent(question))
                .collect(),
        }
    }

    fn replica(&self, hosted: &Partition, question: &Question, now: Mono) -> ReplicaFacts {
        let config = hosted.settings().replica.clone();
        let (status, producer_refused) = {
            let core = hosted.lock();
            (core.replica.status(), core.replica.log().and_then(|log| refusal(log.producers(), question)))
        };
        let isr_change = status
            .isr_change
            .as_ref()
            .map(|(wanted, since)| IsrChange { wanted: wanted.clone(), waits_ms: ms(now.since(*since)) });
        ReplicaFacts {
            role: match status.role {
                _ if status.offline_reason.is_some() => Role::Offline,
                RoleName::Leader => Role::Leader,
                RoleName::Follower => Role::Follower,
                RoleName::Offline => Role::Offline,
            },
            leader_epoch: status.leader_epoch,
            log_end: status.bounds.map(|bounds| bounds.log_end),
            high_watermark: status.bounds.map(|bounds| bounds.high_watermark),
            offline_because: status.offline_reason.clone().or(status.no_room.clone()),
            needed: status.min_isr.unwrap_or(0),
            configured: config.min_insync_replicas,
            isr_change,
            followers: self.followers(&status, now),
            lag_limit_ms: ms(config.lag_time_max),
            producer_refused,
            fetching: (status.role == RoleName::Follower).then(|| self.fetching(hosted.at, now)).flatten(),
            isr: status.isr,
        }
    }

    fn followers(&self, status: &ReplicaStatus, now: Mono) -> Vec<FollowerFacts> {
        let follower = |(id, progress): &(_, minikafka_replication::Progress)| FollowerFacts {
            id: *id,
            log_end: progress.acknowledged,
            caught_up_ms_ago: progress.caught_up.map(|at| ms(now.since(at))),
            stream: self.diagnostics.followers.snapshot(*id, now),
        };
        status.followers.iter().map(follower).collect()
    }

    fn fetching(&self, at: TopicPartition, now: Mono) -> Option<Fetching> {
        self.fetchers.fetching(at).map(|traffic| traffic.snapshot(now))
    }

    fn repair(&self, hosted: &Partition, now: Mono) -> Option<Recent> {
        let repair = self.logs.repair_status(hosted.at)?;
        let text = format!("The replica on broker {} {}: {}", self.id, repair.stage, repair.reason);
        Some(Recent { ms_ago: ms(now.since(repair.since)), text })
    }

    fn recent(&self, question: &Question) -> Vec<Recent> {
        let now = self.clock.wall();
        let about = |event: &Event| match event {
            Event::Broker(event) => event.is_failed_write_to(&question.topic, question.partition),
            Event::Log(_) => false,
        };
        let recorded = self.diagnostics.events.newest(RECENT, about);
        recorded
            .into_iter()
            .filter(|recorded| now.0 - recorded.time_ms < RECENT_MS)
            .map(|recorded| Recent {
                ms_ago: u64::try_from(now.0 - recorded.time_ms).unwrap_or(0),
                text: recorded.text,
            })
            .collect()
    }
}

fn find(image: &Image, question: &Question) -> Option<TopicPartition> {
    let topic = image.topic_id(&question.topic)?;
    Some(TopicPartition { topic, partition: PartitionIndex(question.partition) })
}

/// Returns the error that the producer's next batch would get from the idempotence checks.
fn refusal(producers: &minikafka_storage::ProducerStates, question: &Question) -> Option<(i16, String)> {
    let producer = question.producer;
    let header = BatchHeader {
        producer_id: Some(ProducerId(producer.producer_id?)),
        producer_epoch: ProducerEpoch(producer.producer_epoch.unwrap_or(0)),
        base_sequence: Sequence(producer.sequence.unwrap_or(0)),
        count: 1,
        last_offset_delta: 0,
        base_offset: Offset(0),
        size: 0,
        leader_epoch: None,
        crc: 0,
        attributes: 0,
        base_timestamp: -1,
        max_timestamp: -1,
    };
    match producers.validate(&header) {
        ProducerVerdict::Accept | ProducerVerdict::Duplicate(_) => None,
        ProducerVerdict::Refuse(refusal) => Some((refusal.code().code(), format!("{refusal}."))),
    }
}

#[tonic::async_trait]
impl Witness for Explainer {
    async fn facts(&self, request: Request<FactsRequest>) -> Result<Response<FactsResponse>, Status> {
        let it = request.get_ref();
        check_caller(&it.cluster_id, it.protocol_level, self.metadata.load().cluster())?;
        let question = read_question(it)?;
        let facts = Facts { broker: Some(Explainer::facts(self, &question)), controller: None };
        Ok(Response::new(facts_answer(&facts)))
    }

    async fn steps(&self, request: Request<StepsRequest>) -> Result<Response<StepsResponse>, Status> {
        let it = request.get_ref();
        check_caller(&it.cluster_id, it.protocol_level, self.metadata.load().cluster())?;
        let steps = read_trace(it).map(|trace| self.diagnostics.tracer.steps(trace)).unwrap_or_default();
        Ok(Response::new(steps_answer(&steps)))
    }
}
