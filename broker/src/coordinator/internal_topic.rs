//! Creates a coordinator's topic on first use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_metadata::{ConfigResource, Image, TopicImage};
use minikafka_model::config::{Resolved, broker_key, keys};
use minikafka_proto::cluster::config_resource::Of;
use minikafka_proto::cluster::{
    self, ChangedResource, ConfigChange, ConfigOperation, CreateTopic, CreateTopics, IncrementalAlterConfigs,
    TopicConfig,
};
use parking_lot::Mutex;

use crate::controller_link::Forwarder;
use crate::diagnostics::Diagnostics;

/// The minimum time between two requests to the controller.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The lowest `segment.bytes` that a topic accepts.
const MIN_SEGMENT_BYTES: i64 = 1 << 20;

const CLEANUP_POLICY: &str = "cleanup.policy";

/// The topic in which a coordinator stores its state: `__consumer_offsets` or `__transaction_state`.
pub(super) struct InternalTopic {
    name: &'static str,
    /// The prefix of the broker configuration keys for this topic, such as `offsets.topic`.
    prefix: &'static str,
    config: Arc<Resolved>,
    diagnostics: Arc<Diagnostics>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When this broker first received metadata.
    first_metadata_at: Option<Instant>,
    /// When this broker last tried to create the topic or to make it compacted.
    last_request: Option<Instant>,
    /// Whether this broker has warned that the cluster has outgrown the topic's replication factor.
    has_warned_about_factor: bool,
}

impl InternalTopic {
    pub(super) fn new(
        name: &'static str,
        prefix: &'static str,
        config: Arc<Resolved>,
        diagnostics: Arc<Diagnostics>,
    ) -> InternalTopic {
        InternalTopic { name, prefix, config, diagnostics, state: Mutex::default() }
    }

    /// Returns the name of one of the topic's broker keys, such as `offsets.topic.num.partitions`.
    fn key(&self, suffix: &str) -> String {
        format!("{}.{suffix}", self.prefix)
    }

    /// Returns the replication factor with which the topic is created.
    ///
    /// An explicitly configured factor is used as it is. The default is lowered to the size of the cluster,
    /// so that a small cluster works without configuration. That size includes stopped brokers, but not
    /// cordoned ones, which get no new replicas. It is raised if the voter list or
    /// `default.replication.factor` suggests that more brokers have yet to register.
    pub(super) fn replication_factor(&self, image: &Image) -> usize {
        let config = &self.config;
        let key = self.key("replication.factor");
        if config.is_given(&key) || !self.is_cluster_size_known() {
            return config.size(&key);
        }

        // If this node is also a controller, the other controllers are taken to be brokers too.
        let voters = config.get(keys::CONTROLLER_QUORUM_VOTERS).len();
        let bootstrap_servers = config.get(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS).len();
        let combined_nodes = if config.roles().controller { voters.max(bootstrap_servers) } else { 0 };
        let default_factor = usize::try_from(config.get(keys::DEFAULT_REPLICATION_FACTOR)).unwrap_or(0);
        let cluster_size = image.uncordoned_brokers().max(combined_nodes).max(default_factor);

        config.size(&key).min(cluster_size.max(1))
    }

    /// How long brokers that start together may take to register.
    fn startup_grace(&self) -> Duration {
        self.config.get(keys::MINIKAFKA_INITIAL_BROKERS_WAIT_MS)
    }

    /// Whether the brokers that started together with this one have had time to register.
    fn is_cluster_size_known(&self) -> bool {
        self.state.lock().first_metadata_at.is_some_and(|at| at.elapsed() >= self.startup_grace())
    }

    /// Records when the first metadata arrived, and warns once if the cluster has outgrown the topic's
    /// replication factor.
    pub(super) fn follow_metadata(&self, image: &Image) {
        let mut state = self.state.lock();
        state.first_metadata_at.get_or_insert_with(Instant::now);

        let partitions =
            image.topic_by_name(self.name).into_iter().flat_map(|topic| topic.partitions.values());
        let Some(actual) = partitions.map(|it| it.replicas.len()).min() else { return };
        let wanted = self.config.size(&self.key("replication.factor")).min(image.brokers().len());

        if actual < wanted && !state.has_warned_about_factor {
            state.has_warned_about_factor = true;
            tracing::warn!(
                "{} has replication factor {actual} in a cluster of {} brokers; raise it to {wanted} with a \
                 partition reassignment, or with `minikafka cluster balance --replication-factor {wanted}`",
                self.name,
                image.brokers().len()
            );
        }
    }

    /// Starts to create the topic unless it exists. If it exists without a cleanup policy, sets one.
    pub(super) fn ensure(&self, image: &Image, forwarder: &Forwarder) {
        let topic = image.topic_by_name(self.name);
        let has_cleanup_policy =
            topic.is_some_and(|it| image.config(ConfigResource::Topic(it.id), CLEANUP_POLICY).is_some());
        if has_cleanup_policy || !self.try_begin_request() {
            return;
        }

        match topic {
            Some(topic) => self.make_compacted(topic, forwarder),
            None => self.create(image, forwarder),
        }
    }

    /// Returns whether a request may be sent to the controller. One is allowed per [`RETRY_INTERVAL`].
    fn try_begin_request(&self) -> bool {
        let mut state = self.state.lock();
        let due = state.last_request.is_none_or(|at| at.elapsed() >= RETRY_INTERVAL);
        if due {
            state.last_request = Some(Instant::now());
        }
        due
    }

    /// Sends the controller a request to create the topic, unless the cluster has too few brokers for it.
    fn create(&self, image: &Image, forwarder: &Forwarder) {
        let name = self.name;
        let factor = self.replication_factor(image);
        let key = self.key("replication.factor");
        let brokers = image.uncordoned_brokers();

        // The default factor is lowered to the size of the cluster as soon as that size is known.
        if brokers < factor && !self.config.is_given(&key) && !self.is_cluster_size_known() {
            let grace = self.startup_grace();
            tracing::info!("Waiting up to {grace:?} for more brokers before creating {name}");
            return;
        }
        if brokers < factor {
            let reason = format!(
                "The cluster is too small: it needs {factor} brokers and has {brokers}; start more, or \
                 set {key}.{}",
                image.describe_cordons()
            );
            self.diagnostics.topic_refused(name, reason);
            return;
        }

        let topic = CreateTopic {
            name: name.to_owned(),
            partitions: self.config.int(&self.key("num.partitions")) as i32,
            replication_factor: factor as i32,
            configs: self.topic_configs(factor),
            ..CreateTopic::default()
        };
        tracing::info!(
            "Creating {name} with {} partitions and replication factor {factor}",
            topic.partitions
        );
        forwarder.forward_detached(
            CreateTopics { topics: vec![topic], validate_only: false },
            self.config.get(keys::REQUEST_TIMEOUT_MS),
        );
    }

    /// Returns the configuration with which the topic is created.
    fn topic_configs(&self, replication_factor: usize) -> Vec<TopicConfig> {
        let entry = |name: &str, value: &str| TopicConfig { name: name.into(), value: Some(value.into()) };
        let segment_bytes = self.config.int(&self.key("segment.bytes")).max(MIN_SEGMENT_BYTES);
        let mut configs = vec![
            entry(CLEANUP_POLICY, "compact"),
            entry("compression.type", "producer"),
            entry("segment.bytes", &segment_bytes.to_string()),
        ];

        // Only the transaction topic has such a key, `transaction.state.log.min.isr`.
        if let Some(key) = broker_key(&self.key("min.isr")) {
            let min_isr = self.config.size(key.name).min(replication_factor);
            configs.push(entry("min.insync.replicas", &min_isr.to_string()));
            configs.push(entry("unclean.leader.election.enable", "false"));
        }
        configs
    }

    /// Sets `cleanup.policy=compact` on the existing topic. Releases without coordinators auto-created it
    /// like any other topic, and retention would empty it.
    fn make_compacted(&self, topic: &TopicImage, forwarder: &Forwarder) {
        tracing::info!("Setting {CLEANUP_POLICY}=compact on {}", topic.name);

        let change = ConfigChange {
            key: CLEANUP_POLICY.into(),
            operation: ConfigOperation::Set.into(),
            value: Some("compact".into()),
        };
        let resource = Some(cluster::ConfigResource { of: Some(Of::Topic(topic.name.to_string())) });
        let resources = vec![ChangedResource { resource, changes: vec![change] }];
        forwarder.forward_detached(
            IncrementalAlterConfigs { resources, validate_only: false },
            self.config.get(keys::REQUEST_TIMEOUT_MS),
        );
    }
}
