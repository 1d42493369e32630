//! The operator works on a healthy cluster and changes no leader. No client may get an error or stall, and no
//! ISR may shrink.
//!
//! With the short timers of a run, an overloaded machine causes all three. An attempt therefore counts only if
//! an untouched partition on the same brokers stayed fast, and a disruption only if it repeats.
//!
//! One partition gets records of 1.1 MB among small ones, beside another that has new records at every fetch.
//! A round without a clean attempt proves nothing.

use std::time::Duration;

use minikafka_client::{BrokerId, ErrorCode, MorePartitions, Offset};
use minikafka_cluster::Node;
use minikafka_node::{Action, Direction, FaultKind as Traffic, FaultSpec};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Injector;
use crate::canary::{self, BUSY, MAX_BATCH_BYTES, MIXED, MOVED};
use crate::error::Error;
use crate::fault::{Fault, Maintenance, MaintenanceStep};
use crate::health::{Monitor, Pending, fetch_state, poll, require};
use crate::scratch::{Records, Scratch};
use crate::workload::accepted;

const MAX_ATTEMPTS: u32 = 4;
/// Half of `replica.lag.time.max.ms`.
pub(super) const MAX_BASELINE: Duration = Duration::from_millis(500);
/// Over this link a write is always waiting, and each fetch finds new records in the busy partition.
const LINK_DELAY_MS: u64 = 40;
/// Under the leader's throttle, a new replica copies these in several fetches.
const OLD_RECORDS: u64 = 120;

#[derive(Deserialize)]
struct Events {
    events: Vec<NodeEvent>,
}

#[derive(Deserialize)]
struct NodeEvent {
    seq: u64,
    kind: String,
    topic: Option<String>,
    text: String,
    /// The lagging followers. A combined node's controller reports reassignments as shrinks without them.
    behind: Option<IgnoredAny>,
}

pub(super) enum Attempt {
    Unnoticed,
    Disrupted(Vec<String>),
    Overloaded,
}

impl Injector<'_> {
    pub(super) async fn maintenance(&self, fault: &Fault, plan: &Maintenance) -> Result<(), Error> {
        self.count(fault, None);
        if self.repeat_if_disrupted(async || self.attempt_maintenance(plan).await).await? {
            self.monitor.recorder.lock().verdict.unnoticed_maintenance += 1;
        }
        Ok(())
    }

    /// Reports the disruptions if two attempts have any. Returns whether an attempt went unnoticed.
    pub(super) async fn repeat_if_disrupted(
        &self,
        attempt: impl AsyncFn() -> Result<Attempt, Error>,
    ) -> Result<bool, Error> {
        let mut earlier = Vec::new();
        for _ in 0..MAX_ATTEMPTS {
            self.monitor.healthy().await?;
            let attempt = attempt().await?;
            let verdict = &mut self.monitor.recorder.lock().verdict;
            match attempt {
                Attempt::Unnoticed => return Ok(true),
                Attempt::Disrupted(again) if !earlier.is_empty() => {
                    earlier.iter().chain(&again).for_each(|text| verdict.disruptions.add(1, text));
                    break;
                }
                Attempt::Disrupted(first) => earlier = first,
                Attempt::Overloaded => {}
            }
        }
        Ok(false)
    }

    async fn attempt_maintenance(&self, plan: &Maintenance) -> Result<Attempt, Error> {
        let Monitor { workload, timeout, .. } = self.monitor;
        let leader = self.cluster.node(plan.brokers[0])?;
        let throttled = format!("{MOVED}:{}", leader.id);
        let configs = [
            ("internal.segment.bytes", MAX_BATCH_BYTES),
            ("leader.replication.throttled.replicas", &throttled),
            ("max.message.bytes", MAX_BATCH_BYTES),
        ];
        let mut topic = self.scratch(&[&plan.brokers[..]; 3], &configs).await?;
        self.move_followers(&topic, &plan.brokers[..2]).await?;
        topic.fill(&[MOVED, MIXED, BUSY], Records::small(OLD_RECORDS)).await?;
        let delay = FaultSpec {
            kind: Traffic::Replication,
            peer: "*".to_owned(),
            direction: Direction::Out,
            action: Action::Delay,
            delay_ms: LINK_DELAY_MS,
            for_ms: 60_000,
        };
        let delay = self.inject(leader, &delay).await?;
        let work = Box::pin(self.maintain(&topic, plan));
        let mut seen =
            Box::pin(canary::observe(workload, &topic.name, Offset(OLD_RECORDS as i64), work)).await?;
        // It may have expired, and otherwise soon will.
        let _ = self.cluster.http(leader).clear_faults(Some(delay)).await;

        seen.disruptions.extend(poll(*timeout, async || self.isr_shrinks(leader, &topic.name).await).await?);
        let state = poll(*timeout, async || fetch_state(self.cluster, leader).await).await?;
        // The fencing of any broker would have changed this partition.
        let is_untouched = state.replica(&topic.name, BUSY).is_some_and(|it| it.partition_epoch == Some(0));
        topic.finish().await?;
        Ok(if seen.disruptions.is_empty() {
            Attempt::Unnoticed
        } else if is_untouched && seen.baseline < MAX_BASELINE {
            Attempt::Disrupted(seen.disruptions)
        } else {
            Attempt::Overloaded
        })
    }

    async fn maintain(&self, topic: &Scratch<'_>, plan: &Maintenance) -> Result<(), Error> {
        let Monitor { admin, timeout, .. } = self.monitor;
        let [leader, mut follower, mut spare] = plan.brokers;
        for step in &plan.steps {
            match *step {
                MaintenanceStep::ReplaceFollower => {
                    std::mem::swap(&mut follower, &mut spare);
                    self.move_followers(topic, &[leader, follower]).await?;
                }
                MaintenanceStep::AddAndRemoveFollower => {
                    self.move_followers(topic, &[leader, follower, spare]).await?;
                    self.move_followers(topic, &[leader, follower]).await?;
                }
                MaintenanceStep::AddPartition => {
                    let assignment = Some(vec![vec![BrokerId(leader), BrokerId(follower)]]);
                    let request = [MorePartitions { topic: topic.name.clone(), total: 4, assignment }];
                    let done = Some(ErrorCode::InvalidPartitions);
                    poll(*timeout, async || accepted(admin.create_partitions(&request, false).await, done))
                        .await?;
                }
                MaintenanceStep::DeleteRecords => {
                    poll(*timeout, async || Ok(admin.delete_records(&topic.name, MOVED, Offset(10)).await?))
                        .await?;
                }
                MaintenanceStep::Configure(key, value) => topic.configure(key, Some(value)).await?,
            }
        }
        Ok(())
    }

    /// Returns when the leader, which is the first replica, has the new ISR.
    async fn move_followers(&self, topic: &Scratch<'_>, replicas: &[i32]) -> Result<(), Error> {
        let Monitor { workload, admin, timeout, .. } = self.monitor;
        let leader = self.cluster.node(replicas[0])?;
        poll(*timeout, async || workload.reassign(admin, &topic.name, replicas).await).await?;
        poll(*timeout, async || {
            let state = fetch_state(self.cluster, leader).await?;
            let isr = state.replica(&topic.name, MOVED).map_or(&[][..], |it| &it.isr);
            let has_moved = isr.len() == replicas.len() && replicas.iter().all(|id| isr.contains(id));
            require(has_moved, format_args!("{}-{MOVED} has ISR {isr:?} instead of {replicas:?}", topic.name))
        })
        .await
    }

    /// The leader's proposals to remove a follower from an ISR of the topic.
    async fn isr_shrinks(&self, leader: &Node, topic: &str) -> Result<Vec<String>, Pending> {
        let mut shrinks = Vec::new();
        let mut after = 0;
        loop {
            let Events { events } =
                self.cluster.http(leader).get(&format!("/v1/events?after={after}")).await?;
            let Some(last) = events.last() else { return Ok(shrinks) };
            after = last.seq;
            let is_shrink = |it: &NodeEvent| {
                it.kind == "isr_shrink" && it.behind.is_some() && it.topic.as_deref() == Some(topic)
            };
            shrinks.extend(events.into_iter().filter(is_shrink).map(|it| it.text));
        }
    }
}
