//! A controller process: connects the production [`Engine`] to the simulated network.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use minikafka_control::{Command, ControlConfig, Response};
use minikafka_model::{BrokerEpoch, BrokerId, ControllerId, ErrorCode, Founding, Mono};
use minikafka_quorum::{
    self as quorum, ControllerEvent, Engine, EngineConfig, Output, Pulse, QuorumError, QuorumEvent, Request,
};
use minikafka_raft::Limits;
use minikafka_storage::{Disk, SimDisk};

use crate::context::{Context, Input, Observation, Timer, Timers};
use crate::coverage::Event;
use crate::feed::Subscription;
use crate::message::{Message, Node};
use crate::setup::{DATA_DIR, NODE_CONFIG, cluster_id, ms};
use crate::timeouts::Timeouts;

/// More metadata than a run writes.
pub(crate) const NO_SNAPSHOTS: u64 = 1 << 20;

/// The caller and its call id.
type ReplyTo = (Node, u64);

pub(crate) struct Controller {
    cx: Rc<Context>,
    id: ControllerId,
    pub(crate) engine: Engine<ReplyTo>,
    pub(crate) exited: bool,
    /// While its disk hangs: the engine's last pulse.
    pub(crate) hung_at: Option<Pulse>,
    /// While the engine waits for a slow sync: the inputs that have arrived.
    held_by_sync: Option<Vec<Input>>,
    /// The arrival of each broker's last heartbeat.
    contacts: BTreeMap<BrokerId, (Mono, BrokerEpoch)>,
    subscriptions: Vec<Subscription>,
    timers: Timers,
}

fn open(cx: &Context, disk: &SimDisk, config: EngineConfig) -> Result<Engine<ReplyTo>, QuorumError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    #[cfg(feature = "seeded-bugs")]
    match cx.bug {
        Some(crate::setup::Bug::Quorum(bug)) => {
            return Engine::open_with_bug(&disk, config, cx.random(), cx.clocks(), bug);
        }
        Some(crate::setup::Bug::Raft(bug)) => {
            let mut engine = Engine::open(&disk, config, cx.random(), cx.clocks())?;
            engine.plant_raft(bug);
            return Ok(engine);
        }
        // Brokers and controllers both enforce this rule.
        Some(crate::setup::Bug::LogManager(minikafka_log_manager::SeededBug::ResignsWithoutSuccessor)) => {
            let faults = minikafka_control::Faults::plant(minikafka_control::SeededBug::UncleanResignation);
            let config = EngineConfig { control: ControlConfig { faults, ..config.control }, ..config };
            return Engine::open(&disk, config, cx.random(), cx.clocks());
        }
        _ => {}
    }
    Engine::open(&disk, config, cx.random(), cx.clocks())
}

impl Controller {
    pub(crate) fn start(
        cx: &Rc<Context>,
        id: ControllerId,
        voters: BTreeSet<ControllerId>,
        controllers: &[ControllerId],
        disk: &SimDisk,
        snapshot_bytes: u64,
    ) -> Result<Controller, QuorumError> {
        let timeouts = Timeouts::of(cx);
        let config = EngineConfig {
            id,
            cluster_id: Some(cluster_id().0),
            voters,
            directory: DATA_DIR.into(),
            shared_with_broker: false,
            timers: timeouts.quorum,
            limits: Limits { snapshot_chunk_bytes: 400, ..Limits::default() },
            snapshot_bytes,
            snapshot_interval: Duration::ZERO,
            reserve_bytes: 32 << 10,
            control: ControlConfig {
                session_timeout: timeouts.lifecycle.session_timeout,
                elr_of_new_cluster: u16::from(cx.setup.elr),
                rebalance_interval: ms(2500),
                unclean_interval: ms(1000),
                level_of_new_cluster: cx.workload.voter_level(cx.now()),
                auto_finalize: cx.workload.upgraded_at != crate::setup::Workload::NEVER,
                ..ControlConfig::of(id, &NODE_CONFIG)
            },
        };
        let mut engine = open(cx, disk, config)?;
        engine.set_connected(controllers.iter().map(|id| (*id, format!("controller-{id}:9093"))).collect());
        Ok(Controller {
            cx: Rc::clone(cx),
            id,
            engine,
            exited: false,
            hung_at: None,
            held_by_sync: None,
            contacts: BTreeMap::new(),
            subscriptions: Vec::new(),
            timers: Timers::default(),
        })
    }

    /// Runs the request handlers if only the engine is stopped, by its disk. Returns the input if it must wait.
    pub(crate) fn serve_without_engine(&mut self, input: Input) -> Option<Input> {
        let Some(pulse) = self.hung_at else { return Some(input) };
        let is_left_behind = pulse.may_be_left_behind(self.cx.now());
        match input {
            Input::Message(from, Message::Request { call, .. }) if is_left_behind => {
                let result = Box::new(Err(ErrorCode::NotController));
                self.cx.send(from, Message::Response { call, registered: None, result });
            }
            Input::Timer(Timer::Feed) if is_left_behind => self.cx.count(Event::StalledControllerLeft),
            Input::Timer(Timer::Feed) => {
                self.subscriptions.iter_mut().for_each(|it| it.publish(&self.cx, &self.engine));
            }
            waiting => return Some(waiting),
        }
        None
    }

    pub(crate) fn step(&mut self, input: Input) {
        self.hung_at = None;
        let term = self.engine.raft().term();
        let result = match (&mut self.held_by_sync, input) {
            (None, input) => self.handle(input),
            (Some(_), Input::Timer(Timer::SlowSync)) => self.finish_slow_sync(),
            (Some(held), input) => return held.push(input),
        };

        // Nothing is sent in a new term until the vote file is synced.
        let has_slow_disk = !self.cx.controller_sync_time.get().is_zero();
        if has_slow_disk && result.is_ok() && !self.exited && self.engine.raft().term() != term {
            return self.begin_slow_sync();
        }

        let cx = &Rc::clone(&self.cx);
        for output in self.engine.take_outputs() {
            match output {
                Output::Send { to, message } => {
                    cx.send(Node::Controller(to), Message::Raft(self.engine.founding(), message));
                }
                Output::Reply { to: (to, call), outcome } => {
                    let result = match outcome {
                        Ok(Response::Refused(refusal)) => Err(refusal.code),
                        other => other.map_err(|error| error.code),
                    };
                    let registered = match to {
                        Node::Broker(id) if result.is_err() => {
                            self.engine.image().broker(id).map(|it| it.epoch)
                        }
                        _ => None,
                    };
                    cx.send(to, Message::Response { call, registered, result: Box::new(result) });
                }
                Output::Event(event) => {
                    if let ControllerEvent::Quorum(QuorumEvent { reason: QuorumEvent::PAUSED, .. }) = event {
                        cx.count(Event::SessionsRenewed);
                    }
                    cx.log(format_args!("controller {}: {event}", self.id));
                }
                Output::Applied { entry, .. } => cx.observe(Observation::Committed(entry)),
            }
        }
        match result {
            Err(error) if self.exited && error.is_resource_exhaustion() => return,
            Err(error) => return cx.exit(error),
            Ok(()) => {}
        }
        if self.engine.needs_sync() && has_slow_disk {
            self.begin_slow_sync();
        } else if self.engine.needs_sync() {
            self.timers.set(cx, cx.now().after(cx.millis(0..6)), Timer::Sync);
        }
        self.timers.set(cx, self.engine.next_wake().max(Mono(cx.now().0 + 100)), Timer::Tick);
        self.subscriptions.iter_mut().for_each(|it| it.publish(cx, &self.engine));
    }

    /// The Raft thread syncs by itself, and handles nothing meanwhile.
    fn begin_slow_sync(&mut self) {
        self.held_by_sync = Some(Vec::new());
        self.cx.after(self.cx.controller_sync_time.get(), Timer::SlowSync);
    }

    /// Like the Raft thread, it reads all waiting messages before it runs its timers.
    fn finish_slow_sync(&mut self) -> Result<(), QuorumError> {
        self.engine.sync(self.cx.clocks())?;
        for input in self.held_by_sync.take().unwrap_or_default() {
            match input {
                Input::Message(from, message) => self.receive(from, message)?,
                Input::Timer(timer) => self.timers.fired(&self.cx, timer),
                Input::Terminate => return self.handle(input),
            }
        }
        self.handle(Input::Timer(Timer::Tick))
    }

    fn handle(&mut self, input: Input) -> Result<(), QuorumError> {
        let now = self.cx.clocks();
        let sync = matches!(input, Input::Timer(Timer::Sync));
        match input {
            Input::Message(from, message) => self.receive(from, message)?,
            Input::Timer(timer) => self.timers.fired(&self.cx, timer),
            Input::Terminate => {
                self.exited = true;
                self.engine.handle(now, quorum::Input::TransferLeadership)?;
                return self.engine.close();
            }
        }
        // Like the Raft thread, it reports every broker's last heartbeat in each round.
        for (broker, (at, epoch)) in &self.contacts {
            self.engine.broker_contact(*at, *broker, *epoch);
        }
        self.engine.poll(now)?;
        // With nothing to fsync the call takes no time, but it may write a snapshot.
        if sync || !self.engine.needs_sync() { self.engine.sync(now) } else { Ok(()) }
    }

    /// The handshake of `controller/src/cluster_service.rs`.
    fn check_caller(&self, founding: Option<Founding>) -> Result<(), ErrorCode> {
        let own = self.engine.founding();
        if own.is_none() && founding.is_some() {
            return Err(ErrorCode::NotController);
        }
        Founding::check(own, founding).map_err(|_| ErrorCode::InconsistentClusterId)
    }

    fn receive(&mut self, from: Node, message: Message) -> Result<(), QuorumError> {
        let now = self.cx.now();
        if let Node::Controller(peer) = from {
            let is_connected = !matches!(message, Message::PeerClosed);
            self.engine.set_voter_level(peer, is_connected.then_some(self.cx.workload.voter_level(now)));
        }
        let deadline = now.after(Timeouts::of(&self.cx).command);
        let input = match (from, message) {
            (Node::Controller(from), Message::Raft(founding, message)) => {
                quorum::Input::Message { from, founding, message }
            }
            (Node::Controller(peer), Message::PeerOpened) => quorum::Input::PeerOpened(peer),
            (Node::Controller(peer), Message::PeerClosed) => quorum::Input::PeerClosed(peer),
            (Node::Broker(broker), Message::Unreachable(active)) => {
                quorum::Input::Unreachable { broker, active }
            }
            (_, Message::Request { call, founding, command }) => {
                if let Err(code) = self.check_caller(founding) {
                    self.cx.send(
                        from,
                        Message::Response { call, registered: None, result: Box::new(Err(code)) },
                    );
                    return Ok(());
                }
                if let Command::Heartbeat(heartbeat) = &*command {
                    self.engine.broker_contact(now, heartbeat.from.broker, heartbeat.from.epoch);
                    self.contacts.insert(heartbeat.from.broker, (now, heartbeat.from.epoch));
                }
                quorum::Input::Command(Request { command: *command, deadline, reply: (from, call) })
            }
            (_, Message::ChangeVoters(change)) => {
                quorum::Input::ChangeVoters { change, deadline, reply: (from, 0) }
            }
            (_, Message::FollowMetadata { stream, founding, applied }) => {
                match self.check_caller(founding) {
                    Ok(()) => self.subscriptions.push(Subscription::new(from, stream, applied, now)),
                    Err(_) => self.cx.send(from, Message::StreamClosed { stream }),
                }
                return Ok(());
            }
            (_, Message::StreamClosed { stream }) => {
                self.subscriptions.retain(|it| it.stream != stream);
                return Ok(());
            }
            (_, message) => unreachable!("{message:?} from {from:?}"),
        };
        self.engine.handle(self.cx.clocks(), input)
    }
}
