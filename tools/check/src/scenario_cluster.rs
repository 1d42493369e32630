//! The cluster of one scenario, with its lab and its topics.
//!
//! Broker 1 leads the outputs. The input and the coordinators' topics are on brokers 2 and 3 only. A fault of
//! the output therefore leaves the application able to read and commit, which is when it loses records.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use minikafka_client::{Admin, BrokerId, Client, ClientBuilder, MorePartitions, NewTopic, TransactionFilter};
use minikafka_cluster::{
    Cluster, FAST_TIMERS, Launch, LaunchedCluster, Ports, Security, Shape, TokenEndpoint,
};
use minikafka_explain::{ClientActivity, ClientList};
use minikafka_lab_engine::Lab;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_request_rules::LAB_CLIENT_ID;

use crate::application::OAuth;
use crate::error::Error;
use crate::options::Options;
use crate::scenario::Scenario;

pub(crate) const OUTPUT_LEADER: i32 = 1;
pub(crate) const BROKERS: [i32; 3] = [1, 2, 3];
pub(crate) const FOLLOWERS: [i32; 2] = [2, 3];
pub(crate) const MIN_ISR: &str = "min.insync.replicas";
pub(crate) const TRANSACTION_TOPIC: &str = "__transaction_state";
/// How much of its quota a client may use at once, with `quota.window.num=2`.
pub(crate) const QUOTA_BURST: Duration = Duration::from_secs(1);
const SHAPE: Shape = Shape { brokers: 3, controllers: 1, combined: false };
/// Only the scenario that is about it lets a token expire.
const SHORT_TOKEN_LIFETIME: Duration = Duration::from_secs(10);
const LONG_TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// On top of the fast timers.
const SETTINGS: &[(&str, &str)] = &[
    // Kafka's defaults, so that a busy machine adds no faults of its own. A kill is still detected at once.
    ("broker.session.timeout.ms", "9000"),
    ("replica.lag.time.max.ms", "30000"),
    ("default.replication.factor", "3"),
    // No request removes the member of a killed share consumer.
    ("group.share.session.timeout.ms", "9000"),
    ("minikafka.lab.faults.enable", "true"),
    ("offsets.topic.replication.factor", "2"),
    ("quota.window.num", "2"),
    ("transaction.state.log.replication.factor", "2"),
];

pub(crate) struct ScenarioCluster {
    pub(crate) lab: Arc<Lab>,
    pub(crate) client: Client,
    pub(crate) admin: Admin,
    cluster: LaunchedCluster,
}

impl ScenarioCluster {
    pub(crate) async fn start(
        options: &Options,
        scenario: Option<Scenario>,
        directory: &Path,
    ) -> Result<Self, Error> {
        let mut launch = Launch::new(options.program.clone(), SHAPE, directory.join("cluster"));
        launch.ports = options.port.map_or(Ports::Free, Ports::Fixed);
        launch.security = match scenario {
            _ if !options.oauth => Security::AsRecorded,
            Some(Scenario::TokenExpired) => Security::OAuth { token_lifetime: SHORT_TOKEN_LIFETIME },
            _ => Security::OAuth { token_lifetime: LONG_TOKEN_LIFETIME },
        };
        let cluster = launch.set(FAST_TIMERS).set(SETTINGS).create(drop)?;
        cluster.start_all().await?;
        let client = builder(&cluster)?.build()?;
        let lab = Lab::of_cluster(&cluster, as_admin(&cluster)?);
        let this = Self { lab, admin: client.admin(), client, cluster };
        for (name, result) in this.admin.create_topics(&topics(options), false).await? {
            result.map_err(|error| Error::Inconclusive(format!("cannot create topic {name}: {error}")))?;
        }
        this.lab.wait_until_healthy().await?;
        Ok(this)
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.cluster.bootstrap()
    }

    pub(crate) fn token_endpoint(&self) -> Option<&TokenEndpoint> {
        self.cluster.token_endpoint().map(Arc::as_ref)
    }

    pub(crate) fn oauth(&self) -> Option<OAuth> {
        let (endpoint, directory) = self.token_endpoint().zip(self.cluster.security_dir())?;
        let client_secret = endpoint.client_secret().expose().to_owned();
        Some(OAuth { token_url: endpoint.url(), client_secret, directory })
    }

    pub(crate) fn client_builder(&self) -> Result<ClientBuilder, Error> {
        builder(&self.cluster)
    }

    /// Two of the cluster's reserved ports that lie between and after those of its brokers.
    pub(crate) fn free_ports(&self) -> [u16; 2] {
        let after = |id| self.cluster.node(id).ok().and_then(|it| it.kafka).expect("it is a broker") + 1;
        FOLLOWERS.map(after)
    }

    pub(crate) async fn add_input_partition(&self, options: &Options) -> Result<(), Error> {
        let assignment = Some(vec![FOLLOWERS.map(BrokerId).into()]);
        let more = MorePartitions { topic: options.input.clone(), total: options.partitions + 1, assignment };
        for (_, result) in self.admin.create_partitions(&[more], false).await? {
            result.map_err(Error::input)?;
        }
        self.lab.wait_until_healthy().await?;
        Ok(())
    }

    /// The application's clients on all running brokers. Empty if that is not known.
    pub(crate) async fn clients(&self) -> Vec<ClientActivity> {
        let Ok(node) = self.cluster.node(FOLLOWERS[0]) else { return Vec::new() };
        let list = self.cluster.http(node).get::<ClientList>("/v1/clients").await;
        let clients = list.into_iter().flat_map(|it| it.clients);
        clients.filter(|it| it.identity.client_id != LAB_CLIENT_ID).map(|it| it.activity).collect()
    }

    /// The longest among their latest throttle times.
    pub(crate) async fn throttle_time(&self) -> Duration {
        let throttled = self.clients().await.into_iter().flat_map(|it| it.throttled);
        Duration::from_millis(throttled.map(|it| it.throttle_time_ms).max().unwrap_or(0))
    }

    /// Does at once what session timeouts would do. No instance of the application may be running.
    pub(crate) async fn expire_members(&self) -> Result<(), Error> {
        for group in self.admin.list_groups().await? {
            let group = self.admin.describe_group(&group.id).await?;
            if !group.members.is_empty() && !group.is_share_group {
                self.admin.remove_group_members(&group.id, &group.members, "its instance is gone").await?;
            }
        }
        Ok(())
    }

    /// Does at once what transaction timeouts would do. No instance of the application may be running.
    ///
    /// With `only_blocking`, a transaction stays open unless its offsets keep the next instance waiting.
    pub(crate) async fn abort_transactions(&self, only_blocking: bool) -> Result<(), Error> {
        let mut filter = TransactionFilter::default();
        filter.states = vec!["Ongoing".to_owned()];
        for open in self.admin.list_transactions(&filter).await? {
            let partitions = self.admin.describe_transaction(&open.id).await?.partitions;
            let blocks = partitions.iter().any(|(topic, _)| topic == OFFSETS_TOPIC);
            if open.id != LAB_CLIENT_ID && (blocks || !only_blocking) {
                self.admin.fence_producer(&open.id).await?;
            }
        }
        Ok(())
    }
}

impl Drop for ScenarioCluster {
    fn drop(&mut self) {
        self.lab.abort();
    }
}

/// On a secured cluster, the check logs in with a password, so that it needs no token.
fn as_admin(cluster: &Cluster) -> Result<ClientBuilder, Error> {
    let mut settings = cluster.client_settings().iter();
    Ok(settings.try_fold(Client::builder(), |client, (key, value)| client.set(key, value))?)
}

fn builder(cluster: &Cluster) -> Result<ClientBuilder, Error> {
    let builder = as_admin(cluster)?.bootstrap(cluster.bootstrap()).client_id(LAB_CLIENT_ID);
    Ok(builder
        .set("isolation.level", "read_committed")?
        .set("linger.ms", "1")?
        .set("default.api.timeout.ms", "30000")?)
}

fn topics(options: &Options) -> Vec<NewTopic> {
    let [two, three] = FOLLOWERS;
    let topic = |name: &str, partitions: i32, leader: Option<i32>| {
        (0..partitions).fold(NewTopic::new(name), |topic, index| {
            let followers = if index % 2 == 0 { [two, three] } else { [three, two] };
            topic.assign(index, leader.into_iter().chain(followers))
        })
    };
    let internal = [OFFSETS_TOPIC, TRANSACTION_TOPIC]
        .map(|name| topic(name, 1, None).config("cleanup.policy", "compact"));
    let outputs = options
        .outputs
        .iter()
        .map(|name| topic(name, options.partitions, Some(OUTPUT_LEADER)).config(MIN_ISR, "2"));
    let others =
        options.dead_letters.iter().chain(options.input_topic()).map(|name| (name, options.partitions));
    let others = others.chain(options.other_topics.iter().map(|(name, partitions)| (name, *partitions)));
    internal
        .into_iter()
        .chain(outputs)
        .chain(others.map(|(name, partitions)| topic(name, partitions, None)))
        .collect()
}
