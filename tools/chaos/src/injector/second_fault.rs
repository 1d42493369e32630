//! Damages a replica, and causes a second fault while the broker repairs it.
//!
//! A broker repairs a damaged replica by copying the records from another replica, the *source*. Without a
//! usable source, the repair is *blocked*. Two faults can destroy every copy of a record, so this scenario
//! uses a *scratch topic* that is created just for it. It checks that no broker deletes a record's last
//! intact copy or reuses its offset.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

use minikafka_cluster::{Error as ClusterError, Node};
use serde::Deserialize;

use super::{Injector, SETUP_TIMEOUT, voters};
use crate::damage::{self, Damage, Method};
use crate::error::Error;
use crate::fault::{Fault, Interruption, SecondFault, Shutdown};
use crate::health::{Monitor, Pending, Snapshot, fetch_state, poll, require};
use crate::options::FaultKind;
use crate::recorder::timestamp;
use crate::scratch::{Records, Scratch};

const THROTTLED_REPLICAS: &str = "follower.replication.throttled.replicas";
/// How long a repair must stay blocked, or stay finished, before the copies are checked. A repair that will
/// succeed can still be blocked briefly. And after a repair, the broker deletes the damaged files that it had
/// set aside. The check must come later, in case those files held a last copy.
const SETTLE_TIME: Duration = Duration::from_millis(1500);

/// One page of a node's `/v1/events`.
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
    /// Set only in a replica's events. A `fencing` event with a topic is about a fenced request, not a fenced
    /// broker.
    topic: Option<String>,
}

impl NodeEvent {
    fn fences(&self, broker: i32) -> bool {
        self.kind == "fencing" && self.topic.is_none() && self.broker == Some(broker)
    }
}

/// The state that a repair has reached, and when it was first seen in that state.
#[derive(Clone, Copy)]
struct RepairState {
    /// Whether the repair is blocked. If not, it has ended and the partition is healthy.
    is_blocked: bool,
    since: Instant,
}

impl Injector<'_> {
    /// Damages the first replica of a new partition, interrupts its repair, and checks for lost records.
    pub(super) async fn second_fault(&self, fault: &Fault, plan: &SecondFault) -> Result<(), Error> {
        let victim = self.cluster.node(plan.replicas[0])?;
        // The repair must still be unfinished when the second fault comes. The repair of a partition's only
        // replica has no source, so it stays blocked. In the other cases, a replication throttle keeps it
        // copying for long enough.
        let is_only_replica = plan.then == Interruption::UncleanElections;
        let replicas = if is_only_replica { &plan.replicas[..1] } else { &plan.replicas };
        let lasting_stage = if is_only_replica { "blocked" } else { "copying" };

        let mut scratch = self.create_scratch_topic(&[replicas], &[("min.insync.replicas", "2")]).await?;
        scratch.fill(&[0], Records::small(500)).await?;
        scratch.wait_until_healthy().await?;
        if !is_only_replica {
            scratch.configure(THROTTLED_REPLICAS, Some("*")).await?;
        }

        let damaged_at_ms = timestamp(Duration::ZERO);
        let flipped_bit = flip_bit(&mut scratch, victim, plan.choices[0]).await?;
        let waiting_since = Instant::now();
        let has_begun = self.wait_for_repair_stage(lasting_stage, &scratch, victim).await;

        // If no repair was seen, the plan still runs to its end. But it then interrupts nothing, so the
        // verdict counts it as plain damage instead of a second fault.
        let waited = waiting_since.elapsed();
        let (kind, progress) = if has_begun {
            (FaultKind::SecondFault, format!("the repair was {lasting_stage} after {waited:.1?}"))
        } else {
            (FaultKind::DamageBroker, format!("counts as damage-broker: no repair was seen in {waited:.1?}"))
        };
        let details: Vec<String> = flipped_bit.into_iter().chain([progress]).collect();
        self.record_fault_as(kind, fault, Some(details.join("; ")));

        self.interrupt_repair(&mut scratch, plan).await?;
        if !is_only_replica {
            scratch.configure(THROTTLED_REPLICAS, None).await?;
        }

        // A killed source returns with all its records. After any other interruption, no intact copy may be
        // left, so the repair is allowed to block.
        let may_block = plan.then != Interruption::KillSource;
        let is_blocked = self.wait_for_repair(&scratch, may_block).await?;
        scratch.check_copies().await;
        scratch.check_offsets(is_blocked).await?;

        // If the only replica's broker was fenced meanwhile, the partition needed an unclean election. The
        // operator has enabled those, so a loss of records is then not a bug.
        let was_fenced = async || self.fenced_since(victim.id, damaged_at_ms).await;
        if is_only_replica && scratch.has_findings() && poll(self.monitor.timeout, was_fenced).await? {
            scratch.discard_findings();
        }

        scratch.finish().await?;
        if plan.then == Interruption::WipeSource {
            self.monitor.wait_until_healthy().await?;
        }
        Ok(())
    }

    /// Waits until the repair of the victim's replica is in `stage`. Returns false after a timeout.
    async fn wait_for_repair_stage(&self, stage: &str, scratch: &Scratch<'_>, victim: &Node) -> bool {
        let is_in_stage = async || {
            let state = fetch_state(self.cluster, victim).await?;
            let current = state.replica(&scratch.name, 0).and_then(|replica| replica.repair_stage());
            require(current == Some(stage), format_args!("the repair has not begun"))
        };
        poll(SETUP_TIMEOUT, is_in_stage).await.is_ok()
    }

    /// Performs the second fault.
    async fn interrupt_repair(&self, scratch: &mut Scratch<'_>, plan: &SecondFault) -> Result<(), Error> {
        let source = self.cluster.node(plan.replicas[1])?;
        match plan.then {
            Interruption::KillSource => {
                self.shut_down(source, Shutdown::Kill).await?;
                self.start(source).await?;
            }
            Interruption::WipeSource => {
                // The other topics lose a replica too. To survive that, they need full ISRs first.
                self.monitor.wait_until_healthy().await?;
                self.shut_down(source, Shutdown::Kill).await?;

                scratch.check_copies().await;
                damage::wipe(source).map_err(ClusterError::at(&source.data))?;
                scratch.forget_destroyed();
                self.start(source).await?;
            }
            Interruption::DamageSource => {
                flip_bit(scratch, source, plan.choices[1]).await?;
            }
            Interruption::UncleanElections => {
                scratch.configure("unclean.leader.election.enable", Some("true")).await?;

                let Monitor { workload, admin, timeout, .. } = self.monitor;
                poll(*timeout, async || workload.reassign(admin, &scratch.name, &plan.replicas).await)
                    .await?;
            }
        }
        Ok(())
    }

    /// Waits until the repair has ended or, if `may_block`, is blocked. Returns whether it is blocked.
    async fn wait_for_repair(&self, scratch: &Scratch<'_>, may_block: bool) -> Result<bool, Error> {
        let last_state = Cell::new(None::<RepairState>);
        poll(self.monitor.timeout, async || {
            // A poll that finds the repair neither blocked nor ended returns early and leaves the cell empty,
            // so the timer starts again.
            let previous = last_state.take();

            let snapshot = Snapshot::fetch(self.cluster).await?;
            let mut replicas = snapshot.replicas(&scratch.name, 0).into_iter();
            let is_blocked =
                may_block && replicas.any(|(_, replica)| replica.repair_stage() == Some("blocked"));
            if !is_blocked {
                scratch.check_health(&snapshot).await?;
            }

            let state = match previous {
                Some(unchanged) if unchanged.is_blocked == is_blocked => unchanged,
                _ => RepairState { is_blocked, since: Instant::now() },
            };
            last_state.set(Some(state));

            let has_lasted = state.since.elapsed() > SETTLE_TIME;
            require(has_lasted, format_args!("the repair of {} does not settle", scratch.name))?;
            Ok(is_blocked)
        })
        .await
    }

    /// Whether a broker was fenced since a timestamp, which a busy machine can cause without any fault.
    async fn fenced_since(&self, broker: i32, since_ms: i64) -> Result<bool, Pending> {
        for (id, _) in voters(self.cluster) {
            let http = self.cluster.http(self.cluster.node(id)?);
            // The events come in pages, each after the sequence number that ended the last.
            let mut after = 0;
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

/// Flips a bit in a running broker's segment. The two random numbers of `choice` select the file and the bit.
/// Returns a description of the damage, or `None` if there was nothing to damage.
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
