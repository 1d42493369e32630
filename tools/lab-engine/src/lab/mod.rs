//! The `Lab` and the parts of the engine that change the cluster: actions on nodes, a built-in producer,
//! guided scenarios, and request rules, which inject faults into client requests (see `rules.rs`).

mod actions;
mod fetchers;
mod follower_reads;
mod groups;
mod notes;
mod producer;
mod read_back;
mod recovery;
mod request_log;
mod rules;
mod scenarios;
mod topics;

use std::num::NonZeroU8;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_client::ClientBuilder;
use minikafka_cluster::Cluster;
use minikafka_lab::view::Role;
use minikafka_lab::{
    Action, ActionRecord, GroupAction, GroupOutcome, Prediction, ProducerConfig, RollingRestart, RuleStatus,
    Scenario, View, text,
};
use minikafka_node::net::Listener;
use minikafka_request_rules::{LoggedRequest, RecordIds, Rule};
use tokio::time::timeout;

use crate::agent::{Agent, Child, POLL_TIMEOUT};
use crate::collector::add_node;
use crate::error::Error;
use crate::hub::{Access, Hub, Launcher};
use crate::link::Link;
use actions::{Actions, Leaders};
use producer::LabProducer;
use recovery::Recovery;
use rules::Rules;
use scenarios::Runner;
pub use scenarios::{Progress, Status};
pub use topics::all_accepted;

const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The role of a local cluster's node.
pub fn role_of(node: &minikafka_cluster::Node) -> Role {
    match node.role {
        minikafka_cluster::Role::Broker => Role::Broker,
        minikafka_cluster::Role::Controller => Role::Controller,
        minikafka_cluster::Role::Node => Role::Combined,
    }
}

/// Breaks and heals a cluster. Its tasks run until [`Lab::stop`] or [`Lab::abort`].
pub struct Lab {
    hub: Arc<Hub>,
    actions: Arc<Actions>,
    producer: Arc<LabProducer>,
    scenarios: Arc<Runner>,
    rules: Arc<Rules>,
    recovery: Recovery,
}

impl Lab {
    /// Starts a lab without nodes. `client` has the security settings of its Kafka clients. The other
    /// arguments only describe the cluster in the recording.
    pub fn new(access: Access, launcher: Launcher, client: ClientBuilder) -> Arc<Self> {
        let hub = Hub::new(access, launcher, client);
        let actions = Actions::new(Arc::clone(&hub));
        let producer = LabProducer::new(Arc::clone(&hub));
        let rules = Rules::new(Arc::clone(&hub));
        let scenarios =
            Runner::new(Arc::clone(&hub), Arc::clone(&actions), Arc::clone(&producer), Arc::clone(&rules));
        let recovery = Recovery::new(Arc::clone(&hub), Arc::clone(&actions));
        Arc::new(Self { hub, actions, producer, scenarios, rules, recovery })
    }

    /// Starts a lab for a local cluster that has no web UI. See [`Lab::add_cluster`].
    pub fn of_cluster(cluster: &Arc<Cluster>, client: ClientBuilder) -> Arc<Self> {
        let secure = cluster.has_http_token();
        let lab = Self::new(
            Access { lab: false, edits: false, secure, records_need_key: secure },
            Launcher::Up,
            client,
        );
        lab.add_cluster(cluster);
        lab
    }

    /// Returns the hub, which holds what the nodes have reported.
    pub fn hub(&self) -> &Arc<Hub> {
        &self.hub
    }

    /// Adds all nodes of a local cluster. The lab must run in a single-threaded runtime on the main thread,
    /// because it calls [`Cluster::start`].
    pub fn add_cluster(&self, cluster: &Arc<Cluster>) {
        for node in cluster.nodes() {
            let child = Arc::new(Child { cluster: Arc::clone(cluster), node: node.clone() });
            self.add_node(node.id, role_of(node), Agent::new(cluster.http(node), Some(child)));
        }
    }

    /// Adds a node whose agent runs in this process.
    pub fn add_node(&self, id: i32, role: Role, agent: Arc<Agent>) {
        add_node(&self.hub, id, role, Link::Local(agent));
    }

    /// Adds the nodes whose agents connect to `listener`.
    pub fn accept_agents(&self, listener: Listener) {
        let hub = Arc::clone(&self.hub);
        self.hub.spawn(async move {
            loop {
                let (stream, _) = listener.accept().await;
                let shared = Arc::clone(&hub);
                hub.spawn(Link::accept(stream, move |it| add_node(&shared, it.id, it.role, Link::remote())));
            }
        });
    }

    /// Stops all tasks at once, for a cluster that is about to be killed.
    pub fn abort(&self) {
        self.hub.shutdown.cancel();
        self.local_agents().iter().for_each(|agent| agent.abort());
    }

    /// Stops all tasks, restores what a scenario has configured, and ends the pauses and faults of local nodes so that
    /// they can shut down.
    pub async fn stop(&self) {
        self.clear_rules(None).await.ok();
        self.scenarios.cancel();
        self.hub.cleanups.close();
        // Do not wait forever: the cluster must stop even if it cannot store the restored settings.
        let _ = timeout(CLEANUP_TIMEOUT, self.hub.cleanups.wait()).await;

        self.hub.shutdown.cancel();
        join_all(self.local_agents().iter().map(|agent| agent.close())).await;
    }

    fn local_agents(&self) -> Vec<Arc<Agent>> {
        let local = |link: &Link| match link {
            Link::Local(agent) => Some(Arc::clone(agent)),
            Link::Remote(_) => None,
        };
        self.hub.lock().links.values().filter_map(local).collect()
    }

    /// Starts the lab's own producer. If that replaces the bulk load of a scenario, it cancels the scenario.
    pub async fn start_producer(&self, config: ProducerConfig) -> Result<(), Error> {
        let replaces_load = self.hub.lock().producer.as_ref().is_some_and(|it| it.is_bulk);
        self.producer.start(config).await?;
        if replaces_load {
            self.scenarios.cancel();
        }
        Ok(())
    }

    /// Sets a broker's `num.replica.fetchers`, unless a scenario runs, which may depend on the present value.
    pub async fn set_fetchers(&self, broker: i32, threads: NonZeroU8) -> Result<(), Error> {
        if self.scenarios.progress().status == Status::Running {
            return Err(Error::Unsuitable(text!(
                "a scenario is running; wait for its end or cancel it",
                "有场景正在运行，请等待它结束或取消它"
            )));
        }
        let brokers = Vec::from_iter(self.hub.lock().view.brokers().map(|node| node.id));
        if !brokers.contains(&broker) {
            return Err(Error::NotFound(format!("broker {broker}")));
        }
        fetchers::set(&self.hub, broker, threads.get().into()).await
    }

    /// Stops the producer, and cancels the scenario that depends on it.
    pub fn stop_producer(&self) {
        self.scenarios.cancel();
        self.producer.stop();
    }

    /// The guided scenarios, worded for this cluster's layout.
    pub fn list_scenarios(&self) -> Vec<Scenario> {
        self.scenarios.list()
    }

    /// Starts a guided scenario, and cancels any that is running.
    pub fn start_scenario(&self, name: &str) -> Result<(), Error> {
        self.scenarios.start(name)
    }

    /// Returns the progress of the latest scenario.
    pub fn scenario_progress(&self) -> Progress {
        self.scenarios.progress()
    }

    /// Cancels the scenario, without healing the cluster.
    pub fn cancel_scenario(&self) {
        self.scenarios.cancel();
    }

    /// Predicts the effects of an action without performing it.
    pub async fn predict(&self, action: &Action) -> Result<Vec<Prediction>, Error> {
        self.actions.predict(&[*action]).await
    }

    /// Performs a user's action. Healing all nodes also ends the request rules and cancels the scenario, which
    /// would break the cluster again.
    pub async fn act(&self, action: Action) -> Result<ActionRecord, Error> {
        if action == Action::HEAL_ALL {
            return self.heal_nodes(Leaders::Stay).await;
        }
        self.recovery.cancel();
        self.actions.perform(action).await
    }

    async fn heal_nodes(&self, leaders: Leaders) -> Result<ActionRecord, Error> {
        self.recovery.cancel();
        self.scenarios.cancel();
        self.rules.clear(None).await?;
        Ok(self.actions.perform_together(vec![Action::HEAL_ALL], leaders).await?.remove(0))
    }

    /// Performs actions on several nodes at the same moment.
    pub async fn act_together(&self, actions: Vec<Action>) -> Result<Vec<ActionRecord>, Error> {
        self.recovery.cancel();
        self.actions.perform_together(actions, Leaders::Stay).await
    }

    /// Heals all nodes, and restores the preferred leaders once the cluster is healthy. With `wait`, returns
    /// only after the leaders are restored.
    pub async fn heal(&self, wait: bool) -> Result<ActionRecord, Error> {
        let record = self.heal_nodes(Leaders::AreRestored).await?;
        let restored = self.recovery.start(Vec::new(), Leaders::AreRestored);
        if !wait {
            return Ok(record);
        }
        restored.await?;
        Ok(self.hub.lock().last_action.clone().filter(|it| it.id == record.id).unwrap_or(record))
    }

    /// Waits until the cluster is healthy and the preferred replicas lead.
    pub async fn wait_until_healthy(&self) -> Result<(), Error> {
        self.recovery.start(Vec::new(), Leaders::Stay).await
    }

    /// Restarts nodes one by one, each when the cluster is healthy again.
    pub async fn rolling_restart(&self, request: RollingRestart) -> Result<(), Error> {
        let all = || {
            let state = self.hub.lock();
            let is_removed = |id: &i32| state.view.nodes.get(id).is_some_and(|node| node.removed);
            state.links.keys().copied().filter(|id| !is_removed(id)).collect()
        };
        self.recovery.start(if request.nodes.is_empty() { all() } else { request.nodes }, Leaders::Stay).await
    }

    /// Forces a rebalance, expires members or moves a coordinator.
    pub async fn act_on_group(&self, action: GroupAction) -> Result<GroupOutcome, Error> {
        let text = notes::describe_group_action(&action);
        let outcome = groups::perform(&self.hub, action).await?;
        notes::store(&self.hub, text).await;
        Ok(outcome)
    }

    /// Makes another in-sync replica the leader of a partition, and returns its id.
    pub async fn move_leader(&self, topic: &str, partition: i32) -> Result<i32, Error> {
        groups::move_leader(&self.hub, topic, partition, None).await
    }

    /// Returns the id that identifies this lab to the brokers as the owner of its rules.
    pub fn rule_owner(&self) -> u64 {
        self.rules.owner
    }

    /// Adds a rule. It is in force on all running brokers when this returns.
    pub async fn add_rule(&self, rule: Rule) -> Result<RuleStatus, Error> {
        let status = self.rules.add(rule).await?;
        notes::store(&self.hub, format!("rule {}: {}", status.id, status.rule)).await;
        Ok(status)
    }

    /// Lists the rules with their current hits, including those that have ended.
    pub async fn list_rules(&self) -> Vec<RuleStatus> {
        self.rules.exchange_with_all().await;
        self.known_rules()
    }

    /// Like [`Lab::list_rules`], with the hits as of the last poll.
    pub fn known_rules(&self) -> Vec<RuleStatus> {
        self.rules.list()
    }

    /// Makes the rules let all further requests pass. Requests that are already held stay held, unless
    /// `discard` is set, which closes their connections.
    pub async fn disarm_rules(&self, discard: bool) {
        self.rules.disarm(discard).await;
    }

    /// Removes one rule or all, which releases the requests that they hold. Returns the removed rules.
    pub async fn clear_rules(&self, id: Option<u64>) -> Result<Vec<RuleStatus>, Error> {
        let cleared = self.rules.clear(id).await?;
        if !cleared.is_empty() {
            notes::store(&self.hub, id.map_or_else(|| "clear".to_owned(), |id| format!("clear {id}"))).await;
        }
        Ok(cleared)
    }

    /// Records the cluster and the requests of its clients from now on.
    pub async fn record(&self, ids: RecordIds) {
        self.rules.start_log(ids).await;
    }

    /// Fetches the requests that brokers have logged since their last poll.
    pub async fn collect_requests(&self) {
        self.rules.exchange_with_all().await;
    }

    /// Passes `read` the requests logged since [`Lab::record`]. Each broker's are in order of completion.
    pub fn requests<T>(&self, read: impl FnOnce(&[LoggedRequest]) -> T) -> T {
        self.rules.read_log(read)
    }

    /// Puts a step of a test on the timeline.
    pub fn note(&self, text: &str) {
        self.rules.note(text);
    }

    /// Polls all nodes, and returns the state of the cluster.
    pub async fn view(&self) -> View {
        self.hub.refresh(POLL_TIMEOUT).await;
        self.hub.lock().view.clone()
    }

    /// The recording so far, as JSON lines.
    pub fn recording(&self) -> String {
        self.hub.publish();
        self.hub.lock().recording.history().iter().flat_map(|record| [&**record, "\n"]).collect()
    }
}
