//! A synthetic cluster: three brokers, three controllers and one partition led by broker 1.

use minikafka_explain::{Verdict, diagnose};
use minikafka_model::{BrokerId, ControllerId, LeaderEpoch, MetadataOffset, Offset, PartitionEpoch, Term};
use minikafka_report::{
    BrokerDiagnostics, BrokerLiveness, ControllerDiagnostics, Fetching, FollowerDiagnostics, Limits, Node,
    NodeDiagnostics, NodeReport, PartitionDiagnostics, PartitionQuery, ReplicaDiagnostics, Role,
    StreamDiagnostics, StreamPace,
};

/// The state of a healthy cluster, which each test modifies.
pub(crate) struct Cluster {
    pub(crate) query: PartitionQuery,
    pub(crate) partition: PartitionDiagnostics,
    pub(crate) brokers: Vec<BrokerDiagnostics>,
    pub(crate) controllers: Vec<ControllerDiagnostics>,
}

pub(crate) fn replica(role: Role) -> ReplicaDiagnostics {
    ReplicaDiagnostics {
        role,
        leader_epoch: Some(LeaderEpoch(4)),
        log_end: Some(Offset(100)),
        high_watermark: Some(Offset(100)),
        offline_because: None,
        isr: Vec::new(),
        needed: 0,
        configured: 2,
        isr_change: None,
        followers: Vec::new(),
        lag_limit_ms: 2000,
        isr_check_in_ms: Some(500),
        producer_refused: None,
        fetching: None,
    }
}

impl Cluster {
    pub(crate) fn healthy() -> Cluster {
        let ids: Vec<BrokerId> = (1..=3).map(BrokerId).collect();
        let partition = PartitionDiagnostics {
            replicas: ids.clone(),
            isr: ids.clone(),
            elr: Vec::new(),
            last_known_leader: None,
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(4),
            partition_epoch: PartitionEpoch(7),
            unclean_allowed: false,
        };
        let follower = |id| FollowerDiagnostics {
            id: BrokerId(id),
            log_end: Some(Offset(100)),
            caught_up_ms_ago: Some(10),
            stream: Some(StreamDiagnostics { open: true, asked_ms_ago: 100, turn_ms: 1 }),
            pace: StreamPace::default(),
            reported_ms_ago: Some(10),
            fetches_behind: 0,
            joining: false,
            straggler_ms: None,
            held_for_ms: None,
            was_held: false,
            trend: None,
            throttle: None,
        };
        let leader = ReplicaDiagnostics {
            isr: ids,
            needed: 2,
            followers: vec![follower(2), follower(3)],
            ..replica(Role::Leader)
        };
        let fetching = Fetching {
            asked_ms_ago: Some(100),
            unheard_ms: None,
            append_ms: 0,
            stopped: false,
            trouble: None,
            response_under_way: false,
        };
        let following = ReplicaDiagnostics { fetching: Some(fetching), ..replica(Role::Follower) };
        let broker = |id, replica| BrokerDiagnostics {
            shortage: None,
            blocked_repairs: Vec::new(),
            failed_writes: Vec::new(),
            throttled_clients: Vec::new(),
            auto_creation: None,
            troubled_partitions: Vec::new(),
            below_min_isr: Vec::new(),
            hung_disk: None,
            refused_topics: std::collections::BTreeMap::new(),
            offline_leaders: std::collections::BTreeMap::new(),
            service: Default::default(),
            id: BrokerId(id),
            fenced: false,
            is_applying_metadata: false,
            applied_offset: None,
            controller_silence_ms: Some(20),
            metadata_offset: Some(MetadataOffset(50)),
            partition: None,
            replica: Some(replica),
            limits: Limits { request: 10_000, batch: 1000, segment: 2000 },
            recent: Vec::new(),
        };
        let liveness = |id| BrokerLiveness {
            id: BrokerId(id),
            fenced: false,
            heard_ms_ago: Some(200),
            session_left_ms: Some(1300),
        };
        let controller = |id| ControllerDiagnostics {
            shortage: None,
            id: ControllerId(id),
            active: id == 101,
            term: Term(3),
            voters: 3,
            quorum: minikafka_report::QuorumDiagnostics::default(),
            metadata_offset: Some(MetadataOffset(50)),
            partition: None,
            brokers: (1..=3).map(liveness).collect(),
            refused_nodes: Vec::new(),
            waiting_duplicates: Vec::new(),
            stop_leases: Vec::new(),
            metadata_followers: Vec::new(),
        };
        Cluster {
            query: PartitionQuery::new("t", 0),
            partition,
            brokers: vec![broker(1, leader), broker(2, following.clone()), broker(3, following)],
            controllers: (101..=103).map(controller).collect(),
        }
    }

    pub(crate) fn leader(&mut self) -> &mut ReplicaDiagnostics {
        self.brokers[0].replica.as_mut().expect("it leads")
    }

    /// Broker 3 as the leader sees it.
    pub(crate) fn third(&mut self) -> &mut FollowerDiagnostics {
        &mut self.leader().followers[1]
    }

    /// How broker 3 fetches.
    pub(crate) fn fetching(&mut self) -> &mut Fetching {
        self.brokers[2].replica.as_mut().and_then(|it| it.fetching.as_mut()).expect("it follows")
    }

    /// Broker 3 has asked for nothing for so long.
    pub(crate) fn third_stops(&mut self, ms: u64) {
        let lags = FollowerDiagnostics {
            log_end: Some(Offset(90)),
            caught_up_ms_ago: Some(ms),
            stream: Some(StreamDiagnostics { open: true, asked_ms_ago: ms, turn_ms: ms }),
            ..self.third().clone()
        };
        *self.third() = lags;
    }

    /// Nodes that were removed do not respond, and a partition without replicas does not exist.
    pub(crate) fn reports(&self) -> Vec<NodeReport> {
        let partition = || Some(self.partition.clone()).filter(|it| !it.replicas.is_empty());
        let report = |node, diagnostics: Option<NodeDiagnostics>| NodeReport {
            node,
            age_ms: 2,
            address_faults: Vec::new(),
            response: diagnostics.ok_or_else(|| "no response".to_owned()),
        };
        let brokers = (1..=3).map(BrokerId).map(|id| {
            let broker = self
                .brokers
                .iter()
                .find(|it| it.id == id)
                .map(|it| BrokerDiagnostics { partition: partition(), ..it.clone() });
            report(Node::Broker(id), broker.map(|it| NodeDiagnostics { broker: Some(it), controller: None }))
        });
        let controllers = (101..=103).map(ControllerId).map(|id| {
            let controller = self
                .controllers
                .iter()
                .find(|it| it.id == id)
                .map(|it| ControllerDiagnostics { partition: partition(), ..it.clone() });
            report(
                Node::Controller(id.to_string()),
                controller.map(|it| NodeDiagnostics { broker: None, controller: Some(it) }),
            )
        });
        brokers.chain(controllers).collect()
    }

    pub(crate) fn diagnose(&self) -> Verdict {
        diagnose(&self.query, &self.reports())
    }
}

#[track_caller]
pub(crate) fn has(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "'{word}' is missing in: {text}");
    }
}
