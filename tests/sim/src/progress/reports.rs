//! Collects the state of all nodes, as `minikafka explain` does.

use minikafka_explain::{
    self as explain, BrokerLiveness, ControllerDiagnostics, NodeDiagnostics, NodeReport, PartitionDiagnostics,
};
use minikafka_metadata::Image;
use minikafka_model::{ControllerId, TopicPartition};

use crate::cluster::Cluster;
use crate::message::Node;
use crate::setup::SESSION;

/// A node responds unless it is down or paused.
pub(crate) fn collect(cluster: &Cluster, at: TopicPartition) -> Vec<NodeReport> {
    let brokers = cluster.broker_ids.iter().map(|id| {
        let broker = cluster.broker(*id).map(|it| it.diagnostics(at, partition(&it.image, at)));
        (Node::Broker(*id), explain::Node::Broker(*id), NodeDiagnostics { broker, controller: None })
    });
    let controllers = cluster.controller_ids.iter().map(|id| {
        let state = NodeDiagnostics { broker: None, controller: controller(cluster, *id, at) };
        (Node::Controller(*id), explain::Node::Controller(id.to_string()), state)
    });
    let report = |(address, node, state)| {
        let responds = cluster.is_running(address) && cluster.machines[&address].paused.is_none();
        NodeReport {
            node,
            age_ms: 0,
            address_faults: Vec::new(),
            said: if responds { Ok(state) } else { Err("no response".to_owned()) },
        }
    };
    brokers.chain(controllers).map(report).collect()
}

fn partition(image: &Image, at: TopicPartition) -> Option<PartitionDiagnostics> {
    let state = image.partition(at)?;
    Some(PartitionDiagnostics {
        replicas: state.replicas.clone(),
        isr: state.isr.clone(),
        elr: state.elr.clone(),
        last_known_leader: state.last_known_elr,
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        unclean_allowed: false,
    })
}

fn controller(cluster: &Cluster, id: ControllerId, at: TopicPartition) -> Option<ControllerDiagnostics> {
    let engine = &cluster.controller(id)?.engine;
    let brokers = engine.image().brokers().values().map(|broker| {
        let left = engine.control().session_left(broker.id, cluster.cx.now());
        BrokerLiveness {
            id: broker.id,
            fenced: broker.fenced,
            heard_ms_ago: left.map(|left| SESSION.saturating_sub(left).as_millis() as u64),
            session_left_ms: left.map(|left| left.as_millis() as u64),
        }
    });
    Some(ControllerDiagnostics {
        id,
        active: engine.is_active(),
        term: engine.status().term,
        voters: cluster.controller_ids.len(),
        metadata_offset: engine.image().offset(),
        partition: partition(engine.image(), at),
        brokers: brokers.collect(),
        shortage: engine.shortage(),
        quorum: None,
        refused_nodes: Vec::new(),
        waiting_duplicates: Vec::new(),
        stop_leases: None,
    })
}
