//! Damages a replica of a scratch topic, and interrupts its repair.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

use minikafka_cluster::{Error as ClusterError, Node};
use serde::Deserialize;

use super::{Injector, SETUP_TIMEOUT, voters};
use crate::damage::{self, Damage, Method};
use crate::error::Error;
use crate::fault::{Fault, Interruption, SecondFault, Shutdown};
use crate::health::{Pending, Snapshot, fetch_state, poll, require};
use crate::recorder::timestamp;
use crate::scratch::{Records, Scratch};

const THROTTLED_REPLICAS: &str = "follower.replication.throttled.replicas";
/// A repair counts as blocked once it has stayed so for this long. The same time is allowed for the removal
/// of set-aside files, so that the check does not come before it.
const SETTLE_TIME: Duration = Duration::from_millis(1500);

#[derive(Deserialize)]
struct Events {
    events: Vec<NodeEvent>,
}

#[derive(Deserialize)]
struct NodeEvent {
    seq: u64,
    time_ms: i64,
    kind: String,
    broker: Option<i32>,
    /// Set in the events of replicas, which fence requests and not brokers.
    topic: Option<String>,
}

impl NodeEvent {
    fn fences(&self, broker: i32) -> bool {
        self.kind == "fencing" && self.topic.is_none() && self.broker == Some(broker)
    }
}

impl Injector<'_> {
    pub(super) async fn second_fault(&self, fault: &Fault, plan: &SecondFault) -> Result<(), Error> {
        let (victim, source) = (self.cluster.node(plan.replicas[0])?, self.cluster.node(plan.replicas[1])?);
        let is_unclean = plan.then == Interruption::UncleanElections;
        let replicas = if is_unclean { &plan.replicas[..1] } else { &plan.replicas };
        let mut scratch = self.scratch(&[replicas], &[("min.insync.replicas", "2")]).await?;
        scratch.fill(&[0], Records::small(500)).await?;
        scratch.healthy().await?;
        if !is_unclean {
            scratch.configure(THROTTLED_REPLICAS, Some("*")).await?;
        }

        let began = timestamp(Duration::ZERO);
        let detail = flip_bit(&mut scratch, victim, plan.choices[0]).await?;
        self.count(fault, detail);
        let stage = if is_unclean { "blocked" } else { "copying" };
        let _ = poll(SETUP_TIMEOUT, async || {
            let state = fetch_state(self.cluster, victim).await?;
            let reached = state.replica(&scratch.name, 0).and_then(|it| it.repair_stage()) == Some(stage);
            require(reached, format_args!("the repair has not begun"))
        })
        .await;
        match plan.then {
            Interruption::KillSource => {
                self.shut_down(source, Shutdown::Kill).await?;
                self.start(source).await?;
            }
            Interruption::WipeSource => {
                // For all other topics this is a wipe within the budget.
                self.monitor.healthy().await?;
                self.shut_down(source, Shutdown::Kill).await?;
                scratch.check_copies().await;
                damage::wipe(source).map_err(ClusterError::at(&source.data))?;
                scratch.forget_destroyed();
                self.start(source).await?;
            }
            Interruption::DamageSource => drop(flip_bit(&mut scratch, source, plan.choices[1]).await?),
            Interruption::UncleanElections => {
                scratch.configure("unclean.leader.election.enable", Some("true")).await?;
                let (workload, admin) = (self.monitor.workload, &self.monitor.admin);
                poll(self.monitor.timeout, async || {
                    workload.reassign(admin, &scratch.name, &plan.replicas).await
                })
                .await?;
            }
        }
        if !is_unclean {
            scratch.configure(THROTTLED_REPLICAS, None).await?;
        }

        let blocked = self.settle(&scratch, plan.then != Interruption::KillSource).await?;
        scratch.check_copies().await;
        scratch.check_offsets(blocked).await?;
        // Without its leader the partition needs an unclean election, and the operator has accepted that loss.
        if is_unclean
            && scratch.has_findings()
            && poll(self.monitor.timeout, async || self.fenced_since(victim.id, began).await).await?
        {
            scratch.excuse();
        }
        scratch.finish().await?;
        if plan.then == Interruption::WipeSource {
            self.monitor.healthy().await?;
        }
        Ok(())
    }

    /// Waits until the repair has ended or, if that is allowed, is blocked. Returns whether it is blocked.
    async fn settle(&self, scratch: &Scratch<'_>, may_block: bool) -> Result<bool, Error> {
        let since = Cell::new(None::<(bool, Instant)>);
        poll(self.monitor.timeout, async || {
            let previous = since.take();
            let snapshot = Snapshot::fetch(self.cluster).await?;
            let mut replicas = snapshot.replicas(&scratch.name, 0).into_iter();
            let blocked = may_block && replicas.any(|(_, replica)| replica.repair_stage() == Some("blocked"));
            if !blocked {
                scratch.check_health(&snapshot).await?;
            }
            let began = previous.filter(|(was, _)| *was == blocked).map_or_else(Instant::now, |(_, at)| at);
            since.set(Some((blocked, began)));
            require(
                began.elapsed() > SETTLE_TIME,
                format_args!("the repair of {} does not settle", scratch.name),
            )?;
            Ok(blocked)
        })
        .await
    }

    /// Whether a broker was fenced since a timestamp, which a busy machine can cause without any fault.
    async fn fenced_since(&self, broker: i32, since_ms: i64) -> Result<bool, Pending> {
        for (id, _) in voters(self.cluster) {
            let (http, mut after) = (self.cluster.http(self.cluster.node(id)?), 0);
            loop {
                let Events { events } = http.get(&format!("/v1/events?after={after}")).await?;
                if events.iter().any(|event| event.fences(broker) && event.time_ms >= since_ms) {
                    return Ok(true);
                }
                let Some(last) = events.last() else { break };
                after = last.seq;
            }
        }
        Ok(false)
    }
}

/// Flips a bit in a running broker's segment, and says where.
async fn flip_bit(
    scratch: &mut Scratch<'_>,
    node: &Node,
    choice: (u32, u64),
) -> Result<Option<String>, Error> {
    scratch.check_copies().await;
    let damage =
        Damage { method: Method::FlipBit, directory: format!("{}-0", scratch.name), suffix: ".log", choice };
    let detail = match damage.apply(&node.data) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        result => result.map_err(ClusterError::at(&node.data))?,
    };
    scratch.forget_destroyed();
    Ok(detail)
}
