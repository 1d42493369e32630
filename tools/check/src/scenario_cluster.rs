//! The cluster of one run, with its topics and the *lab* that injects faults and records requests.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use minikafka_client::{
    Admin, BrokerId, Client, ClientBuilder, FactorChange, MorePartitions, OffsetSpec, TransactionFilter,
};
use minikafka_cluster::{
    Cluster, Exit, FAST_TIMERS, Launch, LaunchedCluster, Ports, Security, Shape, TokenEndpoint,
};
use minikafka_explain::ClientList;
use minikafka_history::GroupOffsets;
use minikafka_lab_engine::Lab;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_report::ClientActivity;
use minikafka_request_rules::LAB_CLIENT_ID;

use crate::application::OAuth;
use crate::error::Error;
use crate::options::Options;
use crate::placement::{FOLLOWERS, Placement};
use crate::scenario::Scenario;
use crate::wait::wait_within;

/// How much of its quota a client may use at once, with `quota.window.num=2`.
pub(crate) const QUOTA_BURST: Duration = Duration::from_secs(1);
const SHAPE: Shape = Shape { brokers: 3, controllers: 1, combined: false };
/// The lifetime of tokens in `token-expired`. In every other scenario they must not expire.
const SHORT_TOKEN_LIFETIME: Duration = Duration::from_secs(10);
const LONG_TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// The broker settings that are applied on top of `FAST_TIMERS`.
const SETTINGS: &[(&str, &str)] = &[
    // Kafka's default timeouts, so that a busy machine adds no faults. A kill is still detected at once.
    ("broker.session.timeout.ms", "9000"),
    ("replica.lag.time.max.ms", "30000"),
    ("default.replication.factor", "3"),
    // The check cannot remove a killed share consumer from its group, so its session must expire soon.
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
    placement: Placement,
}

impl ScenarioCluster {
    /// Starts the nodes in `directory`, creates the topics, and waits until the cluster is healthy.
    pub(crate) async fn start(
        options: &Options,
        scenario: Option<Scenario>,
        placement: Placement,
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
        let lab = Lab::of_cluster(&cluster, admin_settings(&cluster)?);
        let this = Self { lab, admin: client.admin(), client, cluster, placement };
        for (name, result) in this.admin.create_topics(&this.placement.topics(options), false).await? {
            result
                .map_err(|error| Error::ClusterOperation(format!("cannot create topic {name}: {error}")))?;
        }
        this.lab.wait_until_healthy().await?;
        Ok(this)
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.cluster.bootstrap()
    }

    pub(crate) fn crash(&self) -> Option<Exit> {
        self.cluster.crash()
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

    /// Returns two ports for the application: the Kafka ports of brokers 2 and 3, each plus one. The cluster
    /// has reserved them, but does not use them.
    pub(crate) fn free_ports(&self) -> [u16; 2] {
        let after = |id| self.cluster.node(id).ok().and_then(|it| it.kafka).expect("it is a broker") + 1;
        FOLLOWERS.map(after)
    }

    /// Reassigns topics that the application has created itself to the brokers of the [`Placement`].
    pub(crate) async fn place(&self, topics: &[String], limit: Duration) -> Result<(), Error> {
        let mut moves = Vec::new();
        for topic in self.admin.describe_topics(topics).await? {
            for index in topic.partitions.into_keys() {
                moves.push(((topic.name.clone(), index), Some(self.replicas(&topic.name, index.0))));
            }
        }
        for ((topic, _), result) in self.admin.alter_reassignments(&moves, FactorChange::Allow).await? {
            result.map_err(|error| Error::ClusterOperation(format!("cannot move topic {topic}: {error}")))?;
        }

        let have_moved = async || self.admin.list_reassignments(None).await.is_ok_and(|it| it.is_empty());
        if !wait_within(limit, have_moved).await {
            return Err(Error::ClusterOperation(format!(
                "the check could not move {} to other brokers; let it create them with --topic",
                topics.join(", ")
            )));
        }
        Ok(self.lab.wait_until_healthy().await?)
    }

    fn replicas(&self, topic: &str, partition: i32) -> Vec<BrokerId> {
        self.placement.replicas(topic, partition).into_iter().map(BrokerId).collect()
    }

    pub(crate) async fn end_offsets(&self, topic: &str) -> Result<GroupOffsets, Error> {
        let described = self.admin.describe_topics([topic]).await?;
        let indexes = described.iter().flat_map(|it| it.partitions.keys());
        let partitions: Vec<_> =
            indexes.map(|index| (topic.to_owned(), index.0, OffsetSpec::Latest)).collect();

        let mut ends = GroupOffsets::new();
        for ((_, index), found) in self.admin.list_offsets(&partitions).await {
            ends.extend(found?.offset.map(|offset| (index, offset)));
        }
        Ok(ends)
    }

    pub(crate) async fn add_partition(&self, topic: &str, index: i32) -> Result<(), Error> {
        let assignment = Some(vec![self.replicas(topic, index)]);
        let more = MorePartitions { topic: topic.to_owned(), total: index + 1, assignment };
        for (_, result) in self.admin.create_partitions(&[more], false).await? {
            result.map_err(|error| {
                Error::ClusterOperation(format!("cannot add a partition to {topic}: {error}"))
            })?;
        }
        self.lab.wait_until_healthy().await?;
        Ok(())
    }

    /// The application's clients on all running brokers. Empty if that is not known.
    pub(crate) async fn clients(&self) -> Vec<ClientActivity> {
        self.known_clients().await.unwrap_or_default()
    }

    /// Like [`Self::clients`], but `None` if that is not known.
    pub(crate) async fn known_clients(&self) -> Option<Vec<ClientActivity>> {
        let node = self.cluster.node(FOLLOWERS[0]).ok()?;
        let clients =
            self.cluster.http(node).get::<ClientList>("/v1/clients").await.ok()?.clients.into_iter();
        Some(clients.filter(|it| it.identity.client_id != LAB_CLIENT_ID).map(|it| it.activity).collect())
    }

    /// The longest of the throttle times that the application's clients last got.
    pub(crate) async fn throttle_time(&self) -> Duration {
        let throttled = self.clients().await.into_iter().flat_map(|it| it.throttled);
        Duration::from_millis(throttled.map(|it| it.throttle_time_ms).max().unwrap_or(0))
    }

    /// Removes all members of consumer groups at once, as session timeouts would later. No instance of the
    /// application may be running.
    pub(crate) async fn expire_members(&self) -> Result<(), Error> {
        for group in self.admin.list_groups().await? {
            let group = self.admin.describe_group(&group.id).await?;
            if !group.members.is_empty() && !group.is_share_group {
                self.admin.remove_group_members(&group.id, &group.members, "its instance is gone").await?;
            }
        }
        Ok(())
    }

    /// Aborts the application's open transactions at once, as their timeouts would later. No instance of the
    /// application may be running.
    ///
    /// With `only_blocking`, it aborts only the transactions that include group offsets. Those would block
    /// the next instance, which cannot fetch its offsets while they are pending.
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

/// Returns the client settings with which the check connects. On a secured cluster, the check logs in with a
/// password, so that it needs no token.
fn admin_settings(cluster: &Cluster) -> Result<ClientBuilder, Error> {
    let mut settings = cluster.client_settings().iter();
    Ok(settings.try_fold(Client::builder(), |client, (key, value)| client.set(key, value))?)
}

fn builder(cluster: &Cluster) -> Result<ClientBuilder, Error> {
    let builder = admin_settings(cluster)?.bootstrap(cluster.bootstrap()).client_id(LAB_CLIENT_ID);
    Ok(builder
        .set("isolation.level", "read_committed")?
        .set("linger.ms", "1")?
        .set("default.api.timeout.ms", "30000")?)
}
