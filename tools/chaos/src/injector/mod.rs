//! Performs the faults of a chaos run's schedule on the running cluster.
//!
//! A replicated cluster survives only so much data loss, so the injector keeps to a *fault budget*: it
//! destroys data on only one node, only while the cluster is healthy, and then waits until the cluster is
//! healthy again. A fault that exceeds this budget affects only a *scratch topic*, which is created for that
//! fault and deleted afterwards.

mod full_disk;
mod maintenance;
mod ordinary;
mod power_loss;
mod second_fault;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use minikafka_cluster::state::Replica;
use minikafka_cluster::{
    Cluster, Error as ClusterError, HOST, Health, HttpError, LaunchedCluster, Node, Role, Signal,
};
use minikafka_node::{Action, Clock, Direction, DiskFaults, FaultKind as Traffic, FaultSpec, Proxy};
use parking_lot::Mutex;

use crate::damage::{self, Damage};
use crate::error::Error;
use crate::event::Event;
use crate::fault::{AdminOperation, Fault, Shutdown};
use crate::health::{Monitor, Pending, fetch_state, poll, require};
use crate::options::FaultKind;
use crate::scratch::Scratch;
use crate::topics::{BROKERS, COMPACTED, OPERATED, PAIR};

/// The longest wait for a state that makes a fault more effective, such as a shrunken ISR. After this time,
/// the fault proceeds anyway.
const SETUP_TIMEOUT: Duration = Duration::from_secs(8);
/// How long [`Injector::kill_leader`] lets a leader run alone in its ISR. If the leader wrongly acknowledges
/// writes that only it holds, it does so in this time.
const SOLE_LEADER_MS: u64 = 300;

async fn sleep_ms(millis: u64) {
    tokio::time::sleep(Duration::from_millis(millis)).await;
}

/// Starts and stops the nodes, performs faults on them, and reports each fault.
pub(crate) struct Injector<'a> {
    cluster: &'a Cluster,
    monitor: &'a Monitor<'a>,
    report: &'a dyn Fn(&Event<'_>),
    started: Instant,
    /// The links between controllers, by source and destination. A controller sends Raft messages only on
    /// connections that it opened, so cutting one proxy is a one-way partition.
    proxies: BTreeMap<(i32, i32), Proxy>,
    /// The nodes that are expected to be running.
    running: Mutex<BTreeSet<i32>>,
    /// The number in the name of the next topic that is created for a single fault.
    scratch_topics: Cell<u32>,
}

impl<'a> Injector<'a> {
    pub(crate) fn new(monitor: &'a Monitor<'a>, report: &'a dyn Fn(&Event<'_>)) -> Result<Self, Error> {
        let cluster = monitor.cluster;
        let mut proxies = BTreeMap::new();
        for (from, _) in voters(cluster) {
            for (to, port) in voters(cluster).filter(|(to, _)| *to != from) {
                proxies.insert((from, to), Proxy::to_port(port).map_err(Error::Proxy)?);
            }
        }
        Ok(Self {
            cluster,
            monitor,
            report,
            started: Instant::now(),
            proxies,
            running: Mutex::default(),
            scratch_topics: Cell::new(0),
        })
    }

    /// Returns the setting that routes a controller's links to the other voters through the proxies.
    fn overrides(&self, node: &Node) -> Vec<(&'static str, String)> {
        let voters = voters(self.cluster).map(|(id, port)| {
            format!(
                "{id}@{HOST}:{}",
                self.proxies.get(&(node.id, id)).map_or(port, |proxy| proxy.address().port())
            )
        });
        vec![("controller.quorum.voters", voters.collect::<Vec<_>>().join(","))]
    }

    /// Starts all nodes for the first time, and waits until the cluster is ready.
    pub(crate) async fn start_all(&self, cluster: &LaunchedCluster) -> Result<(), Error> {
        cluster.spawn_all(|node| Ok::<_, Error>(self.overrides(node)))?;
        self.running.lock().extend(cluster.nodes().iter().map(|node| node.id));
        cluster.wait_until_all_ready(self.monitor.timeout, |_, _| {}).await.map_err(|error| match error {
            ClusterError::NotReady { node, timeout, reason } => {
                Error::NotRecovered { timeout, reason: format!("{node} is not ready: {reason}") }
            }
            other => other.into(),
        })
    }

    /// Starts a node, and waits only for its HTTP server, because the node cannot become ready while other
    /// faults last.
    pub(crate) async fn start(&self, node: &Node) -> Result<(), Error> {
        self.cluster.start(node, &self.overrides(node))?;
        self.running.lock().insert(node.id);
        poll(self.monitor.timeout, async || {
            let health = self.cluster.http(node).health().await;
            require(health != Health::Unreachable, format_args!("{node} does not respond after its start"))
        })
        .await?;

        // After a simulated sleep, the new process must get the same clock offset as the others.
        let has_slept = Clock::offset().ahead_ms != 0;
        if has_slept { self.sync_clock(node).await } else { Ok(()) }
    }

    /// Completes when a node exits that should be running.
    pub(crate) async fn unexpected_exit(&self) -> Error {
        match self.cluster.wait_for_exit(|node| self.running.lock().contains(&node.id)).await {
            Ok(exit) => ClusterError::Exited(Box::new(exit)).into(),
            Err(error) => error.into(),
        }
    }

    /// Performs a fault after a delay, and returns when the fault has ended.
    pub(crate) async fn perform(&self, delay_ms: u64, fault: &Fault) -> Result<(), Error> {
        sleep_ms(delay_ms).await;
        let node = |id: &i32| self.cluster.node(*id);
        match fault {
            Fault::Restart { node: id, how, down_ms } => {
                self.record_fault(fault, None);
                self.shut_down(node(id)?, *how).await?;
                sleep_ms(*down_ms).await;
                self.start(node(id)?).await?;
            }
            Fault::Pause { node: id, for_ms } => {
                self.record_fault(fault, None);
                self.cluster.signal(node(id)?, Signal::STOP);
                sleep_ms(*for_ms).await;
                self.cluster.signal(node(id)?, Signal::CONT);
            }
            Fault::Inject { node: id, spec } => {
                self.inject(node(id)?, spec).await?;
                self.record_fault(fault, None);
                sleep_ms(spec.for_ms).await;
            }
            Fault::CutQuorum { from, to, for_ms } => {
                self.record_fault(fault, None);
                self.proxies[&(*from, *to)].cut_until(sleep_ms(*for_ms)).await;
            }
            Fault::RestartAll { how, order } => {
                self.record_fault(fault, None);
                self.restart_all(*how, order).await?;
            }
            Fault::RestartLeader => self.restart_leader(fault).await?,
            Fault::KillLeader => self.kill_leader(fault).await?,
            Fault::Wipe { node: id, how } => self.destroy_data(fault, node(id)?, Some(*how), None).await?,
            Fault::DamageBroker { node: id, how, damage } => {
                self.destroy_data(fault, node(id)?, *how, Some(damage)).await?;
            }
            Fault::DamageController { node: id, how, damage } => {
                self.destroy_data(fault, node(id)?, Some(*how), Some(damage)).await?;
            }
            Fault::FullDisk(plan) => Box::pin(self.full_disk(fault, plan)).await?,
            Fault::PowerLoss { node: id, loss } => self.power_loss(fault, node(id)?, *loss).await?,
            Fault::PowerLossAll(plan) => Box::pin(self.blackout(fault, plan)).await?,
            Fault::SecondFault(plan) => Box::pin(self.second_fault(fault, plan)).await?,
            Fault::MoveReplica { node: id, how, away_ms } => {
                self.record_fault(fault, None);
                Box::pin(self.move_replica(node(id)?, *how, *away_ms)).await?;
            }
            Fault::Maintenance(plan) => Box::pin(self.maintenance(fault, plan)).await?,
            Fault::Ordinary(event) => Box::pin(self.ordinary_event(fault, *event)).await?,
            Fault::Operator(operation) => {
                self.record_fault(fault, None);
                self.monitor.workload.submit(AdminOperation::Operator(operation.clone()));
            }
        }
        Ok(())
    }

    /// Counts a fault in the verdict, and reports it as an event.
    fn record_fault(&self, fault: &Fault, detail: Option<String>) {
        self.record_fault_as(fault.kind(), fault, detail);
    }

    /// Like [`Self::record_fault`], for a fault that may turn out to be of another kind than scheduled.
    fn record_fault_as(&self, kind: FaultKind, fault: &Fault, detail: Option<String>) {
        let verdict = &mut self.monitor.recorder.lock().verdict;
        verdict.faults += 1;
        *verdict.faults_by_kind.entry(kind).or_default() += 1;
        (self.report)(&Event::Fault {
            number: verdict.faults,
            elapsed_ms: self.started.elapsed().as_millis() as u64,
            acknowledged: verdict.acknowledged,
            kind,
            fault: fault.to_string(),
            detail,
        });
    }

    /// Sets a network or disk fault on a node, and returns the id by which it can be cleared.
    async fn inject(&self, node: &Node, spec: &FaultSpec) -> Result<u64, Error> {
        self.until_response(async || self.cluster.http(node).set_fault(spec).await).await
    }

    /// Repeats a request until the node responds. An error response is returned, and not retried.
    async fn until_response<T>(&self, request: impl AsyncFn() -> Result<T, HttpError>) -> Result<T, Error> {
        let response = poll(self.monitor.timeout, async || match request().await {
            Err(error @ HttpError::NoResponse { .. }) => Err(error.into()),
            response => Ok(response),
        });
        Ok(response.await??)
    }

    /// Ends a node's process and waits for its exit. Fails if it had already exited, or if a controlled
    /// shutdown fails.
    async fn shut_down(&self, node: &Node, how: Shutdown) -> Result<(), Error> {
        self.running.lock().remove(&node.id);
        let was_running = self.cluster.pid(node).is_some();
        self.cluster.signal(node, if how == Shutdown::Kill { Signal::KILL } else { Signal::TERM });
        let timeout = self.monitor.timeout;
        let exit =
            tokio::time::timeout(timeout, self.cluster.wait_for_exit(|other| other.id == node.id)).await;
        let exit =
            exit.map_err(|_| Error::NotRecovered { timeout, reason: format!("{node} does not shut down") })??;
        let exited_as_requested = how == Shutdown::Kill || exit.status.success();
        if was_running && exited_as_requested {
            return Ok(());
        }
        Err(ClusterError::Exited(Box::new(exit)).into())
    }

    /// Shuts all nodes down, and starts them in `order`, each after its delay in milliseconds.
    async fn restart_all(&self, how: Shutdown, order: &[(i32, u64)]) -> Result<(), Error> {
        // A controlled shutdown needs the controllers, so they stop last.
        let nodes = self.cluster.nodes().iter();
        let (last, first): (Vec<_>, _) =
            nodes.partition(|node| how == Shutdown::Stop && node.role == Role::Controller);
        for nodes in [first, last] {
            try_join_all(nodes.into_iter().map(|node| self.shut_down(node, how))).await?;
        }
        for (id, delay_ms) in order {
            sleep_ms(*delay_ms).await;
            self.start(self.cluster.node(*id)?).await?;
        }
        Ok(())
    }

    /// Moves replicas off a broker for `away_ms`, and then back. If `how` is set, the broker is down
    /// meanwhile, and so returns with the log of its earlier assignment.
    async fn move_replica(&self, node: &Node, how: Option<Shutdown>, away_ms: u64) -> Result<(), Error> {
        if let Some(how) = how {
            self.shut_down(node, how).await?;
        }
        let Monitor { workload, admin, recorder, timeout, .. } = self.monitor;
        let has_transactions = recorder.lock().verdict.transactions.is_some();
        let topics = if has_transactions { &[OPERATED, COMPACTED][..] } else { &[OPERATED] };
        let others: Vec<i32> = BROKERS.into_iter().filter(|id| *id != node.id).collect();
        for (replicas, stay_ms) in [(&others[..], away_ms), (&BROKERS[..], 0)] {
            for topic in topics {
                poll(*timeout, async || workload.reassign(admin, topic, replicas).await).await?;
            }
            sleep_ms(stay_ms).await;
        }
        if how.is_some() {
            self.start(node).await?;
        }
        Ok(())
    }

    /// Creates a scratch topic with a new name. `assignment` has the replicas of each partition.
    async fn create_scratch_topic(
        &self,
        assignment: &[&[i32]],
        configs: &[(&str, &str)],
    ) -> Result<Scratch<'a>, Error> {
        let number = self.scratch_topics.replace(self.scratch_topics.get() + 1);
        Scratch::create(self.monitor, number, assignment, configs).await
    }

    /// Waits for a healthy cluster, records the fault, and returns the leader and the follower of [`PAIR`].
    /// That topic has only two replicas, so losing its follower takes it below `min.insync.replicas`.
    async fn begin_pair_fault(&self, fault: &Fault) -> Result<(&Node, &Node), Error> {
        let snapshot = self.monitor.wait_until_healthy().await?;
        let [(leader, _), (follower, _), ..] = snapshot.replicas(PAIR, 0)[..] else {
            let reason = format!("topic {PAIR} has no follower");
            return Err(Error::NotRecovered { timeout: self.monitor.timeout, reason });
        };
        self.record_fault(fault, Some(format!("leader {leader}, follower {follower}")));
        Ok((self.cluster.node(leader)?, self.cluster.node(follower)?))
    }

    /// Pauses the follower of `pair` and restarts its leader. The leader appends batches that it cannot
    /// commit, and must recognize their retries after the restart.
    async fn restart_leader(&self, fault: &Fault) -> Result<(), Error> {
        let (leader, follower) = self.begin_pair_fault(fault).await?;
        self.cluster.signal(follower, Signal::STOP);
        wait_for_pair(self.cluster, leader, |replica| replica.isr == [leader.id]).await;
        self.shut_down(leader, Shutdown::Stop).await?;
        self.start(leader).await?;
        wait_for_pair(self.cluster, leader, |replica| replica.leader == Some(leader.id)).await;
        self.cluster.signal(follower, Signal::CONT);
        Ok(())
    }

    /// Cuts the leader of `pair` off from its follower, and kills it. The follower takes over without the
    /// leader's last records, so the leader must not have acknowledged any of them. Runs with `acks=1` or
    /// unclean elections do lose acknowledged records here.
    async fn kill_leader(&self, fault: &Fault) -> Result<(), Error> {
        let (leader, follower) = self.begin_pair_fault(fault).await?;
        let cut = FaultSpec {
            kind: Traffic::Replication,
            peer: follower.id.to_string(),
            direction: Direction::Both,
            action: Action::Drop,
            delay_ms: 0,
            bytes_per_s: None,
            for_ms: 2 * SETUP_TIMEOUT.as_millis() as u64,
        };
        self.inject(leader, &cut).await?;
        wait_for_pair(self.cluster, leader, |replica| replica.isr == [leader.id]).await;
        sleep_ms(SOLE_LEADER_MS).await;
        self.shut_down(leader, Shutdown::Kill).await?;
        wait_for_pair(self.cluster, follower, |replica| replica.leader == Some(follower.id)).await;
        self.start(leader).await
    }

    /// Applies `damage` to a node, or wipes the node if there is none, and waits for the repair.
    ///
    /// If `how` is `None`, the node keeps running meanwhile.
    async fn destroy_data(
        &self,
        fault: &Fault,
        node: &Node,
        how: Option<Shutdown>,
        damage: Option<&Damage>,
    ) -> Result<(), Error> {
        self.monitor.wait_until_healthy().await?;
        if let Some(how) = how {
            self.shut_down(node, how).await?;
        }

        let failed = ClusterError::at(&node.data);
        match damage.map(|damage| damage.apply(&node.data)) {
            None => {
                damage::wipe(node).map_err(failed)?;
                self.record_fault(fault, None);
            }
            Some(Ok(Some(detail))) => self.record_fault(fault, Some(detail)),
            // No file matched, so nothing was damaged.
            Some(Ok(None)) => {}
            // A running broker may rename or remove the chosen file.
            Some(Err(error)) if how.is_none() && error.kind() == io::ErrorKind::NotFound => {}
            Some(Err(error)) => return Err(failed(error).into()),
        }

        if how.is_some() {
            self.start(node).await?;
        }
        if matches!(fault, Fault::DamageBroker { .. }) {
            self.monitor.wait_until_healthy().await?;
            self.wait_for_scrub(node).await?;
        }
        self.monitor.wait_until_healthy().await.map(drop)
    }

    /// Waits until the node's scrubber, which verifies its files in the background, has made a complete pass.
    /// Damage that nobody has read yet does not show in the node's state, so the node would look healthy too
    /// early.
    async fn wait_for_scrub(&self, node: &Node) -> Result<(), Error> {
        let passes = async || Ok::<_, Pending>(fetch_state(self.cluster, node).await?.scrub_passes);
        // Wait for two passes to end, because the one in progress may already be past the damaged file.
        let target = poll(self.monitor.timeout, passes).await?.map(|count| count + 2);
        poll(self.monitor.timeout, async || {
            require(passes().await? >= target, format_args!("{node} does not finish a scrub"))
        })
        .await
    }
}

/// Runs an operation on the disk faults of a node.
fn on_disk<T>(node: &Node, operation: impl FnOnce(DiskFaults) -> io::Result<T>) -> Result<T, Error> {
    Ok(DiskFaults::open(&node.data).and_then(operation).map_err(ClusterError::at(&node.data))?)
}

/// The id and the port of each controller.
pub(crate) fn voters(cluster: &Cluster) -> impl Iterator<Item = (i32, u16)> {
    cluster.nodes().iter().filter_map(|node| Some((node.id, node.controller?)))
}

/// Waits up to [`SETUP_TIMEOUT`] for a condition on a broker's replica of the `pair` topic.
async fn wait_for_pair(cluster: &Cluster, node: &Node, condition: impl Fn(&Replica) -> bool) {
    let _ = poll(SETUP_TIMEOUT, async || {
        let state = fetch_state(cluster, node).await?;
        require(state.replica(PAIR, 0).is_some_and(&condition), format_args!("{PAIR} has not changed"))
    })
    .await;
}
