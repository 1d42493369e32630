//! Injects faults. Each run draws its own subset of them, so that rare combinations occur often in some runs.
//!
//! The fault budget limits only the faults that destroy data:
//!
//! - One broker at a time loses power, or is damaged, wiped or replaced. [`Power`] says what else may happen
//!   until it has recovered. Damage and wipes start from a healthy cluster.
//! - One controller at a time is damaged or wiped, starting from a healthy quorum that can spare it. The voters
//!   then stay the same until it has recovered.
//!
//! The faults in `beyond_budget` ignore it, and have checks of their own. Those in `careless`, `older_copy`
//! and `older_controllers` say what else may fail meanwhile.
//!
//! A partition that loses records in a permitted unclean election counts as one loss. Its checks of
//! durability and retention then end, and those of fencing and recovery still apply.

mod beyond_budget;
mod careless;
mod compacted_transactions;
mod damage;
mod full_disk;
mod older_controllers;
mod older_copy;
mod operator;
mod scenarios;
mod second_cluster;
mod slowness;
mod stale_replicas;
mod transactions;
mod transient;
mod two_pass_copy;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use minikafka_metadata::TRANSACTION_TOPIC;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, Mono};

use crate::admin::{self, ARCHIVE, EVENTS, PAYMENTS, REPLICATION_FACTOR};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::context::{Checked, Context, Input, Timer};
use crate::coverage::Fault;
use crate::message::Node;
use crate::setup::{Power, ms};
pub(crate) use older_copy::{Removed, Replacement};
pub use slowness::Slowness;
pub(crate) use two_pass_copy::copy_files;

const POLL_INTERVAL: Duration = ms(200);

/// A later part of a fault, usually its end.
#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    Kill(Node),
    Start(Node),
    Resume(Node),
    /// One of the repeated pauses of a slow quorum.
    PauseController(Slowness),
    FreeResources(Node),
    Reconnect(Vec<(Node, Node)>),
    RestoreNetwork,
    WakeReplaced,
    /// Ends the stalls of a broker, and the hold on its metadata.
    CatchUp(BrokerId),
}

pub(crate) struct Injector {
    cx: Rc<Context>,
    pub(crate) cluster: Cluster,
    pending: BTreeMap<(Mono, u64), Action>,
    /// Brokers that may have dropped out of an ELR since the cluster was last healthy.
    unreliable: BTreeSet<BrokerId>,
    /// The impaired broker may have undetected damage until its scrub has completed this many passes.
    scrub_passes_needed: u64,
    has_impaired_controller: bool,
    /// Whether brokers are on wrong directories. The operator then accepts no loss but by a release.
    is_careless: bool,
    /// When a node was last down, or the budget last applied.
    disturbed_at: Mono,
    /// Until then a topic may keep a minimum ISR of 1.
    low_min_isr_until: Mono,
}

impl Injector {
    pub(crate) fn new(cx: &Rc<Context>, cluster: Cluster) -> Injector {
        Injector {
            cx: Rc::clone(cx),
            cluster,
            pending: BTreeMap::new(),
            unreliable: BTreeSet::new(),
            scrub_passes_needed: 0,
            has_impaired_controller: false,
            is_careless: false,
            disturbed_at: cx.now(),
            low_min_isr_until: cx.now(),
        }
    }

    pub(crate) fn run(&mut self) -> Checked {
        let cx = Rc::clone(&self.cx);
        for node in self.processes() {
            self.after(cx.millis(0..500), Action::Start(node));
        }
        self.recover()?;
        self.wait(cx.millis(300..1500))?;
        if cx.setup.power == Power::FailsEverywhere {
            self.lose_power_everywhere()?;
        }
        let mix = self.draw_mix();
        let (end, max_pause) = (cx.now().after(cx.setup.stormy), cx.pick(&[400, 800, 1500]));
        while cx.now() < end {
            self.try_fault(cx.setup.only_fault.unwrap_or_else(|| cx.pick(&mix)), max_pause)?;
        }
        self.recover()?;
        self.finish()?;
        self.cut_power_under_compacted_transactions()
    }

    /// Has each producer write a record. An idle one has no timer, so it would not make its final write.
    pub(crate) fn wake_idle_producers(&mut self) -> Checked {
        for id in 0..self.cluster.clients.len() {
            if let (_, Client::Producer(producer)) = &mut self.cluster.clients[id] {
                producer.remaining += 1;
                self.cluster.step(Node::Client(id as u16), Input::Timer(Timer::Tick))?;
            }
        }
        Ok(())
    }

    /// Lets the clients of a recovered cluster finish, and checks the logs against their history.
    pub(crate) fn finish(&mut self) -> Checked {
        for (_, client) in &mut self.cluster.clients {
            match client {
                // One more write shows that the partition is available.
                Client::Producer(producer) => producer.remaining = 1,
                Client::Consumer(consumer) => consumer.finishing = true,
                Client::Group(client) => client.finishing = true,
                Client::Share(client) => client.finishing = true,
                Client::Transactional(producer) => producer.finishing = true,
                Client::Committed(_) | Client::Stopped => {}
            }
        }
        self.eventually(|it| it.cluster.has_converged())?;
        self.cluster.check_final_state()?;
        self.check_transactions()
    }

    /// The faults of this run, each repeated by its weight. Those that overlap with others weigh more.
    fn draw_mix(&self) -> Vec<Fault> {
        let mut mix = vec![Fault::CutLinks, Fault::Stop];
        for fault in Fault::ALL {
            let (percent, weight) = match fault {
                Fault::Kill | Fault::Pause | Fault::CutLinks | Fault::SlowNetwork => (60, 4),
                Fault::BrokerDamage | Fault::BrokerPowerLoss | Fault::KillDuringIo | Fault::Reassignment => {
                    (35, 3)
                }
                Fault::StaleReplicas => (50, 4),
                Fault::MinIsrChange => (30, 2),
                // Without ELR, a leader that is alone in its ISR has no clean successor.
                Fault::MinIsrLoweredBehindLeader if self.cx.setup.elr => (50, 6),
                Fault::LossyNetwork | Fault::FullDisk | Fault::NoDescriptors | Fault::ConfigChange => (35, 2),
                Fault::ControllerDamage | Fault::ControllerPowerLoss | Fault::TopicDeletion => (30, 2),
                Fault::BrokerRestored
                | Fault::BrokerEmptied
                | Fault::LastLeaderRestored
                | Fault::LastLeaderEmptied
                | Fault::FormerDirectory
                | Fault::LastLeadersFormerDirectory
                | Fault::WrongDirectoriesAfterFullStop
                | Fault::WrongDirectoriesInRollingRestart
                | Fault::SecondCluster
                | Fault::CopiedInTwoPasses
                | Fault::ControllersRestored => match self.cx.workload.restores {
                    true => (70, 12),
                    false => continue,
                },
                // They would excuse the losses that a restore must not cause.
                Fault::ClusterPowerLoss | Fault::FaultDuringRepair | Fault::OverlappingDamage
                    if self.cx.workload.restores =>
                {
                    continue;
                }
                Fault::RecordDeletion
                | Fault::PartitionAdded
                | Fault::ExtremeConfig
                | Fault::MoveAwayAndBack
                | Fault::AllDisksFull
                | Fault::DisksFullUntilFreed
                | Fault::ClusterPowerLoss
                | Fault::FaultDuringRepair
                | Fault::OverlappingDamage => match self.cx.workload.has_operator {
                    true => (40, 3),
                    false => continue,
                },
                Fault::PowerLossUnderCompactedTransactions => continue,
                Fault::VoterChange | Fault::VoterChangeDuringElection => {
                    match self.cx.workload.changes_voters {
                        true => (100, 10),
                        false => continue,
                    }
                }
                _ => (15, 2),
            };
            if self.cx.chance(percent) {
                mix.extend(std::iter::repeat_n(*fault, weight));
            }
        }
        mix
    }

    /// Injects a fault if it fits, and lets some time pass.
    fn try_fault(&mut self, fault: Fault, max_pause_ms: u64) -> Checked {
        self.cx.log(format_args!("--- trying {fault:?}"));
        if self.inject(fault)? {
            self.count(fault);
            self.wait(self.cx.millis(0..max_pause_ms))?;
        }
        self.wait(ms(30))?;
        self.maintain()
    }

    /// Returns `false` if the fault does not fit the state of the cluster or the budget.
    fn inject(&mut self, fault: Fault) -> Checked<bool> {
        match fault {
            Fault::Kill | Fault::KillDuringIo | Fault::Stop | Fault::Pause | Fault::DiskHang => {
                self.interrupt_process(fault)
            }
            Fault::CutLinks | Fault::LossyNetwork | Fault::SlowNetwork => {
                self.disturb_network(fault);
                Ok(true)
            }
            Fault::FullDisk | Fault::NoDescriptors => Ok(self.exhaust(self.pick_node(), fault)),
            Fault::AllDisksFull => Ok(self.all_may_become_unreliable()
                && self.nodes().into_iter().all(|node| self.exhaust(node, Fault::FullDisk))),
            Fault::DisksFullUntilFreed => self.fill_and_free_disks(),
            Fault::RecordDeletion => self.delete_records(),
            Fault::PartitionAdded => self.add_partition(),
            Fault::ExtremeConfig => self.set_extreme_config(),
            Fault::MoveAwayAndBack => self.move_away_and_back(),
            Fault::ClusterPowerLoss | Fault::FaultDuringRepair | Fault::OverlappingDamage => {
                self.exceed_budget(fault)
            }
            Fault::VoterChange => self.change_voters(),
            Fault::VoterChangeDuringElection => self.change_voters_during_election(),
            Fault::ConfigChange => self.change_config(),
            Fault::StaleReplicas => self.make_replicas_stale(),
            Fault::MinIsrChange => self.change_min_isr(),
            Fault::MinIsrLoweredBehindLeader => self.lower_min_isr_behind_leader(),
            Fault::MinIsrRaisedBehindLeader => self.raise_min_isr_behind_leader(),
            Fault::TopicDeletion => self.cluster.submit(admin::delete_topic(EVENTS)),
            Fault::Reassignment => self.reassign(),
            Fault::BrokerPowerLoss | Fault::BrokerDamage | Fault::BrokerWipe | Fault::BrokerReplaced => {
                self.impair_broker(fault)
            }
            Fault::BrokerRestored | Fault::BrokerEmptied | Fault::FormerDirectory => {
                self.replace_directory(fault)
            }
            Fault::LastLeaderRestored | Fault::LastLeaderEmptied | Fault::LastLeadersFormerDirectory => {
                self.replace_last_leaders_directory(fault)
            }
            Fault::WrongDirectoriesAfterFullStop | Fault::WrongDirectoriesInRollingRestart => {
                self.start_on_wrong_directories(fault)
            }
            Fault::ControllersRestored => self.restore_older_controllers(),
            Fault::CopiedInTwoPasses => self.copy_in_two_passes(),
            Fault::PowerLossUnderCompactedTransactions => unreachable!("it follows the last check of a run"),
            Fault::SecondCluster => self.start_controllers_without_disks(),
            Fault::BrokersCutFromActiveController => Ok(self.cut_brokers_from_active_controller()),
            Fault::ControllerPowerLoss | Fault::ControllerDamage | Fault::ControllerWipe => {
                self.impair_controller(fault)
            }
            Fault::LastReplicaDamage => self.damage_last_replica(),
            Fault::LastReplicaPowerLoss => self.power_off_last_replica(),
            Fault::ClusterRestart => self.restart_cluster(Duration::ZERO),
            Fault::BrokersBeforeControllers => self.restart_cluster(ms(2500)),
            Fault::LeaderRestartWithWritesInFlight => self.restart_leader_with_writes_in_flight(),
            Fault::FollowerRestartWhileCutOff => self.restart_follower_while_cut_off(),
            Fault::LeaderLossWithLaggingFollowers => self.lose_leader_with_lagging_followers(),
            Fault::RetentionRaisedWhileCutOff => self.raise_retention_while_cut_off(),
        }
    }

    fn count(&self, fault: Fault) {
        *self.cx.coverage.borrow_mut().faults.entry(fault).or_default() += 1;
    }

    pub(crate) fn nodes(&self) -> Vec<Node> {
        self.cluster.machines.keys().copied().collect()
    }

    /// The main role of each process.
    fn processes(&self) -> Vec<Node> {
        self.nodes().into_iter().filter(|node| self.cluster.main_role(*node) == *node).collect()
    }

    /// Whether the node runs, and no fault is about to restart or resume it.
    fn is_undisturbed(&self, node: Node) -> bool {
        let roles = self.cluster.roles(node);
        let affects =
            |it: &Action| matches!(it, Action::Start(role) | Action::Resume(role) if roles.contains(role));
        self.cluster.is_running(node) && !self.pending.values().any(affects)
    }

    /// Picks a broker, preferring leaders.
    fn pick_broker(&self) -> BrokerId {
        let leaders = self.cluster.image().partitions().filter_map(|(_, state)| state.leader);
        self.cx.pick(&leaders.chain(self.cluster.broker_ids.iter().copied()).collect::<Vec<_>>())
    }

    fn pick_node(&self) -> Node {
        if self.cx.chance(if self.cx.workload.changes_voters { 40 } else { 75 }) {
            Node::Broker(self.pick_broker())
        } else {
            Node::Controller(self.cx.pick(&self.cluster.controller_ids))
        }
    }

    /// Asks the budget for a fault that may cost the node its place in an ELR.
    fn may_become_unreliable(&mut self, node: Node) -> bool {
        let Node::Broker(id) = self.cluster.main_role(node) else { return true };
        let allowed = self.cluster.checker.impaired.is_none_or(|impaired| impaired == id);
        self.unreliable.extend(allowed.then_some(id));
        allowed
    }

    fn all_may_become_unreliable(&mut self) -> bool {
        self.nodes().into_iter().all(|node| self.may_become_unreliable(node))
    }

    fn after(&mut self, delay: Duration, action: Action) {
        self.pending.insert((self.cx.now().after(delay), self.cx.next_id()), action);
    }

    /// Sends SIGTERM, and waits for the process to exit.
    fn stop(&mut self, node: Node) -> Checked {
        self.cluster.terminate(node)?;
        let deadline = self.cx.now().after(self.cx.setup.healing);
        while self.cluster.is_running(node) {
            ensure!(self.cx.now() < deadline, "{node:?} does not stop");
            self.wait(ms(20))?;
        }
        Ok(())
    }

    /// Lets simulated time pass.
    pub(crate) fn wait(&mut self, duration: Duration) -> Checked {
        let end = self.cx.now().after(duration);
        while let Some(next) = self.pending.first_entry().filter(|it| it.key().0 <= end) {
            let ((at, _), action) = next.remove_entry();
            self.cluster.run_until(at)?;
            self.perform(action)?;
        }
        self.cluster.run_until(end)
    }

    pub(crate) fn perform(&mut self, action: Action) -> Checked {
        self.cx.log(format_args!("--- {action:?}"));
        let cluster = &mut self.cluster;
        match action {
            Action::Kill(node) => cluster.kill(node),
            Action::Start(node) => {
                if !cluster.start(node)? {
                    self.after(POLL_INTERVAL, action);
                } else if cluster.checker.impaired.map(Node::Broker) == Some(cluster.main_role(node)) {
                    self.scrub_passes_needed = self.scrub_passes_needed.min(1);
                }
            }
            Action::Resume(node) => cluster.resume(node)?,
            Action::PauseController(slowness) => self.pause_controller(slowness),
            Action::FreeResources(node) => {
                let machine = cluster.machine(node);
                machine.disk.set_exhausted(None);
                let was_exhausted = std::mem::take(&mut machine.disk_exhausted);
                // A pass of the scrub skips the files that it cannot open.
                if let Some(id) =
                    cluster.checker.impaired.filter(|id| was_exhausted && Node::Broker(*id) == node)
                {
                    self.await_scrub(id);
                }
            }
            Action::Reconnect(links) => cluster.network.cut.retain(|link| !links.contains(link)),
            // Any earlier, it would renew its session and keep the successor out.
            Action::WakeReplaced if cluster.awaits_successor() => self.after(POLL_INTERVAL, action),
            Action::WakeReplaced => cluster.wake_replaced()?,
            Action::CatchUp(id) => self.catch_up(id)?,
            Action::RestoreNetwork => {
                (cluster.network.loss_percent, cluster.network.max_extra_delay_micros) = (0, 0);
            }
        }
        Ok(())
    }

    /// Restores all links, frees all disks, and resumes or starts all processes.
    pub(crate) fn heal(&mut self) -> Checked {
        self.cluster.network.cut.clear();
        self.cluster.network.fetch_delays.clear();
        self.end_slowness();
        for node in self.nodes() {
            self.cluster.machine(node).free_disk();
            self.perform(Action::FreeResources(node))?;
            let is_running = self.cluster.is_running(node);
            self.perform(if is_running { Action::Resume(node) } else { Action::Start(node) })?;
        }
        self.cluster.broker_ids.clone().into_iter().try_for_each(|id| self.catch_up(id))?;
        self.perform(Action::WakeReplaced)
    }

    /// Creates missing topics, and renews the budget once the cluster is healthy.
    fn maintain(&mut self) -> Checked {
        let groups = self.cx.workload.has_groups && self.cluster.image().topic_id(ARCHIVE).is_some();
        let transactional =
            [TRANSACTION_TOPIC, PAYMENTS].map(|it| self.cx.workload.has_transactions.then_some(it));
        for name in admin::plain_topics(&self.cx)
            .chain(groups.then_some(OFFSETS_TOPIC))
            .chain(transactional.into_iter().flatten())
        {
            let image = self.cluster.image();
            let active = image.brokers().values().filter(|it| it.is_active()).count();
            if image.topic_id(name).is_none() && active >= REPLICATION_FACTOR {
                self.cluster.submit(admin::create_topic(&self.cx, name))?;
            }
        }
        if self.cx.workload.changes_voters && !self.cluster.image().voter_changes_enabled() {
            self.cluster.submit(admin::enable_voter_changes())?;
        }
        self.restore_min_isr()?;
        if self.has_recovered().is_ok() {
            self.cluster.checker.allows_single_copies = false;
            self.cluster.checker.impaired = None;
            self.unreliable.clear();
            self.has_impaired_controller = false;
        }
        self.accept_metadata_loss();
        self.accept_data_loss()
    }

    fn has_recovered(&self) -> Checked {
        for (node, machine) in &self.cluster.machines {
            ensure!(self.is_undisturbed(*node) && !machine.disk_exhausted, "{node:?} has not restarted");
        }
        if let Some(broker) = self.cluster.checker.impaired.and_then(|id| self.cluster.broker(id)) {
            ensure!(
                broker.rt.logs.scrub_passes() >= self.scrub_passes_needed,
                "the scrub of broker {} is stuck",
                broker.id
            );
        }
        ensure!(self.topics_with_lowered_min_isr().is_empty(), "a minimum ISR is still lowered");
        self.cluster.is_healthy()
    }

    /// Waits for all faults to end and for the cluster to be healthy.
    pub(crate) fn recover(&mut self) -> Checked {
        if let Some(((last, _), _)) = self.pending.last_key_value() {
            self.wait(last.since(self.cx.now()))?;
        }
        self.eventually(Injector::has_recovered)
    }

    fn eventually(&mut self, condition: impl Fn(&Injector) -> Checked) -> Checked {
        // Each blocked partition may need the operator.
        let factor = if self.cluster.checker.is_budget_suspended() { 4 } else { 1 };
        // A straggler is meant to stay out of the ISR for up to this long after its fault.
        let longest_hold = if self.cx.setup.config.straggler_wait.is_some() { ms(30_000) } else { ms(0) };
        let (begun, limit) = (self.cx.now(), self.cx.setup.healing * factor + longest_hold);
        loop {
            self.maintain()?;
            let Err(missing) = condition(self) else { return Ok(()) };
            ensure!(self.cx.now().since(begun) < limit, "no recovery within {limit:?}: {missing}");
            self.wait(POLL_INTERVAL)?;
        }
    }
}
