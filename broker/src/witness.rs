//! What this broker knows about a write, and the question put to all nodes (`/v1/explain`).

use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::{
    BrokerFacts, Facts, Fetching, FollowerFacts, IsrChange, Limits, Node, Question, Recent, ReplicaFacts,
    Role,
};
use minikafka_metadata::Image;
use minikafka_model::batch::BatchHeader;
use minikafka_model::{
    Mono, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition, TraceId,
};
use minikafka_proto::witness::witness_server::Witness;
use minikafka_proto::witness::{FactsRequest, FactsResponse, StepsRequest, StepsResponse};
use minikafka_proto::{
    Peer, check_asker, facts_answer, hear_steps, hear_witnesses, partition_facts, read_question, read_trace,
    steps_answer,
};
use minikafka_replication::{ReplicaStatus, RoleName};
use minikafka_storage::ProducerVerdict;
use serde_json::Value;
use tonic::{Request, Response, Status};

use crate::event::Event;
use crate::fetcher::FetcherPool;
use crate::service::{ReplicaCell, Service};

/// Events about the partition that an explanation repeats.
const RECENT: usize = 3;
/// Older ones say nothing about now.
const RECENT_MS: i64 = 60_000;

/// What can be asked about this broker.
#[derive(Debug, Clone)]
pub(crate) struct BrokerWitness {
    pub(crate) service: Arc<Service>,
    pub(crate) fetchers: Arc<FetcherPool>,
}

fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

impl BrokerWitness {
    /// Asks every node, this one included, and judges.
    pub(crate) async fn explain(self, question: Question) -> Value {
        let image = self.service.image.load_full();
        let witnesses = hear_witnesses(self.peers(&image), image.cluster(), &question).await;
        let explanation = minikafka_explain::judge(&question, &witnesses);
        serde_json::to_value(explanation).unwrap_or_default()
    }

    /// What all nodes saw of a traced write.
    pub(crate) async fn trace(self, trace: TraceId) -> Value {
        let image = self.service.image.load_full();
        let story = hear_steps(self.peers(&image), image.cluster(), trace).await;
        serde_json::to_value(story).unwrap_or_default()
    }

    fn peers(&self, image: &Image) -> Vec<Peer> {
        let listener = &self.service.settings.inter_broker_listener;
        let address = |broker: &minikafka_metadata::BrokerRegistration| {
            broker.listener(listener).map(|it| minikafka_node::net::host_port(&it.host, it.port))
        };
        let brokers = image.brokers().values().map(|broker| Peer {
            node: Node::Broker(broker.id),
            addresses: address(broker).into_iter().collect(),
        });
        let controllers = self.service.settings.controllers.iter().map(|controller| {
            let name = controller.id.map_or_else(|| controller.address.clone(), |id| id.to_string());
            Peer { node: Node::Controller(name), addresses: vec![controller.address.clone()] }
        });
        brokers.chain(controllers).collect()
    }

    fn facts(&self, question: &Question) -> BrokerFacts {
        let (service, now) = (&self.service, self.service.clock.mono());
        let image = service.image.load();
        let cell = find(&image, question).and_then(|at| service.replicas.get(at));
        let settings = cell.as_ref().map(|cell| cell.settings());
        let bytes = |bytes: Option<usize>| bytes.map_or(u64::MAX, |bytes| bytes as u64);
        BrokerFacts {
            id: service.id,
            fenced: image.broker(service.id).is_none_or(|own| own.fenced),
            controller_silence_ms: service.metrics.controller_silence(now).map(ms),
            metadata_offset: image.offset(),
            partition: partition_facts(&image, question),
            replica: cell.as_ref().map(|cell| self.replica(cell, question, now)),
            limits: Limits {
                request: service.settings.request_max_bytes as u64,
                batch: bytes(settings.as_ref().map(|it| it.rules.max_message_bytes)),
                segment: bytes(settings.as_ref().map(|it| it.log.segment_bytes as usize)),
            },
            recent: cell.iter().filter_map(|it| self.repair(it, now)).chain(self.recent(question)).collect(),
        }
    }

    fn replica(&self, cell: &ReplicaCell, question: &Question, now: Mono) -> ReplicaFacts {
        let config = cell.settings().replica.clone();
        let (status, producer_refused) = {
            let core = cell.lock();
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
            fetching: (status.role == RoleName::Follower).then(|| self.fetching(cell.at, now)).flatten(),
            isr: status.isr,
        }
    }

    fn followers(&self, status: &ReplicaStatus, now: Mono) -> Vec<FollowerFacts> {
        let follower = |(id, progress): &(_, minikafka_replication::Progress)| FollowerFacts {
            id: *id,
            log_end: progress.acknowledged,
            caught_up_ms_ago: progress.caught_up.map(|at| ms(now.since(at))),
            stream: self.service.followers.facts(*id, now),
        };
        status.followers.iter().map(follower).collect()
    }

    fn fetching(&self, at: TopicPartition, now: Mono) -> Option<Fetching> {
        self.fetchers.fetching(at).map(|traffic| traffic.facts(now))
    }

    fn repair(&self, cell: &ReplicaCell, now: Mono) -> Option<Recent> {
        let repair = self.service.logs.repair_status(cell.at)?;
        let text = format!("The replica on broker {} {}: {}", self.service.id, repair.stage, repair.reason);
        Some(Recent { ms_ago: ms(now.since(repair.since)), text })
    }

    fn recent(&self, question: &Question) -> Vec<Recent> {
        let now = self.service.clock.wall();
        let about = |event: &Event| matches!(event, Event::Broker(it) if it.is_failed_write_to(&question.topic, question.partition));
        let told = self.service.events.newest(RECENT, about);
        told.into_iter()
            .filter(|told| now.0 - told.time_ms < RECENT_MS)
            .map(|told| Recent { ms_ago: u64::try_from(now.0 - told.time_ms).unwrap_or(0), text: told.text })
            .collect()
    }
}

fn find(image: &Image, question: &Question) -> Option<TopicPartition> {
    let topic = image.topic_id(&question.topic)?;
    Some(TopicPartition { topic, partition: PartitionIndex(question.partition) })
}

/// What the log would say to the producer's next record.
fn refusal(producers: &minikafka_storage::ProducerStates, question: &Question) -> Option<(i16, String)> {
    let asked = question.producer;
    let header = BatchHeader {
        producer_id: Some(ProducerId(asked.producer_id?)),
        producer_epoch: ProducerEpoch(asked.producer_epoch.unwrap_or(0)),
        base_sequence: Sequence(asked.sequence.unwrap_or(0)),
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
impl Witness for BrokerWitness {
    async fn facts(&self, request: Request<FactsRequest>) -> Result<Response<FactsResponse>, Status> {
        let it = request.get_ref();
        check_asker(&it.cluster_id, it.protocol_level, self.service.image.load().cluster())?;
        let question = read_question(it)?;
        let facts = Facts { broker: Some(BrokerWitness::facts(self, &question)), controller: None };
        Ok(Response::new(facts_answer(&facts)))
    }

    async fn steps(&self, request: Request<StepsRequest>) -> Result<Response<StepsResponse>, Status> {
        let it = request.get_ref();
        check_asker(&it.cluster_id, it.protocol_level, self.service.image.load().cluster())?;
        let steps = read_trace(it).map(|trace| self.service.traces.steps(trace)).unwrap_or_default();
        Ok(Response::new(steps_answer(&steps)))
    }
}
