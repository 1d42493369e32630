//! The chaos scenario for routine maintenance: it moves followers, adds a partition, deletes records and
//! changes configs on a healthy cluster, without changing a leader. No client may get an error or stall, and
//! no ISR may shrink. Any of these is a *disruption*.
//!
//! With the short timers of a run, an overloaded machine also causes disruptions. They are therefore reported
//! only if an untouched partition on the same brokers stayed fast, and if a second attempt is disrupted too.
//! The scenario counts as passed only if an attempt had no disruption at all.
//!
//! The clients are in `canary.rs`. They write records of 1.1 MB among small ones to one partition, and keep
//! another so busy that it has new records at every fetch.

use std::time::Duration;

use minikafka_client::{BrokerId, ErrorCode, MorePartitions, Offset};
use minikafka_cluster::Node;
use minikafka_node::{Action, Direction, FaultKind as Traffic, FaultSpec};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Injector;
use crate::canary::{self, BUSY, MAX_BATCH_BYTES, MIXED, MOVED, Observations};
use crate::error::Error;
use crate::fault::{Fault, Maintenance, MaintenanceStep};
use crate::health::{Monitor, Pending, fetch_state, poll, require};
use crate::scratch::{Records, Scratch};
use crate::workload::accepted;

const MAX_ATTEMPTS: u32 = 4;
/// The machine counts as overloaded if a write to the untouched partition takes this long, which is half of
/// `replica.lag.time.max.ms`.
pub(super) const MAX_BASELINE: Duration = Duration::from_millis(500);
/// The delay on the leader's replication traffic. It keeps a write waiting for its acknowledgement at all
/// times, and lets each fetch find new records in the busy partition.
const LINK_DELAY_MS: u64 = 40;
/// The delay expires after this time, unless it is cleared first.
const LINK_FAULT_DURATION_MS: u64 = 60_000;
/// The number of records in each partition at the start. Under the leader's throttle, a new replica needs
/// several fetches to copy them.
const OLD_RECORDS: u64 = 120;
/// The step `DeleteRecords` deletes the records before this offset.
const DELETE_BEFORE: Offset = Offset(10);
/// The topic starts with [`MOVED`], [`BUSY`] and [`MIXED`].
const INITIAL_PARTITIONS: usize = 3;
/// The partition count after the step `AddPartition`.
const GROWN_PARTITIONS: i32 = 4;

/// One page of a node's `/v1/events`.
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
    /// The followers that lag. A combined node also logs its controller's events, in which a reassignment
    /// appears as an ISR shrink without this field.
    behind: Option<IgnoredAny>,
}

/// The outcome of one attempt at a scenario.
pub(super) enum Attempt {
    /// There was no error, stall or ISR shrink.
    Unnoticed,
    /// These disruptions occurred although the machine kept up.
    Disrupted(Vec<String>),
    /// There were disruptions, but an overloaded machine may have caused them.
    Overloaded,
}

impl<'a> Injector<'a> {
    /// Runs the scenario, and records its outcome in the verdict.
    pub(super) async fn maintenance(&self, fault: &Fault, plan: &Maintenance) -> Result<(), Error> {
        self.record_fault(fault, None);
        if self.repeat_if_disrupted(async || self.attempt_maintenance(plan).await).await? {
            self.monitor.recorder.lock().verdict.unnoticed_maintenance += 1;
        }
        Ok(())
    }

    /// Runs `attempt` up to [`MAX_ATTEMPTS`] times, until it goes unnoticed or has been disrupted twice. In
    /// the latter case, it adds the disruptions to the verdict. Returns whether an attempt went unnoticed.
    pub(super) async fn repeat_if_disrupted(
        &self,
        attempt: impl AsyncFn() -> Result<Attempt, Error>,
    ) -> Result<bool, Error> {
        let mut earlier = Vec::new();
        for _ in 0..MAX_ATTEMPTS {
            self.monitor.wait_until_healthy().await?;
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

    /// Performs the plan once on a new topic, and judges whether it disrupted the clients or an ISR.
    async fn attempt_maintenance(&self, plan: &Maintenance) -> Result<Attempt, Error> {
        let Monitor { timeout, .. } = self.monitor;
        let leader = self.cluster.node(plan.brokers[0])?;
        let topic = self.create_filled_topic(leader, plan).await?;

        let mut observed = self.observe_maintenance(leader, &topic, plan).await?;
        let shrinks = poll(*timeout, async || self.isr_shrinks(leader, &topic.name).await).await?;
        observed.disruptions.extend(shrinks);

        let state = poll(*timeout, async || fetch_state(self.cluster, leader).await).await?;
        // Every broker has a replica of the busy partition. If its epoch is still 0, no broker was fenced
        // during the attempt, as one may be on an overloaded machine.
        let is_untouched = state.replica(&topic.name, BUSY).is_some_and(|it| it.partition_epoch == Some(0));
        topic.finish().await?;

        Ok(if observed.disruptions.is_empty() {
            Attempt::Unnoticed
        } else if is_untouched && observed.baseline < MAX_BASELINE {
            Attempt::Disrupted(observed.disruptions)
        } else {
            Attempt::Overloaded
        })
    }

    /// Creates the topic on the plan's three brokers, takes [`MOVED`] off the spare one, and fills the topic.
    async fn create_filled_topic(&self, leader: &Node, plan: &Maintenance) -> Result<Scratch<'a>, Error> {
        let throttled = format!("{MOVED}:{}", leader.id);
        let configs = [
            ("internal.segment.bytes", MAX_BATCH_BYTES),
            ("leader.replication.throttled.replicas", &throttled),
            ("max.message.bytes", MAX_BATCH_BYTES),
        ];
        let mut topic = self.create_scratch_topic(&[&plan.brokers[..]; INITIAL_PARTITIONS], &configs).await?;
        self.move_followers(&topic, &plan.brokers[..2]).await?;
        topic.fill(&[MOVED, MIXED, BUSY], Records::small(OLD_RECORDS)).await?;
        Ok(topic)
    }

    /// Performs the plan while the leader's replication is delayed. Returns what the canary clients noticed.
    async fn observe_maintenance(
        &self,
        leader: &Node,
        topic: &Scratch<'_>,
        plan: &Maintenance,
    ) -> Result<Observations, Error> {
        let Monitor { workload, .. } = self.monitor;
        let slow_link = FaultSpec {
            kind: Traffic::Replication,
            peer: "*".to_owned(),
            direction: Direction::Out,
            action: Action::Delay,
            delay_ms: LINK_DELAY_MS,
            bytes_per_s: None,
            for_ms: LINK_FAULT_DURATION_MS,
        };
        let fault_id = self.inject(leader, &slow_link).await?;

        let work = Box::pin(self.perform_maintenance_steps(topic, plan));
        let observed =
            Box::pin(canary::observe(workload, &topic.name, Offset(OLD_RECORDS as i64), work)).await?;

        // A failure to clear the fault is harmless: it has expired, or soon will.
        let _ = self.cluster.http(leader).clear_faults(Some(fault_id)).await;
        Ok(observed)
    }

    /// Performs the plan's steps in order.
    async fn perform_maintenance_steps(&self, topic: &Scratch<'_>, plan: &Maintenance) -> Result<(), Error> {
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
                    let request =
                        [MorePartitions { topic: topic.name.clone(), total: GROWN_PARTITIONS, assignment }];
                    // A retry gets this error if an earlier request has added the partition.
                    let already_added = Some(ErrorCode::InvalidPartitions);
                    poll(*timeout, async || {
                        accepted(admin.create_partitions(&request, false).await, already_added)
                    })
                    .await?;
                }
                MaintenanceStep::DeleteRecords => {
                    poll(*timeout, async || {
                        Ok(admin.delete_records(&topic.name, MOVED, DELETE_BEFORE).await?)
                    })
                    .await?;
                }
                MaintenanceStep::Configure(key, value) => topic.configure(key, Some(value)).await?,
            }
        }
        Ok(())
    }

    /// Reassigns [`MOVED`] to `replicas`, and waits until the leader, `replicas[0]`, has the new ISR.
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

    /// Returns the events in which the leader proposed to remove a lagging follower from an ISR of the topic.
    async fn isr_shrinks(&self, leader: &Node, topic: &str) -> Result<Vec<String>, Pending> {
        let mut shrinks = Vec::new();
        let mut after = 0;
        loop {
            let Events { events } =
                self.cluster.http(leader).get(&format!("/v1/events?after={after}")).await?;
            let Some(last) = events.last() else { return Ok(shrinks) };
            after = last.seq;
            let is_shrink = |event: &NodeEvent| {
                event.kind == "isr_shrink" && event.behind.is_some() && event.topic.as_deref() == Some(topic)
            };
            shrinks.extend(events.into_iter().filter(is_shrink).map(|it| it.text));
        }
    }
}
