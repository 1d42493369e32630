//! Typed controller settings, derived from the configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use minikafka_control::{ControlConfig, KeyRules};
use minikafka_model::ControllerId;
use minikafka_model::config::{Given, Key, Resolved, Source, keys, resolve};
use minikafka_node::net::{host_port, split_host_port};
use minikafka_node::{EventOrder, Faults, OsDisk, platform};
use minikafka_quorum::EngineConfig;
use minikafka_raft::{Endpoints, Limits, Span, Timers};

use crate::initial_credentials;

/// The space that is set aside for metadata writes on a full disk: enough for a few thousand changes. The
/// engine scales it up for a large cluster.
const RESERVE_BYTES: u64 = 256 << 10;

/// The default of `socket.request.max.bytes`.
const DEFAULT_REQUEST_BYTES: usize = 100 << 20;
/// The upper bound on a snapshot chunk. Every controller accepts a message of this size, whatever its own
/// settings are.
const MAX_SNAPSHOT_CHUNK_BYTES: usize = 64 << 20;

/// The shortest time for which a leader waits to hear from a majority. The wait counts from when a request
/// was sent, so it has to cover a round trip and the syncs on both sides, however short the fetch timeout is.
const MIN_CHECK_QUORUM: Duration = Duration::from_secs(1);

/// Everything that a controller needs to start.
#[derive(Debug, Clone)]
pub struct ControllerSettings {
    /// `node.id`.
    pub id: ControllerId,
    /// `minikafka.cluster.id` or `CLUSTER_ID`; needed at the first start, checked at later ones.
    pub cluster_id: Option<String>,
    /// `controller.quorum.voters`: `host:port` of each voter, this one included. Empty if it joins a quorum.
    pub voters: BTreeMap<ControllerId, String>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<String>,
    /// The controller listener's entry in `advertised.listeners`, as `host:port`.
    pub advertised: Option<String>,
    /// The hosts in `advertised.listeners`. They help to guess the endpoint if none is configured.
    pub broker_hosts: Vec<String>,
    /// The names of the controller listeners after the first.
    pub unbound_listeners: Vec<String>,
    /// Where the controller listener binds, `host:port`.
    pub listen: String,
    /// `metadata.log.dir`, else the first of `log.dirs`.
    pub directory: PathBuf,
    /// The open directory, if the process shares it with a broker and holds its lock. Otherwise the controller
    /// locks the directory itself.
    pub shared_directory: Option<OsDisk>,
    /// Orders this controller's events among those of the other roles in the process.
    pub event_order: EventOrder,
    /// The faults that tests or the lab have injected. The other roles of the process share this table.
    pub fault_table: Arc<Faults>,
    /// `inter.broker.listener.name`: the listener on which brokers speak gRPC.
    pub broker_listener: String,
    /// `minikafka.http.listen`. With `None`, the controller starts no HTTP server.
    pub http: Option<String>,
    /// `minikafka.lab.faults.enable`.
    pub faults: bool,
    /// The file to which the bound ports are written (`minikafka.ready.file`).
    pub ready_file: Option<PathBuf>,
    /// Raft's timeouts.
    pub timers: Timers,
    /// Raft's size limits.
    pub limits: Limits,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`. Zero disables snapshots by time.
    pub snapshot_interval: Duration,
    /// Settings of the active controller's state machine.
    pub control: ControlConfig,
    /// The effective configuration, for `/v1/config`.
    pub given: BTreeMap<String, String>,
}

impl ControllerSettings {
    /// Reads the settings from a node's configuration.
    ///
    /// # Errors
    /// Returns a message that names the missing or invalid key.
    pub fn of(config: &Arc<Resolved>) -> Result<ControllerSettings, String> {
        let id = config.node_id().ok_or_else(|| "node.id is missing".to_owned())?;
        let id = ControllerId(id);
        let voters: BTreeMap<ControllerId, String> = config
            .voters()?
            .into_iter()
            .map(|voter| (voter.id, host_port(&voter.host, voter.port)))
            .collect();

        // Only the first controller listener is bound. The rest become `unbound_listeners`.
        let names = config.controller_listeners();
        let mut listeners = config.listeners()?.into_iter().filter(|listener| names.contains(&listener.name));
        let listener =
            listeners.next().ok_or_else(|| "listeners has none of controller.listener.names".to_owned())?;
        let advertised = config.advertised_listeners()?.into_iter().find(|entry| entry.name == listener.name);

        let directory = config.metadata_log_dir();
        if directory.is_empty() {
            return Err("log.dirs (or metadata.log.dir) is missing".to_owned());
        }

        let credentials =
            initial_credentials::records(config.text(initial_credentials::KEY).unwrap_or_default())
                .map_err(|error| error.to_string())?;
        let rules = Arc::new(KeyRules::new(Arc::clone(config)).with_initial_records(credentials));

        Ok(ControllerSettings {
            id,
            cluster_id: config.get(keys::MINIKAFKA_CLUSTER_ID).map(str::to_owned),
            voters,
            bootstrap_servers: config
                .bootstrap_controllers()?
                .iter()
                .map(|(host, port)| host_port(host, *port))
                .collect(),
            advertised: advertised
                .filter(|entry| !entry.host.is_empty())
                .map(|entry| host_port(&entry.host, entry.port)),
            broker_hosts: config.advertised_listeners()?.into_iter().map(|entry| entry.host).collect(),
            unbound_listeners: listeners.map(|unbound| unbound.name).collect(),
            listen: host_port(&listener.host, listener.port),
            directory: PathBuf::from(directory),
            shared_directory: None,
            event_order: EventOrder::default(),
            fault_table: Arc::default(),
            broker_listener: config.inter_broker_listener(),
            http: config.get(keys::MINIKAFKA_HTTP_LISTEN).map(str::to_owned),
            faults: config.get(keys::MINIKAFKA_LAB_FAULTS_ENABLE),
            ready_file: config.get(keys::MINIKAFKA_READY_FILE).map(PathBuf::from),
            timers: timers(config),
            limits: Limits {
                snapshot_chunk_bytes: config
                    .get(keys::CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES)
                    .min(MAX_SNAPSHOT_CHUNK_BYTES),
                ..Limits::default()
            },
            snapshot_bytes: u64::try_from(config.get(keys::METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS))
                .unwrap_or(u64::MAX),
            snapshot_interval: config.get(keys::METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS),
            control: ControlConfig { rules, ..ControlConfig::of(id, config) },
            given: config.given_redacted(),
        })
    }

    /// Returns the `host:port` at which peers can reach this controller. `stored` are the voters in the log.
    pub(crate) fn endpoint(&self, stored: &Endpoints) -> String {
        if let Some(configured) = self.advertised.as_ref().or(self.voters.get(&self.id)) {
            return configured.clone();
        }

        let Some(("" | "0.0.0.0" | "::", port)) = split_host_port(&self.listen) else {
            return self.listen.clone();
        };

        // The listener binds a wildcard address, which peers cannot connect to, so a host name has to be
        // guessed. The candidates are the hosts in `advertised.listeners`, the machine's canonical name, and
        // this controller's endpoint in the log. The first that appears among the bootstrap servers wins. If
        // none does, the canonical name is used.
        let canonical = platform::canonical_host_name().unwrap_or_else(|| "localhost".to_owned());
        let names = self.broker_hosts.iter().chain([&canonical]).map(|host| host_port(host, port));
        // The stored name comes last, because it is outdated if the directory has moved to another host.
        let mut candidates = names.chain(stored.get(&self.id).cloned());
        let listed = candidates.find(|name| self.bootstrap_servers.contains(name));
        listed.unwrap_or_else(|| host_port(&canonical, port))
    }

    /// Warnings about settings that are ignored or outdated. `stored` are the voters in the log.
    pub(crate) fn warnings(&self, stored: &Endpoints) -> Vec<String> {
        let unbound = |name| {
            format!(
                "listeners: {name} stays unbound, because a controller binds only its first controller listener"
            )
        };
        let mut warnings: Vec<String> = self.unbound_listeners.iter().map(unbound).collect();

        let voters_have_changed =
            !self.voters.is_empty() && !stored.is_empty() && !stored.keys().eq(self.voters.keys());
        if voters_have_changed {
            warnings.push(format!(
                "the voters have changed: replace controller.quorum.voters by \
                 controller.quorum.bootstrap.servers={}. Otherwise this controller may start a cluster of its own if \
                 it loses its disk",
                stored.values().cloned().collect::<Vec<_>>().join(",")
            ));
        }
        warnings
    }

    /// The largest gRPC message to accept: a forwarded client request or a Raft message, doubled to allow
    /// for the encoding.
    pub(crate) fn message_limit(&self) -> usize {
        let request = self.given.get("socket.request.max.bytes").and_then(|bytes| bytes.parse().ok());
        let Limits { append_bytes, snapshot_chunk_bytes, uncommitted_bytes, .. } = self.limits;
        let raft = append_bytes.max(snapshot_chunk_bytes).max(uncommitted_bytes);
        raft.max(request.unwrap_or(DEFAULT_REQUEST_BYTES)).saturating_mul(2)
    }

    /// The node's complete configuration, which is kept inside `control.rules`. If a program that embeds the
    /// controller has replaced those rules, the configuration is rebuilt from `given`, where secrets are
    /// redacted.
    pub(crate) fn node_config(&self) -> Resolved {
        self.control.rules.node_config().cloned().unwrap_or_else(|| {
            let given = self.given.clone().into_iter();
            resolve(given.map(|(key, value)| Given { key, value, source: Source::CommandLine })).resolved
        })
    }

    /// Whether the controller watches the brokers' connections to detect a crash before the session timeout.
    pub(crate) fn fast_failover(&self) -> bool {
        self.given
            .get("minikafka.fast.failover.enable")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The part of the settings that the quorum engine needs.
    pub(crate) fn engine(&self) -> EngineConfig {
        EngineConfig {
            id: self.id,
            cluster_id: self.cluster_id.clone(),
            voters: self.voters.keys().copied().collect(),
            directory: self.directory.clone(),
            shared_with_broker: self.shared_directory.is_some(),
            timers: self.timers,
            limits: self.limits,
            snapshot_bytes: self.snapshot_bytes,
            snapshot_interval: self.snapshot_interval,
            reserve_bytes: RESERVE_BYTES,
            control: self.control.clone(),
        }
    }
}

/// The default Raft timeouts, overridden by any Kafka keys that are set to more than zero.
///
/// With the defaults, a leader keeps its role under two conditions: a round trip, a sync on each side and any
/// pause take less than 3 s in total, and its followers never go 2 s without a message from it.
///
/// Timeouts that cause frequent elections also delay fencing. Each new leader gives every broker a new
/// session, so a dead broker is never fenced while elections are less than a session timeout apart.
fn timers(config: &Resolved) -> Timers {
    let configured = |key: Key<Duration>| {
        if !config.is_given(key.name()) {
            return None;
        }
        let value: Duration = config.get(key);
        if value.is_zero() { None } else { Some(value) }
    };

    let mut timers = Timers::default();
    if let Some(fetch_timeout) = configured(keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS) {
        // How long a follower goes without its leader before it starts an election.
        timers.election_timeout = Span { min: fetch_timeout, max: fetch_timeout * 2 };
        // As in Kafka, 1.5 times the followers' fetch timeout (KAFKA-15489).
        timers.check_quorum = (fetch_timeout * 3 / 2).max(MIN_CHECK_QUORUM);
        timers.heartbeat = timers.heartbeat.min(fetch_timeout / 4);
    }
    if let Some(election) = configured(keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS) {
        timers.retry = Span { min: election, max: election * 2 };
    }
    if let Some(max_backoff) = configured(keys::CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS) {
        // The short backoff before an election, such as when the leader has closed its connection.
        timers.backoff = Span { min: timers.backoff.min.min(max_backoff), max: max_backoff };
    }
    if let Some(request_timeout) = configured(keys::CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS) {
        timers.transfer = request_timeout;
    }
    timers
}
