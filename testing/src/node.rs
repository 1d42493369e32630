//! One node of the embedded cluster: its configuration, and how its broker and controller start and stop.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use minikafka_broker::{Broker, BrokerSettings, RequestFaults};
use minikafka_controller::{Controller, ControllerSettings};
use minikafka_model::config::log_dirs_value;
use minikafka_model::properties;
use minikafka_node::{Faults, OsDisk, PanicScope, load_config_text};

use crate::error::StartError;

/// The first voter's backoff before a pre-vote. It is tiny, so that a new cluster elects its leader at once.
const FIRST_ELECTION_DELAY: Duration = Duration::from_millis(1);

/// Short timers for tests, and topic defaults that tolerate the loss of one node in three.
const TEST_DEFAULTS: &str = "broker.heartbeat.interval.ms=200\nbroker.session.timeout.ms=1500\n\
    controller.quorum.fetch.timeout.ms=500\ncontroller.quorum.election.timeout.ms=500\n\
    controller.quorum.request.timeout.ms=1000\n\
    replica.lag.time.max.ms=2000\nreplica.fetch.backoff.ms=100\nrequest.timeout.ms=5000\n";

/// What the configurations of all nodes depend on.
pub(crate) struct Layout<'a> {
    /// The number of brokers.
    pub(crate) brokers: usize,
    /// The port of each controller.
    pub(crate) voters: BTreeMap<i32, u16>,
    pub(crate) directory: &'a Path,
}

impl Layout<'_> {
    /// Builds a node's configuration. A broker has a `proxy` port for clients. Other nodes connect directly.
    pub(crate) fn properties(&self, id: i32, proxy: Option<u16>) -> NodeConfig {
        let quorum = Vec::from_iter(self.voters.iter().map(|(id, port)| format!("{id}@127.0.0.1:{port}")));
        let replicas = self.brokers.min(3);
        let mut settings = vec![
            ("node.id", id.to_string()),
            ("minikafka.cluster.id", "minikafka-testing".to_owned()),
            ("log.dirs", log_dirs_value(&self.directory.join(id.to_string()).to_string_lossy())),
            (
                "listener.security.protocol.map",
                "INSIDE:PLAINTEXT,BETWEEN:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
            ),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", quorum.join(",")),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("offsets.topic.replication.factor", replicas.to_string()),
            ("transaction.state.log.replication.factor", replicas.to_string()),
            ("transaction.state.log.min.isr", replicas.div_ceil(2).to_string()),
            ("default.replication.factor", replicas.to_string()),
            ("min.insync.replicas", replicas.div_ceil(2).to_string()),
        ];

        let mut roles = Vec::new();
        let mut listeners = Vec::new();
        if let Some(proxy) = proxy {
            roles.push("broker");
            listeners.push("INSIDE://127.0.0.1:0,BETWEEN://127.0.0.1:0".to_owned());
            settings
                .push(("advertised.listeners", format!("INSIDE://127.0.0.1:{proxy},BETWEEN://127.0.0.1:0")));
            settings.push(("inter.broker.listener.name", "BETWEEN".to_owned()));
        }
        if let Some(port) = self.voters.get(&id) {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://127.0.0.1:{port}"));
        }
        settings.push(("process.roles", roles.join(",")));
        settings.push(("listeners", listeners.join(",")));

        let settings = Vec::from_iter(settings.into_iter().map(|(key, value)| (key.to_owned(), value)));
        NodeConfig {
            text: TEST_DEFAULTS.to_owned() + &properties::format(&settings),
            is_broker: proxy.is_some(),
            is_controller: self.voters.contains_key(&id),
            is_first_voter: self.voters.keys().next() == Some(&id),
        }
    }
}

#[derive(Clone)]
pub(crate) struct NodeConfig {
    /// The node's settings, as in a `.properties` file.
    text: String,
    is_broker: bool,
    is_controller: bool,
    is_first_voter: bool,
}

/// A running node, with one role or both.
pub(crate) struct Running {
    pub(crate) broker: Option<Broker>,
    pub(crate) controller: Option<Controller>,
}

impl Running {
    /// Starts a node's controller and then its broker. `set` overrides the settings in `node`.
    pub(crate) fn start(
        id: i32,
        node: &NodeConfig,
        faults: Arc<Faults>,
        rules: Arc<RequestFaults>,
        set: &[(String, String)],
    ) -> Result<Running, StartError> {
        let failed = |reason: String| StartError::Node { id, reason };
        let loaded = load_config_text("the test cluster", &node.text, [], set)
            .map_err(|problems| StartError::Config(problems.0.join("; ")))?;
        let config = Arc::new(loaded.resolved);
        let broker = node.is_broker.then(|| BrokerSettings::from_config(Arc::clone(&config)));
        let broker = broker.transpose().map_err(|error| StartError::Config(error.to_string()))?;

        // The directory is private to this cluster and needs no lock.
        let open = |directory: &Path| {
            let disk = fs::create_dir_all(directory).and_then(|()| OsDisk::within(directory));
            disk.map_err(|error| failed(format!("{}: {error}", directory.display())))
        };

        let mut running = Running { broker: None, controller: None };
        if node.is_controller {
            let mut settings = ControllerSettings::of(&config).map_err(StartError::Config)?;
            settings.shared_directory = Some(open(&settings.directory)?);
            settings.fault_table = Arc::clone(&faults);
            if node.is_first_voter {
                settings.timers.backoff.min = FIRST_ELECTION_DELAY;
                settings.timers.backoff.max = FIRST_ELECTION_DELAY;
            }
            running.controller =
                Some(Controller::start(&settings).map_err(|error| failed(error.to_string()))?);
        }

        if let Some(mut settings) = broker {
            settings.shared_directory = Some(open(&settings.log_dir)?);
            settings.fault_table = faults;
            settings.request_faults = rules;
            match Broker::start(settings) {
                Ok(broker) => running.broker = Some(broker),
                Err(error) => {
                    running.controller.into_iter().for_each(Controller::stop);
                    return Err(failed(error.to_string()));
                }
            }
        }
        Ok(running)
    }

    /// Moves the node's leaderships, of partitions and of the quorum, to other nodes.
    pub(crate) async fn controlled_shutdown(&self) {
        if let Some(broker) = &self.broker {
            broker.controlled_shutdown().await;
        }
        if let Some(controller) = &self.controller {
            controller.hand_over().await;
        }
    }

    pub(crate) fn stop(self, panics: &PanicScope) {
        let _entered = panics.enter();
        self.broker.into_iter().for_each(Broker::stop);
        self.controller.into_iter().for_each(Controller::stop);
    }
}
