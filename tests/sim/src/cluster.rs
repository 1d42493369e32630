//! The event loop. It runs one step of one node at a time, in order of simulated time, and checks the result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::hash::{DefaultHasher, Hash};
use std::rc::Rc;

use minikafka_control::Command;
use minikafka_history::RecordId;
use minikafka_metadata::{Image, TRANSACTION_TOPIC};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, ControllerId, Mono, TopicPartition};
use minikafka_quorum::QuorumError;
use minikafka_raft::RaftLog;
use minikafka_raft::VoterChange;
use minikafka_replication::ReplicaStatus;
use minikafka_storage::{DirectoryError, SimDisk, SimFault};

use crate::admin::{ARCHIVE, ARCHIVE_AGE_MS, PAYMENTS};
use crate::broker::Broker;
use crate::checker::Checker;
use crate::client::{
    Client, CommittedConsumer, Consumer, GroupClient, Producer, ShareClient, TransactionalProducer,
};
use crate::context::{Checked, ClientEvent, Context, Input, Observation, Output, Timer};
use crate::controller::{Controller, NO_SNAPSHOTS};
use crate::coverage::Event;
use crate::lost_metadata::LostMetadata;
use crate::message::{Message, Node, WriteResult};
use crate::net::{Delivery, Network};
use crate::replaced::ReplacedBroker;

/// More steps than this in one simulated second are a busy loop.
const MAX_STEPS_PER_SECOND: u64 = 100_000;
pub(crate) const FIRST_CONTROLLER: i32 = 101;
/// Sends administrative commands and ignores the responses.
const ADMIN: Node = Node::Client(u16::MAX);
/// The client whose writes test the predictions of `explain`.
pub(crate) const PROBER: u16 = 1000;

pub(crate) enum Process {
    Broker(Box<Broker>),
    Controller(Box<Controller>),
}

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) disk: SimDisk,
    pub(crate) process: Option<Process>,
    /// Inputs that arrived while the process was paused; `None` unless it is.
    pub(crate) paused: Option<Vec<Input>>,
    pub(crate) disk_exhausted: bool,
    /// The process dies in the first step that reaches this many disk operations.
    pub(crate) crash_at_op: Option<u64>,
    /// What the operator restores if a sole voter refuses to start.
    pub(crate) backup: Option<SimDisk>,
    /// The real disk of a controller that runs on an empty one. The checker ignores the cluster that it founds.
    pub(crate) unmounted: Option<SimDisk>,
    pub(crate) incarnation: u64,
}

impl Machine {
    /// Leaves `free` bytes on the disk. Deleting files frees more.
    pub(crate) fn fill_disk(&mut self, free: u64) {
        self.disk.set_capacity(Some(self.disk.used() + free));
        self.disk_exhausted = true;
    }

    pub(crate) fn free_disk(&mut self) {
        self.disk.set_capacity(None);
        self.disk_exhausted = false;
    }
}

/// An input for one incarnation of a node.
struct Scheduled {
    to: Node,
    incarnation: u64,
    input: Input,
}

pub(crate) struct Cluster {
    pub(crate) cx: Rc<Context>,
    pub(crate) broker_ids: Vec<BrokerId>,
    pub(crate) controller_ids: Vec<ControllerId>,
    /// The first voters. Any other controllers start as observers.
    founders: Vec<ControllerId>,
    pub(crate) machines: BTreeMap<Node, Machine>,
    pub(crate) replaced: Option<ReplacedBroker>,
    /// Set from a restore of the controllers until the cluster has recovered.
    pub(crate) lost_metadata: Option<LostMetadata>,
    pub(crate) clients: Vec<(TopicPartition, Client)>,
    /// The responses that [`PROBER`] has received.
    pub(crate) probe_results: Vec<(RecordId, WriteResult)>,
    pub(crate) network: Network,
    pub(crate) checker: Checker,
    /// The time, a tie breaker, and an index into `slots`.
    queue: BinaryHeap<Reverse<(Mono, u64, usize)>>,
    slots: Vec<Option<Scheduled>>,
    free_slots: Vec<usize>,
    pub(crate) hasher: DefaultHasher,
    pub(crate) steps: u64,
}

impl Cluster {
    pub(crate) fn new(cx: &Rc<Context>, brokers: i32, controllers: i32) -> Cluster {
        let broker_ids: Vec<_> = (1..=brokers).map(BrokerId).collect();
        let first = |count| Vec::from_iter((FIRST_CONTROLLER..FIRST_CONTROLLER + count).map(ControllerId));
        let controller_ids = first(controllers + if cx.workload.changes_voters { 2 } else { 0 });
        let nodes = broker_ids
            .iter()
            .copied()
            .map(Node::Broker)
            .chain(controller_ids.iter().copied().map(Node::Controller));
        let mut network = Network::default();
        for (broker, voter) in broker_ids.iter().zip(&controller_ids).filter(|_| cx.workload.is_combined) {
            network.combine(Node::Broker(*broker), Node::Controller(*voter));
        }
        Cluster {
            cx: Rc::clone(cx),
            machines: nodes.map(|node| (node, Machine::default())).collect(),
            broker_ids,
            controller_ids,
            founders: first(controllers),
            replaced: None,
            lost_metadata: None,
            clients: Vec::new(),
            probe_results: Vec::new(),
            network,
            checker: Checker::new(cx),
            queue: BinaryHeap::new(),
            slots: Vec::new(),
            free_slots: Vec::new(),
            hasher: DefaultHasher::new(),
            steps: 0,
        }
    }

    /// The newest committed metadata.
    pub(crate) fn image(&self) -> &Image {
        &self.checker.quorum.image
    }

    pub(crate) fn machine(&mut self, node: Node) -> &mut Machine {
        self.machines.get_mut(&node).expect("a broker or a controller")
    }

    pub(crate) fn is_running(&self, node: Node) -> bool {
        self.machines[&node].process.is_some()
    }

    pub(crate) fn broker(&self, id: BrokerId) -> Option<&Broker> {
        match &self.machines[&Node::Broker(id)].process {
            Some(Process::Broker(broker)) => Some(broker),
            _ => None,
        }
    }

    pub(crate) fn broker_mut(&mut self, id: BrokerId) -> Option<&mut Broker> {
        match &mut self.machine(Node::Broker(id)).process {
            Some(Process::Broker(broker)) => Some(broker),
            _ => None,
        }
    }

    /// The state of a partition on the broker that the committed metadata names as its leader.
    pub(crate) fn leader_status(&self, at: TopicPartition) -> Option<ReplicaStatus> {
        let hosted = self.broker(self.image().partition(at)?.leader?)?.rt.get(at)?;
        Some(hosted.replica.borrow().status())
    }

    /// Whether the running replicas of a partition have applied its last committed change.
    pub(crate) fn replicas_know(&self, at: TopicPartition) -> bool {
        let committed = self.image().partition(at);
        let replicas = committed.iter().flat_map(|it| &it.replicas);
        replicas.filter_map(|id| self.broker(*id)).all(|it| it.image.partition(at) == committed)
    }

    pub(crate) fn controller(&self, id: ControllerId) -> Option<&Controller> {
        match &self.machines[&Node::Controller(id)].process {
            Some(Process::Controller(controller)) => Some(controller),
            _ => None,
        }
    }

    pub(crate) fn active_controller(&self) -> Option<Node> {
        let active = self
            .controller_ids
            .iter()
            .filter(|id| self.controller(**id).is_some_and(|it| it.engine.is_active()));
        active
            .map(|id| Node::Controller(*id))
            .find(|node| self.machines[node].paused.is_none() && self.machines[node].unmounted.is_none())
    }

    pub(crate) fn count_survivors(&mut self) {
        self.checker.count_survivors(self.machines.values().map(|it| &it.disk));
    }

    pub(crate) fn check_survivors(&self) -> Checked {
        self.checker.check_survivors(self.machines.values().map(|it| &it.disk))
    }

    /// Returns whether there was an active controller to take the command.
    pub(crate) fn submit(&mut self, command: Command) -> Checked<bool> {
        let Some(controller) = self.active_controller() else { return Ok(false) };
        self.step(
            controller,
            Input::Message(ADMIN, Message::Request { call: 0, founding: None, command: Box::new(command) }),
        )?;
        Ok(true)
    }

    /// Sends the request to every controller that takes itself for the leader.
    pub(crate) fn change_voters(&mut self, change: &VoterChange) -> Checked {
        for id in self.controller_ids.clone() {
            let node = Node::Controller(id);
            if self.controller(id).is_some_and(|it| it.engine.raft().leads())
                && self.machines[&node].paused.is_none()
            {
                self.step(node, Input::Message(ADMIN, Message::ChangeVoters(change.clone())))?;
            }
        }
        Ok(())
    }

    /// The role that stands for a node's process: on a combined node, the broker.
    pub(crate) fn main_role(&self, node: Node) -> Node {
        self.network.other_role(node).filter(|it| matches!(it, Node::Broker(_))).unwrap_or(node)
    }

    /// The roles in a node's process, in the order in which they start.
    pub(crate) fn roles(&self, node: Node) -> Vec<Node> {
        let main = self.main_role(node);
        self.network.other_role(main).into_iter().chain([main]).collect()
    }

    /// Starts a process. Returns `false` if it has to be tried again later.
    pub(crate) fn start(&mut self, node: Node) -> Checked<bool> {
        if self.is_running(node) {
            return Ok(false);
        }
        for role in self.roles(node) {
            if !self.start_role(role)? {
                self.kill(node);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// `controller.quorum.voters`. The operator removes it only where an empty disk would start a new cluster.
    fn configured_voters(&self, node: Node) -> Vec<ControllerId> {
        let is_founder = self.founders.iter().any(|id| Node::Controller(*id) == node);
        let is_removed = self.founders.len() == 1 && self.checker.quorum.voter_set.is_dynamic();
        if is_founder && !is_removed { self.founders.clone() } else { Vec::new() }
    }

    fn start_role(&mut self, node: Node) -> Checked<bool> {
        let (cx, controllers) = (Rc::clone(&self.cx), self.controller_ids.clone());
        let voters = self.configured_voters(node);
        let has_lost_metadata = self.lost_metadata.is_some();
        let machine = self.machine(node);
        cx.log(format_args!("--- {node:?} starts"));
        machine.process = Some(match node {
            Node::Broker(id) => match Broker::start(&cx, id, controllers, &machine.disk) {
                Ok(broker) => Process::Broker(Box::new(broker)),
                Err(DirectoryError::Log(error)) if error.is_resource_exhaustion() => return Ok(false),
                Err(error) => return Err(format!("broker {id} cannot start: {error}")),
            },
            Node::Controller(id) => {
                // A snapshot can hide the loss from a broker. Real ones are too rare to fall within a
                // recovery.
                let snapshot_bytes =
                    if has_lost_metadata { NO_SNAPSHOTS } else { cx.pick(&[500, 2000, NO_SNAPSHOTS]) };
                let voters = voters.into_iter().collect();
                match Controller::start(&cx, id, voters, &controllers, &machine.disk, snapshot_bytes) {
                    Ok(controller) => {
                        if controller.engine.log().snapshot().is_some() {
                            cx.count(Event::ControllerOpenedSnapshot);
                        }
                        Process::Controller(Box::new(controller))
                    }
                    Err(error) if error.is_resource_exhaustion() => return Ok(false),
                    Err(error) => {
                        let backup = machine
                            .backup
                            .take()
                            .filter(|_| matches!(error, QuorumError::SoleVoterDamaged { .. }));
                        machine.disk =
                            backup.ok_or_else(|| format!("controller {id} cannot start: {error}"))?;
                        cx.count(Event::SoleVoterRefusedToStart);
                        return Ok(false);
                    }
                }
            }
            Node::Client(_) => unreachable!("clients have no machine"),
        });
        machine.backup = None;
        machine.incarnation += 1;
        self.notify_controllers(node, &Message::PeerOpened);
        self.step(node, Input::Timer(Timer::Tick))?;
        Ok(true)
    }

    /// Ends a process at once. What it has written stays in the page cache.
    pub(crate) fn kill(&mut self, node: Node) {
        self.roles(node).into_iter().for_each(|role| self.kill_role(role));
    }

    /// Sends SIGTERM. The controller of a combined node stops after its broker.
    pub(crate) fn terminate(&mut self, node: Node) -> Checked {
        self.step(self.main_role(node), Input::Terminate)
    }

    fn kill_role(&mut self, node: Node) {
        let machine = self.machine(node);
        // First, so that destructors cannot write.
        machine.disk.fail_op(1, SimFault::Crash);
        let was_running = machine.process.take().is_some();
        machine.disk.process_crash();
        (machine.paused, machine.crash_at_op) = (None, None);
        if was_running {
            self.cx.log(format_args!("--- {node:?} is down"));
            self.notify_controllers(node, &Message::PeerClosed);
        }
    }

    pub(crate) fn pause(&mut self, node: Node) {
        self.cx.log(format_args!("--- {node:?} is paused"));
        for role in self.roles(node) {
            self.machine(role).paused.get_or_insert_default();
        }
    }

    /// Until [`Cluster::resume`], a controller's engine waits, or a broker reports an append that waits.
    pub(crate) fn hang_disk(&mut self, node: Node) {
        let cx = Rc::clone(&self.cx);
        cx.log(format_args!("--- the disk of {node:?} hangs"));
        let machine = self.machine(node);
        match &mut machine.process {
            Some(Process::Controller(controller)) => {
                controller.hung_at = Some(controller.engine.pulse(cx.now()));
                machine.paused.get_or_insert_default();
            }
            Some(Process::Broker(broker)) => {
                let hosted = cx.shuffled(broker.rt.replicas.borrow().keys().copied());
                broker.disk.append = hosted.first().map(|at| (*at, cx.now()));
            }
            None => {}
        }
    }

    pub(crate) fn resume(&mut self, node: Node) -> Checked {
        if let Some(Process::Broker(broker)) = &mut self.machine(node).process {
            broker.disk.append = None;
        }
        for role in self.roles(node) {
            self.machine(role)
                .paused
                .take()
                .into_iter()
                .flatten()
                .try_for_each(|input| self.step(role, input))?;
        }
        Ok(())
    }

    fn notify_controllers(&mut self, from: Node, message: &Message) {
        for peer in self.controller_ids.clone().into_iter().map(Node::Controller) {
            if matches!(from, Node::Controller(_)) && peer != from {
                self.send(from, peer, message.clone());
            }
        }
    }

    fn schedule(&mut self, at: Mono, to: Node, input: Input) {
        let incarnation = self.machines.get(&to).map_or(0, |it| it.incarnation);
        self.schedule_for(at, to, incarnation, input);
    }

    pub(crate) fn schedule_for(&mut self, at: Mono, to: Node, incarnation: u64, input: Input) {
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(Scheduled { to, incarnation, input });
        self.queue.push(Reverse((at, self.cx.next_id(), slot)));
    }

    pub(crate) fn send(&mut self, from: Node, to: Node, message: Message) {
        match self.network.route(&self.cx, from, to, &message) {
            Delivery::Lost => {}
            Delivery::At(at) => self.schedule(at, to, Input::Message(from, message)),
            Delivery::Twice(first, second) => {
                self.schedule(first, to, Input::Message(from, message.clone()));
                self.schedule(second, to, Input::Message(from, message));
            }
            Delivery::StreamFailed(stream) => {
                // Each end notices when its keep-alive fails.
                for (end, peer) in [(from, to), (to, from)] {
                    let at = self.cx.now().after(self.cx.millis(1..1500));
                    self.schedule(at, end, Input::Message(peer, Message::StreamClosed { stream }));
                }
            }
        }
    }

    /// When the next input is due.
    pub(crate) fn next_due(&self) -> Option<Mono> {
        self.queue.peek().map(|Reverse((at, ..))| *at)
    }

    pub(crate) fn run_until(&mut self, end: Mono) -> Checked {
        let limit = self.steps + MAX_STEPS_PER_SECOND * (1 + end.since(self.cx.now()).as_secs());
        while let Some(&Reverse((at, id, slot))) = self.queue.peek()
            && at <= end
        {
            self.queue.pop();
            self.free_slots.push(slot);
            let Scheduled { to, incarnation, input } =
                self.slots[slot].take().expect("a queued slot is filled");
            self.cx.clock.set(at);
            self.steps += 1;
            (at.0, id).hash(&mut self.hasher);
            ensure!(self.steps < limit, "busy loop: the next input of {to:?} is {input:?}");
            if self.replaced.as_ref().is_some_and(|it| it.receives(to, incarnation, &input)) {
                self.step_replaced(input)?;
            } else if self
                .machines
                .get(&to)
                .is_none_or(|it| it.process.is_some() && it.incarnation == incarnation)
            {
                self.step(to, input)?;
            } else if let Input::Message(from, message) = input
                && !matches!(message, Message::StreamClosed { .. })
                && let Some(stream) = message.stream()
            {
                // The kernel resets the connection.
                self.send(to, from, Message::StreamClosed { stream });
            }
        }
        self.cx.clock.set(end);
        Ok(())
    }

    pub(crate) fn step(&mut self, node: Node, input: Input) -> Checked {
        let cx = Rc::clone(&self.cx);
        if !matches!(input, Input::Timer(_)) {
            cx.log(format_args!("{node:?} <- {input:?}"));
        }
        let located = |violation| format!("{node:?}: {violation}");
        let exited = if let Node::Client(id) = node {
            self.step_client(id, input);
            false
        } else {
            self.step_process(node, input).map_err(located)?
        };
        for output in cx.outputs.borrow_mut().drain(..) {
            match output {
                Output::Send(to, message) => self.send(node, to, message),
                Output::Timer(at, timer) => self.schedule(at, node, Input::Timer(timer)),
            }
        }
        cx.observations.borrow_mut().drain(..).try_for_each(|it| self.observe(node, it)).map_err(located)?;
        if exited {
            if matches!(node, Node::Broker(id) if self.broker(id).is_some_and(|it| it.exited))
                && let Some(controller) = self.network.other_role(node)
            {
                self.step(controller, Input::Terminate)?;
            }
            self.kill(node);
        } else if let Node::Controller(id) = node
            && self.machines[&node].unmounted.is_none()
            && let Some(Process::Controller(controller)) = &self.machines[&node].process
        {
            self.checker.quorum.inspect(&cx, id, controller).map_err(located)?;
        }
        Ok(())
    }

    fn step_client(&mut self, id: u16, input: Input) {
        if let (PROBER, Input::Message(_, Message::Produced { id, result, .. })) = (id, &input) {
            return self.probe_results.push((*id, *result));
        }
        let image = &self.checker.quorum.image;
        match self.clients.get_mut(usize::from(id)).filter(|(at, _)| image.topic(at.topic).is_some()) {
            Some((at, Client::Producer(producer))) => producer.step(&self.cx, *at, &self.broker_ids, &input),
            Some((at, Client::Consumer(consumer))) => consumer.step(&self.cx, *at, &self.broker_ids, input),
            Some((at, Client::Group(client))) => client.step(&self.cx, *at, &self.broker_ids, image, input),
            Some((at, Client::Share(client))) => client.step(&self.cx, *at, image, input),
            Some((_, Client::Transactional(producer))) => producer.step(&self.cx, image, &input),
            Some((at, Client::Committed(consumer))) => consumer.step(&self.cx, *at, &self.broker_ids, input),
            Some((_, Client::Stopped)) | None => {}
        }
    }

    /// Returns whether the process has ended.
    fn step_process(&mut self, node: Node, input: Input) -> Checked<bool> {
        let machine = self.machines.get_mut(&node).expect("a broker or a controller");
        let Some(process) = &mut machine.process else { return Ok(false) };
        if let Some(held) = &mut machine.paused {
            held.extend(match process {
                Process::Controller(controller) => controller.serve_without_engine(input),
                Process::Broker(_) => Some(input),
            });
            return Ok(false);
        }
        let fatal_op = machine.crash_at_op.map(|nth| {
            machine.disk.fail_op(nth, SimFault::Crash);
            machine.disk.ops() + nth
        });
        match process {
            Process::Broker(broker) => broker.step(input),
            Process::Controller(controller) => controller.step(input),
        }
        if let Some(fatal_op) = fatal_op {
            if machine.disk.ops() >= fatal_op {
                self.cx.count(Event::CrashDuringIo);
                self.cx.outputs.borrow_mut().clear();
                self.cx.observations.borrow_mut().retain(|it| matches!(it, Observation::Committed(_)));
                return Ok(true);
            }
            machine.disk.clear_faults();
        }
        match process {
            Process::Broker(broker) => {
                // Appends resume only once the reserve is restored.
                broker.disk_exhausted = machine.disk_exhausted || broker.rt.logs.shortage().is_some();
                self.checker.inspect_broker(broker).map(|()| broker.exited)
            }
            Process::Controller(controller) => Ok(controller.exited),
        }
    }

    fn observe(&mut self, node: Node, observation: Observation) -> Checked {
        match observation {
            Observation::Exit(error) => Err(format!("the process exits: {error}")),
            Observation::Replaced => Err("the process exits, although nothing has replaced it".to_owned()),
            Observation::MetadataWentBack(error) => self.loss_found(node, &error),
            Observation::Committed(_) if self.machines[&node].unmounted.is_some() => Ok(()),
            Observation::Committed(entry) => {
                self.checker.committed(entry)?.into_iter().for_each(|at| self.add_clients(at));
                Ok(())
            }
            Observation::Client(at, event) => {
                let Node::Client(id) = node else { unreachable!("{event:?} from {node:?}") };
                if let ClientEvent::OutOfSequence(_, epoch) = event {
                    // A deposed leader lacks what its successor has appended.
                    if self.image().partition(at).map(|it| it.leader_epoch) != epoch {
                        return Ok(());
                    }
                    if let (_, Client::Producer(producer)) = &mut self.clients[usize::from(id)] {
                        producer.reset_sequence();
                    }
                }
                self.checker.client_event(id, at, event)
            }
            Observation::Group { at, group, epoch, seen } => {
                let Node::Client(id) = node else { unreachable!("{seen:?} from {node:?}") };
                self.checker.group_event(id, at, group, epoch, seen)
            }
            Observation::Log(at, _)
            | Observation::Replica(at, _)
            | Observation::Follower(at, _)
            | Observation::BeyondLogEnd(at, _)
            | Observation::NotCoordinator(at) => {
                let Some(Process::Broker(broker)) = &self.machines[&node].process else { return Ok(()) };
                self.checker.broker_event(broker, at, &observation)
            }
        }
    }

    pub(crate) fn add_clients(&mut self, at: TopicPartition) {
        let age_ms = if self.image().topic_id(ARCHIVE) == Some(at.topic) { ARCHIVE_AGE_MS } else { 0 };
        let first = self.clients.len() as u16;
        let mut clients = if self.image().topic_id(OFFSETS_TOPIC) == Some(at.topic) {
            GroupClient::workload().map(Client::Group).collect()
        } else if self.image().topic_id(TRANSACTION_TOPIC) == Some(at.topic) {
            Vec::new()
        } else if self.image().topic_id(PAYMENTS) == Some(at.topic) {
            vec![
                Client::Transactional(TransactionalProducer::new(first, at.partition.0 == 1)),
                Client::Committed(CommittedConsumer::new(first)),
            ]
        } else {
            vec![
                Client::Producer(Producer::new(&self.cx, first, true, age_ms)),
                Client::Producer(Producer::new(&self.cx, first + 1, false, age_ms)),
                Client::Consumer(Consumer::new()),
            ]
        };
        if self.cx.workload.has_share_group && age_ms > 0 && at.partition.0 == 0 {
            clients.extend((0..3).map(|number| Client::Share(ShareClient::new(number))));
        }
        for (id, client) in (first..).zip(clients) {
            self.clients.push((at, client));
            self.schedule(
                self.cx.now().after(self.cx.millis(1..50)),
                Node::Client(id),
                Input::Timer(Timer::Tick),
            );
        }
    }
}
