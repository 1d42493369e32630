//! A quorum with a perfect network and a virtual clock.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use minikafka_control::{Command, ControlConfig, RegisterBroker};
use minikafka_metadata::Listener;
use minikafka_model::config::resolve;
use minikafka_model::{
    BrokerId, ClusterId, ControllerId, DirectoryId, IncarnationId, Mono, Now, Uuid, WallMs,
};
use minikafka_quorum::{ControllerEvent, Engine, EngineConfig, Input, Outcome, Output, QuorumError, Request};
use minikafka_raft::{Limits, Timers};
use minikafka_storage::{Disk, SimDisk};

pub(crate) const SEGMENT: &str = "__cluster_metadata-0/00000000000000000000.log";
pub(crate) const NO_SNAPSHOTS: u64 = u64::MAX;

pub(crate) fn path(name: &str) -> PathBuf {
    Path::new("/data").join(name)
}

/// Every file but the large, preallocated indexes, which are rebuilt at each start.
pub(crate) fn files(disk: &SimDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = disk.files().into_iter().filter(|(path, _)| !path.to_string_lossy().ends_with("index"));
    paths.map(|(path, _)| (path.clone(), disk.content(&path).unwrap())).collect()
}

pub(crate) fn copy(disk: &SimDisk) -> SimDisk {
    let copy = SimDisk::new();
    files(disk).iter().for_each(|(path, bytes)| copy.put(path, bytes));
    copy
}

pub(crate) fn registration(broker: i32) -> Command {
    let name = "PLAINTEXT".to_owned();
    let uuid = Uuid(1000 + broker as u128);
    Command::RegisterBroker(RegisterBroker {
        broker: BrokerId(broker),
        cluster: ClusterId("test".to_owned()),
        incarnation: IncarnationId(uuid),
        listeners: vec![Listener {
            name: name.clone(),
            host: "h".to_owned(),
            port: 1,
            security_protocol: name,
        }],
        rack: None,
        log_dirs: vec![DirectoryId(uuid)],
        previous_epoch: None,
        history: None,
        is_forced: false,
        forced_over: Vec::new(),
        last_ran: None,
        max_level: minikafka_metadata::MAX_LEVEL,
        stored_incarnations: None,
    })
}

pub(crate) struct Cluster {
    pub(crate) config: EngineConfig,
    pub(crate) disks: Vec<SimDisk>,
    pub(crate) engines: BTreeMap<usize, Engine<()>>,
    /// The errors that ended engines.
    pub(crate) failures: Vec<QuorumError>,
    /// The reasons of all quorum events.
    pub(crate) reasons: Vec<&'static str>,
    /// The highest feature level that the voters report when they next start.
    pub(crate) level: Option<u16>,
    pub(crate) now: Now,
    outcome: Option<Outcome>,
    starts: u128,
}

impl Cluster {
    pub(crate) fn stopped(size: usize, snapshot_bytes: u64) -> Cluster {
        let config = EngineConfig {
            id: ControllerId(0),
            cluster_id: Some("test".to_owned()),
            voters: (0..size as i32).map(ControllerId).collect(),
            directory: "/data".into(),
            shared_with_broker: false,
            reserve_bytes: 0,
            timers: Timers::SHORT,
            limits: Limits::default(),
            snapshot_bytes,
            snapshot_interval: Duration::ZERO,
            control: ControlConfig::of(ControllerId(0), &Arc::new(resolve([]).resolved)),
        };
        Cluster {
            config,
            disks: (0..size).map(|_| SimDisk::new()).collect(),
            engines: BTreeMap::new(),
            failures: Vec::new(),
            reasons: Vec::new(),
            now: Now { mono: Mono(1), wall: WallMs(1) },
            level: None,
            outcome: None,
            starts: 0,
        }
    }

    /// A running quorum in which the brokers `0..3` are registered.
    pub(crate) fn new(size: usize, snapshot_bytes: u64) -> Cluster {
        let mut cluster = Cluster::stopped(size, snapshot_bytes);
        cluster.start_all();
        (0..3).for_each(|broker| assert!(cluster.register(broker)));
        cluster.converge(3);
        cluster
    }

    pub(crate) fn start(&mut self, node: usize) -> Result<(), QuorumError> {
        self.kill(node);
        self.starts += 1;
        let disk: Arc<dyn Disk> = Arc::new(self.disks[node].clone());
        let config = EngineConfig { id: ControllerId(node as i32), ..self.config.clone() };
        let mut engine = Engine::open(&disk, config, self.starts, self.now)?;
        self.config.voters.iter().for_each(|voter| engine.set_voter_level(*voter, self.level));
        self.engines.insert(node, engine);
        Ok(())
    }

    pub(crate) fn start_all(&mut self) {
        (0..self.disks.len()).for_each(|node| self.start(node).unwrap());
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.engines.remove(&node);
    }

    fn call(&mut self, node: usize, call: impl FnOnce(&mut Engine<()>, Now) -> Result<(), QuorumError>) {
        let Some(engine) = self.engines.get_mut(&node) else { return };
        let result = call(engine, self.now);
        let founding = engine.founding();
        let outputs = engine.take_outputs();
        if let Err(error) = result {
            self.failures.push(error);
            self.kill(node);
        }
        for output in outputs {
            match output {
                Output::Send { to, message } => {
                    let input = Input::Message { from: ControllerId(node as i32), founding, message };
                    self.deliver(to.0 as usize, input);
                }
                Output::Reply { outcome, .. } => self.outcome = Some(outcome),
                Output::Event(ControllerEvent::Quorum(event)) => self.reasons.push(event.reason),
                Output::Event(_) | Output::Applied { .. } => {}
            }
        }
    }

    fn deliver(&mut self, node: usize, input: Input<()>) {
        self.call(node, |engine, now| engine.handle(now, input));
    }

    /// Runs until the condition holds; false after ten virtual seconds.
    pub(crate) fn run_until(&mut self, condition: impl Fn(&Cluster) -> bool) -> bool {
        (0..200).any(|_| {
            self.now.mono = self.now.mono.after(Duration::from_millis(50));
            for node in 0..self.disks.len() {
                self.call(node, Engine::poll);
                self.call(node, Engine::sync);
            }
            condition(self)
        })
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        self.engines.iter().find(|(_, engine)| engine.is_active()).map(|(node, _)| *node)
    }

    pub(crate) fn elects(&mut self) -> bool {
        self.run_until(|cluster| cluster.leader().is_some())
    }

    pub(crate) fn request(&mut self, command: Command) -> Option<Outcome> {
        self.elects();
        let deadline = self.now.mono.after(Duration::from_millis(500));
        self.deliver(self.leader()?, Input::Command(Request { command, deadline, reply: () }));
        self.run_until(|cluster| cluster.outcome.is_some());
        self.outcome.take()
    }

    /// Whether the registration was acknowledged.
    pub(crate) fn register(&mut self, broker: i32) -> bool {
        self.request(registration(broker)).is_some_and(|outcome| outcome.is_ok())
    }

    /// Waits until every running voter is admitted and has the same image, with at least so many brokers.
    #[track_caller]
    pub(crate) fn converge(&mut self, brokers: usize) {
        let converged = self.run_until(|cluster| {
            let Some(image) = cluster.leader().map(|node| cluster.engines[&node].image()) else {
                return false;
            };
            let agrees = |engine: &Engine<()>| engine.raft().is_admitted() && engine.image() == image;
            image.brokers().len() >= brokers && cluster.engines.values().all(agrees)
        });
        assert!(converged && self.failures.is_empty(), "{:?} {:?}", self.failures, self.reasons);
    }
}
