//! What must hold while nothing fails and no leader changes.
//!
//! - No write fails or is sent twice, no ISR shrinks, no log is truncated and no group coordinator reloads.
//! - A record is committed within 1 s and read within another 3 s. A reassignment ends within 4 s.
//! - A new replica does not hold the high watermark while it copies records from before its assignment.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::{Mono, Offset, TopicPartition};
use minikafka_replication::ReplicaStatus;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::context::Checked;
use crate::coverage::Event;
use crate::setup::ms;

/// Only a fault or a new leader may cause these.
const FORBIDDEN: [Event; 6] = [
    Event::IsrShrinkProposed,
    Event::WriteRejected,
    Event::RetryDeduplicated,
    Event::LogTruncated,
    Event::CoordinatorLoaded,
    Event::CoordinatorRolledBack,
];
const MAX_REASSIGNMENT: Duration = ms(4000);

/// An offset that must follow another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rule {
    /// The high watermark follows the log end.
    Commit,
    /// It follows the other replicas while a new one copies records from before its assignment.
    CommitWithoutNewReplica,
    /// The consumer follows the high watermark.
    Consume,
}

impl Rule {
    fn limit(self) -> Duration {
        match self {
            Rule::Commit => ms(1000),
            // The leader may have to sync.
            Rule::CommitWithoutNewReplica => ms(100),
            // It tries brokers at random.
            Rule::Consume => ms(3000),
        }
    }

    fn violation(self) -> &'static str {
        match self {
            Rule::Commit => "the high watermark stalls",
            Rule::CommitWithoutNewReplica => "a new replica holds the high watermark",
            Rule::Consume => "the consumer stalls",
        }
    }
}

pub(super) struct Monitor {
    /// How often the forbidden events occurred during start-up.
    counts: [u64; FORBIDDEN.len()],
    /// When each reassignment began, and the leader's log end at that time.
    reassignments: BTreeMap<TopicPartition, (Mono, Offset)>,
    /// The offsets that have yet to be reached, and since when.
    targets: BTreeMap<(TopicPartition, Rule), (Mono, Offset)>,
}

fn counts(cluster: &Cluster) -> [u64; FORBIDDEN.len()] {
    FORBIDDEN.map(|event| cluster.cx.coverage.borrow().events.get(&event).copied().unwrap_or(0))
}

impl Monitor {
    pub(super) fn new(cluster: &Cluster) -> Monitor {
        Monitor { counts: counts(cluster), reassignments: BTreeMap::new(), targets: BTreeMap::new() }
    }

    pub(super) fn reassignment_begins(&mut self, cluster: &Cluster, at: TopicPartition) {
        let log_end =
            cluster.leader_status(at).and_then(|it| it.bounds).map_or(Offset::ZERO, |it| it.log_end);
        self.reassignments.insert(at, (cluster.cx.now(), log_end));
    }

    pub(super) fn has_reassignment(&self) -> bool {
        !self.reassignments.is_empty()
    }

    pub(super) fn check(&mut self, cluster: &Cluster) -> Checked {
        for (at, client) in &cluster.clients {
            if let Client::Producer(producer) = client
                && let Some((id, code)) = producer.failure
            {
                return Err(format!("{}: {id} failed with {}", cluster.name(*at), code.name()));
            }
        }
        for ((event, before), now) in FORBIDDEN.iter().zip(self.counts).zip(counts(cluster)) {
            ensure!(before == now, "{event:?} occurred");
        }
        for (at, state) in cluster.image().partitions() {
            ensure!(
                state.leader == state.replicas.first().copied(),
                "{} changed its leader",
                cluster.name(at)
            );
            if !state.is_reassigning() {
                self.reassignments.remove(&at);
            }
            if let Some(status) = cluster.leader_status(at) {
                self.check_partition(cluster, at, &status)
                    .map_err(|it| format!("{}: {it}", cluster.name(at)))?;
            }
        }
        Ok(())
    }

    fn check_partition(&mut self, cluster: &Cluster, at: TopicPartition, leader: &ReplicaStatus) -> Checked {
        let now = cluster.cx.now();
        let bounds = leader.bounds.ok_or("the leader is offline")?;
        self.follow(now, at, Rule::Commit, bounds.high_watermark, bounds.log_end)?;
        for (_, client) in cluster.clients.iter().filter(|(partition, _)| *partition == at) {
            if let Client::Consumer(consumer) = client {
                let position = consumer.position.max(bounds.log_start);
                self.follow(now, at, Rule::Consume, position, bounds.high_watermark)?;
            }
        }

        let mut replicated = Offset::ZERO;
        if let Some(&(begun, old_end)) = self.reassignments.get(&at) {
            ensure!(now.since(begun) < MAX_REASSIGNMENT, "the reassignment takes over {MAX_REASSIGNMENT:?}");
            let members = leader.isr_change.as_ref().map_or(&leader.isr, |(proposed, _)| proposed);
            let ends = leader.followers.iter().map(|(id, it)| (id, it.acknowledged.unwrap_or(Offset::ZERO)));
            let (copying, others): (Vec<_>, Vec<_>) =
                ends.partition(|(id, end)| !members.contains(id) && *end < old_end);
            if !copying.is_empty() {
                cluster.cx.count(Event::NewReplicaCopying);
                replicated = others.iter().map(|(_, end)| *end).fold(bounds.log_end, Offset::min);
            }
        }
        self.follow(now, at, Rule::CommitWithoutNewReplica, bounds.high_watermark, replicated)
    }

    /// Requires that `position` reaches each value of `goal` within the rule's limit, unless the goal falls.
    fn follow(
        &mut self,
        now: Mono,
        at: TopicPartition,
        rule: Rule,
        position: Offset,
        goal: Offset,
    ) -> Checked {
        let (since, target) = self.targets.entry((at, rule)).or_insert((now, goal));
        if position >= goal.min(*target) {
            *since = now;
            *target = goal;
        }
        let waited = now.since(*since);
        ensure!(waited < rule.limit(), "{} at {position}, below {target}, for {waited:?}", rule.violation());
        Ok(())
    }
}
