//! Predicts the effects of a lab action, such as "broker 2 is fenced after 6 to 10 s". The predictions are
//! later compared with what the cluster does.
//!
//! The action is applied to a copy of the nodes. Its consequences then follow in the order in which the
//! cluster decides them: the quorum, broker sessions, the leader, the ISR and the outcome of writes. Where
//! the result depends on a race, nothing is predicted.
//!
//! Each prediction has a *window*: the earliest and the latest time at which it should come true, in
//! milliseconds after the action. Fast failover lets the controller fence a killed broker before its session
//! expires, so that window starts at 0, but still ends with the session. It does not change the window for a
//! paused broker.
//!
//! A *straggler* is a follower that delays writes by more than `minikafka.replica.straggler.ms`. If that
//! setting is on, the leader removes such a follower from the ISR early, and keeps it out for a while.
//!
//! `tests/harness/lab_campaign.py` measures how many predictions are met.

use std::collections::BTreeMap;

use minikafka_explain::WriteFailure;
use minikafka_watch::Partition;

use crate::action::{Action, ActionKind};
use crate::link_load::{LinkLoad, least_write_ms};
use crate::observed::Process;
use crate::prediction::{Condition, Prediction, Status};
use crate::view::{Fault, Node, PartitionRow, State, Timers, View, Window};
use crate::write::{Acks, ProducerConfig, Write};

/// The time allowed for committing a change and observing it.
const OBSERVATION_MS: u64 = 1000;
/// The margin for a heartbeat or a fetch that was already late at the time of the action.
const JITTER_MS: u64 = 500;
/// The time allowed for starting a process and recovering small logs.
const STARTUP_MS: u64 = 2000;
/// The time allowed for a fetcher's backoff and for copying a small backlog.
const CATCH_UP_MS: u64 = 3000;
/// The longest time for which a leader keeps a straggler out of the ISR.
const LONGEST_HOLD_MS: u64 = 30_000;
/// The assumed time between two writes while the built-in producer does not run.
const DEFAULT_WRITE_INTERVAL_MS: u64 = 1000;

/// Predicts what valid `actions`, performed at the same moment on different nodes, do to the nodes and to the
/// partition `key`, which `producer` writes to.
pub fn predict(
    view: &View,
    actions: &[Action],
    key: &str,
    producer: Option<&ProducerConfig>,
) -> Vec<Prediction> {
    let mut model = Model {
        view,
        actions,
        producer,
        timers: view.cluster.timers,
        after: view.nodes.iter().map(|(id, node)| (*id, actions.iter().fold(node.clone(), apply))).collect(),
        fenced_during: BTreeMap::new(),
        unfenced_by: BTreeMap::new(),
        effects: Vec::new(),
    };

    let controller_active_by = model.predict_quorum();
    // If a broker is cut off from one controller, its fate depends on who wins the next controller election.
    let is_race = controller_active_by.is_some() && model.depends_on_next_controller();
    if !is_race {
        for broker in view.brokers() {
            model.predict_fencing(broker, controller_active_by);
        }
        if let Some(row) = view.partitions.get(key) {
            model.predict_partition(row, controller_active_by.is_some());
        }
    }

    let predictions = model.effects.into_iter().map(|(condition, [earliest, latest])| Prediction {
        condition,
        partition: key.to_owned(),
        text: condition.text(key),
        window_ms: [earliest, latest + OBSERVATION_MS],
        status: Status::Pending,
        after_ms: None,
    });
    // Drop each prediction whose window outlasts the fault, because the fault may end before it takes effect.
    predictions.filter(|it| actions.iter().all(|action| it.window_ms[1] <= action.duration_ms())).collect()
}

/// Predicts what healing all nodes does if the preferred leaders are restored once the cluster is healthy.
pub fn predict_recovery(view: &View, key: &str, producer: Option<&ProducerConfig>) -> Vec<Prediction> {
    let mut predictions = predict(view, &[Action::HEAL_ALL], key, producer);
    let Some(row) = view.partitions.get(key) else { return predictions };
    let preferred = row.state.replicas.first().copied();
    if row.state.leader == preferred {
        return predictions;
    }

    predictions.retain(|it| !matches!(it.condition, Condition::Unchanged { .. }));
    // Healing frees no disk space, and the election waits for a healthy cluster.
    if view.nodes.values().any(|node| node.shortage.is_some()) {
        return predictions;
    }

    let healed_ms = predictions.iter().map(|it| it.window_ms[1]).max().unwrap_or(0);
    let condition = Condition::Leader { leader: preferred };
    predictions.push(Prediction {
        condition,
        partition: key.to_owned(),
        text: condition.text(key),
        window_ms: [0, healed_ms + CATCH_UP_MS + OBSERVATION_MS],
        status: Status::Pending,
        after_ms: None,
    });
    predictions
}

/// Returns the node as it is right after the action. `Starting` stands for a new process.
fn apply(mut node: Node, action: &Action) -> Node {
    if action.affects(node.id) {
        node.state = match (action.action, node.state) {
            (ActionKind::Kill, _) => State::Exited,
            (ActionKind::Stop, _) => State::Stopping,
            (ActionKind::Pause, _) => State::Paused,
            (ActionKind::Start | ActionKind::Restart, _)
            | (ActionKind::Heal, State::Exited | State::Stopping) => State::Starting,
            (ActionKind::Resume, _) | (ActionKind::Heal, State::Paused) => State::Running,
            (_, state) => state,
        };
        match action.action {
            ActionKind::Heal => node.faults.clear(),
            ActionKind::Start | ActionKind::Restart => node.faults.retain(Fault::outlasts_restart),
            _ => {}
        }
        node.faults.retain(|fault| !action.replaces(fault));
        node.faults.extend(action.faults());
    }
    node
}

/// Whether the node responds and is not shutting down.
fn is_up(node: &Node) -> bool {
    node.state.responds() && node.state != State::Stopping
}

/// Whether `node` can fetch from `leader`.
fn can_fetch_from(node: &Node, leader: &Node) -> bool {
    is_up(node) && node.fault("fetching").is_none() && !node.is_cut_from(leader)
}

fn disk_delay(node: &Node) -> u64 {
    node.fault("disk").map_or(0, |fault| fault.delay_ms)
}

/// The working state of one `predict` call. All times are milliseconds after the action.
struct Model<'a> {
    view: &'a View,
    actions: &'a [Action],
    producer: Option<&'a ProducerConfig>,
    timers: Timers,
    /// The nodes as they are right after the action.
    after: BTreeMap<i32, Node>,
    /// The brokers that will be fenced, each with the window in which that happens.
    fenced_during: BTreeMap<i32, Window>,
    /// The brokers that will be unfenced, each with the latest time for that. A broker that restarts is in
    /// both maps.
    unfenced_by: BTreeMap<i32, u64>,
    /// What is predicted so far, each with its earliest and latest time after the action.
    effects: Vec<(Condition, Window)>,
}

impl Model<'_> {
    /// The time by which everything predicted so far has happened.
    fn settled_at(&self) -> u64 {
        self.effects.iter().map(|(_, window)| window[1]).max().unwrap_or(0)
    }

    /// Whether a broker's heartbeats reach the active controller.
    fn sends_heartbeats(&self, node: &Node) -> bool {
        let active = self.view.cluster.quorum.active;
        let mut faults = node.faults.iter().filter(|fault| fault.kind == "heartbeats");
        is_up(node) && !faults.any(|fault| fault.controller().is_none_or(|id| Some(id) == active))
    }

    /// Whether some broker is cut off from a single controller while the active controller may change. That
    /// broker is fenced only if this controller is the next active one, which cannot be predicted.
    ///
    /// The active controller changes if it goes down, and also if most brokers cannot reach it.
    fn depends_on_next_controller(&self) -> bool {
        let stays_active = self.view.cluster.quorum.active.is_some_and(|id| {
            let brokers = || self.view.brokers().map(|it| &self.after[&it.id]).filter(|it| is_up(it));
            let cut_off = brokers().filter(|it| it.faults.iter().any(|fault| fault.controller() == Some(id)));
            let served = brokers().filter(|it| self.sends_heartbeats(it));
            is_up(&self.after[&id]) && !self.terminates(id) && cut_off.count() <= served.count()
        });
        let mut faults = self.after.values().filter(|node| is_up(node)).flat_map(|node| &node.faults);
        !stays_active && faults.any(|fault| fault.controller().is_some())
    }

    /// Whether the action sends SIGTERM to this node.
    fn terminates(&self, id: i32) -> bool {
        self.actions
            .iter()
            .any(|it| it.affects(id) && matches!(it.action, ActionKind::Stop | ActionKind::Restart))
    }

    /// The time allowed for a controlled shutdown. It waits for heartbeats from all brokers, which confirm
    /// the new leaders.
    fn shutdown_ms(&self) -> u64 {
        3 * self.timers.heartbeat_ms
    }

    /// Predicts what happens to the quorum. Returns the time by which a controller is active, if one will be.
    fn predict_quorum(&mut self) -> Option<u64> {
        let quorum = self.view.cluster.quorum;
        let responding = self.view.voters().filter(|id| is_up(&self.after[id])).count();
        let restarts = self.view.voters().any(|id| self.after[&id].state == State::Starting);
        let stops = self.view.voters().any(|id| self.terminates(id));
        let startup_ms = if restarts { STARTUP_MS } else { 0 };
        let shutdown_ms = if stops { self.shutdown_ms() } else { 0 };
        let delay = startup_ms + shutdown_ms;
        let latest = delay + self.timers.election_ms;

        if responding < quorum.needed {
            self.effects.extend(quorum.active.map(|_| (Condition::NoQuorum, [0, latest])));
            return None;
        }
        if quorum.active.is_some_and(|id| is_up(&self.after[&id]) && !self.terminates(id)) {
            if responding != quorum.responding {
                self.effects.push((Condition::Quorum { responding }, [0, delay]));
            }
            return Some(0);
        }
        let term = if quorum.active.is_some() { quorum.term + 1 } else { quorum.term };
        self.effects.push((Condition::Controller { term }, [0, latest]));
        Some(latest)
    }

    /// Predicts when a broker is fenced or unfenced. `before` is the broker before the action, and
    /// `controller_active_by` is the result of [`Self::predict_quorum`].
    fn predict_fencing(&mut self, before: &Node, controller_active_by: Option<u64>) {
        let broker = before.id;
        let after = &self.after[&before.id];
        let Timers { session_ms, heartbeat_ms, .. } = self.timers;
        let connected = self.sends_heartbeats(before) && self.view.cluster.quorum.active.is_some();
        let fencing = if before.fenced || (self.sends_heartbeats(after) && after.state != State::Starting) {
            None
        } else if connected && self.terminates(broker) {
            Some([0, self.shutdown_ms()])
        } else {
            // Fast failover fences a crashed broker early, but only if the controller has reached that broker
            // before. So it moves the start of the window to 0, and the end remains the session timeout.
            let detected = self.view.cluster.fast_failover && after.state == State::Exited;
            // The session began at the last heartbeat, up to one interval ago. Its end is counted from the
            // time when a controller is active, because a newly elected one starts every session again.
            let earliest =
                if connected && !detected { session_ms.saturating_sub(heartbeat_ms + JITTER_MS) } else { 0 };
            controller_active_by.map(|at| [earliest, at + session_ms + self.timers.sweep_ms()])
        };
        self.fenced_during.extend(fencing.map(|window| (broker, window)));

        if !self.sends_heartbeats(after) {
            self.effects.extend(fencing.map(|window| (Condition::Fenced { broker }, window)));
        } else if let Some(at) = controller_active_by
            && (before.fenced || fencing.is_some())
        {
            let latest = fencing.map_or(at, |window| window[1].max(at)) + STARTUP_MS + 2 * heartbeat_ms;
            let old_pid = if self.terminates(broker) { before.pid } else { None };
            self.unfenced_by.insert(broker, latest);
            self.effects.push((Condition::Unfenced { broker, old_pid }, [0, latest]));
        }
    }

    /// Predicts the partition's leader, its ISR and the outcome of writes. Returns `None` if it stops early
    /// because the rest cannot be predicted.
    fn predict_partition(&mut self, row: &PartitionRow, has_quorum: bool) -> Option<()> {
        let before = &row.state;
        if !before.replicas.iter().all(|id| self.after.contains_key(id)) {
            return None;
        }

        let mut next = before.clone();
        next.isr.retain(|id| !self.fenced_during.contains_key(id));
        for &broker in before.isr.iter().filter(|id| !self.unfenced_by.contains_key(id)) {
            if let Some(&[earliest, latest]) = self.fenced_during.get(&broker) {
                let window = [earliest.min(self.earliest_removal(before)), latest];
                self.effects.push((Condition::LeavesIsr { broker }, window));
            }
        }
        self.predict_leader(&mut next)?;

        // What a full disk does to the ISR and to writes depends on when retention frees space.
        if !before.replicas.iter().all(|id| self.can_append(*id)) {
            return None;
        }

        let is_isr_certain = !has_quorum || self.predict_isr(row, &mut next);
        if self.actions.iter().all(|it| it.action == ActionKind::SlowLink) {
            self.predict_slow_link_writes(before);
        } else {
            self.actions.iter().find_map(|action| self.predict_first_writes(before, action));
        }
        if is_isr_certain {
            self.predict_final_writes(&next);
        }
        if is_isr_certain
            && next == *before
            && !before.replicas.iter().any(|id| self.unfenced_by.contains_key(id))
        {
            let window = [0, self.timers.session_ms + self.timers.sweep_ms()];
            self.effects.push((Condition::Unchanged { partition_epoch: before.partition_epoch }, window));
        }
        Some(())
    }

    fn can_append(&self, broker: i32) -> bool {
        self.view.nodes[&broker].shortage.is_none()
    }

    /// The earliest time at which the leader can remove a follower from the ISR, if it stops fetching now.
    fn earliest_removal(&self, partition: &Partition) -> u64 {
        if partition.removes_stragglers { 0 } else { self.timers.lag_ms.saturating_sub(2 * JITTER_MS) }
    }

    /// Sets `next.leader` to the leader that the controller will choose. Returns `None` if the choice depends
    /// on which of the returning brokers is unfenced first.
    fn predict_leader(&mut self, next: &mut Partition) -> Option<()> {
        if next.leader.is_some_and(|id| next.isr.contains(&id)) {
            return Some(());
        }
        let stays = |id| !self.view.nodes[&id].fenced && !self.fenced_during.contains_key(&id);
        let leader =
            next.settle(/* has_quorum */ true, stays, |id| !self.can_append(id)).leader.map(|id| id.0);
        if leader.is_none() && next.replicas.iter().any(|id| self.unfenced_by.contains_key(id)) {
            // A crash removes a broker from the ELR, because it may have lost records.
            let is_clean =
                |id| self.view.nodes[id].exit.as_ref().is_none_or(|how| how == Process::CLEAN_EXIT);
            if next.unclean
                || next.elr.iter().any(|id| self.unfenced_by.contains_key(id) && is_clean(id))
                || next.replicas.iter().all(|id| self.sends_heartbeats(&self.after[id]))
            {
                self.effects.push((Condition::AnyLeader, [0, self.settled_at()]));
            }
            return None;
        }

        if let Some(window) = next.leader.and_then(|old| self.fenced_during.get(&old)) {
            let latest = self.fenced_during.values().map(|window| window[1]).max()?;
            self.effects.push((Condition::Leader { leader }, [window[0], latest]));
        }
        next.leader = leader;
        if next.isr.is_empty() {
            next.isr.extend(leader);
        }
        Some(())
    }

    /// Adds the followers that will catch up to `next.isr`, and removes those that will lag. Returns `false`
    /// if it is uncertain for some follower whether it ends up in the ISR.
    fn predict_isr(&mut self, row: &PartitionRow, next: &mut Partition) -> bool {
        let Some(leader) = next.leader else { return true };
        let start = self.settled_at();
        let lag_ms = self.timers.lag_ms;
        let interval = self.producer.map_or(DEFAULT_WRITE_INTERVAL_MS, ProducerConfig::interval_ms);
        // A leader that cannot append as fast as writes arrive stops serving its followers.
        if 2 * disk_delay(&self.after[&leader]) > interval {
            return false;
        }

        // A follower falls behind only if the log grows or the leader changes.
        let is_accepted =
            |producer: &ProducerConfig| producer.acks == Acks::Leader || row.state.has_min_isr();
        let falls_behind = next.leader != row.state.leader || self.producer.map_or(row.growing, is_accepted);

        let mut is_isr_certain = true;
        for &broker in row.state.replicas.iter().filter(|id| **id != leader) {
            let node = &self.after[&broker];
            let in_isr = next.isr.contains(&broker);
            let delay = self.fetch_delay(broker, leader);
            let load = self.load(broker, leader);
            let may_straggle = row.state.removes_stragglers && self.is_slowed(broker, leader);
            // The delay is large enough that a member may drop out of the ISR, or a non-member never join.
            let is_close_to_limit = 3 * delay > lag_ms || (!in_isr && delay > interval / 2);
            let is_stalled = !can_fetch_from(node, &self.after[&leader]) || disk_delay(node) > 2 * lag_ms;

            if is_stalled {
                if in_isr && (falls_behind || row.waiting_for.contains(&broker)) {
                    self.predict_isr_removal(&row.state, next, broker, start + lag_ms + interval);
                }
            } else if let LinkLoad::Overloaded { lag_per_s_ms } = load {
                // Only the removal of an ISR member is predicted. An overloaded follower outside the ISR may
                // still join once, if it has no backlog yet.
                if in_isr && falls_behind && self.commits_without(next, broker, leader) {
                    let too_late_at = start + lag_ms * 1000 / lag_per_s_ms + delay + interval;
                    self.predict_isr_removal(&row.state, next, broker, too_late_at);
                } else {
                    is_isr_certain = false;
                }
            } else if load == LinkLoad::Unknown || may_straggle || is_close_to_limit {
                is_isr_certain = false;
            } else if !in_isr && self.sends_heartbeats(node) {
                let joins = Condition::JoinsIsr { broker, since: next.partition_epoch };
                let hold_ms = if row.state.removes_stragglers { LONGEST_HOLD_MS } else { 0 };
                self.effects.push((joins, [0, start + hold_ms + self.longest_round_trip_ms() + CATCH_UP_MS]));
                next.isr.push(broker);
            }
        }
        is_isr_certain
    }

    /// Predicts that `broker` leaves the ISR, given that it exceeds the lag limit by `too_late_at`. The
    /// leader looks for lagging followers every half lag limit, so the removal can come that much later.
    fn predict_isr_removal(
        &mut self,
        before: &Partition,
        next: &mut Partition,
        broker: i32,
        too_late_at: u64,
    ) {
        let same_leader = before.leader == next.leader;
        let kept_up = same_leader
            && before.leader.is_some_and(|leader| {
                let (follower, leader) = (&self.view.nodes[&broker], &self.view.nodes[&leader]);
                can_fetch_from(follower, leader) && !follower.link_to(leader).is_slow()
            });
        let earliest = if kept_up { self.earliest_removal(before) } else { 0 };
        self.effects
            .push((Condition::LeavesIsr { broker }, [earliest, too_late_at + self.timers.lag_ms / 2]));
        next.isr.retain(|id| *id != broker);
    }

    /// Whether the rest of the ISR keeps committing at full speed once the follower `slow` has been removed.
    /// If not, the high watermark stalls, `slow` reaches it and rejoins, and the ISR depends on timing.
    fn commits_without(&self, partition: &Partition, slow: i32, leader: i32) -> bool {
        let others = || partition.isr.iter().filter(|id| **id != slow);
        let keeps_up =
            |id: i32| can_fetch_from(&self.after[&id], &self.after[&leader]) && !self.is_slowed(id, leader);
        others().count() >= partition.min_isr && others().all(|id| *id == leader || keeps_up(*id))
    }

    /// The longest round trip of any link before the action. A message that is already on its way takes that
    /// long, even if the action heals the link.
    fn longest_round_trip_ms(&self) -> u64 {
        let links = self.view.brokers().flat_map(|one| self.view.brokers().map(move |other| (one, other)));
        let links = links.filter(|(one, other)| one.id < other.id).map(|(one, other)| one.link_to(other));
        links.map(|link| link.round_trip_ms).max().unwrap_or(0)
    }

    fn is_slowed(&self, follower: i32, leader: i32) -> bool {
        let node = &self.after[&follower];
        disk_delay(node) > 0 || node.link_to(&self.after[&leader]).is_slow()
    }

    /// The delay that injected disk and link faults add to each of the follower's fetches that returns
    /// records.
    fn fetch_delay(&self, follower: i32, leader: i32) -> u64 {
        let node = &self.after[&follower];
        disk_delay(node) + node.link_to(&self.after[&leader]).round_trip_ms
    }

    fn load(&self, follower: i32, leader: i32) -> LinkLoad {
        LinkLoad::of(&self.after[&follower], &self.after[&leader], self.producer)
    }

    /// Predicts how long a write takes once a link is slow.
    fn predict_slow_link_writes(&mut self, before: &Partition) -> Option<()> {
        let producer = self.producer.filter(|it| it.acks == Acks::All)?;
        let leader = &self.after[&before.leader?];
        if !before.has_min_isr() || before.removes_stragglers || !is_up(leader) {
            return None;
        }

        let followers = before.isr.iter().filter(|id| **id != leader.id);
        let links = followers.map(|id| self.after[id].link_to(leader));
        let at_least_ms = links.map(least_write_ms).max()?.min(producer.timeout_ms / 2);
        if at_least_ms > 0 {
            let latest = producer.timeout_ms + 2 * producer.interval_ms();
            self.effects.insert(0, (Condition::SlowWrite { at_least_ms }, [0, latest]));
        }
        Some(())
    }

    /// Predicts what happens to writes before the cluster reacts.
    fn predict_first_writes(&mut self, before: &Partition, action: &Action) -> Option<()> {
        let producer = self.producer?;
        let leader = before.leader?;
        let id = action.node?;
        // From here on, `id` is the broker that the action holds up. For a fault on the link between the
        // leader and a peer, that is the peer.
        let id = if id == leader { action.peer.unwrap_or(id) } else { id };
        let awaited = match producer.acks {
            Acks::All => before.isr.contains(&id) && before.has_min_isr(),
            Acks::Leader => id == leader,
        };
        let may_be_left_out = before.removes_stragglers && id != leader;
        if !awaited || may_be_left_out || !is_up(&self.after[&leader]) {
            return None;
        }
        let latest = producer.timeout_ms + 2 * producer.interval_ms();

        let removal = self.effects.iter().find(|(it, _)| *it == Condition::LeavesIsr { broker: id });
        // A write times out only if the stalled follower stays in the ISR for the write's entire timeout.
        let stays_in_isr = removal.is_some_and(|(_, [earliest, _])| *earliest > latest);
        let is_stalled = id != leader && !can_fetch_from(&self.after[&id], &self.after[&leader]);
        let condition = if action.action == ActionKind::SlowDisk {
            Condition::SlowWrite { at_least_ms: disk_delay(&self.after[&id]).min(producer.timeout_ms / 2) }
        } else if is_stalled && stays_in_isr {
            Condition::Write { outcome: Write::TIMED_OUT }
        } else {
            return None;
        };
        self.effects.insert(0, (condition, [0, latest]));
        Some(())
    }

    /// Predicts the outcome of writes once the partition has reached the state `next`.
    fn predict_final_writes(&mut self, next: &Partition) {
        let Some(producer) = self.producer else { return };
        let members = || next.isr.iter().map(|id| &self.after[id]);
        // Without a quorum, a new process cannot register and serves nothing.
        let serves =
            |it: &Node| is_up(it) && (it.state != State::Starting || self.unfenced_by.contains_key(&it.id));
        let leader = next.leader.filter(|id| serves(&self.after[id]));
        let blocks_writes = |it: &Node, leader: i32| {
            it.id != leader && !(serves(it) && can_fetch_from(it, &self.after[&leader]))
        };
        let is_near_timeout = |delay_ms: u64| 3 * delay_ms > producer.timeout_ms;
        let may_time_out = |follower, leader| {
            is_near_timeout(self.fetch_delay(follower, leader))
                || self.load(follower, leader) != LinkLoad::Light
        };

        // Without a quorum, a broker in a controlled shutdown stays in the ISR and keeps serving until it
        // gives up, so the outcome depends on timing.
        if members().any(|it| it.state == State::Stopping) {
            return;
        }
        // The leader and the ISR are decided, so they stay as they would without a quorum.
        let takes_part = |id| leader.is_some_and(|leader| !blocks_writes(&self.after[&id], leader));
        let outcome = match next.settle(/* has_quorum */ false, takes_part, |_| false).failure {
            Some(WriteFailure::NoLeader) => Write::NO_RESPONSE,
            Some(WriteFailure::KafkaStorageError) => return,
            _ if producer.acks == Acks::Leader => Write::OK,
            Some(WriteFailure::NotEnoughReplicas) => Write::NOT_ENOUGH_REPLICAS,
            Some(WriteFailure::RequestTimedOut) => Write::TIMED_OUT,
            // With a delay close to the timeout, a write may succeed or time out, so nothing is predicted.
            _ if members().any(|it| is_near_timeout(disk_delay(it))) => return,
            _ if leader.is_some_and(|id| members().any(|it| it.id != id && may_time_out(it.id, id))) => {
                return;
            }
            _ => Write::OK,
        };

        // The write may queue behind one that times out.
        let latest = self.settled_at()
            + self.longest_round_trip_ms()
            + producer.timeout_ms
            + 2 * producer.interval_ms();
        self.effects.push((Condition::Write { outcome }, [0, latest]));
    }
}
